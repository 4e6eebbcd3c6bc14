"""Sample objects: pods, ConfigMaps and complete applications."""

import asyncio
from typing import Any

from apimachinery.errors import tolerate
from kubeclient.rest import RestClient

NAMESPACES = "/api/v1/namespaces"
PODS, MAPS = f"{NAMESPACES}/bench/pods", f"{NAMESPACES}/bench/configmaps"
PVC_SPEC = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}


def config_map(name: str) -> dict[str, Any]:
    return {"metadata": {"name": name, "labels": {"app": "bench"}}, "data": {"config.yaml": "a" * 400}}


def pod(name: str) -> dict[str, Any]:
    """Returns a pod that no scheduler handles."""
    container = {
        "name": "app",
        "image": "registry.example/app:v1",
        "ports": [{"containerPort": 8080, "name": "http"}],
        "env": [{"name": "POD_NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"cpu": "500m", "memory": "256Mi"}},
        "readinessProbe": {"httpGet": {"path": "/healthz", "port": "http"}, "periodSeconds": 5},
        "volumeMounts": [{"name": "cfg", "mountPath": "/etc/app"}],
    }
    labels = {"app": "bench", "tier": "web", "pod-template-hash": "5d4f8c7b9"}
    volumes = [{"name": "cfg", "configMap": {"name": "app-config"}}]
    spec = {"schedulerName": "nobody", "containers": [container], "volumes": volumes}
    return {"metadata": {"name": name, "labels": labels}, "spec": spec}


def objects(name: str) -> list[tuple[str, dict[str, Any]]]:
    """Returns ("API_PREFIX PLURAL", body) for each object of an application."""
    labels = {"app": name}
    selector = {"matchLabels": labels}
    container = {"name": "app", "image": "registry.example/app:v1", "resources": {"requests": {"cpu": "10m"}}}
    spread = {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "ScheduleAnyway"}
    apart = {"weight": 5, "podAffinityTerm": {"topologyKey": "kubernetes.io/hostname", "labelSelector": selector}}
    affinity = {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [apart]}}
    constraints = [{**spread, "labelSelector": selector}]
    template = {
        "metadata": {"labels": labels},
        "spec": {"containers": [container], "topologySpreadConstraints": constraints, "affinity": affinity},
    }
    once = {"metadata": {"labels": {"job": name}}, "spec": {"containers": [container], "restartPolicy": "Never"}}
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}
    cpu = {"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}}
    autoscaler = {"maxReplicas": 4, "scaleTargetRef": target, "metrics": [cpu]}
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name}
    backend = {"service": {"name": name, "port": {"number": 80}}}
    ingress_rule = {
        "host": f"{name}.example",
        "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]},
    }
    specs: list[tuple[str, dict[str, Any]]] = [
        ("/api/v1 services", {"selector": labels, "ports": [{"port": 80}]}),
        ("/api/v1 persistentvolumeclaims", PVC_SPEC),
        ("/api/v1 resourcequotas", {"hard": {"pods": "100"}}),
        ("/apis/apps/v1 deployments", {"replicas": 3, "selector": selector, "template": template}),
        ("/apis/batch/v1 jobs", {"template": once}),
        ("/apis/batch/v1 cronjobs", {"schedule": "0 * * * *", "jobTemplate": {"spec": {"template": once}}}),
        ("/apis/policy/v1 poddisruptionbudgets", {"minAvailable": 1, "selector": selector}),
        ("/apis/autoscaling/v2 horizontalpodautoscalers", autoscaler),
        ("/apis/networking.k8s.io/v1 networkpolicies", {"podSelector": selector}),
        ("/apis/networking.k8s.io/v1 ingresses", {"rules": [ingress_rule]}),
    ]
    rules = [{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get"]}]
    subjects = [{"kind": "ServiceAccount", "name": name}]
    return [
        ("/api/v1 serviceaccounts", {}),
        ("/api/v1 secrets", {"stringData": {"word": name}}),
        ("/apis/rbac.authorization.k8s.io/v1 roles", {"rules": rules}),
        ("/apis/rbac.authorization.k8s.io/v1 rolebindings", {"roleRef": role, "subjects": subjects}),
        *((where, {"spec": spec}) for where, spec in specs),
    ]


async def start(client: RestClient, name: str) -> None:
    """Creates an application in a new namespace of the same name."""
    await client.create(NAMESPACES, {"metadata": {"name": name}})
    for where, body in objects(name):
        group, plural = where.split()
        await client.create(f"{group}/namespaces/{name}/{plural}", {"metadata": {"name": name}, **body})


async def end(client: RestClient, name: str) -> None:
    """Returns when the namespace is gone. There are no kubelets, so its pods have to be forced."""
    await client.delete(f"{NAMESPACES}/{name}")
    with tolerate(404):
        while True:
            await client.delete(f"{NAMESPACES}/{name}/pods", {"gracePeriodSeconds": 0})
            await client.get(f"{NAMESPACES}/{name}")
            await asyncio.sleep(0.2)
