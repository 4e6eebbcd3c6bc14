"""Suite `credentials`: revocation and key rotation on three control-plane nodes and a worker, with running pods.

The tests run in order on one cluster.
"""

from __future__ import annotations

import base64
import json
import re
import shutil
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from component_base.pki import spki_hash
from skiff.node.config.settings import Layout
from skiff.pki import certificates, rotation_record
from skiff.pki.rotation_record import RotationPhase
from tests.e2e.cluster import kubectls
from tests.integration.high_availability import clients
from tests.support.expired_pki import expire
from tests.support.hosts.host import SKIFF, Host
from tests.support.hosts.network import lan_hosts
from tests.support.waiting import eventually

pytestmark = [pytest.mark.opt_in, pytest.mark.incremental, pytest.mark.timeout(1200)]

ROTATE = ("certs", "rotate-ca", "--yes", "--grace-period=1s")
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
KEYS = ("ca.key", "kubelet-ca.key", "front-proxy-ca.key", "etcd/ca.key", "sa.key")
PODS = ("on-cp1", "on-w1")


def node_flags(host: Host) -> str:
    has_pods = host.name in ("cp1", "w1")
    return host.cgroup_flag if has_pods else "--no-pods"


@dataclass
class Nodes:
    directory: Path
    control_plane: list[Host]
    worker: Host

    @property
    def first(self) -> Host:
        return self.control_plane[0]

    def attempt(self, config: Path, *words: str) -> subprocess.CompletedProcess[str]:
        command = self.first.command(kubectls()[-1], f"--kubeconfig={config}", *words)
        return subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)

    def kubectl(self, *words: str) -> str:
        done = self.attempt(self.first.kubeconfigs / "admin.conf", *words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def save(self, name: str, content: str) -> Path:
        (self.directory / name).write_text(content)
        return self.directory / name

    def copy(self, name: str, config: Path) -> Path:
        """Copies a kubeconfig together with the files that it refers to."""
        return self.save(name, self.attempt(config, "config", "view", "--raw", "--flatten").stdout)

    def with_token(self, name: str, ca: str, token: str) -> Path:
        return self.save(name, certificates.kubeconfig("https://unused", ca.encode(), token=token).decode())

    def verdicts(self, config: Path) -> set[str]:
        """Returns what the apiservers make of a kubeconfig: accepted, denied, or the text of another error."""
        collected = set()
        for host in self.control_plane:
            done = self.attempt(config, f"--server=https://{host.address}:6443", "get", "--raw=/api")
            collected.add(
                "denied" if "must be logged in" in done.stderr else done.stderr if done.returncode else "accepted"
            )
        return collected

    def join(self, host: Host, *token_flags: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        line = self.first.skiff("token", "create", *token_flags).stdout
        return host.skiff(*line.split()[1:], node_flags(host), check=check)

    def containers(self) -> str:
        return self.kubectl("get", "pods", "-o=jsonpath={..containerID}")

    def secret(self, name: str, key: str) -> str:
        return base64.b64decode(self.kubectl("get", "secret", name, f"-o=jsonpath={{.data.{key}}}")).decode()

    def run_pod(self, name: str, node: str) -> None:
        spec = {"nodeName": node, "terminationGracePeriodSeconds": 1, "tolerations": [{"operator": "Exists"}]}
        overrides = json.dumps({"spec": spec})
        self.kubectl("run", name, "--image=skiff.local/toolbox", f"--overrides={overrides}", "--", "sleep", "86400")
        self.kubectl("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=240s")


def finish(host: Host, *words: str) -> str:
    """Runs a long skiff command, and returns its output."""
    done = subprocess.run(host.command(SKIFF, *words), capture_output=True, text=True, check=False)
    print(f"\n{host.name}# skiff {' '.join(words)}\n{done.stdout}{done.stderr}")
    assert done.returncode == 0, host.logs()
    return done.stdout


def etcdctl(host: Host, pki: Path, *words: str) -> subprocess.CompletedProcess[bytes]:
    tls = f"--cacert={host.directory}/pki/etcd/ca.crt", f"--cert={pki}/etcd/peer.crt", f"--key={pki}/etcd/peer.key"
    command = host.command("etcdctl", "--endpoints=https://127.0.0.1:2379", *tls, *words)
    return subprocess.run(command, capture_output=True, check=False)


@contextmanager
def writing(nodes: Nodes) -> Iterator[set[str]]:
    """Creates a ConfigMap every two seconds, on any apiserver that responds. Yields the acknowledged names."""
    stop, acknowledged, failed = threading.Event(), set[str](), []

    def write() -> None:
        while not stop.wait(2):
            for host in nodes.control_plane:
                name = f"written-{time.monotonic_ns()}"
                if nodes.attempt(host.kubeconfigs / "admin.conf", "create", "configmap", name).returncode == 0:
                    acknowledged.add(name)
                    break
            else:
                failed.append(name)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield acknowledged
    finally:
        stop.set()
        thread.join()
    print(f"{len(acknowledged)} writes were acknowledged, {len(failed)} failed on all apiservers")
    assert len(acknowledged) > 10 * len(failed)


@pytest.fixture(scope="module")
def nodes() -> Iterator[Nodes]:
    with lan_hosts("10.89.94", "cp1", "cp2", "cp3", "w1") as hosts:
        created = Nodes(hosts[0].directory.parent, hosts[:3], hosts[3])
        populate(created)
        yield created


def populate(nodes: Nodes) -> None:
    nodes.first.skiff("up", "--no-kubeconfig", node_flags(nodes.first))
    for host in nodes.control_plane[1:]:
        nodes.join(host, "--control-plane")
    nodes.join(nodes.worker)
    for pod in PODS:
        nodes.run_pod(pod, pod.removeprefix("on-"))
    nodes.kubectl("create", "secret", "generic", "password", "--from-literal=value=swordfish")
    metadata = {"name": "long-lived", "annotations": {"kubernetes.io/service-account.name": "default"}}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "kubernetes.io/service-account-token"}
    nodes.kubectl("create", "-f", str(nodes.save("secret.json", json.dumps(secret))))
    nodes.first.skiff("backup", "create", str(nodes.directory / "before.tar"))


def test_a_lost_admin_kubeconfig_is_denied_and_its_session_terminated(nodes: Nodes) -> None:
    lost = nodes.save("lost.conf", nodes.first.skiff("kubeconfig").stdout)
    assert nodes.verdicts(lost) == {"accepted"}
    shell = ("exec", "on-w1", "--", "sh", "-c", "echo in; sleep 3000")
    with subprocess.Popen(nodes.first.command(kubectls()[-1], f"--kubeconfig={lost}", *shell), stdout=-1) as session:
        try:
            assert session.stdout is not None
            assert session.stdout.readline() == b"in\n"
            finish(nodes.control_plane[1], "kubeconfig", "revoke", "--user=kubernetes-admin")
            session.wait(60)
        finally:
            session.kill()
    assert nodes.verdicts(lost) == {"denied"}
    kubelet = (f"--server=https://{nodes.worker.address}:10250", "--insecure-skip-tls-verify")
    assert "Forbidden" in nodes.attempt(lost, *kubelet, "get", "--raw=/pods").stderr
    admins = [host.kubeconfigs / "admin.conf" for host in nodes.control_plane]
    eventually(
        lambda: all(nodes.verdicts(admin) == {"accepted"} for admin in admins),
        "a new admin.conf on each node",
        300,
        pause=0.5,
    )


def test_the_cas_are_rotated_in_spite_of_a_killed_command_and_a_power_loss(nodes: Nodes) -> None:
    first, second, third = nodes.control_plane
    old_pki = Path(shutil.copytree(first.directory / "pki", nodes.directory / "old-pki", dirs_exist_ok=True))
    old_ca, containers = (old_pki / "ca.crt").read_text(), nodes.containers()
    old = [
        nodes.copy("old-super-admin.conf", first.kubeconfigs / "super-admin.conf"),
        nodes.copy("old-kubelet.conf", nodes.worker.kubeconfigs / "kubelet.conf"),
        nodes.with_token("old-pod.conf", old_ca, nodes.kubectl("exec", "on-w1", "--", "cat", f"{ACCOUNT}/token")),
        nodes.with_token("old-secret.conf", old_ca, nodes.secret("long-lived", "token")),
    ]
    assert all(nodes.verdicts(config) == {"accepted"} for config in old)

    with writing(nodes) as acknowledged:
        with subprocess.Popen(first.command(SKIFF, *ROTATE)) as command:
            try:
                state = Layout.of(second.directory)
                eventually(
                    lambda: rotation_record.local_state(state).written is RotationPhase.SWITCH,
                    "cp2 to switch",
                    300,
                    pause=0.5,
                )
            finally:
                command.kill()
        second.lose_power()
        assert "skiff certs rotate-ca" in first.skiff("doctor", check=False).stdout
        assert nodes.kubectl("exec", "on-w1", "--", "hostname") == "on-w1\n"
        assert "during a key rotation" in first.skiff("token", "create", check=False).stderr
        second.skiff("up", "--no-kubeconfig")
        assert "resuming" in finish(third, *ROTATE)

    assert acknowledged <= clients.stored(first)
    for name in KEYS:
        (key,) = {(host.directory / "pki" / name).read_bytes() for host in nodes.control_plane}
        assert key != (old_pki / name).read_bytes()
    assert [nodes.verdicts(config) for config in old] == [{"denied"}] * len(old)
    for host in nodes.control_plane:
        assert etcdctl(host, host.directory / "pki", "get", "key").returncode == 0
        assert etcdctl(host, old_pki, "get", "key").returncode != 0
    trusted = nodes.kubectl(
        "get", "cm", "-n=kube-system", "extension-apiserver-authentication", "-o=jsonpath={.data.*}"
    )
    current = {spki_hash((first.directory / "pki" / name).read_bytes()) for name in ("ca.crt", "front-proxy-ca.crt")}
    assert set(map(spki_hash, certificates.pem_blocks(trusted.encode()))) == current
    # Clients in pods read their token again, but keep the CA that they read at their start.
    tokens = [nodes.kubectl("exec", pod, "--", "cat", f"{ACCOUNT}/token") for pod in PODS]
    for token in (*tokens, nodes.secret("long-lived", "token")):
        assert nodes.verdicts(nodes.with_token("pod.conf", old_ca, token)) == {"accepted"}
    assert nodes.containers() == containers
    assert nodes.secret("password", "value") == "swordfish"
    assert "10.96.0.1" in nodes.kubectl("exec", "on-w1", "--", "nslookup", "kubernetes.default.svc.cluster.local")
    eventually(
        lambda: "w1" in nodes.attempt(first.kubeconfigs / "admin.conf", "top", "node", "w1").stdout,
        "metrics",
        300,
        pause=0.5,
    )


def test_the_encryption_key_is_rotated_without_the_ca(nodes: Nodes) -> None:
    def keys_in_use() -> set[bytes]:
        stored = etcdctl(nodes.first, nodes.first.directory / "pki", "get", "--prefix", "/registry/secrets/").stdout
        return set(re.findall(rb"k8s:enc:aesgcm:v1:([^:]+):", stored))

    (before,), ca = keys_in_use(), (nodes.first.directory / "pki/ca.key").read_bytes()
    finish(nodes.control_plane[1], "certs", "rotate-encryption-key")
    (after,) = keys_in_use()
    assert after != before
    assert (nodes.first.directory / "pki/ca.key").read_bytes() == ca
    for host in nodes.control_plane:
        assert base64.b64decode(clients.get(host, "secret", "password", "-o=jsonpath={.data.value}")) == b"swordfish"


def test_a_removed_worker_is_denied_also_after_its_name_has_joined_again(nodes: Nodes) -> None:
    worker = nodes.worker
    names = ("kubelet.conf", *certificates.AGENT_FILES)
    stolen = [nodes.copy(f"stolen-{name}", worker.kubeconfigs / name) for name in names]
    token = nodes.kubectl("exec", "on-w1", "--", "cat", f"{ACCOUNT}/token")
    stolen.append(nodes.with_token("stolen-pod.conf", (worker.directory / "pki/ca.crt").read_text(), token))
    assert all(nodes.verdicts(config) == {"accepted"} for config in stolen)
    assert "--force" in nodes.first.skiff("node", "remove", "w1", check=False).stderr
    nodes.kubectl("patch", "node", "w1", '--patch={"metadata": {"finalizers": ["example.com/marker"]}}')
    finish(nodes.first, "node", "remove", "w1", "--force")
    assert all(nodes.verdicts(config) == {"denied"} for config in stolen)
    assert "skiff token create" in worker.skiff("up", check=False).stderr
    assert nodes.kubectl("get", "nodes", "-o=name") == "node/cp1\n"
    nodes.join(worker)
    nodes.run_pod("rejoined", "w1")
    assert nodes.kubectl("exec", "rejoined", "--", "hostname") == "rejoined\n"
    worker.skiff("certs", "renew")
    assert nodes.verdicts(worker.kubeconfigs / "kube-proxy.conf") == {"accepted"}
    assert all(nodes.verdicts(config) == {"denied"} for config in stolen)


def test_a_removed_control_plane_node_joins_again(nodes: Nodes) -> None:
    third = nodes.control_plane[2]
    stolen = nodes.copy("stolen-cp3.conf", third.kubeconfigs / "kube-proxy.conf")
    line = nodes.first.skiff("token", "create", "--control-plane").stdout  # its keys know nothing of the revocation
    third.lose_power()
    assert "still holds the CA keys" in finish(nodes.first, "node", "remove", "cp3")
    third.skiff(*line.split()[1:], "--no-pods")
    eventually(
        lambda: nodes.verdicts(third.kubeconfigs / "kube-proxy.conf") == {"accepted"},
        "a new certificate",
        300,
        pause=0.5,
    )
    assert nodes.verdicts(stolen) == {"denied"}


def test_a_rotation_does_not_begin_while_a_worker_is_down(nodes: Nodes) -> None:
    nodes.worker.skiff("down")
    before = (nodes.first.directory / "pki/ca.crt").read_bytes()
    failed = nodes.first.skiff(*ROTATE, "--timeout=20s", check=False).stderr
    assert re.search(r"w1 within \d+ s. Nothing was changed", failed), failed
    assert (nodes.first.directory / "pki/ca.crt").read_bytes() == before
    assert "cp2 is not a worker" in nodes.first.skiff(*ROTATE, "--skip-node=cp2", check=False).stderr
    nodes.first.skiff("token", "create")


def test_expired_cas_are_rotated_and_the_worker_joins_again(nodes: Nodes) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda host: host.skiff("down"), (nodes.worker, *nodes.control_plane)))
        for host in nodes.control_plane:
            expire(Layout.of(host.directory))
        failed = nodes.first.skiff("up", "--no-kubeconfig", check=False).stderr
        assert "run `skiff certs rotate-ca`" in failed
        assert "Traceback" not in failed
        outputs = list(pool.map(lambda host: finish(host, *ROTATE), nodes.control_plane))
    assert all("skiff token create --node-name w1" in output for output in outputs)
    assert nodes.secret("password", "value") == "swordfish"
    assert "node w1 already exists" in nodes.join(nodes.worker, check=False).stderr
    nodes.join(nodes.worker, "--node-name=w1")
    nodes.run_pod("after-expiry", "w1")
    assert nodes.kubectl("exec", "after-expiry", "--", "hostname") == "after-expiry\n"


def test_a_backup_from_before_all_rotations_is_restored(nodes: Nodes) -> None:
    first, second, third = nodes.control_plane
    revoked = nodes.copy("revoked.conf", first.kubeconfigs / "admin.conf")
    first.skiff("kubeconfig", "revoke", "--user=kubernetes-admin")
    for host in (second, third):
        host.lose_power()
    del nodes.control_plane[1:]
    finish(first, "restore", "cluster", "--yes", str(nodes.directory / "before.tar"))
    first.skiff("up", "--no-kubeconfig")
    assert nodes.secret("password", "value") == "swordfish"
    assert nodes.verdicts(revoked) == {"denied"}
    eventually(lambda: bool(nodes.secret("long-lived", "token")), "a new token", 300, pause=0.5)
    ca = (first.directory / "pki/ca.crt").read_text()
    assert nodes.verdicts(nodes.with_token("pod.conf", ca, nodes.secret("long-lived", "token"))) == {"accepted"}
