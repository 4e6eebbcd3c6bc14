"""Breaks real clusters, and checks the supervisor, `skiff status` and `skiff support-bundle` (suite `health`)."""

import base64
import json
import os
import re
import secrets
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from component_base.processes import child_pids
from kube_proxy.entry import http_proxy_pid
from skiff.node.config.settings import Layout
from skiff.node.supervisor import hang_detection, launch, liveness
from tests.e2e.applications import web
from tests.e2e.cluster import eventually
from tests.e2e.nodes import kubectl
from tests.support.hosts.host import CommandFailedError, Host
from tests.support.hosts.network import lan_hosts
from tests.support.support_bundles import read_bundle

#: Longer than the supervisor needs to restart a hung component.
HANG_SECONDS = liveness.PERIOD_SECONDS + (hang_detection.FAILURE_THRESHOLD + 1) * liveness.TIMEOUT_SECONDS
pytestmark = [pytest.mark.opt_in, pytest.mark.timeout(600)]


@contextmanager
def hosts(*names: str) -> Iterator[list[Host]]:
    """Yields hosts without a cluster. The first one's state directory is on a filesystem of its own."""
    with lan_hosts("10.89.93", *names) as created:
        first = created[0]
        first.sh(f"cd {first.directory.parent}; mkfs.ext4 -q disk 4G; mount -o loop,X-mount.mkdir disk {first.name}")
        try:
            yield created
        finally:
            first.lose_power()
            first.skiff("down", "--grace-period=0", check=False)
            first.run("umount", "--recursive", "--lazy", first.directory, check=False)


@contextmanager
def stopped(*pids: int) -> Iterator[None]:
    assert all(pids)
    try:
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        yield
    finally:
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)


def problems(host: Host, command: str = "status") -> dict[str, str]:
    result = host.skiff(command, "-o", "json", "--timeout=30s", check=False)
    findings = json.loads(result.stdout)["findings"]
    found = {entry["subject"]: entry["message"] for entry in findings if entry["status"] == "problem"}
    unknown = {entry["subject"]: entry["message"] for entry in findings if entry["status"] == "unknown"}
    print(host.name, command, result.returncode, found, unknown)
    assert result.returncode == (1 if found else 0), result.stdout
    return found


def await_health(*nodes: Host) -> None:
    eventually(lambda: not any(map(problems, nodes)), "a healthy cluster", 120, pause=3)


def plant_canaries(host: Host) -> list[str]:
    """Puts secrets where users have them, and into a log. Half of them are ordinary words."""
    places = ("secret", "config", "environment", "argument", "annotation", "proxy", "repository")
    planted = {place: f"open-{place}-window" for place in places}
    random = f"x{secrets.token_hex(8)}"
    for kind, place in (("secret generic", "secret"), ("configmap", "config")):
        literals = f"--from-literal=a={planted[place]}", f"--from-literal=b={random}"
        kubectl(host, "create", *kind.split(), "canary", *literals)
    common = {"image": "skiff.local/toolbox:latest", "imagePullPolicy": "IfNotPresent"}
    env = [{"name": "A", "value": planted["environment"]}, {"name": "B", "value": random}]
    probe = {"exec": {"command": ["sh", "-c", "echo $A $B; false"]}, "periodSeconds": 3}
    containers = [
        {**common, "name": "probed", "command": ["sleep", "600"], "env": env, "readinessProbe": probe},
        {**common, "name": "broken", "command": [random], "args": [planted["argument"]]},
    ]
    metadata = {"name": "canary", "annotations": {"a": planted["annotation"], "b": random}}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": containers}}
    kubectl(host, "apply", "-f", "-", stdin=json.dumps(pod))
    eventually(lambda: f"{planted['environment']} {random}" in kubectl(host, "get", "events"), "a leak", pause=2)
    layout = Layout.of(host.directory)
    layout.pull_environment.write_text(json.dumps({"HTTPS_PROXY": f"http://me:{planted['proxy']}@127.0.0.1:1"}))
    access = {"location": f"rest:http://me:{planted['repository']}@127.0.0.1:1/", "password": random}
    layout.backup_repository.write_text(json.dumps({"access": access, "every_seconds": 86400, "keep": 1}))
    join = host.skiff("token", "create").stdout.split()
    canaries = [*planted.values(), random, base64.b64encode(random.encode()).decode(), join[join.index("--token") + 1]]
    canaries.append(kubectl(host, "create", "token", "default").strip().rpartition(".")[2])
    canaries += [path.read_text().splitlines()[2] for path in layout.pki.rglob("*.key")]
    with layout.log_path("kubelet").open("a") as log:
        log.writelines(f"unexpected value {canary}\n" for canary in canaries)
    return canaries


def bundle(host: Host, path: Path) -> dict[str, str]:
    host.skiff("support-bundle", str(path))
    return read_bundle(path)


class TestWithWorker:
    @pytest.fixture(scope="class")
    @classmethod
    def nodes(cls) -> Iterator[list[Host]]:
        with hosts("cp", "w1") as (first, worker):
            first.skiff("up", "--no-kubeconfig", first.cgroup_flag)
            assert not problems(first), "a new cluster is healthy at once"
            join = first.skiff("token", "create").stdout.split()[1:]
            worker.skiff(*join, worker.cgroup_flag)
            assert not problems(worker, "doctor")
            kubectl(first, "apply", "-f", "-", stdin=web(4).replace("periodSeconds: 1", "periodSeconds: 10"))
            kubectl(first, "create", "ingress", "web", "--rule=/*=web:80")
            kubectl(first, "rollout", "status", "deployment/web", "--timeout=200s")
            print(first.skiff("status").stdout)
            yield [first, worker]

    def test_every_hung_component_is_reported_and_restarted(self, nodes: list[Host]) -> None:
        first, _ = nodes
        directory = Layout.of(first.directory).http_proxy
        haproxy = eventually(lambda: http_proxy_pid(directory), "HAProxy")
        before = [host.pids() for host in nodes]
        with stopped(*before[0].values(), *child_pids(haproxy)):
            assert problems(first).keys() >= {*before[0], "haproxy", "etcd quorum", "API"}
            eventually(lambda: not {0, *before[0].values()} & {*first.pids().values()}, "restarts", 200)
            eventually(lambda: http_proxy_pid(directory) not in (0, haproxy), "a new HAProxy")
        await_health(*nodes)
        assert nodes[1].pids() == before[1], "a dependency that is down restarts nothing"
        assert kubectl(first, "get", "pods", "-l", "app=web", "-o=jsonpath={..restartCount}") == "0 0 0 0"

    def test_frozen_supervisors_with_a_frozen_kubelet_and_scheduler(self, nodes: list[Host]) -> None:
        first, worker = nodes
        supervisors = [launch.supervisor_pid(Layout.of(host.directory)) for host in nodes]
        before = [host.pids() for host in nodes]
        with stopped(*supervisors, worker.pids()["kubelet"], first.pids()["scheduler"]):
            assert problems(worker).keys() >= {"supervisor", "kubelet"}
            eventually(lambda: "NotReady" in kubectl(first, "get", "nodes"), "a NotReady node", 120, pause=3)
            assert problems(first).keys() >= {"supervisor", "scheduler", "node w1"}
            # On the only control-plane node, a Lease lasts a minute, which is longer than a node's grace period.
            eventually(lambda: "leader of scheduler" in problems(first), "an expired Lease", 60)
            for host in nodes:
                assert "resuming it" in host.skiff("up", "--no-kubeconfig", "--no-wait").stdout
            await_health(*nodes)
        assert [host.pids()["kube_proxy"] for host in nodes] == [pids["kube_proxy"] for pids in before]

    @pytest.mark.parametrize(
        ("hook", "match", "subject"),
        [
            ("input", "udp dport 8472", "pod to pod network"),
            ("prerouting", "udp dport 10053", "pod to DNS"),
            ("forward", "", "pod to local pods"),
        ],
    )
    def test_dead_pod_network(self, nodes: list[Host], hook: str, match: str, subject: str) -> None:
        worker = nodes[1]
        worker.run("nft", f"table inet fault {{ chain c {{ type filter hook {hook} priority 0; {match} drop; }}; }}")
        try:
            assert subject in problems(worker)
        finally:
            worker.run("nft", "delete table inet fault")

    def test_a_deleted_bridge_is_repaired(self, nodes: list[Host]) -> None:
        nodes[1].run("ip", "link", "delete", "cbr0")
        eventually(lambda: "ok    pod to local pods" in nodes[1].skiff("doctor").stdout, "reachable pods")

    def test_missing_backup_directory(self, nodes: list[Host], tmp_path: Path) -> None:
        first = nodes[0]
        first.skiff("backup", "schedule", "files", "--every=6h", str(tmp_path / "backups"))
        eventually(lambda: list(tmp_path.glob("backups/*.tar")), "a backup")
        (tmp_path / "backups").rename(tmp_path / "moved")
        assert "is missing" in problems(first)["datastore backups"]
        first.skiff("backup", "schedule", "files", "--every=never")

    def test_support_bundles_have_no_canaries(self, nodes: list[Host], tmp_path: Path) -> None:
        canaries = plant_canaries(nodes[0])
        for host in nodes:
            files = bundle(host, tmp_path / f"{host.name}.tar.gz")
            assert [(name, canary) for name, text in files.items() for canary in canaries if canary in text] == []
            assert json.loads(files["errors.json"]) == {}
            assert re.search(rf"(?m)^[\d:.T-]+Z INFO .* registered node {host.name}", files["logs/kubelet.log"])
            assert "skiff.local/toolbox" in files["objects/pods.json"]
        nodes[0].lose_power()
        assert "API" in problems(nodes[1])
        text = "".join(bundle(nodes[0], tmp_path / "broken.tar.gz").values())
        assert "registered node cp" in text
        # The first five are ordinary words that only the API could identify as secrets.
        assert [canary for canary in canaries[5:] if canary in text] == []


class TestControlPlane:
    @pytest.fixture(scope="class")
    @classmethod
    def nodes(cls) -> Iterator[list[Host]]:
        with hosts("m1", "m2", "m3") as created:
            created[0].skiff("up", "--no-pods", "--no-kubeconfig")
            join = created[0].skiff("token", "create", "--control-plane").stdout.split()[1:]
            for host in created[1:]:
                host.skiff(*join, "--no-pods")
            assert not problems(created[2])
            yield created

    def test_a_frozen_disk_a_suspended_host_and_lost_quorum_are_not_hangs(
        self, nodes: list[Host], tmp_path: Path
    ) -> None:
        first, second, third = nodes
        assert first.directory.is_mount()
        with stopped(launch.supervisor_pid(Layout.of(third.directory)), *third.pids().values()):
            assert "no response from m3" in problems(second)["etcd members"]
            subprocess.run(["fsfreeze", "--freeze", first.directory], check=True)
            try:
                end = time.monotonic() + HANG_SECONDS
                assert "a test write failed" in problems(first)[f"disk of {first.directory}"]
                second.run("nft", "table inet fault { chain c { type filter hook input priority 0; iif eth0 drop; }; }")
                assert "logs/etcd.log" in bundle(first, tmp_path / "frozen.tar.gz")
                assert "etcd quorum" in problems(second)
                time.sleep(max(0.0, end + 30 - time.monotonic()))
            finally:
                subprocess.run(["fsfreeze", "--unfreeze", first.directory], check=True)
            second.run("nft", "delete table inet fault")
        await_health(*nodes)
        for host in nodes:
            assert "liveness" not in Layout.of(host.directory).log_path("supervisor").read_text()

    def test_split_cluster(self, nodes: list[Host]) -> None:
        """`skiff up` prevents this, so the first member is started by hand as a cluster of its own."""
        first, second, _ = nodes
        layout = Layout.of(first.directory)
        etcd = first.pids()["etcd"]
        argv = Path(f"/proc/{etcd}/cmdline").read_text().rstrip("\0").split("\0")
        with stopped(launch.supervisor_pid(layout)):
            os.kill(etcd, signal.SIGKILL)
            flags = f"--data-dir={first.directory / 'empty'}", "--listen-peer-urls=https://127.0.0.1:2390"
            kept = [flag for flag in argv[1:] if not flag.startswith(("--listen-peer-urls", "--peer-hosts-file"))]
            first.start("split", sys.executable, *kept, *flags)
            for host in (second, first):
                eventually(lambda host=host: "split cluster" in problems(host), "the split", 60)
            first.stop("split")


def test_full_datastore_and_disk() -> None:
    with hosts("small") as (host,):
        # A compaction would clear the alarm until the next large write.
        flags = "etcd.quota-backend-bytes=8000000", "apiserver.etcd-compaction-interval=0s"
        host.skiff("up", "--no-pods", "--no-kubeconfig", *(f"--extra-config={flag}" for flag in flags))
        data = {"a": secrets.token_hex(450_000)}
        item = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"generateName": "large-"}, "data": data}
        with pytest.raises(CommandFailedError):
            kubectl(host, "create", "-f", "-", stdin=json.dumps(item) * 12)
        host.run("fallocate", "-l", str(shutil.disk_usage(host.directory).free), host.directory / "filler")
        found = problems(host)
        assert "NOSPACE" in found["etcd alarm"]
        assert found[f"disk of {host.directory}"].startswith("0% free")
