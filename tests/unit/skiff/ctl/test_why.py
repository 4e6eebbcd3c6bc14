"""`skiffctl why`: what the words of services mean, and which of them tells the cause."""

from __future__ import annotations

from typing import Any

import pytest

from skiff.ctl import causes

NOW = 1767322800.0  # 2026-01-02T03:00:00Z
RUNC = "failed to create containerd task: OCI runtime create failed: unable to start container process: "


def pod(state: dict[str, Any], is_ready: bool = False, **more: Any) -> dict[str, Any]:
    container = {"name": "web", "image": "shop:2", "resources": {"limits": {"memory": "64Mi"}}}
    owner = {"kind": "ReplicaSet", "name": "shop-5d4", "controller": True}
    labels = {"pod-template-hash": "5d4"}
    return {
        "kind": "Pod",
        "metadata": {"name": "shop-5d4-x", "labels": labels, "ownerReferences": [owner]},
        "spec": {"containers": [container], "nodeName": "n1", **more},
        "status": {
            "phase": "Running",
            "startTime": "2026-01-02T02:00:00Z",
            "conditions": [{"type": "Ready", "status": str(is_ready)}],
            "containerStatuses": [{"name": "web", "ready": is_ready, **state}],
        },
    }


def waiting(reason: str, message: str) -> dict[str, Any]:
    return {"state": {"waiting": {"reason": reason, "message": message}}}


def ended(code: int, reason: str = "Error", message: str = "", at: str = "02:59") -> dict[str, Any]:
    return {
        "terminated": {"exitCode": code, "reason": reason, "message": message, "finishedAt": f"2026-01-02T{at}:00Z"}
    }


def crashing(*how: Any) -> dict[str, Any]:
    return {**waiting("CrashLoopBackOff", "back-off 5m0s restarting failed container"), "lastState": ended(*how)}


def event(reason: str, message: str) -> dict[str, Any]:
    return {"reason": reason, "message": message, "involvedObject": {"fieldPath": "spec.containers{web}"}}


def cause(pod: dict[str, Any], *warnings: dict[str, Any]) -> str:
    """As the command chooses it."""
    words, container = min(
        causes.pod_problems(pod, warnings, NOW), key=lambda problem: causes.rank_error_message(problem[0])
    )
    return causes.explain(words, causes.pod_message_placeholders(pod, container))


@pytest.mark.parametrize(
    ("state", "sentence"),
    [
        (
            waiting("ErrImagePull", 'failed to resolve reference "docker.io/library/shop:2": not found'),
            "the registry has no image shop:2; correct the name: skiffctl set image deployment/shop web=IMAGE",
        ),
        (
            waiting("ErrImagePull", "pull access denied, repository does not exist"),
            "the registry has no image shop:2, or",
        ),
        (waiting("ImagePullBackOff", "dial tcp 1.2.3.4:443: i/o timeout"), "node n1 cannot pull image shop:2; "),
        (waiting("ErrImageNeverPull", "Container image is not present"), "node n1 does not have image shop:2"),
        (
            waiting("CreateContainerConfigError", "couldn't find key pasword in Secret shop/db"),
            "Secret db has no key pasword; add it, or correct the key in deployment/shop",
        ),
        (
            waiting("CreateContainerConfigError", "container has runAsNonRoot and image will run as root"),
            "the image of container web runs as root, which runAsNonRoot forbids; set",
        ),
        (
            crashing(128, "StartError", f'{RUNC}exec: "slep": executable file not found in $PATH'),
            "the image of container web has no executable slep; correct the command in deployment/shop",
        ),
        (crashing(137, "OOMKilled"), "container web needs more memory than 64Mi; raise resources.limits.memory in"),
        (crashing(3), "container web failed with exit code 3; read more: skiffctl logs shop-5d4-x -c web --previous"),
        (crashing(0, "Completed"), "container web keeps exiting with code 0 and restarting; "),
        ({"state": ended(2)}, "container web failed with exit code 2; read more: skiffctl logs shop-5d4-x -c web"),
    ],
)
def test_container_status_diagnosis(state: dict[str, Any], sentence: str) -> None:
    assert cause(pod(state)).startswith(sentence)


def test_a_container_that_is_killed_by_its_probe() -> None:
    reported = event("Unhealthy", "Liveness probe failed: HTTP probe failed with statuscode: 500\n")
    assert cause(pod(crashing(137)), reported).startswith(
        "the Liveness probe of container web fails: HTTP probe failed with statuscode: 500; "
    )


def test_events_before_start_are_ignored() -> None:
    lost = event("FailedMount", 'MountVolume.SetUp failed for volume "v" : configmap "settings" not found')
    assert "settings does not exist" in cause(pod(waiting("ContainerCreating", "")), lost)
    requested = event("Unhealthy", "Readiness probe failed: dial tcp 10.1.0.1:81: connect: connection refused")
    assert cause(pod({"state": {"running": {}}}), lost, requested).startswith(
        "the Readiness probe of container web fails"
    )


def test_restarts_are_forgiven_after_a_while() -> None:
    def again(at: str) -> dict[str, Any]:
        return pod({"state": {"running": {}}, "lastState": ended(1, at=at)}, is_ready=True)

    assert causes.pod_problems(again("02:45"), (), NOW) == []
    assert "exit code 1" in cause(again("02:55"))


@pytest.mark.parametrize(("code", "reason"), [(255, "Unknown"), (137, "ContainerStatusUnknown")])
def test_a_container_that_stopped_with_its_node_has_not_crashed(code: int, reason: str) -> None:
    again = pod({"state": {"running": {}}, "lastState": ended(code, reason)}, is_ready=True)
    assert causes.pod_problems(again, (), NOW) == []
    assert cause(pod(crashing(code, reason))).startswith("container web was lost when node n1 or its runtime stopped")


def node(name: str, cpu: str = "4", taint: str = "", **labels: str) -> dict[str, Any]:
    spec = {"taints": [{"key": taint, "effect": "NoSchedule"}]} if taint else {}
    images = [{"names": [f"docker.io/library/shop:{name[1:]}"]}]
    status = {"allocatable": {"cpu": cpu}, "images": images}
    return {"metadata": {"name": name, "labels": labels}, "spec": spec, "status": status}


@pytest.mark.parametrize(
    ("more", "nodes", "sentence"),
    [
        (
            {"nodeSelector": {"disk": "sdd"}},
            [node("n1", disk="ssd"), node("n2")],
            "no node has the label disk=sdd, but there is ssd; correct nodeSelector in deployment/shop, or: skiffctl ",
        ),
        (
            {},
            [node("n1"), node("n2", "1")],
            "the pod requests 3 cpu, and the eligible node with the most free is n1, with 2; ",
        ),
        (
            {},
            [node("n1", "1"), node("n2", taint="gpu")],
            "node n2 has the taint gpu:NoSchedule; tolerate it in deployment/shop, or: skiffctl taint nodes n2 gpu:No",
        ),
        ({}, [node("n2", taint="node.kubernetes.io/disk-pressure")], "node n2 runs short of disk; free some there, "),
        ({}, [node("n2", taint="node.kubernetes.io/unschedulable")], "node n2 is cordoned; allow pods there: skiffctl"),
    ],
)
def test_unschedulable_pod_diagnosis(more: dict[str, Any], nodes: list[dict[str, Any]], sentence: str) -> None:
    def asking(cpu: str) -> dict[str, Any]:
        return pod({}) | {"spec": {"containers": [{"name": "web", "resources": {"requests": {"cpu": cpu}}}], **more}}

    there = asking("2")
    there["spec"]["nodeName"] = "n1"
    output = "0/2 nodes are available: 1 Insufficient cpu, 1 node(s) had untolerated taint(s)"
    words = causes.unschedulable_reason(asking("3"), output, nodes, causes.sum_requests([there]))
    assert causes.explain(words, causes.pod_message_placeholders(asking("3"))).startswith(sentence)


def test_a_device_that_no_node_has() -> None:
    there = pod({})
    there["spec"] = {"containers": [{"name": "web", "resources": {"requests": {"example.com/gpu": "1"}}}]}
    words = causes.unschedulable_reason(
        there, "0/1 nodes are available: 1 Insufficient example.com/gpu", [node("n1")], {}
    )
    assert causes.explain(words, causes.pod_message_placeholders(there)).startswith(
        "no node offers example.com/gpu; see whether the device"
    )


def test_an_image_that_is_on_another_node() -> None:
    assert causes.nodes_with_image("shop:2", [node("n1"), node("n2")]) == "n2"
    assert causes.nodes_with_image("shop", [node("n1"), node("n2")]) == ""


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        (
            'pods "x" is forbidden: exceeded quota: few, requested: pods=1, used: pods=2, limited: pods=2',
            "quota few allows pods=2, pods=2 is taken, and this needs pods=1; raise it: skiffctl edit quota few",
        ),
        (
            "maximum cpu usage per Container is 500m, but limit is 2",
            "a LimitRange of the namespace forbids it: maximum",
        ),
        (
            "0/1 nodes are available: 1 cannot allocate all claims.",
            "no node has enough free devices for the pod; see what their drivers offer: skiffctl get resourceslices",
        ),
        ('admission webhook "a.b" denied the request: no owner', "webhook a.b denied the request: no owner; "),
        ('failed calling webhook "a.b": failed to call webhook', "webhook a.b is required but does not respond; "),
        ("unable to get metric: missing request for cpu in container web", "the pods request no cpu, of which"),
        ("NodeStatusUnknown: Kubelet stopped posting node status.", "the node does not report; "),
        ("0/1 nodes are available: 1 Too many pods", "every eligible node has reached its pod limit; "),
        ("OutOfpods: Node didn't have enough resource: pods", "node  had no pods left when the pod arrived; "),
        ("not scheduled by my-scheduler", "scheduler my-scheduler has not processed the pod; see whether it runs, or "),
        ("Strange: something new", "something new"),
    ],
)
def test_diagnosis_from_other_components(words: str, sentence: str) -> None:
    assert causes.explain(words, {}).startswith(sentence)


def test_class_nginx_needs_no_ingress_class() -> None:
    """The ingress controller serves it without one."""
    ingress = {"kind": "Ingress", "metadata": {"name": "a", "namespace": "x"}}
    assert causes.dependencies({**ingress, "spec": {"ingressClassName": "nginx"}}) == []
    assert causes.dependencies({**ingress, "spec": {"ingressClassName": "other"}}) == [("ingressclasses", "other")]


ON_N2 = {"nodeSelectorTerms": [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n2"]}]}]}


@pytest.mark.parametrize(
    "more",
    [
        {"nodeSelector": {"disk": "ssd"}},
        {"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": ON_N2}}},
    ],
)
def test_unselected_nodes_are_ignored(more: dict[str, Any]) -> None:
    there = pod({})
    there["spec"] = {"containers": [{"name": "web", "resources": {"requests": {"cpu": "2"}}}], **more}
    master, output = node("n1", taint="master"), "1 Insufficient cpu, 1 node(s) had untolerated taint(s)"
    assert causes.unschedulable_reason(there, output, [master, node("n2", "1", disk="ssd")], {}).startswith(
        "too little cpu"
    )
    assert (
        causes.unschedulable_reason(there, output, [master, node("n2", taint="gpu", disk="ssd")], {})
        == "taint gpu:NoSchedule on n2"
    )


def test_node_without_status_has_no_capacity() -> None:
    there = pod({})
    there["spec"] = {"containers": [{"name": "web", "resources": {"requests": {"cpu": "9"}}}]}
    nodes = [node("n1"), node("n2") | {"status": {}}]
    assert causes.unschedulable_reason(there, "1 Insufficient cpu", nodes, {}) == "too little cpu: 9 wanted, 4 on n1"


def with_sidecar(state: dict[str, Any], sidecar: dict[str, Any], phase: str) -> dict[str, Any]:
    sidecar_pod = pod(state, initContainers=[{"name": "side", "image": "side", "restartPolicy": "Always"}])
    sidecar_pod["status"] |= {"phase": phase, "initContainerStatuses": [{"name": "side", "ready": False, **sidecar}]}
    return sidecar_pod


def test_a_sidecar_that_is_stopped_after_the_work_has_not_crashed() -> None:
    done = with_sidecar({"state": ended(0, "Completed")}, {"state": ended(137)}, "Succeeded")
    assert causes.pod_problems(done, (), NOW) == []
    failed = with_sidecar({"state": ended(3)}, {"state": ended(137)}, "Failed")
    assert cause(failed).startswith("container web failed with exit code 3")


def test_pod_waits_only_for_non_sidecar_init_containers() -> None:
    starting = with_sidecar(waiting("PodInitializing", ""), {"state": {"running": {}}}, "Pending")
    assert cause(starting).startswith("the pod is not ready")
    del starting["spec"]["initContainers"][0]["restartPolicy"]
    assert cause(starting).startswith("the pod is waiting for init container side")


def test_immutable_field_suggests_recreation() -> None:
    image, program = "ErrImagePull: not found", 'exec: "slep": not found'
    job, bare = {"owner": "job/sum"}, {"owner": "pod/db", "container": "db"}
    assert causes.explain(image, job).endswith("correct the name in job/sum (delete and recreate it)")
    assert causes.explain(program, bare).endswith("correct the command in pod/db (delete and recreate it)")
    assert causes.explain(image, bare).endswith("skiffctl set image pod/db db=IMAGE")


def test_a_container_may_wait_without_a_reason() -> None:
    assert ("Waiting: later", "web") in causes.pod_problems(pod({"state": {"waiting": {"message": "later"}}}), (), NOW)


def test_a_missing_volume_explains_why_a_lost_container_does_not_restart() -> None:
    lost = {"name": "db", "state": {"terminated": {"reason": "ContainerStatusUnknown", "exitCode": 137}}}
    restored = {"spec": {}, "status": {"phase": "Running", "containerStatuses": [lost]}}
    event = {"reason": "FailedMount", "message": 'volume "v" : path "/data/v" does not exist', "involvedObject": {}}
    words = min((words for words, _ in causes.pod_problems(restored, [event], 0)), key=causes.rank_error_message)
    assert causes.explain(words, {"node": "a"}).startswith("the volume's directory /data/v is missing on node a; ")


@pytest.mark.parametrize("error", ["i/o timeout", "connect: no route to host", "connect: connection refused", "odd"])
def test_only_a_refused_connection_blames_the_target_port(error: str) -> None:
    explanation = causes.explain(f"dial tcp 10.244.1.2:8080: {error}", {"owner": "service/web"})
    assert ("targetPort" in explanation) == ("refused" in error) != ("skiff doctor" in explanation)
