"""Breaks the latency of a create down into client, apiserver, datastore and fsync, using the components' metrics."""

import re
from collections.abc import Sequence
from pathlib import Path

import httpx
import uvloop

from tools.bench import comparison, lean_http
from tools.bench.applications import MAPS, config_map
from tools.bench.control_plane import ControlPlane, started

#: A histogram's sum in seconds, and its count.
Total = tuple[float, float]
#: From the outermost to the innermost.
TOTALS = (
    ("apiserver", r'apiserver_request_duration_seconds_%s\{(?=.*resource="configmaps")(?=.*verb="POST").*'),
    ("store", r'etcd_request_duration_seconds_%s\{(?=.*operation="create")(?=.*configmaps).*'),
    ("fsync", r"etcd_disk_wal_fsync_duration_seconds_%s"),
)


def totals(plane: ControlPlane) -> list[Total]:
    """Returns the current sum and count of each histogram in TOTALS."""
    with plane.server.http() as client:
        report_text = client.get("/metrics").text
    url = plane.store.url.replace("http:", "https:") if plane.upstream else plane.store.url
    report_text += httpx.get(f"{url}/metrics", verify=plane.config.ssl_context(), trust_env=False).text

    def added(pattern: str) -> float:
        return sum(float(value) for value in re.findall(rf"^{pattern} ([0-9.e+-]+)$", report_text, re.MULTILINE))

    return [(added(pattern % "sum"), added(pattern % "count")) for _, pattern in TOTALS]


def parts(whole: float, before: Sequence[Total], after: Sequence[Total]) -> dict[str, float]:
    """Returns milliseconds per layer. `whole` is the latency at the client, in seconds."""
    inner = [(later - earlier) / (more - fewer) for (earlier, fewer), (later, more) in zip(before, after, strict=True)]
    around = [whole, *inner]
    own = [outside - inside for outside, inside in zip(around, [*inner, 0.0], strict=True)]
    return dict(zip(("client", *(name for name, _ in TOTALS)), (seconds * 1000 for seconds in own), strict=True))


def measure(upstream: Path | None) -> dict[str, float]:
    with started(upstream) as plane:
        before = totals(plane)
        rate = uvloop.run(
            lean_http.rate(plane.config, 1, 1000, lambda c, n: c.prepared("POST", MAPS, config_map(f"m{n}")))
        )
        return parts(1 / rate, before, totals(plane))


def main() -> None:
    sides = comparison.run_rounds(comparison.argument_parser(__doc__).parse_args(), measure)
    for name, rounds in zip(("ours", "upstream"), sides, strict=False):
        medians = comparison.medians(list(result.values()) for result in rounds)
        print(f"{name:10}" + ", ".join(f"{part} {ms:.2f} ms" for part, ms in zip(rounds[0], medians, strict=True)))
