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

from compare.accepted import reason_for
from compare.report import shape
from compare.stories.stage import Stage, opened
from compare.stories.state import Parted, differences
from compare.stories.steps import Actor, Step

#: Concurrent scenarios and runs. Each run has four nodes; from 100 nodes on, schedulers consider only some of them.
AT_ONCE, PLACES = 16, 24
#: A step has settled after QUIET_SECONDS without a write, longer than most deadlines in `cast.yaml`. If the clusters
#: differ, they get CONVERGE_SECONDS.
STILL_SECONDS, PATIENCE_SECONDS, LOOK_SECONDS = 4.2, 14.0, 0.25
#: A cluster that still writes after this time counts as never settling.
RESTLESS_SECONDS = 60.0
#: How often a scenario is run to rule out flakiness.
PLAYS, MORE = 5, 10
Story: TypeAlias = Sequence[Step]
#: What differs at the end, by the object and the field.
End: TypeAlias = dict[tuple[str, str], Parted]
#: A part of a scenario: the number of a step, and keys that lead to a field of it; without keys, all of it.
Part: TypeAlias = tuple[int, tuple[str, ...]]
_NEEDED = {"apiVersion", "kind", "metadata", "name", "spec", "selector", "template", "containers", "jobTemplate"}


class Theatre:
    """Runs scenarios on two clusters: ours and upstream's."""

    def __init__(self, stages: Sequence[Stage]) -> None:
        self._stages = stages
        self._slots = asyncio.Semaphore(PLACES)
        self._places = count(1)

    async def play(self, story: Story) -> tuple[int, End]:
        """Runs a scenario until the clusters differ. Returns the number of steps taken and the differences, if any."""
        async with self._slots:
            place = f"story-{next(self._places):05}"
            actors = [Actor(stage, place) for stage in self._stages]
            try:
                await asyncio.gather(*(actor.begin() for actor in actors))
                for number, step in enumerate(story, 1):
                    refusals = await asyncio.gather(*(actor.take(step) for actor in actors))
                    if "soon" in step and number < len(story):
                        await asyncio.sleep(step["soon"])
                    elif found := await _end(actors, refusals, story[:number]):
                        return number, found
                return len(story), {}
            finally:
                if not ((task := asyncio.current_task()) and task.cancelling()):  # the servers are stopping
                    await asyncio.gather(*(actor.end() for actor in actors))

    async def confirmed(self, story: Story, first: End) -> End:
        """Returns the differences of `first` that occur in every rerun, with the same upstream value each time."""
        plays, found = [first], first
        while found and len(plays) < PLAYS + MORE:
            at_once = 1 if len(plays) < PLAYS else MORE
            plays += [end for _, end in await asyncio.gather(*(self.play(story) for _ in range(at_once)))]
            found = {key: one for key, one in first.items() if _differs(key, plays)}
        return found

    async def shortest(self, story: Story, wanted: End) -> tuple[Story, End]:
        """Removes steps, then fields, as long as at least one of the differences remains."""
        aim = signs(wanted)
        for parts in (_steps, _fields):
            tried: set[Part] = set()
            while left := [part for part in parts(story) if part not in tried][:PLACES]:
                ends = await asyncio.gather(*(self.play(without(story, [part])) for part in left))
                needless = [part for part, (_, end) in zip(left, ends, strict=True) if signs(end) & aim]
                tried |= set(left) - set(needless)
                for some in (needless, needless[:1]):
                    steps, end = await self.play(shorter := without(story, some)) if some else (0, {})
                    if signs(end) & aim:
                        story, wanted, tried = shorter[:steps], end, set()
                        break
                else:
                    tried |= set(needless)
        return story, wanted


def _differs(key: tuple[str, str], plays: Sequence[End]) -> bool:
    if not all(key in play for play in plays):
        return False
    ours, theirs = ({json.dumps(getattr(play[key], side)) for play in plays} for side in ("ours", "upstream"))
    return len(theirs) == 1 and not ours & theirs


def signs(end: End) -> set[tuple[str, str, str]]:
    """Returns the keys by which differences of several scenarios are deduplicated."""
    return {(one.field, shape(one.ours), shape(one.upstream)) for one in end.values()}


def without(story: Story, parts: Collection[Part]) -> Story:
    changed = json.loads(json.dumps(story))  # steps may share parts, and would in a deep copy, too
    for number, path in parts:
        part = changed[number]
        for key in path[:-1]:
            part = part[key]
        if path:
            del part[path[-1]]
    gone = {number for number, path in parts if not path}
    return [step for number, step in enumerate(changed) if number not in gone]


def _steps(story: Story) -> Iterator[Part]:
    yield from ((number, ()) for number in range(len(story)))


def _fields(story: Story) -> Iterator[Part]:
    def inside(part: Any, above: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
        for key, value in part.items() if isinstance(part, dict) else ():
            if key in _NEEDED:
                yield from inside(value, (*above, key))
            else:
                yield (*above, key)

    for number, step in enumerate(story):
        for verb in ("create", "patch", "apply"):
            yield from ((number, path) for path in inside(step.get(verb), (verb,)))


async def _end(actors: Sequence[Actor], refusals: Sequence[list[str]], taken: Story) -> End:
    """Waits until both clusters are idle and agree, or until the timeout; returns the differences."""
    began, looked = time.monotonic(), [-1, -1]
    found: End = {}
    while True:
        now = time.monotonic()
        still = [now - max(began, actor.scene.written) for actor in actors]  # watch events may lag
        heard = [actor.scene.heard for actor in actors]
        if heard != looked and min(still) > STILL_SECONDS:
            looked, found = heard, _differences(actors, refusals, taken)
        if min(still) > (PATIENCE_SECONDS if found else STILL_SECONDS):
            return found
        if now > began + RESTLESS_SECONDS:
            break
        await asyncio.sleep(LOOK_SECONDS)
    found = _differences(actors, refusals, taken)
    if min(still) < STILL_SECONDS < max(still):
        writers = [
            actor.scene.latest if one < STILL_SECONDS else "nobody" for actor, one in zip(actors, still, strict=True)
        ]
        found["", "writes at rest"] = Parted("writes at rest", writers[0], writers[1], "", None)
    return found


def _differences(actors: Sequence[Actor], refusals: Sequence[list[str]], taken: Story) -> End:
    ours, upstream = (
        actor.view().state() | {("Answer", ""): said} for actor, said in zip(actors, refusals, strict=True)
    )
    found = ((one, one.field.partition(".")[0]) for one in differences(ours, upstream))
    return {(one.about, one.field): one for one, kind in found if not reason_for(one, kind, str(taken))}


async def told(
    folder: Path, upstream: Path | None, stories: Mapping[str, Story], note: Callable[[dict[str, Any]], object]
) -> None:
    """Runs the scenarios, and calls `record` with each one's name, its differences and the minimized scenario.

    If every run differed but no difference is reproducible, `varying` has the fields that differed last.
    """
    left = iter(stories.items())
    async with opened(folder / "ours", None) as ours, opened(folder / "upstream", upstream) as theirs:
        theatre = Theatre((ours, theirs))
        known: set[tuple[str, str, str]] = set()

        async def work() -> None:
            for name, story in left:
                for _ in range(PLAYS):  # a flaky difference also ends a run early
                    steps, seen = await theatre.play(story)
                    if (end := await theatre.confirmed(story[:steps], seen)) or not seen:
                        break
                story = story[:steps]
                if end and not signs(end) <= known:
                    known.update(signs(end))
                    fields = ", ".join(sorted({field for _, field in end}))
                    print(f"({name} differs in {fields}; minimizing it takes some minutes)", file=sys.stderr)
                    short, shown = await theatre.shortest(story, end)
                    if shown := await theatre.confirmed(short, shown):  # or else it only differed by chance
                        story, end = short, shown
                    known.update(signs(end))
                found, varying = list(map(asdict, end.values())), [] if end else sorted({field for _, field in seen})
                note({"name": name, "found": found, "story": list(story) if end else [], "varying": varying})

        await asyncio.gather(*(work() for _ in range(AT_ONCE)))


def row(line: Mapping[str, Any]) -> str:
    """A line of the journal as a row of `tests/integration/solo/story_table.yaml`."""
    ends: dict[str, Any] = {}
    for one in line["found"]:
        known = ends.setdefault(one["about"], one["expected"])
        if isinstance(known, dict) and isinstance(one["expected"], dict):
            known.update(one["expected"])
    steps = (f"  - {json.dumps(step)}" for step in line["story"])
    return "\n".join([f"- shows: {line['name']}", "  story:", *steps, f"  ends: {json.dumps(ends)}"])
