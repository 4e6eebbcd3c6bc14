"""A node cannot make a volume's record unreadable with the generation that it reports."""

from unittest.mock import MagicMock, Mock

import pytest

from contracts.volume_records import LIVE, DiskReport, VolumeRecord
from skiff.errors import CommandError
from skiff.volumes.agent.volumes import Inventory
from skiff.volumes.preparation import Preparation


def test_the_last_generation_is_refused() -> None:
    volume = Mock(node="a", record=VolumeRecord())
    preparation = Preparation(MagicMock(), [volume], Mock(), Mock(), Mock())
    preparation._placement = Mock(nodes={})
    preparation._inventories[volume.name] = Inventory(DiskReport(5), "/volumes", ())
    assert preparation._result(volume, "b", LIVE).generation == 6
    preparation._inventories[volume.name] = Inventory(DiskReport(2**31 - 1), "/volumes", ())
    with pytest.raises(CommandError, match="node b reports the impossible generation"):
        preparation._result(volume, "b", LIVE)
