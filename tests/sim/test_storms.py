"""The whole store in bad weather, from the disk to its clients. Seeds work as in `test_cluster`."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from tests.sim.stack import Stack
from tests.sim.storms import Storm
from tests.sim.test_cluster import FIRST, ONLY, SEEDS

pytestmark = pytest.mark.slow
BATCHES = 10
#: A run of the whole store takes five times as long as one of the replicas.
SHARE = 3


@pytest.mark.parametrize("batch", range(BATCHES))
@pytest.mark.timeout(0)
def test_client_history_is_valid_under_faults(batch: int) -> None:
    seeds = list(range(FIRST + SHARE * batch, FIRST + SEEDS, SHARE * BATCHES))
    if ONLY:
        seeds = [int(ONLY)] if batch == 0 else []
    for seed in seeds:
        Storm(seed).run()


@pytest.mark.timeout(0)
def test_a_seed_replays_exactly_in_another_process() -> None:
    """The result must not depend on the order of Python's sets in that process."""
    reported = [
        subprocess.run(
            [sys.executable, "-m", "tests.sim.storms", "9"],
            env={**os.environ, "PYTHONHASHSEED": hashes},
            capture_output=True,
            text=True,
            check=True,
            timeout=600,
        ).stdout
        for hashes in ("1", "2")
    ]
    assert reported[0] == reported[1]
    assert "calm" in reported[0]


def test_clients_progress_despite_faults() -> None:
    """The runs must contain faults and progress; otherwise they would prove nothing."""
    stacks: list[Stack] = [Storm(seed).run() for seed in range(1001, 1010)]
    trace = [line for stack in stacks for line in stack.trace]
    for stroke in ("loses its power", "is killed", "is cut off", "stands still", "clock jumps", "stops: cannot write"):
        assert any(stroke in line for line in trace), stroke
    assert sum(o.response is not None for stack in stacks for o in stack.operations) > 400
    assert sum(o.response is None for stack in stacks for o in stack.operations) > 20
    responses = [response for stack in stacks for watch in stack.watches for response in watch.responses]
    assert sum(len(response.events) for response in responses) > 300
    assert any(response.compact_revision for response in responses)
    assert any(not response.events and not response.created and not response.canceled for response in responses)
    assert sum(len(stack.leases_until) for stack in stacks) > 30
