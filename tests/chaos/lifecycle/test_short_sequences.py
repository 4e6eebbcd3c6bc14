"""The short form of `make chaos-lifecycle`: fixed steps that each once lost data or stopped the cluster."""

import os
import subprocess
import sys

import pytest

from tests.chaos.lifecycle.steps import DISRUPTIONS, PHASES, generate, kinds, parse
from tests.e2e.cluster import ROOT, need


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("nodes", "steps"),
    [
        (1, "revoke load-image/power=1 unmount-etcd empty-etcd"),
        pytest.param(3, "empty-etcd:1", marks=pytest.mark.long),
        pytest.param(3, "backup:2 down:2 restore:2", marks=pytest.mark.long),
        pytest.param(3, "--workers=1 permute-addresses/from=3124 permute-addresses/from=4231", marks=pytest.mark.long),
    ],
)
def test_no_acknowledged_data_are_lost(nodes: int, steps: str) -> None:
    need(os.geteuid() == 0, "namespaces and loop devices need root")
    command = [sys.executable, "-m", "tests.chaos.lifecycle", f"--nodes={nodes}", *steps.split()]
    subprocess.run(command, cwd=ROOT, check=True)


def test_a_sequence_has_every_kind_of_step_and_can_be_replayed() -> None:
    steps = generate(1, 100, 3, 1)
    assert {step.kind for step in steps if step.node < 4} == set(kinds(3, 1))
    assert {step.kind for step in steps if step.node == 4} == set(kinds(3, 1, host=4))
    assert {step.fault for step in steps} == {"", "kill", "power"}
    assert [parse(str(step), 3, 1) for step in steps[:80]] == generate(1, 80, 3, 1)


def test_with_two_workers_each_class_of_fault_hits_each_phase() -> None:
    steps = generate(1, 140, 1, 2)
    hit = {(step.kind, step.phase, step.disruption.partition("-")[0]) for step in steps if step.phase}
    assert hit == {(kind, phase, fault) for kind in PHASES for phase in PHASES[kind] for fault in DISRUPTIONS}
    assert [parse(str(step), 1, 2) for step in steps] == steps


@pytest.mark.root
@pytest.mark.long
@pytest.mark.timeout(1200)
def test_a_worker_follows_a_restored_copy_only_by_adoption() -> None:
    need(os.geteuid() == 0, "namespaces and loop devices need root")
    command = [sys.executable, "-m", "tests.chaos.lifecycle", "--nodes=1", "--workers=1", "restore-copy", "adopt:2"]
    subprocess.run(command, cwd=ROOT, check=True)
