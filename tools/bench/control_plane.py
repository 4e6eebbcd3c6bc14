"""Runs skiff's or upstream's control plane, without nodes."""

import re
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, cast

from component_base.pki import CertificateAuthority
from component_base.processes import child_pids, cpu_seconds
from controller_manager.entry import ROLES, extra_rbac_objects
from kubeclient.kubeconfig import APISERVERS_FILE, KubeConfig
from tests.integration.components import (
    MASTERS,
    START_SECONDS,
    ApiServer,
    Certificates,
    RunningProcess,
    launch,
    start_apiserver,
    start_store,
)
from tests.integration.ports import free_port
from tests.support.waiting import eventually

#: Upstream's clients limit themselves to 20 to 100 requests a second by default.
UNLIMITED = ("--kube-api-qps=5000", "--kube-api-burst=5000")
#: For planes whose nodes send no heartbeats: the controller that monitors them must be off.
NO_HEARTBEATS = "--controllers=*,-node-lifecycle-controller"


class ControlPlane(ExitStack):
    """A datastore and an apiserver; the scheduler and controller manager start on request.

    `upstream` is the directory of upstream's binaries, or None for skiff. `flags` go to the apiserver. `elects`
    enables leader election. Components have the RBAC permissions of a real cluster.
    """

    def __init__(
        self,
        directory: Path,
        upstream: Path | None,
        *flags: str,
        elects: bool = False,
        certificates: Certificates | None = None,
        python: str = sys.executable,
    ) -> None:
        super().__init__()
        #: Runs our components; the interpreter of another checkout runs that version.
        self._python = python
        #: Cleanup that runs after all processes have exited.
        self.afterwards = self.enter_context(ExitStack())
        self._directory = directory
        self.upstream = upstream
        self._election = "--leader-elect-retry-period=5s" if elects else "--leader-elect=false"
        self._certificates = certificates or Certificates.create(
            directory / "pki", MASTERS
        )  # whose requests never wait
        if not (
            proxies := self._certificates.directory / "front-proxy-ca.crt"
        ).exists():  # planes may share the directory
            proxies.write_bytes(CertificateAuthority.create("front-proxy-ca").certificate_pem)
        self._flags = (
            # As under `skiff up`. Upstream has no defaults for the headers.
            f"--requestheader-client-ca-file={proxies}",
            "--requestheader-extra-headers-prefix=X-Remote-Extra-",
            "--requestheader-group-headers=X-Remote-Group",
            "--requestheader-username-headers=X-Remote-User",
            *flags,
        )
        program = str(upstream / "etcd") if upstream else "ours"
        port = free_port()
        self.store = self.enter_context(start_store(directory, port, program, *self._reach_store(port), python=python))
        self.processes: dict[str, RunningProcess] = {"store": self.store}
        try:
            self.start_apiserver()
        except BaseException:
            self.close()
            raise

    def _reach_store(self, port: int) -> list[str]:
        """The store's flags. Our apiserver reaches it by a socket, as under `skiff up`; upstream's by TLS with client
        certificates, as under kubeadm.
        """
        if not self.upstream:
            self._store_url = f"unix://{self._directory}/etcd.sock"
            return [
                "--deferred-sync-prefix=/registry/leases/",
                f"--listen-client-urls={self._store_url},http://127.0.0.1:{port}",
            ]
        pki = self._certificates.directory
        self._store_url = f"https://127.0.0.1:{port}"
        certificate, key = self._certificates.user("kube-apiserver-etcd-client", [])
        authority = pki / "ca.crt"
        self._flags += f"--etcd-cafile={authority}", f"--etcd-certfile={certificate}", f"--etcd-keyfile={key}"
        pair = f"--cert-file={pki / 'apiserver.crt'}", f"--key-file={pki / 'apiserver.key'}"
        urls = f"--listen-client-urls={self._store_url}", f"--advertise-client-urls={self._store_url}"
        return [*urls, *pair, f"--trusted-ca-file={authority}", "--client-cert-auth"]

    def start_apiserver(self) -> None:
        start_time = time.monotonic()
        self.server: ApiServer = start_apiserver(
            self._directory,
            self._store_url,
            "--authorization-mode=Node,RBAC",
            "--endpoint-reconciler-type=none",
            *self._flags,
            certificates=self._certificates,
            program=self._program("kube-apiserver", "apiserver"),
        )
        self.processes["apiserver"] = self.enter_context(self.server)
        with self.server.http() as client:
            eventually(lambda: client.get("/readyz").is_success, seconds=START_SECONDS)
        self.ready_seconds = time.monotonic() - start_time
        self.kubeconfig = self.server.kubeconfig
        self.config = KubeConfig.load(self.kubeconfig())
        self.kubeconfig().with_name(APISERVERS_FILE).write_text(
            self.server.url
        )  # as kube_proxy does: there is one apiserver

    def make_namespace(self, name: str) -> None:
        """Creates a namespace and waits for its default ServiceAccount."""
        with self.server.http() as client:
            client.post("/api/v1/namespaces", json={"metadata": {"name": name}}).raise_for_status()
            accounts = f"/api/v1/namespaces/{name}/serviceaccounts"
            if "controller_manager" not in self.processes:
                client.post(accounts, json={"metadata": {"name": "default"}}).raise_for_status()
            eventually(lambda: client.get(f"{accounts}/default").is_success, seconds=START_SECONDS)

    def start_controllers(self, *flags: str) -> None:
        pki = self._certificates.directory
        files = f"--root-ca-file={pki / 'ca.crt'}", f"--service-account-private-key-file={pki / 'sa.key'}"
        with self.server.http() as client:
            for path, body in () if self.upstream else extra_rbac_objects(client.get(ROLES).json()["items"], {}):
                client.post(path, json=body).raise_for_status()
        own_credentials = "--use-service-account-credentials=true"
        self._component("kube-controller-manager", "controller_manager", own_credentials, *files, *flags)

    def start_scheduler(self, *flags: str, script: str = "") -> None:
        """`script` runs in place of ours."""
        self._component("kube-scheduler", "scheduler", *flags, script=script)

    def _component(self, theirs: str, ours: str, *flags: str, script: str = "") -> None:
        kubeconfig = self.kubeconfig(f"system:{theirs}", ())
        server = f"--kubeconfig={kubeconfig}", "--bind-address=127.0.0.1", f"--secure-port={free_port()}"
        lifted = UNLIMITED if self.upstream else ()
        program = (self._python, "-P", script) if script and not self.upstream else self._program(theirs, ours)
        argv = [*program, *server, self._election, *flags, *lifted]
        self.processes[ours] = self.enter_context(launch(ours, argv, self._directory))

    def _program(self, theirs: str, ours: str) -> tuple[str, ...]:
        return (str(self.upstream / theirs),) if self.upstream else (self._python, "-m", ours)

    def start_again(self, name: str) -> None:
        """Starts a component that has exited with the same command line. Does not wait until it is ready."""
        previous = self.processes[name]
        argv = cast(list[str], previous.process.args)
        self.processes[name] = self.enter_context(launch(previous.name, argv, self._directory))

    def cpu(self, *names: str) -> dict[str, float]:
        """Returns the CPU seconds of these components, or of all, including their current workers."""
        pids = {name: self.processes[name].process.pid for name in names or self.processes}
        return {name: sum(map(cpu_seconds, (pid, *child_pids(pid)))) for name, pid in pids.items()}

    def memory(self) -> dict[str, float]:
        """Megabytes (PSS) of each process, with those that it has started."""
        results = {}
        for name, running in self.processes.items():
            pid = running.process.pid
            report_text = "".join(Path(f"/proc/{item}/smaps_rollup").read_text() for item in (pid, *child_pids(pid)))
            results[name] = sum(map(int, re.findall(r"^Pss:\s+(\d+) kB", report_text, re.MULTILINE))) / 1000
        return results


@contextmanager
def started(upstream: Path | None, *flags: str, serving: Sequence[str] = (), **more: Any) -> Iterator[ControlPlane]:
    """Runs a temporary control plane with the namespace `bench`. `flags` go to the controller manager."""
    with (
        tempfile.TemporaryDirectory(prefix="skiff-bench-", ignore_cleanup_errors=True) as directory,
        ControlPlane(Path(directory), upstream, *serving, **more) as plane,
    ):
        plane.start_controllers(*flags)
        plane.make_namespace("bench")
        yield plane
