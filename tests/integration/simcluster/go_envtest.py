"""Starts the binaries of a directory as controller-runtime's envtest does (0.24): flags, certificates, checks, signals.

The source is its directory pkg/internal/testing. CI has no Go.
"""

from __future__ import annotations

import signal
import ssl
import subprocess
import time
from pathlib import Path
from threading import Thread
from typing import Any

import httpx

from component_base.pki import CertificateAuthority, CertificateUsage
from tests.integration.ports import free_port
from tests.support.waiting import TIMEOUT_FACTOR

#: Enough for a very busy machine.
POLL_SECONDS, START_SECONDS = 0.1, 60.0 * TIMEOUT_FACTOR


class Program:
    """`State` of process.go."""

    def __init__(self, path: Path, flags: list[str], health: str) -> None:
        helped = subprocess.run([path, "--help"], check=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        assert b"insecure-port" not in helped.stdout
        self._begun = subprocess.Popen([path, *sorted(flags)], stderr=subprocess.PIPE, process_group=0)
        self._words: list[bytes] = []
        self._reader = Thread(target=self._read, daemon=True)  # a program that says much would wait for one
        self._reader.start()
        until = time.monotonic() + START_SECONDS
        while not is_healthy(health):
            if self._begun.poll() is not None:
                raise AssertionError(f"{path.name} ended: {self.last_words()}")
            assert time.monotonic() < until, f"{path.name} does not answer"
            time.sleep(POLL_SECONDS)

    @property
    def pid(self) -> int:
        return self._begun.pid

    def _read(self) -> None:
        assert self._begun.stderr is not None
        self._words.append(self._begun.stderr.read())

    def last_words(self) -> str:
        """Returns when the program and all others that could write to its standard error have ended, as in Go."""
        self._reader.join(START_SECONDS)
        self._begun.wait(START_SECONDS)
        return self._words[0].decode()

    def stop(self) -> None:
        self._begun.send_signal(signal.SIGTERM)
        self.last_words()


class Environment:
    """Call `start`. `client` may do everything; all paths of requests are below the server's URL."""

    def __init__(self, programs: Path, directory: Path) -> None:
        self.programs = programs
        self.directory = directory
        self.etcd_url, self._port = f"http://127.0.0.1:{free_port()}", free_port()
        self.etcd: Program
        self.apiserver: Program
        self.client: httpx.Client

    def start(self) -> None:
        self.start_etcd()
        self.start_apiserver()

    def start_etcd(self) -> None:
        flags = {
            "advertise-client-urls": self.etcd_url,
            "data-dir": self.directory / "etcd",
            "listen-client-urls": self.etcd_url,
            "listen-peer-urls": f"http://127.0.0.1:{free_port()}",
        }
        self.etcd = Program(self.programs / "etcd", _line(flags), f"{self.etcd_url}/health")

    def start_apiserver(self, *more: str) -> None:
        directory, port = self.directory / "apiserver", self._port
        directory.mkdir(exist_ok=True)
        server, clients = CertificateAuthority.create("envtest"), CertificateAuthority.create("envtest")
        if not (directory / "apiserver.crt").exists():
            pair = server.issue("localhost", dns=["localhost"], ips=["127.0.0.1"], usages=CertificateUsage.SERVER)
            pair.write(directory / "apiserver.crt", directory / "apiserver.key")
            server.key_pair().write(directory / "sa-signer.crt", directory / "sa-signer.key")
        (directory / "client-cert-auth-ca.crt").write_bytes(clients.certificate_pem)
        url = f"https://127.0.0.1:{port}"
        flags = {
            "allow-privileged": "true",
            "authorization-mode": "RBAC",
            "bind-address": "127.0.0.1",
            "cert-dir": directory,
            "client-ca-file": directory / "client-cert-auth-ca.crt",
            "disable-admission-plugins": "ServiceAccount",
            "etcd-servers": self.etcd_url,
            "secure-port": port,
            "service-account-issuer": f"{url}/",
            "service-account-key-file": directory / "sa-signer.crt",
            "service-account-signing-key-file": directory / "sa-signer.key",
            "service-cluster-ip-range": "10.0.0.0/24",
        }
        self.apiserver = Program(self.programs / "kube-apiserver", [*_line(flags), *more], f"{url}/healthz")
        clients.issue("admin", ["system:masters"]).write(directory / "admin.crt", directory / "admin.key")
        trust = _trusting_anybody()
        trust.load_cert_chain(directory / "admin.crt", directory / "admin.key")
        self.client = httpx.Client(base_url=url, verify=trust, timeout=START_SECONDS)

    def stop(self) -> None:
        self.client.close()
        self.apiserver.stop()
        self.etcd.stop()


def is_healthy(url: str) -> bool:
    try:
        return httpx.get(url, verify=_trusting_anybody(), timeout=START_SECONDS).status_code == 200
    except httpx.TransportError:
        return False


def _trusting_anybody() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def _line(flags: dict[str, Any]) -> list[str]:
    return [f"--{name}={value}" for name, value in flags.items()]
