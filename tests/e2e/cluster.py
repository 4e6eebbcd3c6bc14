"""A whole cluster for tests: `skiff up` in its own network namespace and state directory.

It does not touch the host's network, its containerd, or a cluster that runs on the host. Commands that need the cluster
run inside the namespace.
"""

from __future__ import annotations

import json
import logging
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.support import waiting
from tests.support.waiting import TIMEOUT_FACTOR
from tools.lab.hosts import cut_power

ROOT = Path(__file__).resolve().parents[2]
SKIFF = Path(sys.executable).parent / "skiff"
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
    on_path = shutil.which("kubectl")
    # The SDK's own `kubectl` only starts one of those.
    if on_path is None or (versioned and "google-cloud-sdk" in Path(on_path).resolve().parts):
        return versioned
    return [*versioned, Path(on_path)]


def kubectls() -> list[Path]:
    """Returns the oldest kubectl of this machine and the one on PATH; one, if there is only one."""
    found = all_kubectls()
    return [found[0], found[-1]] if len(found) > 1 else found


@dataclass
class Cluster:
    """`run` executes in the cluster's network namespace."""

    directory: Path
    namespace: str = "skiff-e2e"
    environment: dict[str, str] = field(default_factory=dict)

    @property
    def kubeconfig(self) -> Path:
        return self.directory / "kubeconfig" / "admin.conf"

    @property
    def prefix(self) -> list[str]:
        return ["nsenter", f"--net=/run/netns/{self.namespace}"]

    def words(self, command: Sequence[str]) -> list[str]:
        """What this host has to start so that `command` runs next to the cluster."""
        return [*self.prefix, *command]

    def run(
        self, *command: str | Path, check: bool = True, timeout: float = 120, **more: Any
    ) -> subprocess.CompletedProcess[str]:
        words = [
            re.sub(r"(?<=^--timeout=)\d+", lambda found: str(int(found[0]) * TIMEOUT_FACTOR), str(w)) for w in command
        ]
        result = subprocess.run(
            self.words(words),
            capture_output=True,
            text=True,
            timeout=timeout * TIMEOUT_FACTOR,
            env={**os.environ, "KUBECONFIG": str(self.kubeconfig), **self.environment},
            check=False,
            **more,
        )
        if check and result.returncode != 0:
            raise AssertionError(f"{' '.join(map(str, command))}\n{result.stdout}\n{result.stderr}")
        return result

    def popen(self, *command: str | Path, **more: Any) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [*self.prefix, *map(str, command)],
            text=True,
            env={**os.environ, "KUBECONFIG": str(self.kubeconfig), **self.environment},
            **more,
        )

    def skiff(self, *arguments: str, check: bool = True, timeout: float = 180) -> subprocess.CompletedProcess[str]:
        return self.run(SKIFF, *arguments, f"--state-dir={self.directory}", check=check, timeout=timeout)

    def up(self) -> str:
        log.info("skiff up")
        flags = (f"--node-ip={NODE_IP}", "--node-name=e2e", "--no-kubeconfig", "--metrics=pods")
        ranges = [",".join(cidrs[version] for version in VERSIONS) for cidrs in (SERVICE_CIDRS, POD_CIDRS)]
        named = () if VERSIONS == (4,) else (f"--service-cidr={ranges[0]}", f"--pod-cidr={ranges[1]}")
        return self.skiff("up", *flags, *named, *os.environ.get("SKIFF_E2E_FLAGS", "").split()).stdout

    def make_network(self) -> None:
        """A namespace with a default route that leads nowhere: its only cable ends in the namespace itself."""
        self.remove_network()
        for command in (
            ["ip", "netns", "add", self.namespace],
            ["ip", "-n", self.namespace, "link", "set", "lo", "up"],
            ["ip", "-n", self.namespace, "link", "add", "eth0", "type", "veth", "peer", "name", "end"],
            ["ip", "-n", self.namespace, "link", "set", "end", "up"],
            ["ip", "-n", self.namespace, "link", "set", "eth0", "up"],
            *(
                f"ip -n {self.namespace} -{version} {words} dev eth0".split()
                for version in VERSIONS
                for words in (f"address add {NODE_IPS[version]} nodad", "route add default")
            ),
        ):
            subprocess.run(command, check=True, capture_output=True)

    def remove_network(self) -> None:
        subprocess.run(["ip", "netns", "delete", self.namespace], check=False, capture_output=True)

    def remove(self) -> None:
        self.skiff("down", "--purge", "--yes", "--grace-period=0", check=False)
        self.remove_network()
        shutil.rmtree(self.directory.parent, ignore_errors=True)

    def pids(self) -> dict[str, int]:
        """Process ids by service, from the supervisor's status file."""
        noted = json.loads((self.directory / "run" / "status.json").read_text())
        return {p["name"]: p["pid"] for p in noted["processes"] if p["state"] == "ready"}

    def lose_power(self) -> None:
        cut_power(self.directory)

    def state(self) -> str:
        """The nodes and the latest events, for a failure's report."""
        questions = (
            ("get", "nodes", "-o=jsonpath={range .items[*]}{.spec.taints}{.status.conditions}{end}"),
            ("get", "pods", "-A", "-o=wide"),
            ("get", "events", "-A", "--sort-by=.lastTimestamp"),
        )
        parts = []
        for words in questions if kubectls() else ():
            done = self.run(kubectls()[-1], *words, "--request-timeout=5s", check=False)
            parts.append("\n".join([f"== kubectl {' '.join(words)}", *(done.stdout + done.stderr).splitlines()[-30:]]))
        return "\n".join(parts)

    def logs(self) -> str:
        """The last lines of every log, for a report."""
        parts = []
        for path in sorted((self.directory / "log").glob("*.log")):
            lines = path.read_text(errors="replace").splitlines()[-15:]
            parts.append(f"== {path.name}\n" + "\n".join(lines))
        return "\n".join(parts)


@dataclass(frozen=True)
class Kubectl:
    cluster: Cluster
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


def fetch_responses(kubectl: Kubectl, namespace: str, pod: str, url: str, times: int) -> set[str]:
    """The responses to `times` requests from inside a pod."""
    script = f"for i in $(seq {times}); do wget -qO- {url}; done"
    return set(kubectl("exec", "-n", namespace, pod, "--", "sh", "-c", script).stdout.split("\n")) - {""}


def is_ready(pod: dict[str, Any]) -> bool:
    conditions: Sequence[dict[str, Any]] = pod["status"].get("conditions") or ()
    return any(c["type"] == "Ready" and c["status"] == "True" for c in conditions)
