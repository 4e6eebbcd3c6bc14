"""No object that can be stored stops a controller, the scheduler or the DNS server."""

from __future__ import annotations

import random
from itertools import islice

import pytest

from tests.odd import memory, objects

pytestmark = pytest.mark.slow
COUNT, SEED = 400, 5


async def test_storable_objects_crash_no_component() -> None:
    odds = islice(objects.endless(random.Random(SEED), True), COUNT)
    tally = memory.Counts()
    faults = {signature: lines async for signature, lines in memory.hunt(odds, SEED, memory.Nobody(), tally)}
    assert not faults, "\n\n".join(faults.values())
    assert tally.stored > COUNT * 0.8
    assert tally.decided > COUNT
