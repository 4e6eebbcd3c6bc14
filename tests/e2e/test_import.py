"""Follows docs/migration.md in both directions: `make test SUITE=import UPSTREAM=DIRECTORY`.

The directory has kubeadm, kube-apiserver, kube-controller-manager, etcd, etcdctl, etcdutl, and for the k3s case kine.
"""

import base64
import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import NODE_IP, Cluster, Kubectl, eventually, need
from tests.e2e.migration.upstream import BINARIES, UpstreamControlPlane
from tests.support.hosts.host import Host

pytestmark = [pytest.mark.opt_in("SKIFF_TEST_IMPORT"), pytest.mark.timeout(1200)]
MANIFESTS = Path(__file__).with_name("migration")
KUBECTL = Path("kubectl")
#: These must be served exactly as by upstream. Newer releases add defaults to other kinds.
COMPARED = "widgets,deployments,replicasets,controllerrevisions,persistentvolumeclaims,serviceaccounts"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """A host without a cluster."""
    for tool in ("helm", "kubectl"):
        need(shutil.which(tool) is not None, f"{tool} is missing")
    with Cluster.temporary("import") as host:
        host.environment["KUBECACHEDIR"] = str(tmp_path / "cache")
        yield host


def start_source(source: UpstreamControlPlane, distribution: str) -> Path:
    """Starts an empty cluster, and returns its EncryptionConfiguration."""
    keys = source.directory / "cred/encryption-config.json"
    keys.parent.mkdir()
    provider = {"aescbc": {"keys": [{"name": "aescbckey", "secret": base64.b64encode(os.urandom(32)).decode()}]}}
    header = {"kind": "EncryptionConfiguration", "apiVersion": "apiserver.config.k8s.io/v1"}
    keys.write_text(json.dumps({**header, "resources": [{"resources": ["secrets"], "providers": [provider]}]}))
    if distribution == "k3s":
        source.start("kine", "--metrics-bind-address=0", "--compact-interval=5s", "--compact-min-retain=100")
    else:
        source.start("etcd")
    source.start_kubernetes(keys)
    if distribution == "k3s":
        source.host.run(KUBECTL, "apply", "-f", MANIFESTS / "k3s.yaml")
    else:
        for phase in ("upload-config kubeadm", "bootstrap-token", "addon all"):
            source.kubeadm(*phase.split(), f"--kubeconfig={source.kubeconfig}")
    return keys


def install_applications(host: Host, data: Path) -> None:
    kubectl = Kubectl(host, KUBECTL)
    eventually(lambda: kubectl("get", "serviceaccount/default"), "upstream's controllers run", pause=1)
    kubectl("apply", "-f-", input=(MANIFESTS / "cluster.yaml").read_text().replace("$data", str(data)))
    kubectl("wait", "--for=condition=Established", "crd/widgets.example.com")
    for release in ("one", "two"):
        host.run("helm", "upgrade", "--install", "shop", MANIFESTS / "chart", f"--set=release={release}")
    eventually(lambda: kubectl("delete", "pod/db-0"), "the pod of the first release is deleted")
    # The test acts as the scheduler and the kubelets.
    for app, node in (("db", "server"), ("client", "agent")):
        (pod,) = eventually(lambda app=app: kubectl.pods("default", f"app={app}"), app)
        name = pod["metadata"]["name"]
        binding = {"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name}, "target": {"name": node}}
        kubectl("create", "-f-", input=json.dumps(binding))
        kubectl("patch", "pod", name, "--subresource=status", '-p={"status":{"phase":"Running","podIP":"10.42.1.9"}}')
    kubectl("wait", "--for=jsonpath={.status.phase}=Bound", "pvc/data-db-0", "--timeout=60s")
    kubectl("create", "configmap", "deleted")
    kubectl("delete", "configmap", "deleted")
    kubectl("apply", "-f", str(MANIFESTS / "webhook.yaml"))


def served(host: Host) -> list[Any]:
    items: list[Any] = Kubectl(host, KUBECTL).json("get", COMPARED, "--show-managed-fields")["items"]
    for item in items:
        del item["metadata"]["resourceVersion"]
    return items


def pod_uids(host: Host, *flags: str) -> set[str]:
    return set(host.run(KUBECTL, "get", "pods", *flags, "-o=jsonpath={.items[*].metadata.uid}").stdout.split())


@pytest.mark.parametrize("distribution", ["kubeadm", "k3s"])
def test_migration(cluster: Cluster, distribution: str, tmp_path: Path) -> None:
    if distribution == "k3s" and not (BINARIES / "kine").exists():
        pytest.skip(f"{BINARIES} has no kine")
    kubectl = Kubectl(cluster, KUBECTL)
    data = tmp_path / "data"
    with UpstreamControlPlane(cluster, tmp_path / "source") as source:
        keys = start_source(source, distribution)
        install_applications(source.host, data)
        expected = served(source.host)
        pods = pod_uids(source.host)
        arguments = [str(source.directory / "db/state.db")]
        if distribution == "kubeadm":
            arguments = [str(tmp_path / "snapshot.db"), f"--encryption-provider-config={keys}"]
            cluster.run(BINARIES / "etcdctl", "snapshot", "save", arguments[0])
        assert f"Source: {distribution}" in cluster.skiff("import", *arguments, "--dry-run").stdout
        assert not cluster.directory.exists()
        print(cluster.skiff("import", *arguments, "--yes", f"--node-ip={NODE_IP}").stdout)
        assert "is still running" in cluster.skiff("import", "--source-stopped", check=False).stderr

    flags = "--extra-config=apiserver.service-node-port-range=20000-32767", *cluster.flags
    assert "Only the API is up" in cluster.skiff("up", "--no-kubeconfig", *flags).stdout
    cluster.lose_power()
    cluster.skiff("up", "--no-kubeconfig")
    assert cluster.pids().keys() == {"etcd", "apiserver"}
    status = cluster.skiff("status", check=False)
    assert "--source-stopped" in status.stdout + status.stderr
    assert served(cluster) == expected
    assert "deleted" not in kubectl("get", "configmaps").stdout
    cluster.skiff("down")

    volume = reported_volume_path(cluster)
    assert str(volume) in cluster.skiff("import", "--source-stopped", check=False).stderr
    assert cluster.pids().keys() == {"etcd", "apiserver"}
    cluster.skiff("import", "--source-stopped", "--no-kubeconfig", "--accept-missing-data")
    kubectl("wait", "--for=condition=Ready", "pods", "-l=app=client", "--timeout=60s")
    eventually(lambda: "FailedMount" in kubectl("get", "events").stdout, "the pod waits for its data", pause=1)
    assert not volume.exists()
    volume.mkdir()
    (volume / "orders").write_text("42")
    kubectl("wait", "--for=condition=Ready", "pod/db-0", "--timeout=100s")
    assert "policy.example.com" in kubectl("create", "configmap", "denied", check=False).stderr
    kubectl("delete", "validatingwebhookconfiguration/policy")
    check_applications(cluster, pods)
    if distribution == "kubeadm":
        migrate_back(cluster, tmp_path)
    else:
        kubectl("scale", "statefulset/db", "--replicas=2")  # its StorageClass has a new provisioner
        kubectl("rollout", "status", "statefulset/db", "--timeout=100s")
        restore_etcd_snapshot(cluster, tmp_path / "own.db")


def test_kine_is_rejected_as_a_datastore(cluster: Cluster, tmp_path: Path) -> None:
    if not (BINARIES / "kine").exists():
        pytest.skip(f"{BINARIES} has no kine")
    with UpstreamControlPlane(cluster, tmp_path / "source") as source:
        source.start("kine", "--metrics-bind-address=0")
        eventually(lambda: cluster.run(BINARIES / "etcdctl", "get", "/registry/health"), "kine responds")
        result = cluster.skiff("up", "--etcd-servers=http://127.0.0.1:2379", "--no-kubeconfig", check=False)
    assert "this server is kine" in result.stderr
    assert not (cluster.directory / "cluster.json").exists()


def reported_volume_path(cluster: Cluster) -> Path:
    (directory,) = json.loads((cluster.directory / "import-report.json").read_text())["data"]
    return Path(directory["path"])


def check_applications(cluster: Cluster, pods: set[str]) -> None:
    kubectl = Kubectl(cluster, KUBECTL)

    def expect(pod: str, script: str, output: str) -> None:
        eventually(lambda: kubectl("exec", pod, "--", "sh", "-c", script).stdout.strip() == output, script, pause=1)

    expect("db-0", "echo $RELEASE $PASSWORD", "two hush")
    for address in ("db:8088", f"{NODE_IP}:20080", f"{NODE_IP}:8088", NODE_IP):
        expect("deployment/client", f"wget -qO- http://{address}/orders", "42")
    ca = (cluster.directory / "pki/ca.crt").read_text().strip()
    expect("db-0", "cat /var/run/secrets/kubernetes.io/serviceaccount/ca.crt", ca)
    assert pod_uids(cluster, "--all-namespaces") == pods
    assert kubectl("get", "nodes", "-l=disk=ssd", "-o=name").stdout == "node/server\n"
    assert kubectl.json("get", "pv/pvc-0001")["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
    cluster.run("helm", "rollback", "shop", "1")
    expect("db-0", "echo $RELEASE $(cat /data/orders)", "one 42")
    assert kubectl.json("get", "widget/first")["spec"] == {"release": "one"}
    token = eventually(lambda: kubectl.json("get", "secret/ci")["data"]["token"], "a new token", pause=1)
    spec = {"token": base64.b64decode(token).decode()}
    review = json.dumps({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": spec})
    assert kubectl("create", "-f-", "-o=jsonpath={.status.authenticated}", input=review).stdout == "true"


def restore_etcd_snapshot(cluster: Cluster, file: Path) -> None:
    cluster.run(BINARIES / "etcdctl", f"--endpoints=unix://{cluster.directory}/run/etcd.sock", "snapshot", "save", file)
    cluster.run(KUBECTL, "delete", "secret/db")
    cluster.skiff("restore", "cluster", str(file), "--yes")
    cluster.skiff("up", "--no-kubeconfig")
    cluster.run(KUBECTL, "get", "secret/db")


def migrate_back(cluster: Cluster, directory: Path) -> None:
    pods = pod_uids(cluster)
    cluster.skiff("backup", "create", str(directory / "skiff.tar"))
    cluster.skiff("down")
    cluster.run("tar", "-xf", "skiff.tar", cwd=directory)
    etcdutl = shutil.which("etcdutl", path=BINARIES) or BINARIES / "etcdctl"  # separate since etcd 3.5
    cluster.run(etcdutl, "snapshot", "restore", directory / "store.db", f"--data-dir={directory}/etcd")
    with UpstreamControlPlane(cluster, directory / "target") as target:
        kubectl = Kubectl(target.host, KUBECTL)
        target.start("etcd", f"--data-dir={directory}/etcd")
        target.start_kubernetes(directory / "pki/encryption.yaml")
        kubectl("delete", "apiservices,services", "-A", "-l=app.kubernetes.io/managed-by=skiff")
        kubectl("delete", "namespace", "skiff-ingress")
        for phase in ("upload-config kubeadm", "bootstrap-token", "addon all"):
            target.kubeadm(*phase.split(), f"--kubeconfig={target.kubeconfig}")
        assert pod_uids(target.host) == pods
        assert base64.b64decode(kubectl.json("get", "secret/db")["data"]["PASSWORD"]) == b"hush"
        target.host.run("helm", "rollback", "shop", "2")
        assert kubectl.json("get", "widget/first")["spec"] == {"release": "two"}
