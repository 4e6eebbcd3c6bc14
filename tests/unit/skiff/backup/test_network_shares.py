"""A network share is recognized by the mount table, also if it does not respond."""

from unittest.mock import Mock

import pytest

from skiff.backup import host_paths


@pytest.fixture
def share(tmp_path, monkeypatch):
    path = tmp_path.resolve() / "nas"
    table = f"20 1 8:1 / / rw - ext4 /dev/sda1 rw\n21 20 0:40 / {path} rw - nfs4 nas:/export rw\n"
    monkeypatch.setattr(host_paths.mount_table, "read", lambda: table)
    return path


def test_a_path_on_a_share_is_not_touched(share, monkeypatch):
    with monkeypatch.context() as patch:
        for call in ("stat", "lstat"):
            patch.setattr(host_paths.os, call, Mock(side_effect=AssertionError("this would hang")))
        found = host_paths.leads_to_share(f"{share}/photos")
    assert found


def test_a_symlink_leads_to_a_share_and_a_sibling_does_not(share):
    link = share.with_name("link")
    link.symlink_to(share / "photos")
    assert host_paths.leads_to_share(str(link))
    assert not host_paths.leads_to_share(f"{share}2")
