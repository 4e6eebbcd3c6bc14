"""An ordinary application that must work next to all odd objects: pods with a volume, a Service, an Ingress."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

import dns.message
import dns.query
import httpx

from apimachinery import Obj
from contracts import routes
from skiff.node.addons import bootstrap_manifests
from tests.odd.target_clusters import TargetCluster
from tests.support.waiting import WaitTimeoutError, eventually

NAMESPACE = "canary"
NAME = "web"
IMAGE = "skiff.local/toolbox:latest"
#: Far beyond what a busy machine needs.
TIMEOUT = 90.0
PAUSE = 0.05
_LABELS = {"app": "canary"}
_ROOT = f"/api/v1/namespaces/{NAMESPACE}"


class Late(Exception):
    """A step has not happened in time."""


def settle_in(target: TargetCluster) -> None:
    """The namespace, and what `skiff up` does for Ingresses."""
    for path, obj in [
        ("/api/v1/namespaces", {"metadata": {"name": NAMESPACE}}),
        *bootstrap_manifests.load_section("ingress"),
    ]:
        target.admin.need("POST", path, obj)
    target.admin.need("POST", bootstrap_manifests.INGRESS_CLASSES, bootstrap_manifests.ingress_class([]))
    wait("account", lambda: target.admin("GET", f"{_ROOT}/serviceaccounts/default")[0] == 200, TIMEOUT)


def wait(what: str, condition: Callable[[], Any], seconds: float) -> Any:
    try:
        return eventually(condition, what, seconds, pause=PAUSE)
    except WaitTimeoutError:
        raise Late(what) from None


def _objects() -> list[tuple[str, Obj]]:
    script = "echo canary > /data/index.html && exec busybox httpd -f -p 8080 -h /data"
    container = {
        "name": "main",
        "image": IMAGE,
        "imagePullPolicy": "IfNotPresent",
        "command": ["sh", "-c", script],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        "resources": {"requests": {"cpu": "10m"}},
    }
    pod = {
        "containers": [container],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": NAME}}],
        "priorityClassName": "system-node-critical",
        "terminationGracePeriodSeconds": 0,
    }
    template = {"metadata": {"labels": _LABELS}, "spec": pod}
    deployment = {"replicas": 2, "selector": {"matchLabels": _LABELS}, "template": template}
    claim = {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Mi"}},
        "storageClassName": "standard",
    }
    backend = {"service": {"name": NAME, "port": {"number": 80}}}
    rule = {"host": "canary.example", "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}
    meta = {"name": NAME}
    return [
        (f"{_ROOT}/persistentvolumeclaims", {"metadata": meta, "spec": claim}),
        (f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments", {"metadata": meta, "spec": deployment}),
        (
            f"{_ROOT}/services",
            {"metadata": meta, "spec": {"selector": _LABELS, "ports": [{"port": 80, "targetPort": 8080}]}},
        ),
        (
            f"/apis/networking.k8s.io/v1/namespaces/{NAMESPACE}/ingresses",
            {"metadata": meta, "spec": {"ingressClassName": bootstrap_manifests.INGRESS_CLASS, "rules": [rule]}},
        ),
    ]


def sing(target: TargetCluster, timeout: float = TIMEOUT) -> dict[str, float]:
    """Seconds until each step has happened since the beginning. Raises Late."""
    started, steps = time.monotonic(), {}
    objects = _objects()

    def step(name: str, condition: Callable[[], Any]) -> Any:
        result = wait(name, condition, timeout)
        steps[name] = round(time.monotonic() - started, 2)
        return result

    for path, obj in objects:
        code, response = target.admin("POST", path, obj)
        if code != 201:
            raise Late(f"{path}: {code} {response.get('message')}")
    step("created", lambda: True)
    step("available", lambda: _get(target, objects[1]).get("status", {}).get("availableReplicas") == 2)
    address = _get(target, objects[2])["spec"]["clusterIP"]
    step("endpoints", lambda: _endpoints(target) == 2)
    step("name", lambda: address in _query(target, f"{NAME}.{NAMESPACE}.svc.cluster.local."))
    step(
        "published",
        lambda: target.admin("GET", f"/api/v1/namespaces/{routes.NAMESPACE}/secrets/{NAMESPACE}.{NAME}")[0] == 200,
    )
    if target.front:
        step("service", lambda: _page(f"http://{address}/") == "canary\n")
        step("ingress", lambda: _page(f"{target.front}/", "canary.example") == "canary\n")
    for path, _ in objects:
        target.admin.need("DELETE", f"{path}/{NAME}")
    step("deleted", lambda: not any(_get(target, obj) for obj in objects) and not _pods(target))
    step("volume gone", lambda: not _volumes(target))
    step("forgotten", lambda: not _query(target, f"{NAME}.{NAMESPACE}.svc.cluster.local."))
    return steps


def state(target: TargetCluster) -> str:
    """For a report: the canary's objects and events."""
    lines = []
    for what in ("pods", "persistentvolumeclaims", "events"):
        for item in target.admin.need("GET", f"{_ROOT}/{what}")["items"] or []:
            lines.append(f"{what} {item['metadata']['name']} {item.get('message') or item.get('status')}"[:600])
    return "\n".join(lines)


def _get(target: TargetCluster, one: tuple[str, Obj]) -> Obj:
    code, found = target.admin("GET", f"{one[0]}/{NAME}")
    return found if code == 200 else {}


def _pods(target: TargetCluster) -> list[Obj]:
    items: list[Obj] = target.admin.need("GET", f"{_ROOT}/pods")["items"] or []
    return items


def _volumes(target: TargetCluster) -> list[Obj]:
    volumes = target.admin.need("GET", "/api/v1/persistentvolumes")["items"] or []
    return [
        volume
        for volume in volumes
        if (volume["spec"].get("claimRef") or {}).get("namespace") == NAMESPACE
        and volume["spec"].get("storageClassName") == "standard"
        and volume["metadata"]["name"].startswith("pvc-")
    ]


def _endpoints(target: TargetCluster) -> int:
    slices = target.admin.need("GET", f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices")["items"] or []
    return sum(bool(endpoint["conditions"].get("ready")) for piece in slices for endpoint in piece["endpoints"] or [])


def _query(target: TargetCluster, name: str) -> set[str]:
    question = dns.message.make_query(name, "A")
    try:
        response = dns.query.udp(question, target.dns[0], timeout=5, port=target.dns[1])
    except dns.exception.Timeout:
        return set()
    return {str(item) for found in response.answer for item in found}


def _page(url: str, host: str = "") -> str:
    try:
        return httpx.get(url, headers={"Host": host} if host else {}, timeout=5).text
    except httpx.HTTPError:
        return ""
