"""The main path of a real cluster, which `make test` runs: an application, a second node, a backup and a restore.

The tests share one application and one worker. The other files of this directory test each feature in depth.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from component_base.hosts import join_host_port
from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tests.e2e.cluster import NODE_IP, ROOT, Cluster, Kubectl, eventually, fetch_responses, kubectls, need
from tests.e2e.worker import second_host

pytestmark = pytest.mark.smoke
NODE_PORT = 30080  # from the sample
DATABASE = f"""
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: database}}
spec:
  selector: {{matchLabels: {{app: database}}}}
  template:
    metadata: {{labels: {{app: database}}}}
    spec:
      nodeSelector: {{kubernetes.io/hostname: worker}}
      terminationGracePeriodSeconds: 0
      containers:
        - name: database
          image: {TOOLBOX_IMAGE}
          command: [sleep, 1d]
          envFrom: [{{secretRef: {{name: database}}}}]
          volumeMounts: [{{name: data, mountPath: /data}}]
  volumeClaimTemplates:
    - metadata: {{name: data}}
      spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}
---
{{apiVersion: v1, kind: Secret, metadata: {{name: database}}, stringData: {{PASSWORD: hush}}}}
"""


@pytest.fixture(scope="module")
def admin(cluster: Cluster) -> Kubectl:
    need(bool(kubectls()), "there is no kubectl on this machine")
    return Kubectl(cluster, kubectls()[-1])


@pytest.fixture(scope="module")
def greetings(admin: Kubectl) -> Iterator[set[str]]:
    """Runs the sample in the namespace `web`, on the control-plane node. Yields the response of each pod."""
    admin("create", "namespace", "web")
    admin("apply", "-n", "web", "-f", str(ROOT / "deploy/samples/hello.yaml"))
    admin("rollout", "status", "-n", "web", "deployment/hello", "--timeout=90s")
    yield {f"hello from {pod['metadata']['name']}" for pod in admin.pods("web", "app=hello")}
    admin("delete", "namespace", "web", "--wait=false")


@pytest.fixture(scope="module")
def database(cluster: Cluster, admin: Kubectl, greetings: set[str]) -> Iterator[None]:
    """Joins a worker, and runs a pod with a volume on it, in the namespace `data`."""
    with second_host(cluster) as worker:
        worker.join(*worker.join_flags(), "--node-name=worker", f"--node-ip={worker.address}", worker.cgroup_flag)
        admin("create", "namespace", "data")
        admin("apply", "-n", "data", "-f-", input=DATABASE)
        admin("rollout", "status", "-n", "data", "statefulset/database", "--timeout=90s")
        yield
        admin("delete", "namespace", "data", "--wait=false")
    admin("delete", "node", "worker")


def curl(cluster: Cluster, port: int, *options: str) -> str:
    return cluster.run("curl", "-sSf", "-m5", *options, f"http://{join_host_port(NODE_IP, port)}").stdout.strip()


def test_a_service_reaches_every_pod_by_its_dns_name(cluster: Cluster, admin: Kubectl, greetings: set[str]) -> None:
    assert len(greetings) == 3
    client = admin.pods("web", "app=hello")[0]["metadata"]["name"]
    eventually(lambda: fetch_responses(admin, "web", client, "http://hello", 30) == greetings, "all pods respond")
    assert curl(cluster, NODE_PORT) in greetings


def test_an_ingress_routes_by_host_name(cluster: Cluster, admin: Kubectl, greetings: set[str]) -> None:
    admin("create", "ingress", "hello", "-n", "web", "--rule=hello.example.com/*=hello:80")
    eventually(lambda: curl(cluster, 80, "-HHost: hello.example.com") in greetings, "the Ingress responds")
    assert curl(cluster, 80, "-HHost: other.example.com", "--no-fail", "-o/dev/null", "-w%{http_code}") == "404"


@pytest.mark.usefixtures("database")
def test_a_pod_on_a_worker_reaches_the_other_node(admin: Kubectl, greetings: set[str]) -> None:
    assert admin.pods("data", "app=database")[0]["spec"]["nodeName"] == "worker"
    url = "http://hello.web.svc.cluster.local"
    eventually(lambda: fetch_responses(admin, "data", "database-0", url, 30) == greetings, "all pods respond")


@pytest.mark.usefixtures("database")
def test_a_deleted_namespace_returns_with_its_data(cluster: Cluster, admin: Kubectl, tmp_path: Path) -> None:
    need(shutil.which("restic") is not None, "restic is missing; `make setup` installs it")

    def shell(script: str) -> str:
        return eventually(lambda: admin("exec", "-n", "data", "database-0", "--", "sh", "-ec", script).stdout, script)

    (tmp_path / "password").write_text("secret\n")
    repository = f"--repository={tmp_path / 'repository'}", f"--password-file={tmp_path / 'password'}"
    checksum = shell("head -c 5000000 /dev/urandom > /data/file; sha256sum < /data/file")
    cluster.skiff("backup", "create", *repository)
    # The files of a deleted volume are kept for a while. They must not pass for the restored ones.
    assert shell("echo later > /data/file; sha256sum < /data/file") != checksum
    admin("delete", "namespace", "data")
    eventually(lambda: not admin.json("get", "pv")["items"], "the PersistentVolume is deleted")

    cluster.skiff("restore", "namespace", "data", *repository, "--overwrite-volumes")
    assert shell("sha256sum < /data/file; echo $PASSWORD") == f"{checksum}hush\n"
