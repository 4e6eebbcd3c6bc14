"""A whole cluster for tests: `skiff up` in its own network namespace and state directory.

It does not touch the host's network, its containerd, or a cluster that runs on the host. Commands that need the cluster
run inside the namespace.
"""

from __future__ import annotations

import json
import logging
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Self

import pytest

from skiff.ctl.kubectl_wrapper import find_kubectl
from tests.support import waiting
from tests.support.hosts.host import Host
from tests.support.hosts.network import Switch, state_directories

ROOT = Path(__file__).resolve().parents[2]
#: The cluster's IP versions: IPv4, with SKIFF_TEST_IPV6=1 both, with SKIFF_TEST_IPV6=only IPv6.
VERSIONS = {"": (4,), "only": (6,)}.get(os.environ.get("SKIFF_TEST_IPV6", ""), (4, 6))
WITH_IPV6 = len(VERSIONS) == 2
NODE_IPS = {4: "10.89.77.1/24", 6: "fd89:77::1/64"}
NODE_IP = NODE_IPS[VERSIONS[0]].partition("/")[0]
SERVICE_CIDRS, POD_CIDRS = {4: "10.96.0.0/16", 6: "fd00:10:96::/112"}, {4: "10.244.0.0/16", 6: "fd00:10:244::/56"}
#: What a command raises, or the code that reads its output, while a cluster converges.
TRANSIENT_ERRORS = (AssertionError, subprocess.SubprocessError, OSError, ValueError, KeyError, IndexError)
#: The settings for conditions that run commands in a real cluster.
eventually: Callable[..., Any] = partial(waiting.eventually, pause=0.25, retry_on=TRANSIENT_ERRORS)
log = logging.getLogger(__name__)
#: The processes of a control-plane node that runs pods.
SERVICES = (
    "etcd",
    "apiserver",
    "controller_manager",
    "scheduler",
    "containerd",
    "cri_shim",
    "kubelet",
    "kube_proxy",
    "cluster_dns",
)
KUBECTL_DIRECTORIES = ("/usr/lib/google-cloud-sdk/bin", "/usr/local/bin", "/usr/bin", "/snap/bin")


def need(condition: bool, sentence: str) -> None:
    """A missing tool skips the test on a developer's machine and fails it in CI."""
    if condition:
        return
    if os.environ.get("CI"):
        pytest.fail(sentence)
    pytest.skip(sentence)


def all_kubectls() -> list[Path]:
    """Returns the versioned binaries of Google's SDK, oldest first, and then the kubectl on PATH."""
    versioned = [path for directory in KUBECTL_DIRECTORIES for path in Path(directory).glob("kubectl.1.*")]
    versioned.sort(key=lambda path: [int(part) for part in path.name.split(".")[1:]])
    on_path = find_kubectl()
    # The SDK's own `kubectl` only starts one of those.
    if on_path is None or (versioned and "google-cloud-sdk" in Path(on_path).resolve().parts):
        return versioned
    return [*versioned, Path(on_path)]


def kubectls() -> list[Path]:
    """Returns the oldest kubectl of this machine and the one on PATH; one, if there is only one."""
    found = all_kubectls()
    return [found[0], found[-1]] if len(found) > 1 else found


class Cluster(Host):
    """A host with the address NODE_IP, on a switch that workers can be connected to."""

    @classmethod
    @contextmanager
    def temporary(cls, name: str) -> Iterator[Self]:
        """Yields a host on which skiff is not up yet, and removes everything afterwards."""
        with state_directories() as directory:
            cluster = cls(directory / "s", name)
            try:
                yield cluster.create()
            finally:
                cluster.remove()

    @property
    def switch(self) -> Switch:
        return Switch(f"{self.namespace}-lan")

    @property
    def flags(self) -> list[str]:
        """For each `skiff up` that creates the node or clears its --extra-config."""
        return [self.cgroup_flag, *os.environ.get("SKIFF_E2E_FLAGS", "").split()]

    def up(self) -> str:
        log.info("skiff up")
        flags = (f"--node-ip={NODE_IP}", "--node-name=e2e", "--no-kubeconfig", "--metrics=pods")
        ranges = [",".join(cidrs[version] for version in VERSIONS) for cidrs in (SERVICE_CIDRS, POD_CIDRS)]
        named = () if VERSIONS == (4,) else (f"--service-cidr={ranges[0]}", f"--pod-cidr={ranges[1]}")
        umask = os.umask(0o077)  # as on hardened hosts; no test should notice it
        try:
            return self.skiff("up", *flags, *named, *self.flags).stdout
        finally:
            os.umask(umask)

    def create(self) -> Self:
        """Creates the network. Its default routes lead nowhere."""
        super().create()
        self.switch.create().connect(self, " ".join(NODE_IPS[version] for version in VERSIONS))
        for version in VERSIONS:
            self.sh(f"ip -{version} route add default dev eth0")
        return self

    def close(self) -> None:
        super().close()
        self.switch.close()

    def remove(self) -> None:
        self.delete_node()
        self.close()
        shutil.rmtree(self.directory.parent, ignore_errors=True)

    def pids(self) -> dict[str, int]:
        """Returns the process IDs of only those components that are ready."""
        noted = json.loads((self.directory / "run" / "status.json").read_text())
        return {p["name"]: p["pid"] for p in noted["processes"] if p["state"] == "ready"}


@dataclass(frozen=True)
class Kubectl:
    cluster: Host
    program: Path

    def __call__(
        self, *arguments: str, check: bool = True, timeout: float = 120, **more: Any
    ) -> subprocess.CompletedProcess[str]:
        return self.cluster.run(self.program, *arguments, check=check, timeout=timeout, **more)

    def json(self, *arguments: str) -> Any:
        return json.loads(self(*arguments, "-o", "json").stdout)

    def popen(self, *arguments: str, **more: Any) -> subprocess.Popen[str]:
        return self.cluster.popen(self.program, *arguments, **more)

    def pods(self, namespace: str, selector: str) -> list[dict[str, Any]]:
        """Pods that are not being deleted."""
        items: list[dict[str, Any]] = self.json("get", "pods", "-n", namespace, "-l", selector)["items"]
        return [pod for pod in items if "deletionTimestamp" not in pod["metadata"]]


def describe_cluster(host: Host) -> str:
    """The nodes and the latest events, for a failure's report."""
    questions = (
        ("get", "nodes", "-o=jsonpath={range .items[*]}{.spec.taints}{.status.conditions}{end}"),
        ("get", "pods", "-A", "-o=wide"),
        ("get", "events", "-A", "--sort-by=.lastTimestamp"),
    )
    parts = []
    for words in questions if kubectls() else ():
        done = host.run(kubectls()[-1], *words, "--request-timeout=5s", check=False)
        parts.append("\n".join([f"== kubectl {' '.join(words)}", *(done.stdout + done.stderr).splitlines()[-30:]]))
    return "\n".join(parts)


def fetch_responses(kubectl: Kubectl, namespace: str, pod: str, url: str, times: int) -> set[str]:
    """The responses to `times` requests from inside a pod."""
    script = f"for i in $(seq {times}); do wget -qO- {url}; done"
    return set(kubectl("exec", "-n", namespace, pod, "--", "sh", "-c", script).stdout.split("\n")) - {""}


def is_ready(pod: dict[str, Any]) -> bool:
    conditions: Sequence[dict[str, Any]] = pod["status"].get("conditions") or ()
    return any(c["type"] == "Ready" and c["status"] == "True" for c in conditions)
