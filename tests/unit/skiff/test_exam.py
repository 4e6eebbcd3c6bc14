"""The choice of an exam's tasks, what its log tells, and what the learner has done."""

from __future__ import annotations

import resource
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from skiff.ctl.commands import learn
from skiff.learn.exam import TASKS, format_report, pick_tasks
from skiff.learn.lesson import LESSONS_DIRECTORY, Lesson


def test_a_seed_repeats_a_choice_with_repairs_from_many_chapters() -> None:
    for seed in range(5):
        drawn = pick_tasks(seed, lambda lesson: lesson.directory.name != "own-image")
        assert drawn == pick_tasks(seed, lambda lesson: lesson.directory.name != "own-image")
        assert len(drawn) == TASKS
        assert not {"own-image", "reserved", "lost-node"} & drawn.keys()
        assert sum(Lesson.read(LESSONS_DIRECTORY / name).title.startswith("Repair") for name in drawn) >= 5


def test_log_yields_commands_durations_and_retries() -> None:
    shop = {"about": "services", "namespace": "learn-quiet-shop", "object": "service/shop"}
    log = [
        {"at": 10.0, "show": "quiet-shop"},
        {"at": 20.0, "verb": "list", "about": "pods", "status": 200},
        {"at": 20.1, "verb": "list", "about": "events", "status": 200},
        {"at": 30.0, "verb": "get", "about": "services", "status": 200},
        {"at": 30.1, "verb": "patch", "about": "services", "status": 422},
        {"at": 400.0, "verb": "patch", "about": "services", "status": 200},
        {"at": 400.1, **shop, "change": "spec.selector.app: shopp → shap"},
        {"at": 410.1, **shop, "change": "spec.selector.app: shap → shop"},
        {"at": 430.0, "show": "one-name"},
    ]
    reported = format_report(
        {"quiet-shop": 4, "one-name": 6}, {"quiet-shop": [], "one-name": ["A Service."]}, log, 490.0
    )
    assert reported.splitlines() == [
        "4 of 10 points: 40 %. CKA and CKAD require 66 %.",
        "",
        "✓  1  Repair: an unreachable Service: 4 points, in 0:07:00",
        "      0:00:10  looked at pods, events",
        "      0:00:20  patch services: rejected (422)",
        "      0:06:30  service/shop: spec.selector.app: shopp → shap",
        "      0:06:40  service/shop: spec.selector.app: shap → shop",
        "      2 tries: service/shop",
        "      The longest pause: 0:06:10, after 0:00:20",
        "",
        "✗  2  Expose pods with a Service: 0 of 6 points, in 0:01:00",
        "      Missing: A Service.",
    ]


def test_full_disk_preserves_progress(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(learn, "PROGRESS", tmp_path / "learn.json")
    session: Any = SimpleNamespace()
    learner = learn.Learner(session)
    learner.progress["done"] = ["first-pod"]
    learner.save()
    learner.progress["done"] = ["first-pod", "label"]
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
    try:
        with pytest.raises(OSError, match="too large"):
            learner.save()
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert learn.Learner(session).progress["done"] == ["first-pod"]
