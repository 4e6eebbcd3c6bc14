"""Hundreds of pods are planned at once, and their template may have a megabyte: they have to share it."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.unit.controller_manager import test_daemonset, test_job, test_statefulset
from tests.unit.controller_manager.caches import creates
from tests.unit.controller_manager.harness import ControllerHarness


@pytest.mark.parametrize(
    ("make", "key"),
    [
        (lambda: test_daemonset.DaemonSetHarness(*map(test_daemonset.node, "abc")), test_daemonset.KEY),
        (lambda: test_job.JobHarness(completionMode="Indexed", completions=3, parallelism=3), test_job.KEY),
        (lambda: test_statefulset.StatefulSetHarness(podManagementPolicy="Parallel"), test_statefulset.KEY),
    ],
    ids=["DaemonSet", "Job", "StatefulSet"],
)
def test_pods_of_one_plan_share_their_template(make: Callable[[], ControllerHarness], key: str) -> None:
    world = make()
    for _ in range(3):  # revisions come first
        pods = [action.body for action in creates(world.step(key)) if action.path.endswith("/pods")]
        if pods:
            break
    assert len(pods) == 3
    assert len({id(pod["spec"]["containers"]) for pod in pods}) == 1
