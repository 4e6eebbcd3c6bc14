"""A network share is recognized by the mount table, also if it does not respond."""

import os

import pytest

from skiff.backup import host_paths


@pytest.mark.parametrize("kind", ["nfs4", "autofs"])
@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("nas", True),
        ("nas/photos", True),
        ("srv/absolute/2026", True),
        ("srv/relative", True),
        ("srv/chained/photos", True),
        ("srv/slashes", True),
        ("srv/sibling", True),
        ("nas/disk/photos", None),  # it depends on the kind
        ("srv/up", True),  # nas/current may be a link to a deeper directory
        ("srv/detour", False),
        ("nas2", False),
        ("srv", False),
        ("srv/loop", False),
    ],
)
def test_a_share_is_found_without_touching_it(tmp_path, monkeypatch, kind, path, expected):
    root = tmp_path.resolve()
    table = f"20 1 8:1 / / rw - ext4 /dev/sda1 rw\n21 20 0:40 / {root}/nas rw - {kind} nas:/export rw\n"
    table += f"22 21 8:17 / {root}/nas/disk rw - ext4 /dev/sdb1 rw\n"
    (root / "srv").mkdir()
    links = {"absolute": root / "nas/photos", "relative": "../nas", "chained": "relative", "loop": "loop"}
    links |= {"slashes": f"/{root}/nas/photos", "sibling": "absolute/../music", "detour": "../nas/../nas2"}
    links |= {"up": "../nas/current/../../data"}
    for name, target in links.items():
        (root / "srv" / name).symlink_to(target)
    seen, lstat = [], os.lstat
    with monkeypatch.context() as patch:
        patch.setattr(host_paths.mount_table, "read", lambda: table)
        patch.setattr(os, "lstat", lambda path: seen.append(str(path)) or lstat(path))
        assert host_paths.leads_to_share(f"{root}/{path}") == (kind != "autofs" if expected is None else expected)
    assert f"{root}/nas" not in seen
    assert kind == "autofs" or not any(name.startswith(f"{root}/nas/") for name in seen)
