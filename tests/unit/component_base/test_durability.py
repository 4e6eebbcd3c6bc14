"""A cache is discarded only if a writer did not get to flush it."""

import shutil
from pathlib import Path
from unittest.mock import Mock

from component_base.durability import synced_cache


def test_only_an_interrupted_writer_invalidates_the_cache(tmp_path: Path) -> None:
    discard = Mock()
    with synced_cache(tmp_path / "cache", discard), synced_cache(tmp_path / "cache", discard):
        shutil.copytree(tmp_path / "cache", tmp_path / "after power loss")
    with synced_cache(tmp_path / "cache", discard):
        discard.assert_not_called()
    for _ in range(2):
        with synced_cache(tmp_path / "after power loss", discard):
            discard.assert_called_once()
