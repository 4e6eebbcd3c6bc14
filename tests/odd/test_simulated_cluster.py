"""The short form of `make odd`: the same few objects each run, and an ordinary application must work next to them."""

from __future__ import annotations

import pytest

from tests.odd import target_clusters
from tests.odd.__main__ import batch
from tests.odd.hunt import Hunt

pytestmark = pytest.mark.slow
COUNT, SEED = 60, 2


def test_application_works_alongside_odd_objects() -> None:
    with target_clusters.simulated_cluster() as new, new() as target:
        outcome = Hunt(target).batch(list(batch(SEED, COUNT, runs=False)))
    assert not outcome.faults, "\n\n".join(f"{name}\n{lines}" for name, lines in outcome.faults.items())
    assert outcome.accepted > COUNT * 0.8
    assert outcome.steps
