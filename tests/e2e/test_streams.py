"""Every byte and the exit code arrive, by checksum. `make test SUITE=streams` runs the long form."""

from __future__ import annotations

import hashlib
import os
import random
import re
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Any

import pytest

from tests.e2e.cluster import Cluster, Kubectl, eventually, kubectls, need
from tests.support.hosts.host import Host

MEGABYTES = int(os.environ.get("MEGABYTES") or 16)
IMAGE = "--image=skiff.local/toolbox:latest"
LOG_LINES = 60_000
#: Port 9000 echoes, and appends a line after the client's end of file.
SERVER = f"seq {LOG_LINES}; nc -ll -p 9000 -e sh -c 'cat; echo end' & exec web 8080"
#: Sends standard input, half-closes, and prints the response.
HALF_CLOSING_CLIENT = """
import shutil, socket, sys, threading
connection = socket.create_connection(("127.0.0.1", int(sys.argv[1])))
threading.Thread(target=lambda: (connection.sendfile(sys.stdin.buffer), connection.shutdown(socket.SHUT_WR))).start()
shutil.copyfileobj(connection.makefile("rb"), sys.stdout.buffer)
"""
COMPONENTS = ("apiserver", "kubelet", "cri_shim")


def checksum(file: Path, suffix: bytes = b"") -> str:
    with file.open("rb") as opened:
        digest = hashlib.file_digest(opened, "sha256")
    digest.update(suffix)
    return digest.hexdigest()


@dataclass(frozen=True)
class Client:
    cluster: Host
    name: str
    command: tuple[str | Path, ...]

    def start(self, *arguments: str | Path, stdin: Any = DEVNULL) -> Any:
        return self.cluster.popen(*self.command, "-n", "streams", *arguments, stdin=stdin, stdout=PIPE)

    @contextmanager
    def listening(self, *arguments: str) -> Iterator[str]:
        """Runs `port-forward` or `proxy`; yields the local port."""
        with self.start(*arguments) as process:
            try:
                yield re.findall(r"127.0.0.1:(\d+)", process.stdout.readline())[0]
            finally:
                process.kill()


def consume(process: Any, pause: float = 0.001) -> tuple[str, int]:
    """Returns the output's checksum and the exit code. With a pause after each read, all buffers on the way fill up."""
    digest = hashlib.sha256()
    with process:
        try:
            while chunk := os.read(process.stdout.fileno(), 1 << 16):
                digest.update(chunk)
                time.sleep(pause)
            return digest.hexdigest(), process.wait()
        finally:
            process.kill()


@pytest.fixture(scope="module")
def admin(cluster: Cluster) -> Kubectl:
    need(bool(os.environ.get("KUBECTL") or kubectls()), "there is no kubectl on this machine")
    return Kubectl(cluster, Path(os.environ.get("KUBECTL") or kubectls()[-1]))


def run_pod(admin: Kubectl, name: str, script: str, *flags: str) -> None:
    admin("run", "-n", "streams", name, IMAGE, "--restart=Never", *flags, "--command", "--", "sh", "-c", script)
    admin("wait", "-n", "streams", f"pod/{name}", "--for=condition=Ready", "--timeout=90s")


@pytest.fixture(scope="module")
def data(admin: Kubectl, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A file of random bytes, which the pod `server` has as /www/data."""
    file, rng = tmp_path_factory.mktemp("streams") / "data", random.Random(1)
    with file.open("wb") as opened:
        opened.writelines(rng.randbytes(1_000_000) for _ in range(MEGABYTES))
    admin("create", "namespace", "streams")
    eventually(lambda: admin("get", "-n", "streams", "serviceaccount/default"), "the default account exists")
    run_pod(admin, "server", SERVER)
    admin("cp", str(file), "streams/server:/www/data")
    yield file
    file.unlink()
    admin("delete", "namespace", "streams", "--wait=false")


@pytest.fixture(params=["websocket", "spdy", "skiffctl"])
def client(admin: Kubectl, data: Path, request: pytest.FixtureRequest) -> Client:
    if request.param == "skiffctl":
        return Client(admin.cluster, "skiffctl", (sys.executable, "-m", "skiff.ctl"))
    value = str(request.param == "websocket").lower()
    variables = [f"KUBECTL_{name}_WEBSOCKETS={value}" for name in ("REMOTE_COMMAND", "PORT_FORWARD")]
    return Client(admin.cluster, request.param, ("env", *variables, admin.program))


def test_exec_in_both_directions(client: Client, data: Path) -> None:
    with data.open("rb") as stdin:
        process = client.start("exec", "-i", "server", "--", "sh", "-c", "cat; echo end; exit 7", stdin=stdin)
    assert consume(process) == (checksum(data, b"end\n"), 7)


def test_cp_there_and_back(client: Client, data: Path, tmp_path: Path) -> None:
    assert consume(client.start("cp", data, f"server:/tmp/{client.name}"))[1] == 0
    assert consume(client.start("cp", f"server:/tmp/{client.name}", tmp_path / "copy"))[1] == 0
    assert checksum(tmp_path / "copy") == checksum(data)
    (tmp_path / "copy").unlink()


def test_attach_in_both_directions(client: Client, admin: Kubectl, data: Path) -> None:
    run_pod(admin, client.name, "cat; echo end", "--stdin", "--attach=false")
    with data.open("rb") as stdin:
        process = client.start("attach", "-qi", client.name, stdin=stdin)
    assert consume(process) == (checksum(data, b"end\n"), 0)
    admin("delete", "-n", "streams", f"pod/{client.name}", "--wait=false")


def test_port_forward_with_half_close(client: Client, data: Path) -> None:
    with client.listening("port-forward", "--address=127.0.0.1", "server", ":9000") as port, data.open("rb") as stdin:
        process = client.cluster.popen(sys.executable, "-c", HALF_CLOSING_CLIENT, port, stdin=stdin, stdout=PIPE)
        assert consume(process) == (checksum(data, b"end\n"), 0)


@pytest.mark.parametrize("client", ["websocket", "skiffctl"], indirect=True)
def test_logs_and_proxy(client: Client, data: Path) -> None:
    log = b"".join(b"%d\n" % (number + 1) for number in range(LOG_LINES))
    assert consume(client.start("logs", "server")) == (hashlib.sha256(log).hexdigest(), 0)
    with client.listening("proxy", "--port=0") as port:
        url = f"http://127.0.0.1:{port}/api/v1/namespaces/streams/pods/server:8080/proxy/data"
        assert consume(client.cluster.popen("curl", "-sSf", url, stdout=PIPE)) == (checksum(data), 0)


def resident_megabytes(pid: int) -> float:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6


def start_dd(client: Client, megabytes: int) -> Any:
    return client.start("exec", "server", "--", "dd", "if=/www/data", "bs=1000000", f"count={megabytes}")


def checksum_of_head(file: Path, megabytes: int) -> str:
    with file.open("rb") as opened:
        return hashlib.sha256(opened.read(megabytes * 1_000_000)).hexdigest()


@pytest.mark.opt_in
def test_24_runs_and_a_large_one_with_a_fast_reader(client: Client, data: Path) -> None:
    sizes = [10, 50] * 12 + [MEGABYTES]
    expected = {size: (checksum_of_head(data, size), 0) for size in set(sizes)}
    assert [size for size in sizes if consume(start_dd(client, size), pause=0) != expected[size]] == []


@pytest.mark.opt_in
def test_stalled_readers_lose_nothing_and_cost_little_memory(client: Client, data: Path) -> None:
    """The small commands exit while their output is in one or another of the buffers on the way."""
    pids = [client.cluster.pids()[name] for name in COMPONENTS]
    before = [resident_megabytes(pid) for pid in pids]
    processes = {size: start_dd(client, size) for size in (1, 4, 8, 12, 20, MEGABYTES)}
    time.sleep(40)  # longer than the timeouts of closing connections, shorter than kubectl's own
    growth = [resident_megabytes(pid) - earlier for pid, earlier in zip(pids, before, strict=True)]
    results = {size: consume(process, pause=0) for size, process in processes.items()}
    assert results == {size: (checksum_of_head(data, size), 0) for size in processes}
    assert max(growth) < 20


@pytest.mark.opt_in
@pytest.mark.parametrize("client", ["websocket"], indirect=True)
def test_kubectls_heartbeat_survives_a_very_slow_reader(client: Client, data: Path) -> None:
    assert consume(start_dd(client, 5), pause=1.0) == (checksum_of_head(data, 5), 0)


@pytest.mark.opt_in
@pytest.mark.parametrize("component", COMPONENTS)
def test_a_killed_component_is_a_failure(client: Client, admin: Kubectl, component: str) -> None:
    processes = [client.start("exec", "server", "--", "sh", "-c", "echo begun; sleep 600")]
    if component != "cri_shim":
        processes.append(client.start("logs", "-f", "--tail=1", "server"))
    assert all(process.stdout.readline() for process in processes)
    os.kill(eventually(lambda: client.cluster.pids()[component], "it is ready"), signal.SIGKILL)
    codes = [consume(process)[1] for process in processes]
    eventually(lambda: admin("exec", "-n", "streams", "server", "--", "true"), "exec works again")
    assert 0 not in codes
