"""Component sandboxes with a real supervisor, mounts and users. A sleeping process stands in for the component."""

import asyncio
import json
import os
import shutil
import signal
import site
import socket
import subprocess
import sys
import venv
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from component_base import PACKAGES_ROOT
from component_base.clock import SystemClock
from component_base.durability import write_private
from component_base.processes import read_text_or_empty
from component_base.subprocesses import supervised_python_command
from skiff.node.config.component_processes import ComponentProcess, Probe, component_uid
from skiff.node.config.settings import Layout
from skiff.node.sandbox import installation, ownership
from skiff.node.sandbox.manager import AUDIT_SOCKET, SandboxManager
from skiff.node.supervisor import status
from tests.e2e.cluster import need
from tests.support.waiting import until
from tests.unit.skiff.node.test_supervisor import state, supervisor

pytestmark = [pytest.mark.slow, pytest.mark.root]


@pytest.fixture
def layout(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Layout:
    need(os.geteuid() == 0, "sandboxes need root")
    state_layout = Layout.of(tmp_path_factory.mktemp("s"))
    state_layout.run.mkdir()
    modules = state_layout.state / "modules"
    modules.mkdir()
    (modules / "sleeper.py").write_text("import os, time; print(f'pid {os.getpid()}.', flush=True); time.sleep(300)")
    monkeypatch.setenv("PYTHONPATH", str(modules))
    return state_layout


async def started(layout: Layout, name: str, but: int = 0) -> int:
    def is_up() -> bool:
        pid = state(layout, name).pid if layout.status.exists() else 0
        return pid != but and f"pid {pid}." in read_text_or_empty(layout.log_path(name))

    await until(is_up)
    return state(layout, name).pid


@asynccontextmanager
async def running(layout: Layout, name: str, *flags: str, but: int = 0) -> AsyncIterator[int]:
    daemon = supervisor(
        layout, ComponentProcess(name, supervised_python_command("sleeper", *flags), Probe(), unprivileged=True)
    )
    task = asyncio.ensure_future(daemon.run())
    try:
        yield await started(layout, name, but)
    finally:
        daemon.stop()
        await task
        print(read_text_or_empty(layout.log_path(name)))


def attributes(pid: int) -> dict[str, list[str]]:
    lines = map(str.split, read_text_or_empty(Path(f"/proc/{pid}/status")).splitlines())
    return {name.rstrip(":"): values for name, *values in lines}


def within(pid: int, *command: str | Path) -> str:
    """Runs a command with the user and the files of a sandboxed process. Returns its output and errors."""
    uid = attributes(pid)["Uid"][0]
    words = ["nsenter", f"--target={pid}", "--mount", "--root", "--wd", f"--setuid={uid}", f"--setgid={uid}", *command]
    return subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout


async def test_a_component_has_no_privileges_and_only_its_own_current_keys(layout: Layout) -> None:
    # The second one lies in a directory that is mounted, like a key below /usr/local/etc.
    keys, foreign = (layout.pki / "own.key", layout.state / "modules/etc/own.key"), layout.pki / "ca.key"
    for file in (*keys, foreign):
        write_private(file, b"1")
    async with running(layout, "scheduler", f"--tls-sni-cert-key={keys[0]},{keys[1]}:host") as pid:
        process_attributes = attributes(pid)
        assert process_attributes["Uid"] == process_attributes["Gid"] == [str(component_uid("scheduler"))] * 4
        assert (process_attributes["NoNewPrivs"], process_attributes["Groups"]) == (["1"], [])
        assert {int(process_attributes[name][0], 16) for name in ("CapPrm", "CapBnd", "CapAmb")} == {0}
        assert "Max core file size 0 0" in " ".join(read_text_or_empty(Path(f"/proc/{pid}/limits")).split())
        assert within(pid, "cat", *keys) == "11"
        assert "No such file" in within(pid, "cat", foreign)
        assert "Permission denied" in within(pid, "cat", f"/proc/{os.getpid()}/root{foreign}")
        assert "Read-only" in within(pid, "ln", "-s", foreign, layout.pki / "link")
        for key in keys:
            write_private(key, b"2")
        await until(lambda: within(pid, "cat", *keys) == "22")
    assert (keys[0].stat().st_uid, keys[0].stat().st_mode & 0o777) == (0, 0o600)
    assert not layout.sandboxes.exists()


async def test_references_of_configuration_files_and_kms_sockets_are_available(layout: Layout) -> None:
    etc, kms = layout.state / "etc", layout.state / "kms.sock"
    write_private(etc / "main.yaml", f"plugins: [path: part.yaml]\nkms: {{endpoint: 'unix://{kms}'}}".encode())
    write_private(etc / "part.yaml", f"kubeConfigFile: {etc}/hook.conf\nstaticManifestsDir: {etc}/static".encode())
    write_private(etc / "hook.conf", b"users: [user: {client-key: ../hook.key}]")
    write_private(layout.state / "hook.key", b"key")
    write_private(etc / "static/a.yaml", b"a")

    def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"kms")
        writer.close()

    flags = f"--admission-control-config-file={etc}/main.yaml", "--secure-port=443"
    async with await asyncio.start_unix_server(greet, kms), running(layout, "apiserver", *flags) as pid:
        assert attributes(pid)["CapEff"] == [f"{1 << 10:016x}"], "only CAP_NET_BIND_SERVICE"
        assert within(pid, "cat", etc / "../hook.key", etc / "static/a.yaml") == "keya"
        (etc / "static/a.yaml").rename(etc / "static/b.yaml")
        await until(lambda: within(pid, "ls", etc / "static") == "b.yaml\n")
        client = f"import socket; s = socket.socket({socket.AF_UNIX:d}); s.connect('{kms}'); print(s.recv(9))"
        assert await asyncio.to_thread(within, pid, sys.executable, "-c", client) == "b'kms'\n"


async def test_restored_data_is_handed_over_and_planted_links_are_not_followed(layout: Layout) -> None:
    member, disk = layout.etcd / "member", layout.state / "disk"
    for file in (layout.pki / "ca.key", member / "snap/1.snap", disk / "1.wal", disk / "photo"):
        write_private(file, b"x")
    (member / "wal").symlink_to(disk)
    async with running(layout, "etcd", f"--data-dir={layout.etcd}") as pid:
        ownership.reject_planted_links(member)
        assert within(pid, "ln", "-s", layout.pki, layout.pki / "ca.key", member) == ""
        write_private(member / "snap/1.snap", b"restored ")
        os.kill(pid, signal.SIGKILL)
        pid = await started(layout, "etcd", but=pid)
        assert within(pid, "cat", member / "snap/1.snap", member / "wal/1.wal") == "restored x"
        assert "No such file" in within(pid, "cat", member / "pki/ca.key")
    assert {path.stat().st_uid for path in (layout.pki, layout.pki / "ca.key", layout.etcd, disk / "photo")} == {0}
    with pytest.raises(OSError, match="symbolic link"):
        ownership.reject_planted_links(member)


async def test_the_audit_log_rotates_in_a_directory_that_stays_private(layout: Layout) -> None:
    path = layout.state / "audit/audit.log"
    (layout.state / "modules/log_file.py").write_text(
        read_text_or_empty(Path(PACKAGES_ROOT, "apiserver/audit/log_file.py"))
    )
    writer = f"""
import log_file, component_base.clock
log_file.BROKER_SECONDS = 60
clock = component_base.clock.SystemClock()
file = log_file.SupervisorManagedLogFile("{AUDIT_SOCKET}", None, log_file.RotationPolicy(1), clock)
for number in range(2500):
    file.write(b"%999d\\n" % number)"""
    async with running(layout, "apiserver", f"--audit-log-path={path}", "--audit-log-maxsize=1") as pid:
        assert await asyncio.to_thread(within, pid, sys.executable, "-c", writer) == ""
        assert "No such file" in within(pid, "ls", path.parent)
    files = sorted(path.parent.iterdir())
    assert [(file.stat().st_uid, file.stat().st_size) for file in files] == [(0, 1_048_000)] * 2 + [(0, 404_000)]
    assert [int(line) for file in files for line in file.read_text().split()] == list(range(2500))


async def test_a_component_that_an_earlier_version_ran_as_root_is_not_adopted(layout: Layout) -> None:
    argv = list(supervised_python_command("sleeper"))
    old = await asyncio.to_thread(subprocess.Popen, argv)
    await until(lambda: status.is_running(old.pid, argv))
    noted = [status.ProcessStatus(name="scheduler", pid=old.pid, argv=argv)]
    status.write_json(layout.status, status.ClusterStatus(supervisor_pid=1, started=0, processes=noted))
    async with running(layout, "scheduler", but=old.pid) as pid:
        assert attributes(pid)["Uid"][0] != "0"
        assert old.poll() is not None


def test_a_clone_and_a_python_that_only_their_owner_can_read(layout: Layout) -> None:
    home = layout.state / "home"
    for package in (*installation.LIBRARIES, "etcd_raft", "skiff"):
        shutil.copytree(Path(PACKAGES_ROOT, package), home / "clone" / package)
    venv.create(home / "venv")  # with a copy of the interpreter
    (packages,) = home.glob("venv/lib/*/site-packages")
    (packages / "clone.pth").write_text(f"{home / 'clone'}\n{site.getsitepackages()[0]}\n")
    subprocess.run(["chmod", "-R", "go=", home], check=True)
    process = ComponentProcess("etcd", supervised_python_command("etcd_raft", "--help"), Probe(), unprivileged=True)
    command, _, uid = asyncio.run(SandboxManager(layout, SystemClock()).prepare(process))
    assert json.loads(Path(command[3]).read_text())["uid"] == uid != 0
    words = [home / "venv/bin/python" if word == sys.executable else word for word in command]
    done = subprocess.run(words, cwd="/", capture_output=True, text=True, check=False)
    assert "--data-dir" in done.stdout, done.stderr
    assert not [path for path in (home, *home.rglob("*.py")) if path.stat().st_mode & 0o077]
