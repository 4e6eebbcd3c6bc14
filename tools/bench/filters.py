"""Compares routes that have filters with a plain route of the same proxy. Needs root and wrk.

Each measurement lies between two of the plain route, so that the ratios hold on a busy host.
"""

import argparse
import asyncio
import os
import shutil
import signal
import statistics
import subprocess
import tempfile
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

from contracts import routes
from contracts.routes import HeaderChanges, RouteFilters
from tests.support.hosts.host import network_host
from tools.bench import ingress

PLAIN = "plain"


def cases(number: int) -> dict[str, RouteFilters | None]:
    """Returns filters by name. Those of different numbers differ, so that no two routes share their rules."""
    headers = HeaderChanges(set=(("x-set", f"value-{number}"),))
    allowed = f"10.{number}.0.0/16", "192.168.0.0/16", "127.0.0.0/8"
    return {
        PLAIN: None,
        "request-header": RouteFilters(request=headers),
        "response-header": RouteFilters(response=headers),
        "redirect": RouteFilters(redirect=routes.Redirect(308, "https", port=8000 + number, only_plain=True)),
        "prefix-rewrite": RouteFilters(path=routes.PathRewrite("prefix", f"/v{number}")),
        "allow-list": RouteFilters(admission=routes.RouteAccessPolicy(allowed)),
        "header-by-lua": RouteFilters(request=headers, admission=routes.RouteAccessPolicy(max_body=1)),
    }


def document(count: int) -> routes.RoutesDocument:
    shares = (routes.WeightedBackend(routes.RouteBackend("bench", "application", "http")),)
    sites = tuple(
        routes.VirtualHost(f"{name}.{number}.example.com", (routes.RouteRule("/app", shares=shares, filters=filters),))
        for number in range(count)
        for name, filters in cases(number).items()
    )
    return routes.RoutesDocument((routes.ProxyListener(routes.HTTP_PORT, sites=sites),))


def measure(pid: int, host: str) -> tuple[float, float]:
    """Returns the requests of one second, and the proxy's CPU microseconds for each."""
    before = ingress.spent(pid)
    count, *_ = ingress.wrk(f"http://127.0.0.1:{routes.HTTP_PORT}/app/page", host, "-d1s")
    return count, (ingress.spent(pid) - before) / count * 1e6


def compare(count: int, rounds: int, cleanup: ExitStack) -> None:
    directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="bench-filters-")))
    (directory / "application").write_text(ingress.APPLICATION_CONFIG)
    application = cleanup.enter_context(subprocess.Popen(["haproxy", "-f", directory / "application"]))
    cleanup.callback(application.terminate)
    pid = asyncio.run(ingress.start(directory / "proxy", document(count)))
    cleanup.callback(os.kill, pid, signal.SIGTERM)
    domain = f"{count - 1}.example.com"
    rows: dict[str, list[tuple[float, ...]]] = {name: [] for name in cases(0) if name != PLAIN}
    after = measure(pid, f"{PLAIN}.{domain}")
    for name in [*rows] * rounds:
        before, (rate, cpu) = after, measure(pid, f"{name}.{domain}")
        after = measure(pid, f"{PLAIN}.{domain}")
        rows[name].append((rate, 2 * rate / (before[0] + after[0]), cpu, (before[1] + after[1]) / 2 / cpu))
    print(f"\n{f'{count} routes of each kind':<28}{'a second':>10}{'of plain':>10}{'CPU':>10}{'plain/CPU':>11}")
    for name, figures in rows.items():
        rate, rate_ratio, cpu, cpu_ratio = map(statistics.median, zip(*figures, strict=True))
        print(f"{name:<28}{rate:>10,.0f}{rate_ratio:>10.2f}{cpu:>7.0f} µs{cpu_ratio:>11.2f}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=9)
    rounds = parser.parse_args().rounds
    if shutil.which("wrk") is None:
        parser.error("wrk is missing: apt-get install wrk")
    for count in (1, 200):
        with closing(network_host("bench-filters")) as host, ExitStack() as cleanup:
            host.do(partial(compare, count, rounds, cleanup))
