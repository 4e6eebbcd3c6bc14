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
CORRELATION_SECONDS = 2
#: Longer pauses are mentioned in the report.
PAUSE_SECONDS = 120
#: Steps that the report shows of each task.
MAX_STEPS_SHOWN = 25

#: A line of the log: the time `at`, and either a task that the learner has opened (`show`), a request (`verb`, `about`,
#: `status`), or a change (`about`, `namespace`, `object`, `change`). `about` is a resource such as `deployments`.
Line = Mapping[str, Any]
#: A learner's action: (time, task, description). The description names the subject before its colon.
Step = tuple[float, str, str]


def pick_tasks(seed: int, is_possible: Callable[[Lesson], bool]) -> dict[str, int]:
    """Picks random lessons and their points, spread over the curriculum topics, with troubleshooting tasks where a
    topic has any.
    """
    rng = seeded(seed)
    catalog = course()
    lessons = {name: Lesson.read(LESSONS_DIRECTORY / name) for names in catalog["chapters"].values() for name in names}
    eligible = {
        name: lesson for name, lesson in lessons.items() if name not in catalog["alone"] and is_possible(lesson)
    }
    topics = [names for topics in catalog["curricula"].values() for names in topics.values()]
    picked: dict[str, int] = {}
    for names in [*sorted(topics, key=lambda _: rng.random()), *([name] for name in eligible)]:
        possible = [name for name in names if name in eligible]
        if not possible or picked.keys() & set(names) or len(picked) == TASKS:
            continue
        repairs = [name for name in possible if eligible[name].title.startswith("Repair")]
        name = rng.choice(repairs if repairs and len(picked) % 2 else possible)
        picked[name] = min(
            8, 4 + len(eligible[name].commands("Solution").splitlines()) // 4
        )  # long ones are worth more
    return picked


def learner_actions(log: Iterable[Line], tasks: Iterable[str]) -> Iterator[Step]:
    """Yields the learner's actions from the log as (time, task, description). Actions outside any task's namespace
    count for the task opened last.
    """
    lines = sorted(log, key=lambda line: line["at"])
    changes = [line for line in lines if "change" in line]
    current_task = ""
    reads = dict[str, float]()
    for line in [*lines, {"at": 0.0, "show": ""}]:
        at = line["at"]
        about = line.get("about", "")
        if line.get("verb") in ("get", "list", "watch"):
            reads.setdefault(about, at)
            continue
        reads.pop(about, None)  # kubectl reads what it is about to change
        if reads:
            yield min(reads.values()), current_task, f"looked at {', '.join(reads)}"
            reads = {}
        if "show" in line:
            current_task = line["show"]
            yield at, current_task, ""
        elif "change" in line:
            task = line["namespace"].removeprefix("learn-")
            yield at, task if task in tasks else current_task, f"{line['object']}: {line['change']}"
        elif line["status"] >= 400:
            yield at, current_task, f"{line['verb']} {about}: rejected ({line['status']})"
        elif not any(change["about"] == about and abs(change["at"] - at) < CORRELATION_SECONDS for change in changes):
            yield at, current_task, f"{line['verb']} {about}"


def format_report(tasks: Mapping[str, int], missing: Mapping[str, list[str]], log: Iterable[Line], end: float) -> str:
    """Returns the final report: the score, and each task's unmet goals, actions and time spent.

    `missing` is keyed by task.
    """
    actions = sorted(learner_actions(log, tasks))
    ends = [*(at for at, _, _ in actions[1:]), end]
    points = sum(worth for name, worth in tasks.items() if not missing[name])
    percent = round(100 * points / sum(tasks.values()))
    lines = [f"{points} of {sum(tasks.values())} points: {percent} %. CKA and CKAD require {PASSED_PERCENT} %."]
    for number, (name, worth) in enumerate(tasks.items(), 1):
        task_steps = [
            (after - at, at, text) for (at, task, text), after in zip(actions, ends, strict=True) if task == name
        ]
        mark, got = ("✗", f"0 of {worth}") if missing[name] else ("✓", worth)
        spent = (
            f"in {format_duration(sum(duration for duration, _, _ in task_steps))}" if task_steps else "never opened"
        )
        lines.append(f"\n{mark} {number:2}  {Lesson.read(LESSONS_DIRECTORY / name).title}: {got} points, {spent}")
        if task_steps:
            lines += [
                f"      {line}"
                for line in (*(f"Missing: {goal}" for goal in missing[name]), *_task_timeline(task_steps))
            ]
    return "\n".join(lines)


def _task_timeline(task_steps: list[tuple[float, float, str]]) -> Iterator[str]:
    """What was done since the task was first opened, what took long, and what took several tries."""
    started = task_steps[0][1]
    actions = [(at, text) for _, at, text in task_steps if text]
    rows = [list(same) for _, same in itertools.groupby(actions, lambda action: action[1])]
    for (at, text), *repeats in rows[:MAX_STEPS_SHOWN]:
        yield f"{format_duration(at - started)}  {text}{f' ×{len(repeats) + 1}' if repeats else ''}"
    if len(rows) > MAX_STEPS_SHOWN:
        yield f"and {len(rows) - MAX_STEPS_SHOWN} more"
    tries = Counter(text.partition(":")[0] for _, text in actions if ":" in text)
    yield from (f"{times} tries: {about}" for about, times in tries.items() if times > 1)
    pause, before, _ = max(task_steps)
    if pause > PAUSE_SECONDS:
        yield f"The longest pause: {format_duration(pause)}, after {format_duration(before - started)}"


def format_duration(seconds: float) -> str:
    """Formats seconds like `1:02:03`."""
    return str(timedelta(seconds=round(seconds)))
