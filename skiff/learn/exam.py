"""Selects exam tasks and builds the final report from the activity log, without contacting a cluster."""

import itertools
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import timedelta
from typing import Any

from component_base.rng import seeded
from skiff.learn.lesson import LESSONS_DIRECTORY, Lesson, course

TASKS = 17
#: The passing score of the CKA and CKAD exams.
PASSED_PERCENT = 66
#: A change and a request at most this far apart count as one action.
LATE_SECONDS = 2
#: Longer pauses are mentioned in the report.
PAUSE_SECONDS = 120
#: Steps that the report shows of each task.
SHOWN = 25

#: A line of the log: the time `at`, and either a task that the learner has opened (`show`), a request (`verb`, `about`,
#: `status`), or a change (`about`, `namespace`, `object`, `change`). `about` is a resource such as `deployments`.
Line = Mapping[str, Any]
#: A learner's action: (time, task, description). The description names the subject before its colon.
Step = tuple[float, str, str]


def draw(seed: int, is_possible: Callable[[Lesson], bool]) -> dict[str, int]:
    """Picks random lessons and their points, spread over the curriculum topics, with troubleshooting tasks where a
    topic has any.
    """
    chance, known = seeded(seed), course()
    lessons = {name: Lesson.read(LESSONS_DIRECTORY / name) for names in known["chapters"].values() for name in names}
    fit = {name: one for name, one in lessons.items() if name not in known["alone"] and is_possible(one)}
    topics = [names for topics in known["curricula"].values() for names in topics.values()]
    drawn: dict[str, int] = {}
    for names in [*sorted(topics, key=lambda _: chance.random()), *([name] for name in fit)]:
        possible = [name for name in names if name in fit]
        if not possible or drawn.keys() & set(names) or len(drawn) == TASKS:
            continue
        repairs = [name for name in possible if fit[name].title.startswith("Repair")]
        name = chance.choice(repairs if repairs and len(drawn) % 2 else possible)
        drawn[name] = min(8, 4 + len(fit[name].commands("Solution").splitlines()) // 4)  # long ones are worth more
    return drawn


def steps(log: Iterable[Line], tasks: Iterable[str]) -> Iterator[Step]:
    """Yields the learner's actions from the log as (time, task, description). Actions outside any task's namespace
    count for the task opened last.
    """
    lines = sorted(log, key=lambda line: line["at"])
    changes = [line for line in lines if "change" in line]
    shown, looked = "", dict[str, float]()
    for line in [*lines, {"at": 0.0, "show": ""}]:
        at, about = line["at"], line.get("about", "")
        if line.get("verb") in ("get", "list", "watch"):
            looked.setdefault(about, at)
            continue
        looked.pop(about, None)  # kubectl reads what it is about to change
        if looked:
            yield min(looked.values()), shown, f"looked at {', '.join(looked)}"
            looked = {}
        if "show" in line:
            shown = line["show"]
            yield at, shown, ""
        elif "change" in line:
            place = line["namespace"].removeprefix("learn-")
            yield at, place if place in tasks else shown, f"{line['object']}: {line['change']}"
        elif line["status"] >= 400:
            yield at, shown, f"{line['verb']} {about}: rejected ({line['status']})"
        elif not any(one["about"] == about and abs(one["at"] - at) < LATE_SECONDS for one in changes):
            yield at, shown, f"{line['verb']} {about}"


def report(tasks: Mapping[str, int], missing: Mapping[str, list[str]], log: Iterable[Line], end: float) -> str:
    """Returns the final report: the score, and each task's unmet goals, actions and time spent.

    `missing` is keyed by task.
    """
    done = sorted(steps(log, tasks))
    ends = [*(at for at, _, _ in done[1:]), end]
    points = sum(worth for name, worth in tasks.items() if not missing[name])
    percent = round(100 * points / sum(tasks.values()))
    told = [f"{points} of {sum(tasks.values())} points: {percent} %. CKA and CKAD require {PASSED_PERCENT} %."]
    for number, (name, worth) in enumerate(tasks.items(), 1):
        own = [(after - at, at, text) for (at, task, text), after in zip(done, ends, strict=True) if task == name]
        mark, got = ("✗", f"0 of {worth}") if missing[name] else ("✓", worth)
        spent = f"in {clock(sum(rest for rest, _, _ in own))}" if own else "never opened"
        told.append(f"\n{mark} {number:2}  {Lesson.read(LESSONS_DIRECTORY / name).title}: {got} points, {spent}")
        if own:
            told += [
                f"      {line}" for line in (*(f"Missing: {goal}" for goal in missing[name]), *_task_timeline(own))
            ]
    return "\n".join(told)


def _task_timeline(own: list[tuple[float, float, str]]) -> Iterator[str]:
    """What was done since the task was first opened, what took long, and what took several tries."""
    begun = own[0][1]
    told = [(at, text) for _, at, text in own if text]
    rows = [list(same) for _, same in itertools.groupby(told, lambda one: one[1])]
    for (at, text), *more in rows[:SHOWN]:
        yield f"{clock(at - begun)}  {text}{f' ×{len(more) + 1}' if more else ''}"
    if len(rows) > SHOWN:
        yield f"and {len(rows) - SHOWN} more"
    tries = Counter(text.partition(":")[0] for _, text in told if ":" in text)
    yield from (f"{times} tries: {about}" for about, times in tries.items() if times > 1)
    rest, before, _ = max(own)
    if rest > PAUSE_SECONDS:
        yield f"The longest pause: {clock(rest)}, after {clock(before - begun)}"


def clock(seconds: float) -> str:
    """Formats seconds like `1:02:03`."""
    return str(timedelta(seconds=round(seconds)))
