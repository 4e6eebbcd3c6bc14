"""`make test SUITE=backups`: a worker's excess fails only its own part of a backup.

The tests share a cluster, and run in order. The repository is on a small tmpfs.
"""

import json
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from skiff.node.config.component_processes import storage_agent_command
from skiff.node.config.settings import Layout
from tests.e2e.applications import deploy, deploy_movable, shell
from tests.e2e.backups import prepare_repository, repository_flags
from tests.e2e.nodes import join, skiff, up
from tests.support.hosts.host import Host
from tests.support.hosts.network import lan_hosts

pytestmark = [pytest.mark.opt_in, pytest.mark.incremental, pytest.mark.timeout(1800)]
#: Responds to the first call with a message of 8 MB, which has eight million values.
HOSTILE_AGENT = """import socket, msgspec
peer = socket.socket(fileno=0)
peer.recv(4096)
peer.sendall(b"HTTP/1.1 101 Switching Protocols\\r\\nconnection: upgrade\\r\\nupgrade: skiff-storage/1\\r\\n\\r\\n")
peer.recv(4096)
body = msgspec.msgpack.encode({"type": "Call", "method": "marker", "arguments": [0] * 8_000_000})
peer.sendall(len(body).to_bytes(4) + body)
while peer.recv(4096):
    pass
"""


@pytest.fixture(scope="module")
def repository() -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as disk:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m", "tmpfs", disk], check=True)
        try:
            yield Path(disk, "repository")
        finally:
            subprocess.run(["umount", disk], check=True)


@pytest.fixture(scope="module")
def hosts(repository: Path) -> Iterator[list[Host]]:
    """The control-plane node a, and the workers w and x. While the file `hostile` exists, w runs it as its agent."""
    with lan_hosts("10.89.127", "a", "w", "x") as created:
        a, w, x = created
        prepare_repository(a, "w", "x", location=repository)
        hostile, script = a.directory.with_name("hostile"), a.directory.with_name("agent.sh")
        real = shlex.join(storage_agent_command(Layout.of(w.directory)))
        script.write_text(f"[ -e {hostile} ] && exec {sys.executable} {hostile}\nexec {real}\n")
        up(a)
        join(a, w, node_flags=[f"--extra-config=kubelet.storage-agent-command=/bin/sh {script}"])
        join(a, x)
        deploy(a, w)
        deploy_movable(a, x)
        yield created


def back_up(host: Host, repository: Path, code: int) -> tuple[str, list[str]]:
    """Returns the command's output, and the nodes that its backup has."""
    flags = repository_flags(host, repository)
    output = skiff(host, "backup", "create", *flags, code=code)
    manifest = json.loads(host.skiff("backup", "show", *flags, "-ojson").stdout)
    return output, [node["name"] for node in manifest["nodes"] if node.get("snapshot")]


def test_an_ordinary_backup_has_all_nodes(hosts: list[Host], repository: Path) -> None:
    assert back_up(hosts[0], repository, 0)[1] == ["a", "w", "x"]
    skiff(hosts[0], "backup", "verify", *repository_flags(hosts[0], repository))


def test_a_costly_message_fails_only_its_sender(hosts: list[Host], repository: Path) -> None:
    hostile = hosts[0].directory.with_name("hostile")
    hostile.write_text(HOSTILE_AGENT)
    try:
        output, saved = back_up(hosts[0], repository, 3)
    finally:
        hostile.unlink()
    assert ("node w has sent a message that would take too much memory" in output, saved) == (True, ["a", "x"])


def test_a_worker_that_fills_the_storage_leaves_room_for_the_others(hosts: list[Host], repository: Path) -> None:
    a, w, _ = hosts
    [volume] = Layout.of(w.directory).default_volumes.glob("pvc-*")
    (volume / "large").write_bytes(os.urandom(220 << 20))
    for text in ("first", "second"):
        shell(a, f"head -c 3000000 /dev/urandom > /data/random; echo {text} | tee /data/file", "x")
        output, saved = back_up(a, repository, 3)
        assert ("node w: its backup was stopped: the disk of" in output, saved) == (True, ["a", "x"])
    shell(a, "echo later | tee /data/file", "x")
    skiff(a, "restore", "pvc", "x/data-app-0", "--overwrite-volumes", *repository_flags(a, repository))
    assert shell(a, "cat /data/file", "x") == "second"
