"""A user's tests with real containers. test_fixture.py runs them in this order, and expects the last one to fail."""

import itertools
import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from skiff.testing import Cluster, ClusterError, ClusterFactory

pytestmark = pytest.mark.skiff_containers
LEFTOVERS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.org}
spec:
  group: example.org
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
{apiVersion: v1, kind: Namespace, metadata: {name: other}}
---
{apiVersion: example.org/v1, kind: Widget, metadata: {name: w, namespace: other, finalizers: [example.org/stuck]}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: operator, namespace: kube-system}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: gone}
webhooks:
- name: gone.example.org
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {service: {namespace: other, name: gone}}
  rules: [{apiGroups: ["", example.org], apiVersions: ["*"], resources: ["*"], operations: [DELETE, UPDATE]}]
"""
SERVER = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: operator:test
        readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 1}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: NodePort, selector: {app: web}, ports: [port: 80]}}
"""
TIMEOUT = 120


def pod(script: str, **spec: Any) -> dict[str, Any]:
    container = {"name": "main", "image": "skiff.local/toolbox", "command": ["sh", "-c", script]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": {"containers": [container], **spec}}


@pytest.mark.parametrize("attempt", [1, 2])
def test_each_test_starts_clean(cluster: Cluster, tmp_path: Path, attempt: int) -> None:
    for name in ("crd/widgets.example.org", "namespace/other", "validatingwebhookconfiguration/gone", "endpoints/web"):
        assert cluster.get(name) is None
    assert cluster.get("serviceaccount/operator", "kube-system") is None
    assert cluster.list("pods") == cluster.list("pvc") == cluster.list("pv") == cluster.list("nodes", "changed") == []
    (tmp_path / "Dockerfile").write_text(
        "FROM skiff.local/toolbox\nCMD echo start >> /data/index.html; httpd -fh /data"
    )
    cluster.build_image("operator:test", tmp_path)
    cluster.apply(SERVER)
    cluster.wait("pod/web-0", "Ready", TIMEOUT)
    curl = ["curl", "-sf", cluster.service_url("web")]
    assert subprocess.check_output(curl) == b"start\n"
    cluster.patch("node/node-1", {"metadata": {"labels": {"changed": "yes"}}, "spec": {"unschedulable": True}})
    cluster.delete("storageclass/standard")
    cluster.apply(LEFTOVERS)


def test_an_inner_cluster_keeps_what_an_outer_one_has_installed(
    cluster: Cluster, cluster_factory: ClusterFactory
) -> None:
    # The second replica, and so its PVC, is created only when the first is ready, which the inner block allows.
    gate = "    spec:\n      readinessGates: [conditionType: example.org/open]\n"
    cluster.apply(SERVER.replace("spec:\n  selector", "spec:\n  replicas: 2\n  selector").replace("    spec:\n", gate))
    with cluster_factory(containers=True) as inner:
        inner.wait("pod/web-0", "ContainersReady", TIMEOUT)
        assert inner.get("pvc/data-web-1") is None
        status = json.dumps({"status": {"conditions": [{"type": "example.org/open", "status": "True"}]}})
        subprocess.run(["kubectl", "patch", "pod/web-0", "--subresource=status", "-p", status], check=True)
        inner.wait("pod/web-1", "ContainersReady", TIMEOUT)
        before = [item["metadata"]["uid"] for kind in ("pods", "pvc", "pv") for item in inner.list(kind)]
        inner.create(pod("sleep 1d"))
    after = [item["metadata"] for kind in ("pods", "pvc", "pv") for item in cluster.list(kind)]
    assert [metadata["uid"] for metadata in after if "deletionTimestamp" not in metadata] == before


def test_simulation_is_rejected(cluster: Cluster) -> None:
    with pytest.raises(ClusterError, match="advance_clock needs a simulated cluster"):
        cluster.advance_clock(hours=1)
    with pytest.raises(ClusterError, match="needs a simulated cluster"):
        print(cluster.tls_cert_file)


def life_of(cluster: Cluster, manifest: dict[str, Any]) -> tuple[list[Any], set[Any]]:
    """Returns the distinct states that a watch sees of a pod that is created and deleted, and its Events."""
    version = cluster.create(manifest)["metadata"]["resourceVersion"]
    cluster.wait("pod/p", "Ready", TIMEOUT)
    cluster.delete("pod/p")
    cluster.wait("pod/p", "deleted", TIMEOUT)
    path = f"/api/v1/pods?watch=1&timeoutSeconds=3&resourceVersion={version}"
    states = []
    for event in map(json.loads, subprocess.check_output(["kubectl", "get", "--raw", path]).splitlines()):
        status = event["object"]["status"]
        is_ready = any((item["type"], item["status"]) == ("Ready", "True") for item in status["conditions"])
        code = status.get("containerStatuses", [{"state": {}}])[0]["state"].get("terminated", {}).get("exitCode")
        states.append(
            (event["type"], status["phase"], is_ready, "deletionTimestamp" in event["object"]["metadata"], code)
        )
    events = {
        (item["reason"], item["message"]) for item in cluster.list("events") if item["involvedObject"]["name"] == "p"
    }
    return [state for state, _ in itertools.groupby(states)], events


@pytest.mark.parametrize(
    "manifest",
    [
        pod("trap 'exit 0' TERM; sleep 1d & wait"),
        pod("sleep 1d", restartPolicy="Never", terminationGracePeriodSeconds=2),
    ],
    ids=["server", "batch"],
)
def test_a_pod_has_the_same_life_on_both_kinds_of_node(cluster_factory: ClusterFactory, manifest: Any) -> None:
    manifest["spec"]["containers"][0]["imagePullPolicy"] = "IfNotPresent"
    with cluster_factory(containers=True) as real:
        expected = life_of(real, manifest)
    with cluster_factory(containers=False) as simulated:
        assert life_of(simulated, manifest) == expected


def test_that_fails(cluster: Cluster) -> None:
    cluster.create(pod("echo result $((6 * 7)); exit 3", restartPolicy="Never"))
    cluster.wait("pod/p", lambda obj: obj["status"]["phase"] == "Failed", TIMEOUT)
    pytest.fail("on purpose")
