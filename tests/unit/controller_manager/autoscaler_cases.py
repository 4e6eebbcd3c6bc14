"""Autoscalers with their pods and metrics; `autoscaler_facts.yaml` has the decisions of upstream's controller (1.36.2).

The objects work with any apiserver, and `served` responds as metrics servers do.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from apimachinery import Obj, timestamps

NAMESPACE = "t"


@dataclass(frozen=True)
class Pod:
    """`cpu` and `request` are in thousandths of a core; times in seconds before now."""

    cpu: int | None = None
    request: int | None = 100
    phase: str = "Running"
    ready: bool = True
    started: float = 3600.0
    changed: float = 3000.0


@dataclass(frozen=True)
class Case:
    pods: Sequence[Pod] = (Pod(50), Pod(50))
    metrics: Sequence[Obj] = ()
    replicas: int | None = None
    least: int = 1
    most: int = 10
    behavior: Obj | None = None
    target: Mapping[str, str] = field(default_factory=dict)
    #: Values of custom and external metrics by name; whole numbers.
    values: Mapping[str, int] = field(default_factory=dict)
    #: The name of the pods, if it differs from the case's name.
    label: str = ""


def cpu(percent: int = 50, **more: Any) -> Obj:
    return {"type": "Resource", "resource": {"name": "cpu", "target": _percent(percent), **more}}


def container(name: str, percent: int = 50) -> Obj:
    source = {"name": "cpu", "container": name, "target": _percent(percent)}
    return {"type": "ContainerResource", "containerResource": source}


def average(resource: str, amount: str) -> Obj:
    target = {"type": "AverageValue", "averageValue": amount}
    return {"type": "Resource", "resource": {"name": resource, "target": target}}


def named(kind: str, name: str, labels: Obj | None = None, **target: Any) -> Obj:
    """A custom or external metric."""
    metric: Obj = {"name": name, **({"selector": {"matchLabels": labels}} if labels else {})}
    source: Obj = {"metric": metric, "target": {"type": "Value" if "value" in target else "AverageValue", **target}}
    if kind == "Object":
        source["describedObject"] = {"apiVersion": "v1", "kind": "Service", "name": "web"}
    return {"type": kind, kind.lower(): source}


def _percent(percent: int) -> Obj:
    return {"type": "Utilization", "averageUtilization": percent}


def rules(*policies: tuple[str, int], **more: Any) -> Obj:
    return {"policies": [{"type": kind, "value": value, "periodSeconds": 60} for kind, value in policies], **more}


IDLE, BUSY = Pod(5), Pod(300)
NEW = Pod(300, ready=False, started=20.0, changed=20.0)
CASES: dict[str, Case] = {
    "up": Case([Pod(80), Pod(70)], [cpu()]),
    "up-at-most-to-four": Case([BUSY], [cpu()]),
    "up-to-the-maximum": Case([BUSY, BUSY], [cpu()], most=3),
    "down-waits": Case([IDLE] * 4, [cpu()]),
    "within-tolerance": Case([Pod(54), Pod(54)], [cpu()]),
    "no-request": Case([Pod(50, request=None)], [cpu()]),
    "no-metrics": Case([Pod(), Pod()], [cpu()]),
    "some-without-metrics-up": Case([BUSY, BUSY, Pod()], [cpu()]),
    "some-without-metrics-down": Case(
        [IDLE, IDLE, Pod()], [cpu()], behavior={"scaleDown": rules(("Pods", 9), stabilizationWindowSeconds=0)}
    ),
    "pending-pods-up": Case([BUSY, Pod(phase="Pending"), Pod(phase="Pending")], [cpu()]),
    "failed-pods": Case([BUSY, Pod(phase="Failed")], [cpu()]),
    "all-starting": Case([NEW, NEW], [cpu()]),
    "one-starting": Case([Pod(90), NEW], [cpu()]),
    "never-ready": Case([Pod(90), Pod(900, ready=False, started=900.0, changed=890.0)], [cpu()]),
    "no-longer-ready": Case([Pod(90), Pod(90, ready=False, started=900.0, changed=60.0)], [cpu()]),
    "above-the-maximum": Case([IDLE] * 2, [cpu()], replicas=12),
    "below-the-minimum": Case([IDLE], [cpu()], least=3),
    "switched-off": Case([], [cpu()], replicas=0),
    "no-pods": Case([], [cpu()], replicas=2),
    "no-target": Case(target={"name": "nobody"}, metrics=[cpu()]),
    "unknown-kind": Case(target={"kind": "Thing"}, metrics=[cpu()]),
    "kind-without-scale": Case(target={"kind": "DaemonSet"}, metrics=[cpu()]),
    "memory": Case([IDLE] * 2, [average("memory", "40Mi")]),
    "cpu-average": Case([Pod(300), Pod(100)], [average("cpu", "100m")]),
    "container": Case([Pod(90)], [container("app")]),
    "no-such-container": Case([Pod(90)], [container("other")]),
    "pods-metric": Case([IDLE] * 2, [named("Pods", "requests", averageValue="10")], values={"requests": 25}),
    "pods-metric-missing": Case([IDLE] * 2, [named("Pods", "absent", averageValue="10")]),
    "object-value": Case([IDLE] * 2, [named("Object", "hits", value="10")], values={"hits": 25}),
    "object-average": Case([IDLE] * 2, [named("Object", "hits", averageValue="5")], values={"hits": 25}),
    "object-missing": Case([IDLE] * 2, [named("Object", "absent", value="10")]),
    "external-value": Case([IDLE] * 2, [named("External", "queue", {"a": "b"}, value="10")], values={"queue": 25}),
    "external-average": Case([IDLE] * 2, [named("External", "queue", averageValue="5")], values={"queue": 25}),
    "external-missing": Case([IDLE] * 2, [named("External", "absent", {"a": "b"}, averageValue="5")]),
    "the-most-counts": Case(
        [Pod(80), Pod(80)], [cpu(), named("External", "queue", averageValue="5")], values={"queue": 25}
    ),
    "up-though-one-is-missing": Case([Pod(80), Pod(80)], [named("External", "absent", averageValue="5"), cpu()]),
    "not-down-when-one-is-missing": Case([IDLE] * 2, [cpu(), named("External", "absent", averageValue="5")]),
    "policy-up": Case([BUSY, BUSY], [cpu()], behavior={"scaleUp": rules(("Pods", 1), ("Percent", 10))}),
    "policy-up-least": Case(
        [BUSY] * 4, [cpu()], behavior={"scaleUp": rules(("Pods", 3), ("Percent", 10), selectPolicy="Min")}
    ),
    "policy-up-waits": Case([BUSY, BUSY], [cpu()], behavior={"scaleUp": {"stabilizationWindowSeconds": 60}}),
    "policy-down": Case(
        [IDLE] * 8, [cpu()], behavior={"scaleDown": rules(("Percent", 30), stabilizationWindowSeconds=0)}
    ),
    "policy-never-down": Case(
        [IDLE] * 4, [cpu()], behavior={"scaleDown": {"selectPolicy": "Disabled", "stabilizationWindowSeconds": 0}}
    ),
    "policy-down-waits": Case([IDLE] * 4, [cpu()], behavior={"scaleUp": {}}),
    "to-the-minimum": Case([IDLE] * 6, [cpu()], least=2, behavior={"scaleDown": {"stabilizationWindowSeconds": 0}}),
    "own-tolerance": Case([Pod(54), Pod(54)], [cpu()], behavior={"scaleUp": {"tolerance": "0.01"}}),
    "shared-pods-a": Case([BUSY], [cpu()], label="shared"),
    "shared-pods-b": Case([BUSY], [cpu()], label="shared"),
}


def objects(name: str, case: Case, now: float) -> list[tuple[str, Obj]]:
    """Pairs of collection and object: the pods, their Deployment and the autoscaler, each with its status."""
    labels = {"app": case.label or name}
    collected: list[tuple[str, Obj]] = []
    for number, pod in enumerate(case.pods):
        collected.append((f"/api/v1/namespaces/{NAMESPACE}/pods", _pod(f"{name}-{number}", pod, labels, now)))
    replicas = len(case.pods) if case.replicas is None else case.replicas
    container = {"name": "app", "image": "none"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template},
        "status": {"replicas": len(case.pods)},
    }
    collected.append((f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments", deployment))
    spec: Obj = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name, **case.target},
        "minReplicas": case.least,
        "maxReplicas": case.most,
        "metrics": list(case.metrics),
    }
    if case.behavior is not None:
        spec["behavior"] = case.behavior
    autoscaler = {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": spec,
    }
    collected.append((f"/apis/autoscaling/v2/namespaces/{NAMESPACE}/horizontalpodautoscalers", autoscaler))
    return collected


def _pod(name: str, pod: Pod, labels: Obj, now: float) -> Obj:
    requests = {"requests": {"cpu": f"{pod.request}m"}} if pod.request is not None else {}
    status: Obj = {"phase": pod.phase}
    if pod.phase != "Pending":
        changed = timestamps.format(now - pod.changed)
        status["startTime"] = timestamps.format(now - pod.started)
        status["conditions"] = [{"type": "Ready", "status": str(pod.ready), "lastTransitionTime": changed}]
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": NAMESPACE, "labels": labels},
        "spec": {"nodeName": "n1", "containers": [{"name": "app", "image": "none", "resources": requests}]},
        "status": status,
    }


def served(path: str, selector: str, now: float) -> Obj | None:
    """The response of the three metrics APIs; `selector` is the query's labelSelector. None means 404."""
    parts = path.strip("/").split("/")[1:]
    stamp = timestamps.format(now)
    chosen = [(name, case) for name, case in CASES.items() if selector == f"app={case.label or name}"]
    pods = [(f"{name}-{number}", pod, case) for name, case in chosen for number, pod in enumerate(case.pods)]
    if parts[0] == "metrics.k8s.io":
        usages = [(name, {"cpu": f"{pod.cpu}m", "memory": "64Mi"}) for name, pod, _ in pods if pod.cpu is not None]
        return _list(
            {
                "metadata": {"name": name, "namespace": NAMESPACE},
                "timestamp": stamp,
                "window": "15s",
                "containers": [{"name": "app", "usage": usage}],
            }
            for name, usage in usages
        )
    metric = parts[-1]
    value = next((str(case.values[metric]) for case in CASES.values() if metric in case.values), None)
    if value is None:
        return None
    if parts[0] == "external.metrics.k8s.io":
        return _list([{"metricName": metric, "metricLabels": {}, "timestamp": stamp, "value": value}])
    names = [name for name, _, _ in pods] if parts[4] == "pods" else [parts[5]]
    return _list(
        {"describedObject": {"name": name}, "metric": {"name": metric}, "timestamp": stamp, "value": value}
        for name in names
    )


def _list(items: Any) -> Obj:
    return {"metadata": {}, "items": list(items)}
