"""Runs scenarios on both clusters concurrently, and minimizes those whose outcomes differ."""

import asyncio
import json
import sys
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import asdict
from itertools import count
from pathlib import Path
from typing import Any, TypeAlias

from tools.compare.accepted import find_accepted
from tools.compare.report import mask_literals
from tools.compare.scenarios.stage import ScenarioCluster, start_cluster
from tools.compare.scenarios.state import ObjectDifference, diff_states
from tools.compare.scenarios.steps import Step, StepExecutor

#: Concurrent scenarios and runs. Each run has four nodes; from 100 nodes on, schedulers consider only some of them.
MAX_SCENARIOS, MAX_RUNS = 16, 24
#: A step has settled after QUIET_SECONDS without a write, longer than most deadlines in `cast.yaml`. If the clusters
#: differ, they get CONVERGE_SECONDS.
QUIET_SECONDS, CONVERGE_SECONDS, POLL_SECONDS = 4.2, 14.0, 0.25
#: A cluster that still writes after this time counts as never settling.
SETTLE_TIMEOUT = 60.0
#: How often a scenario is run to rule out flakiness.
SERIAL_RUNS, PARALLEL_RUNS = 5, 10
Scenario: TypeAlias = Sequence[Step]
#: What differs at the end, by the object and the field.
Outcome: TypeAlias = dict[tuple[str, str], ObjectDifference]
#: A part of a scenario: the number of a step, and keys that lead to a field of it; without keys, all of it.
Part: TypeAlias = tuple[int, tuple[str, ...]]
_REQUIRED_KEYS = {"apiVersion", "kind", "metadata", "name", "spec", "selector", "template", "containers", "jobTemplate"}


class ScenarioRunner:
    """Runs scenarios on two clusters: ours and upstream's."""

    def __init__(self, clusters: Sequence[ScenarioCluster]) -> None:
        self._clusters = clusters
        self._slots = asyncio.Semaphore(MAX_RUNS)
        self._namespace_numbers = count(1)

    async def run(self, scenario: Scenario) -> tuple[int, Outcome]:
        """Runs a scenario until the clusters differ. Returns the number of steps taken and the differences, if any."""
        async with self._slots:
            namespace = f"scenario-{next(self._namespace_numbers):05}"
            executors = [StepExecutor(cluster, namespace) for cluster in self._clusters]
            try:
                await asyncio.gather(*(executor.set_up() for executor in executors))
                for number, step in enumerate(scenario, 1):
                    errors = await asyncio.gather(*(executor.execute(step) for executor in executors))
                    if "soon" in step and number < len(scenario):
                        await asyncio.sleep(step["soon"])
                    elif diffs := await _wait_and_compare(executors, errors, scenario[:number]):
                        return number, diffs
                return len(scenario), {}
            finally:
                if not ((task := asyncio.current_task()) and task.cancelling()):  # the servers are stopping
                    await asyncio.gather(*(executor.tear_down() for executor in executors))

    async def confirm(self, scenario: Scenario, first: Outcome) -> Outcome:
        """Returns the differences of `first` that occur in every rerun, with the same upstream value each time."""
        runs = [first]
        diffs = first
        while diffs and len(runs) < SERIAL_RUNS + PARALLEL_RUNS:
            batch_size = 1 if len(runs) < SERIAL_RUNS else PARALLEL_RUNS
            runs += [end for _, end in await asyncio.gather(*(self.run(scenario) for _ in range(batch_size)))]
            diffs = {key: diff for key, diff in first.items() if _is_reproducible(key, runs)}
        return diffs

    async def minimize(self, scenario: Scenario, outcome: Outcome) -> tuple[Scenario, Outcome]:
        """Removes steps, then fields, as long as at least one of the differences remains."""
        target = signatures(outcome)
        for parts in (_steps, _fields):
            tried: set[Part] = set()
            while remaining := [part for part in parts(scenario) if part not in tried][:MAX_RUNS]:
                ends = await asyncio.gather(*(self.run(remove_parts(scenario, [part])) for part in remaining))
                removable = [part for part, (_, end) in zip(remaining, ends, strict=True) if signatures(end) & target]
                tried |= set(remaining) - set(removable)
                for subset in (removable, removable[:1]):
                    steps, end = await self.run(shorter := remove_parts(scenario, subset)) if subset else (0, {})
                    if signatures(end) & target:
                        scenario = shorter[:steps]
                        outcome = end
                        tried = set()
                        break
                else:
                    tried |= set(removable)
        return scenario, outcome


def _is_reproducible(key: tuple[str, str], runs: Sequence[Outcome]) -> bool:
    if not all(key in outcome for outcome in runs):
        return False
    ours, theirs = ({json.dumps(getattr(outcome[key], side)) for outcome in runs} for side in ("ours", "upstream"))
    return len(theirs) == 1 and not ours & theirs


def signatures(end: Outcome) -> set[tuple[str, str, str]]:
    """Returns the keys by which differences of several scenarios are deduplicated."""
    return {(diff.field, mask_literals(diff.ours), mask_literals(diff.upstream)) for diff in end.values()}


def remove_parts(scenario: Scenario, parts: Collection[Part]) -> Scenario:
    changed = json.loads(json.dumps(scenario))  # steps may share parts, and would in a deep copy, too
    for number, path in parts:
        part = changed[number]
        for key in path[:-1]:
            part = part[key]
        if path:
            del part[path[-1]]
    removed = {number for number, path in parts if not path}
    return [step for number, step in enumerate(changed) if number not in removed]


def _steps(scenario: Scenario) -> Iterator[Part]:
    yield from ((number, ()) for number in range(len(scenario)))


def _fields(scenario: Scenario) -> Iterator[Part]:
    def removable_paths(part: Any, prefix: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
        for key, value in part.items() if isinstance(part, dict) else ():
            if key in _REQUIRED_KEYS:
                yield from removable_paths(value, (*prefix, key))
            else:
                yield (*prefix, key)

    for number, step in enumerate(scenario):
        for verb in ("create", "patch", "apply"):
            yield from ((number, path) for path in removable_paths(step.get(verb), (verb,)))


async def _wait_and_compare(
    executors: Sequence[StepExecutor], errors: Sequence[list[str]], steps_taken: Scenario
) -> Outcome:
    """Waits until both clusters are idle and agree, or until the timeout; returns the differences."""
    started = time.monotonic()
    compared_at = [-1, -1]
    diffs: Outcome = {}
    while True:
        now = time.monotonic()
        quiet_for = [
            now - max(started, executor.tracker.last_write_time) for executor in executors
        ]  # watch events may lag
        event_counts = [executor.tracker.event_count for executor in executors]
        if event_counts != compared_at and min(quiet_for) > QUIET_SECONDS:
            compared_at = event_counts
            diffs = _differences(executors, errors, steps_taken)
        if min(quiet_for) > (CONVERGE_SECONDS if diffs else QUIET_SECONDS):
            return diffs
        if now > started + SETTLE_TIMEOUT:
            break
        await asyncio.sleep(POLL_SECONDS)
    diffs = _differences(executors, errors, steps_taken)
    if min(quiet_for) < QUIET_SECONDS < max(quiet_for):
        writers = [
            executor.tracker.last_write_kind if seconds < QUIET_SECONDS else "nobody"
            for executor, seconds in zip(executors, quiet_for, strict=True)
        ]
        diffs["", "writes at rest"] = ObjectDifference("writes at rest", writers[0], writers[1], "", None)
    return diffs


def _differences(executors: Sequence[StepExecutor], errors: Sequence[list[str]], steps_taken: Scenario) -> Outcome:
    ours, upstream = (
        executor.normalizer().state() | {("Answer", ""): messages}
        for executor, messages in zip(executors, errors, strict=True)
    )
    diffs = ((diff, diff.field.partition(".")[0]) for diff in diff_states(ours, upstream))
    return {(diff.about, diff.field): diff for diff, kind in diffs if not find_accepted(diff, kind, str(steps_taken))}


async def run_scenarios(
    directory: Path,
    upstream: Path | None,
    scenarios: Mapping[str, Scenario],
    record: Callable[[dict[str, Any]], object],
) -> None:
    """Runs the scenarios, and calls `record` with each one's name, its differences and the minimized scenario.

    If every run differed but no difference is reproducible, `varying` has the fields that differed last.
    """
    remaining = iter(scenarios.items())
    async with (
        start_cluster(directory / "ours", None) as ours,
        start_cluster(directory / "upstream", upstream) as theirs,
    ):
        runner = ScenarioRunner((ours, theirs))
        reported: set[tuple[str, str, str]] = set()

        async def work() -> None:
            for name, scenario in remaining:
                for _ in range(SERIAL_RUNS):  # a flaky difference also ends a run early
                    steps, seen = await runner.run(scenario)
                    if (end := await runner.confirm(scenario[:steps], seen)) or not seen:
                        break
                scenario = scenario[:steps]
                if end and not signatures(end) <= reported:
                    reported.update(signatures(end))
                    fields = ", ".join(sorted({field for _, field in end}))
                    print(f"({name} differs in {fields}; minimizing it takes some minutes)", file=sys.stderr)
                    short, short_outcome = await runner.minimize(scenario, end)
                    if short_outcome := await runner.confirm(
                        short, short_outcome
                    ):  # or else it only differed by chance
                        scenario = short
                        end = short_outcome
                    reported.update(signatures(end))
                diffs, varying = list(map(asdict, end.values())), [] if end else sorted({field for _, field in seen})
                record({"name": name, "found": diffs, "scenario": list(scenario) if end else [], "varying": varying})

        await asyncio.gather(*(work() for _ in range(MAX_SCENARIOS)))


def format_table_row(line: Mapping[str, Any]) -> str:
    """A line of the journal as a row of `tests/integration/simcluster/scenario_table.yaml`."""
    ends: dict[str, Any] = {}
    for diff in line["found"]:
        expected = ends.setdefault(diff["about"], diff["expected"])
        if isinstance(expected, dict) and isinstance(diff["expected"], dict):
            expected.update(diff["expected"])
    steps = (f"  - {json.dumps(step)}" for step in line["scenario"])
    return "\n".join([f"- shows: {line['name']}", "  scenario:", *steps, f"  ends: {json.dumps(ends)}"])
