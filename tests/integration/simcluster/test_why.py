"""`skiffctl why` and `history` in a test cluster, as a beginner types them after a mistake."""

from __future__ import annotations

import asyncio
import json
from typing import Any

import pytest

from diagnostics.client import Reader
from skiff.ctl.__main__ import run
from skiff.testing import Cluster
from tests.integration.simcluster.test_pod_failures import pod

pytestmark = pytest.mark.slow
PODS = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: skiff.local/toolbox, ports: [{name: http, containerPort: 8080}]}]}
"""
SERVICE = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: %s}, ports: [{port: 80%s}]}}"
QUOTA = "{apiVersion: v1, kind: ResourceQuota, metadata: {name: none}, spec: {hard: {pods: 0}}}"
INGRESS = """
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {defaultBackend: {service: {name: %s, port: {number: %s}}}}
"""
CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {storageClassName: standart, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: db}
spec: {containers: [{name: db, image: db}], volumes: [{name: d, persistentVolumeClaim: {claimName: data}}]}
"""
RETIRED = """
apiVersion: v1
kind: PersistentVolume
metadata: {name: old}
spec:
  storageClassName: standart
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  local: {path: /data}
  nodeAffinity:
    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [pi]}]}]}
---"""
CRON = """
apiVersion: batch/v1
kind: CronJob
metadata: {name: late}
spec:
  schedule: "0 0 30 2 *"
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: c}]}}}}
"""


@pytest.mark.parametrize(
    ("manifest", "word", "sentence"),
    [
        (PODS, "deploy/web", "No problems found in deployment/web"),
        (PODS.replace("toolbox", "tolbox"), "deploy/web", "The registry has no image skiff.local/tolbox"),
        (
            PODS.replace("ports:", "envFrom: [{secretRef: {name: db}}], ports:"),
            "deploy/web",
            "Secret db does not exist",
        ),
        (
            PODS + "---\n" + SERVICE % ("web", ", targetPort: http"),
            "svc/web",
            "No problems found in service/web",
        ),
        (
            PODS + "---\n" + SERVICE % ("web", ""),
            "svc/web",
            "Service web forwards TCP 80 to targetPort 80, but nothing",
        ),
        (
            PODS + "---\n" + SERVICE % ("web", ", targetPort: htp"),
            "svc/web",
            "Service web has no ready endpoints: no selected pod has a TCP port named htp",
        ),
        (
            PODS + "---\n" + SERVICE % ("wbe", ""),
            "svc/web",
            "No pod has the label app=wbe, which Service web selects, but",
        ),
        (
            SERVICE % ("web", "") + "\n---" + INGRESS % ("web", 81),
            "ing/web",
            "Service web has no TCP port 81; its ports: TCP 80",
        ),
        (
            SERVICE % ("web", "") + "\n---" + INGRESS % ("wbe", 80),
            "ing/web",
            "Service wbe does not exist, but there is web",
        ),
        (CLAIM, "db", "StorageClass standart does not exist, but there is standard"),
        (RETIRED + CLAIM, "db", "The nodeAffinity of the volume of persistentvolumeclaim/data names node pi, which"),
        (
            QUOTA + "\n---" + PODS,
            "deploy/web",
            "ResourceQuota none allows pods=0, pods=0 is taken, and this needs pods=1",
        ),
        (CRON, "cronjob/late", "The schedule 0 0 30 2 * is never due"),
        (
            CRON.replace("spec:\n", "spec:\n  suspend: true\n"),
            "cronjob/late",
            "cronjob/late is suspended",
        ),
    ],
)
def test_the_cause_comes_first(
    cluster: Cluster, capsys: pytest.CaptureFixture[str], manifest: str, word: str, sentence: str
) -> None:
    for part in manifest.split("\n---"):
        cluster.apply(part + "\n")
        cluster.wait_until_idle()
    assert run(["why", word]) == (0 if sentence.startswith("No problems") else 1)
    assert capsys.readouterr().out.startswith(sentence)


def test_why_works_for_read_only_user(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.apply(PODS.replace("containers:", "nodeSelector: {disk: ssd}, containers:"))
    cluster.wait_until_idle()
    assert run(["create", "rolebinding", "v", "--clusterrole=view", "--user=eve"]) == 0
    assert run(["why", "deploy/web", "--as=eve"]) == 1
    assert "No node has the labels that the pod requires" in capsys.readouterr().out


def test_history_of_user_changes(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.apply(PODS)
    cluster.wait("deployment/web", "Available")
    assert run(["scale", "deploy/web", "--replicas=2"]) == 0
    for words in ("create cm brief", "label cm brief a=b", "delete cm brief"):
        assert run(words.split()) == 0
    capsys.readouterr()
    assert run(["history", "deploy/web"]) == 0
    reported = capsys.readouterr().out
    assert "spec.replicas: 1 → 2" in reported
    assert "status." not in reported
    assert run(["history", "cm/brief"]) == 0
    output = [line.split()[-1] for line in capsys.readouterr().out.splitlines()]
    assert output == ["CHANGE", "deleted", "b", "created"], "it existed for less than a second"


def test_without_a_name_it_looks_at_all_pods(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["why"]) == 0
    assert "but it has no pods" in capsys.readouterr().out
    cluster.apply(PODS.replace("toolbox", "tolbox"))
    cluster.wait_until_idle()
    assert run(["why"]) == 1
    assert "The registry has no image skiff.local/tolbox" in capsys.readouterr().out


def why(cluster: Cluster, capsys: pytest.CaptureFixture[str], *words: str) -> str:
    cluster.wait_until_idle()
    capsys.readouterr()
    code = run(["why", *words])
    output = capsys.readouterr().out
    assert code == (0 if output.startswith("No problems") else 3 if output.startswith("Could not") else 1)
    assert "internal error" not in output
    return output


@pytest.mark.parametrize(
    "manifests",
    [
        (PODS, SERVICE % ("web", ", targetPort: http, name: http}, {port: 53, protocol: UDP, name: dns")),
        (
            PODS.replace("ports:", "}], initContainers: [{name: side, image: side, restartPolicy: Always, ports:"),
            SERVICE % ("web", ", targetPort: http"),
        ),
        (SERVICE.replace("ports:", "type: ExternalName, externalName: example.com, ports:") % ("web", ""),),
    ],
    ids=["udp", "port of a sidecar", "selector that has no effect"],
)
def test_unusual_services_that_work(
    cluster: Cluster, capsys: pytest.CaptureFixture[str], manifests: tuple[str, ...]
) -> None:
    cluster.apply(*(f"{manifest}\n" for manifest in manifests))
    assert why(cluster, capsys, "svc/web").startswith(("No problems found", "Could not determine"))


def test_pods_on_a_lost_node(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.apply(PODS)
    cluster.wait("deployment/web", "Available")
    assert run(["create", "rolebinding", "v", "--clusterrole=view", "--user=eve"]) == 0
    capsys.readouterr()
    assert run(["get", "pods", "-o=jsonpath={.items[0].spec.nodeName}"]) == 0
    cluster.stop_node(capsys.readouterr().out.strip())
    cluster.advance_clock(seconds=70)
    assert why(cluster, capsys, "deploy/web").splitlines()[0].endswith("has stopped reporting")
    output = "The pod is not ready (its node may be lost)\n"
    assert why(cluster, capsys, "deploy/web", "--as=eve").startswith(output), "she may not read nodes"


def test_a_rollout_that_cannot_begin_while_the_old_pods_are_well(
    cluster: Cluster, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster.apply(PODS, QUOTA.replace("pods: 0", "pods: 1") + "\n")
    cluster.wait_until_idle()
    cluster.apply(PODS.replace("toolbox", "toolbox:latest"))
    assert why(cluster, capsys, "deploy/web").startswith("ResourceQuota none allows pods=1, pods=1 is taken")


def test_advice_about_a_node_works_although_a_namespace_was_named(
    cluster: Cluster, capsys: pytest.CaptureFixture[str]
) -> None:
    (node,) = cluster.add_nodes(1)
    assert run(["cordon", node]) == 0
    assert run(why(cluster, capsys, "-n", "default", f"node/{node}").partition("skiffctl")[2].split()) == 0


def test_not_all_that_names_a_node_is_a_pod(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    spec = {"attacher": "example.com", "nodeName": cluster.add_nodes(1)[0], "source": {"persistentVolumeName": "data"}}
    cluster.apply(
        {"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttachment", "metadata": {"name": "a"}, "spec": spec}
    )
    assert why(cluster, capsys, "volumeattachment/a").startswith("No problems found")


@pytest.mark.parametrize(
    ("line", "sentence"),
    [
        ('relation "users" not found', 'Container main failed with exit code 1: "relation "users" not'),
        ("backup: exit code 0", "Container main failed with exit code 1, after"),
        ("exec /db: exec format error", "Probably: /db is for a different CPU"),
    ],
)
def test_the_last_line_of_a_log(cluster: Cluster, capsys: pytest.CaptureFixture[str], line: str, sentence: str) -> None:
    cluster.create(pod("db", "Never", state="Failed", exit_after="1", logs=f"{line}\n"))
    cluster.wait("pod/db", "Ready")
    cluster.advance_clock(seconds=5)
    assert why(cluster, capsys, "db").startswith(sentence)


def test_a_service_without_a_selector_needs_endpoints(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.apply("{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {ports: [{port: 80}]}}\n")
    assert why(cluster, capsys, "svc/db").startswith("Service db has no selector and no endpoints")
    metadata = {"name": "db", "labels": {"kubernetes.io/service-name": "db"}}
    body = {"addressType": "IPv4", "endpoints": [{"addresses": ["192.0.2.1"]}], "ports": [{"port": 80}]}
    cluster.apply({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, **body})
    assert why(cluster, capsys, "svc/db").startswith("Could not determine")


def test_concurrently_deleted_pod_hides_no_other(
    cluster: Cluster, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.apply(pod("a"), pod("b"), pod("c", state="ImagePullBackOff"))
    fetch = Reader.fetch

    async def slowly(reader: Reader, path: str, *arguments: Any) -> bytes:
        if path.endswith("/b/log"):
            assert await asyncio.to_thread(run, ["delete", "pod", "b", "--force"]) == 0
        return await fetch(reader, path, *arguments)

    monkeypatch.setattr(Reader, "fetch", slowly)
    assert "pod/c: " in why(cluster, capsys)


def test_class_nginx_needs_no_ingress_class(cluster: Cluster) -> None:
    ingress = (INGRESS % ("web", 80)).replace("spec: {", "spec: {ingressClassName: nginx, ")
    cluster.apply(PODS, SERVICE % ("web", ", targetPort: http") + "\n", ingress)
    cluster.wait_until_idle()
    assert cluster.why("ingress/web")["verdict"] == "ok"


def test_the_fixture_reports_the_cause(cluster: Cluster) -> None:
    cluster.apply(PODS.replace("toolbox", "tolbox"))
    cluster.wait_until_idle()
    assert cluster.why()["summary"].startswith("The registry has no image")
    assert "The registry has no image" in cluster.diagnostics()
    with pytest.raises(AssertionError, match="The registry has no image"):
        cluster.wait("deployment/web", "Available", timeout=0)


def test_json_and_exit_codes(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    def first_item(line: str, code: int) -> Any:
        capsys.readouterr()
        assert run([*line.split(), "-o", "json"]) == code
        return json.loads(capsys.readouterr().out)["items"][0]

    cluster.apply(PODS)
    cluster.patch("deployment/web", {"spec": {"replicas": 2}})
    assert run(["create", "role", "r", "--verb=get", "--resource=deployments"]) == 0
    assert run(["create", "rolebinding", "r", "--role=r", "--user=eve"]) == 0
    cluster.wait_until_idle()
    assert first_item("why deploy/web", 0)["verdict"] == "ok"
    assert "forbidden" in first_item("why deploy/web --as=eve", 3)["notChecked"][0]
    assert [child["kind"] for child in first_item("tree deploy/web", 0)["children"][0]["children"]] == ["Pod", "Pod"]
    assert first_item("tree deploy/web --as=eve", 3)["children"] == []
    versions = first_item("history deploy/web", 0)["versions"]
    assert [{"path": "spec.replicas", "old": 1, "new": 2}] in [version["changes"] for version in versions]
    for name in ("why", "tree", "history"):
        assert [run([name, word]) for word in ("deploy/absent", "--absent", "-oyaml", "a/b/c")] == [1, 2, 2, 2]
