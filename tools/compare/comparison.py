"""Sends test cases to both servers and tracks coverage."""

import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

from apiserver.registry.deletion import CRD_CLEANUP_FINALIZER
from kinds.resources import RESOURCES
from tools.compare.accepted import find_accepted
from tools.compare.bodies import SERVER_MANAGED_KINDS
from tools.compare.cases import Case
from tools.compare.coverage import Coverage, combinations
from tools.compare.differences import diff_responses
from tools.compare.exchange import ComparedRequest, Peer
from tools.compare.normalize import Normalizer
from tools.compare.report import Report

#: Collections that the apiservers' own controllers write to.
_SERVER_MANAGED_PATHS = tuple(info.path() for info in RESOURCES if info.kind in SERVER_MANAGED_KINDS)
_QUIET_SECONDS, _SETTLE_TIMEOUT = 0.05, 5.0


class Comparison:
    def __init__(self, ours: Peer, upstream: Peer, report: Report, verbose: bool = False) -> None:
        self._peers = (ours, upstream)
        self._verbose = verbose
        self._pool = ThreadPoolExecutor(2)
        self._report = report
        self.coverage = Coverage()

    def run(self, name: str, case: Case) -> None:
        """Runs one case. Once the servers' states have diverged, only cleanup requests are sent."""
        now = datetime.now(UTC)
        reported: set[str] = set()
        diverged = False
        for step in case.steps:
            if diverged and not (step.is_cleanup or step.method == "DELETE"):
                continue
            # Upstream sometimes offers a next page that is empty.
            ours_has_more, upstream_has_more = (
                bool(peer.saved.get("page", {}).get("continue")) for peer in self._peers
            )
            if ".continue@" in step.path and ours_has_more is not upstream_has_more:
                continue
            responses = list(self._pool.map(lambda peer, request=step: peer.send(request), self._peers))
            self.coverage.add(step, responses[1].status)
            list_path = next((item for item in _SERVER_MANAGED_PATHS if step.path.startswith(item)), None)
            if list_path and step.method != "GET" and responses[1].status < 300 and "dryRun" not in step.path:
                # The servers' own controllers react to the write; wait for both before the next request.
                list(self._pool.map(_wait_until_settled, self._peers, (list_path, list_path)))
            normalizer = Normalizer(step, now)
            ours, upstream = (normalizer.normalize_response(response) for response in responses)
            if self._verbose:
                print(f"\n{step}\n  ours:     {ours}\n  upstream: {upstream}")
            if diverged:
                continue
            differences = list(diff_responses(ours, upstream))
            accepted = [
                (item, find_accepted(item, case.kind, str(step), self._report.emulated)) for item in differences
            ]
            causes = [item for item, entry in accepted if entry is not None and entry.parts]
            for difference in causes or differences:
                if difference.key not in reported:
                    reported.add(difference.key)
                    self._report.add(name, case.kind, step, difference)
            # If both servers reject it, or in a dry run, nothing has changed on either.
            changes = step.method != "GET" and "dryRun=All" not in step.path
            diverged = changes and (bool(causes) or (ours["status"] < 300) != (upstream["status"] < 300))

    def summary(self) -> str:
        coverage = self.coverage
        rejected = coverage.rejected / coverage.distinct
        return (
            f"{coverage.distinct} different requests, {rejected:.0%} rejected by upstream, "
            f"least often {coverage.rarest()} (of {len(combinations())} combinations)"
        )


def _wait_until_settled(peer: Peer, path: str) -> None:
    """Waits until no object changes and no CRD is being finalized."""
    deadline = time.monotonic() + _SETTLE_TIMEOUT
    previous = None
    while time.monotonic() < deadline:
        metas = [item["metadata"] for item in peer.send(ComparedRequest("GET", path)).body.get("items") or ()]
        current = {(meta["name"], meta["resourceVersion"]) for meta in metas}
        is_finalizing = any(
            meta.get("deletionTimestamp") and CRD_CLEANUP_FINALIZER in (meta.get("finalizers") or ()) for meta in metas
        )
        if current == previous and not is_finalizing:
            return
        previous = current
        time.sleep(_QUIET_SECONDS)
