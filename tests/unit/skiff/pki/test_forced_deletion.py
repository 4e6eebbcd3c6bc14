"""A deletion is reported only once the object is gone."""

from itertools import count
from unittest.mock import AsyncMock, Mock

import pytest

from skiff.errors import CommandError
from skiff.pki.forced_deletion import force_delete

HELD = {"metadata": {"uid": "1", "finalizers": ["example.com/marker"]}}


def ticking_clock() -> Mock:
    return Mock(monotonic=count().__next__, sleep=AsyncMock())


async def test_an_object_that_stays_is_an_error() -> None:
    with pytest.raises(CommandError, match="still exists"):
        await force_delete(AsyncMock(find=AsyncMock(return_value=HELD)), "/a", ticking_clock())


async def test_controllers_get_the_grace_period_and_a_successor_is_left_alone() -> None:
    client = AsyncMock(find=AsyncMock(side_effect=[HELD, HELD, {"metadata": {"uid": "2"}}]))
    assert await force_delete(client, "/a", ticking_clock(), grace_seconds=10) == []
    client.patch.assert_not_called()
