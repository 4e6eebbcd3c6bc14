"""Namespaces pinned to files, also after somebody has unmounted them."""

import asyncio
import os
import subprocess
from pathlib import Path

import pytest

from component_base import mounting
from cri_shim import linux_syscalls


def test_a_plain_file_is_no_namespace(tmp_path: Path) -> None:
    left = tmp_path / "netns"
    left.touch()
    assert not linux_syscalls.is_namespace_pinned(str(left))
    linux_syscalls.remove_namespace(str(left))
    assert not left.exists()
    linux_syscalls.remove_namespace(str(left))


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="namespaces need root")
async def test_pinned_namespace_differs_from_unmounted_file(tmp_path: Path) -> None:
    path = str(tmp_path / "netns")
    await linux_syscalls.create_namespaces({"net": path})
    assert linux_syscalls.is_namespace_pinned(path)
    mounting.unmount(path)
    assert not linux_syscalls.is_namespace_pinned(path)
    linux_syscalls.remove_namespace(path)
    assert not linux_syscalls.is_namespace_pinned(path)


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="namespaces need root")
def test_new_namespaces_have_their_own_name_and_settings(tmp_path: Path) -> None:
    paths = {kind: str(tmp_path / kind) for kind in ("net", "uts", "ipc")}
    host = Path("/proc/sys/net/core/somaxconn").read_text(), os.uname().nodename
    asyncio.run(linux_syscalls.create_namespaces(paths, "web-0", {"net/core/somaxconn": "77"}))
    inside = asyncio.run(linux_syscalls.in_netns(paths["net"], Path("/proc/sys/net/core/somaxconn").read_text))
    name = subprocess.run(["nsenter", f"--uts={paths['uts']}", "uname", "-n"], capture_output=True, check=True).stdout
    assert (inside, name) == ("77\n", b"web-0\n")
    assert (Path("/proc/sys/net/core/somaxconn").read_text(), os.uname().nodename) == host
    for path in paths.values():
        linux_syscalls.remove_namespace(path)
    with pytest.raises(FileNotFoundError):
        asyncio.run(linux_syscalls.create_namespaces(paths, "web-0", {"net/core/no_such_setting": "1"}))
    assert not os.listdir(tmp_path)
