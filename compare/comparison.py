"""Sends test cases to both servers and tracks coverage."""

import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

from apiserver.registry.deletion import CLEANUP
from compare.accepted import reason_for
from compare.bodies import WATCHED_OVER
from compare.cases import Case
from compare.coverage import Coverage, combinations
from compare.differences import between
from compare.exchange import ComparedRequest, Peer
from compare.normal import Normal
from compare.report import Report
from kinds.resources import RESOURCES

#: Collections that the apiservers' own controllers write to.
_WATCHED_OVER = tuple(info.path() for info in RESOURCES if info.kind in WATCHED_OVER)
_STILL_SECONDS, _PATIENCE = 0.05, 5.0


class Comparison:
    def __init__(self, ours: Peer, upstream: Peer, report: Report, verbose: bool = False) -> None:
        self._peers, self._verbose = (ours, upstream), verbose
        self._pool = ThreadPoolExecutor(2)
        self._report = report
        self.coverage = Coverage()

    def run(self, name: str, case: Case) -> None:
        """Runs one case. Once the servers' states have diverged, only cleanup requests are sent."""
        now = datetime.now(UTC)
        known: set[str] = set()
        parted = False
        for step in case.steps:
            if parted and not (step.cleans or step.method == "DELETE"):
                continue
            # Upstream sometimes offers a next page that is empty.
            ours_goes_on, upstream_goes_on = (bool(peer.kept.get("page", {}).get("continue")) for peer in self._peers)
            if ".continue@" in step.path and ours_goes_on is not upstream_goes_on:
                continue
            answers = list(self._pool.map(lambda peer, request=step: peer.send(request), self._peers))
            self.coverage.add(step, answers[1].status)
            many = next((one for one in _WATCHED_OVER if step.path.startswith(one)), None)
            if many and step.method != "GET" and answers[1].status < 300 and "dryRun" not in step.path:
                # The servers' own controllers react to the write; wait for both before the next request.
                list(self._pool.map(_rest, self._peers, (many, many)))
            normal = Normal(step, now)
            ours, upstream = (normal.answer(answer) for answer in answers)
            if self._verbose:
                print(f"\n{step}\n  ours:     {ours}\n  upstream: {upstream}")
            if parted:
                continue
            differences = list(between(ours, upstream))
            accepted = [(one, reason_for(one, case.kind, str(step))) for one in differences]
            causes = [one for one, entry in accepted if entry is not None and entry.parts]
            for difference in causes or differences:
                if difference.key not in known:
                    known.add(difference.key)
                    self._report.add(name, case.kind, step, difference)
            # If both servers reject it, or in a dry run, nothing has changed on either.
            changes = step.method != "GET" and "dryRun=All" not in step.path
            parted = changes and (bool(causes) or (ours["status"] < 300) != (upstream["status"] < 300))

    def summary(self) -> str:
        coverage = self.coverage
        refused = coverage.refused / coverage.different
        return (
            f"{coverage.different} different requests, {refused:.0%} refused by upstream, "
            f"least often {coverage.rarest()} (of {len(combinations())} combinations)"
        )


def _rest(peer: Peer, path: str) -> None:
    """Waits until no object changes and no CRD is being finalized."""
    end, before = time.monotonic() + _PATIENCE, None
    while time.monotonic() < end:
        found = [item["metadata"] for item in peer.send(ComparedRequest("GET", path)).body.get("items") or ()]
        now = {(one["name"], one["resourceVersion"]) for one in found}
        cleans = any(one.get("deletionTimestamp") and CLEANUP in (one.get("finalizers") or ()) for one in found)
        if now == before and not cleans:
            return
        before = now
        time.sleep(_STILL_SECONDS)
