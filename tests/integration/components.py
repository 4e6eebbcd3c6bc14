"""Real parts for tests: a store and an apiserver as processes of their own, and ways to talk to them.

    store = start_store(directory)
    server = start_apiserver(directory, store.url)
    with server.http() as client: client.get("/api/v1/namespaces")

The datastore is Debian's etcd where installed, else (or with SKIFF_TEST_STORE=ours) ours. Everything listens on free
ports of 127.0.0.1; whoever starts a process stops it (`stop`, or the `with` statement).
"""

from __future__ import annotations

import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

import httpx
import yaml

from component_base.pki import CertificateAuthority, CertificateUsage, generate_signing_key_pair
from tests.integration.ports import free_port
from tests.support.waiting import TIMEOUT_FACTOR

#: A second or two on an idle machine.
START_SECONDS = 120.0 * TIMEOUT_FACTOR
MASTERS = "system:masters"
#: Those who may do everything by RBAC, as most people and operators do: `system:masters` skips many checks, so only
#: tests that are about that group act as it.
ADMIN_GROUP = "cluster-admins"


@dataclass
class RunningProcess:
    """A process with its log. As a context manager, it is stopped at the end."""

    name: str
    process: subprocess.Popen[bytes]
    log: Path

    def stop(self, seconds: float = 40.0) -> int:
        if self.process.poll() is None:
            self.process.terminate()
            try:
                self.process.wait(seconds)
            except subprocess.TimeoutExpired:
                self.process.kill()
        return self.process.wait()

    def kill(self) -> None:
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def text(self) -> str:
        return self.log.read_text(errors="replace")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def launch(name: str, argv: list[str], directory: Path) -> RunningProcess:
    """With SKIFF_TEST_SESSIONS=own, the process has its own session, as under `skiff up`: Linux may share a full host
    among sessions (sched(7)). Signals of the terminal then no longer reach it.
    """
    is_apart = os.environ.get("SKIFF_TEST_SESSIONS") == "own"
    directory.mkdir(parents=True, exist_ok=True)
    log = directory / f"{name}.log"
    with log.open("wb") as output:
        process = subprocess.Popen(
            argv,
            stdout=output,
            stderr=subprocess.STDOUT,
            cwd=directory,
            env=dict(os.environ),
            start_new_session=is_apart,
        )
    return RunningProcess(name, process, log)


@dataclass
class Store(RunningProcess):
    url: str = ""


def start_store(directory: Path, port: int = 0, program: str = "", *own: str, python: str = sys.executable) -> Store:
    """One member without TLS. `program` is the etcd to use instead of the default described above; `own` are further
    flags.
    """
    client, peer = port or free_port(), free_port()
    url, peer_url = f"http://127.0.0.1:{client}", f"http://127.0.0.1:{peer}"
    flags = [
        "--name=default",
        f"--data-dir={directory / 'etcd'}",
        f"--listen-client-urls={url}",
        f"--advertise-client-urls={url}",
        f"--listen-peer-urls={peer_url}",
        f"--initial-advertise-peer-urls={peer_url}",
        f"--initial-cluster=default={peer_url}",
    ]
    chosen = program or os.environ.get("SKIFF_TEST_STORE", "")
    binary = None if chosen == "ours" else chosen or shutil.which("etcd")
    command = [binary, "--log-level=error"] if binary else [python, "-m", "etcd_raft"]
    running = launch("etcd", [*command, *flags, *own], directory)
    store = Store(running.name, running.process, running.log, url)
    wait_for_port(client, store)
    return store


def wait_for_port(port: int, running: RunningProcess) -> None:
    deadline = time.monotonic() + START_SECONDS
    while time.monotonic() < deadline:
        assert running.process.poll() is None, f"{running.name} ended:\n{running.text()}"
        with socket.socket() as probe:
            probe.settimeout(0.2)
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        time.sleep(0.02)
    running.stop()
    raise AssertionError(f"{running.name} does not listen on {port}:\n{running.text()}")


@dataclass(frozen=True)
class Certificates:
    """The files of a cluster's authority, of the apiserver, and of its users."""

    directory: Path
    authority: CertificateAuthority

    @classmethod
    def create(cls, directory: Path, admins: str = ADMIN_GROUP) -> Certificates:
        """`admins` is the group of the user `admin`."""
        directory.mkdir(parents=True, exist_ok=True)
        ca = CertificateAuthority.create("kubernetes")
        ca.key_pair().write(directory / "ca.crt", directory / "ca.key")
        ca.issue("kube-apiserver", dns=["localhost"], ips=["127.0.0.1"], usages=CertificateUsage.SERVER).write(
            directory / "apiserver.crt", directory / "apiserver.key"
        )
        private, public = generate_signing_key_pair()
        (directory / "sa.key").write_bytes(private)
        (directory / "sa.pub").write_bytes(public)
        created = cls(directory, ca)
        created.user("admin", [admins])
        return created

    def user(self, name: str, groups: list[str]) -> tuple[Path, Path]:
        """A client certificate for `name`, made once."""
        stem = name.replace(":", "-")
        certificate, key = self.directory / f"{stem}.crt", self.directory / f"{stem}.key"
        if not certificate.exists():
            self.authority.issue(name, organizations=groups).write(certificate, key)
        return certificate, key


@dataclass
class ApiServer(RunningProcess):
    url: str = ""
    certificates: Certificates = field(default=None)  # type: ignore[assignment]

    def tls(self, user: str = "admin", groups: tuple[str, ...] = (ADMIN_GROUP,)) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=str(self.certificates.directory / "ca.crt"))
        certificate, key = self.certificates.user(user, list(groups))
        context.load_cert_chain(certificate, key)
        return context

    def http(self, user: str = "admin", groups: tuple[str, ...] = (ADMIN_GROUP,)) -> httpx.Client:
        return httpx.Client(base_url=self.url, verify=self.tls(user, groups), timeout=30.0)

    def anonymous(self) -> httpx.Client:
        context = ssl.create_default_context(cafile=str(self.certificates.directory / "ca.crt"))
        return httpx.Client(base_url=self.url, verify=context, timeout=30.0)

    def kubeconfig(self, user: str = "admin", groups: tuple[str, ...] = (ADMIN_GROUP,)) -> Path:
        certificate, key = self.certificates.user(user, list(groups))
        path = self.certificates.directory / f"{user.replace(':', '-')}.conf"
        cluster = {"server": self.url, "certificate-authority": str(self.certificates.directory / "ca.crt")}
        credentials = {"client-certificate": str(certificate), "client-key": str(key)}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": user, "user": credentials}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": user}}],
            "current-context": "test",
        }
        path.write_text(yaml.safe_dump(config))
        return path


def start_apiserver(
    directory: Path,
    store_url: str,
    *flags: str,
    certificates: Certificates | None = None,
    port: int = 0,
    program: Sequence[str] = (sys.executable, "-m", "apiserver"),
) -> ApiServer:
    """Returns when the server is ready. `program` may be upstream's apiserver, which takes the same flags."""
    created = certificates or Certificates.create(directory / "pki")
    pki, chosen = created.directory, port or free_port()
    argv = [
        *program,
        f"--etcd-servers={store_url}",
        "--bind-address=127.0.0.1",
        f"--secure-port={chosen}",
        f"--tls-cert-file={pki / 'apiserver.crt'}",
        f"--tls-private-key-file={pki / 'apiserver.key'}",
        f"--client-ca-file={pki / 'ca.crt'}",
        "--service-cluster-ip-range=10.96.0.0/16",
        "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
        f"--service-account-key-file={pki / 'sa.pub'}",
        f"--service-account-signing-key-file={pki / 'sa.key'}",
        *flags,
    ]
    running = launch("apiserver", argv, directory)
    server = ApiServer(running.name, running.process, running.log, f"https://127.0.0.1:{chosen}", created)
    wait_until_ready(server)
    with server.http("root", (MASTERS,)) as root:
        binding = {
            "metadata": {"name": ADMIN_GROUP},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
            "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name": ADMIN_GROUP}],
        }
        bindings = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
        deadline = time.monotonic() + START_SECONDS  # upstream's server listens before it is ready
        while root.post(bindings, json=binding).status_code not in (201, 409) and time.monotonic() < deadline:
            time.sleep(0.05)
        while root.get("/api/v1/namespaces/default").status_code != 200 and time.monotonic() < deadline:
            time.sleep(0.05)
    return server


def caught_up(api: httpx.Client) -> None:
    """Waits until all caches contain the writes so far.

    As in upstream, authorisation, admission and custom kinds learn of a write through the watch, a moment after its
    response. A fresh read waits for that.
    """
    assert api.get("/api/v1/namespaces/default").status_code == 200


def wait_until_ready(server: ApiServer) -> None:
    deadline = time.monotonic() + START_SECONDS
    while time.monotonic() < deadline:
        assert server.process.poll() is None, f"{server.name} ended:\n{server.text()}"
        if any(words in server.text() for words in ("serving https://", "Serving securely on")):  # ours, upstream's
            return
        time.sleep(0.02)
    server.stop()
    raise AssertionError(f"{server.name} does not become ready:\n{server.text()}")
