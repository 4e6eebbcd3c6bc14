"""When nothing is left to do, nobody writes: each write wakes all who watch the object, and often its writer."""

from __future__ import annotations

import asyncio
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest
import yaml

from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.testing import Cluster

Obj = dict[str, Any]
TEMPLATE = """
metadata: {labels: {app: NAME}}
spec: {containers: [{name: c, image: example.org/web}]}
"""
#: Nodes report, and leaders renew their Leases.
BUSY = ("leases", "events")


def workloads() -> Iterator[Obj]:
    for kind, group, more in (
        ("Deployment", "apps/v1", {"replicas": 2}),
        ("Deployment", "apps/v1", {"replicas": 2, "paused": True}),
        ("ReplicaSet", "apps/v1", {"replicas": 2}),
        ("ReplicationController", "v1", {"replicas": 2}),
        ("StatefulSet", "apps/v1", {"replicas": 2, "serviceName": "web"}),
        ("DaemonSet", "apps/v1", {}),
        ("Job", "batch/v1", {"completions": 2}),
        ("CronJob", "batch/v1", {"schedule": "0 0 1 1 *"}),
    ):
        name = f"{kind}-{len(more)}".lower()
        template = yaml.safe_load(TEMPLATE.replace("NAME", name))
        spec: Obj = {"template": template, "selector": {"matchLabels": {"app": name}}, **more}
        if kind == "ReplicationController":
            spec["selector"] = {"app": name}
        if kind in ("Job", "CronJob"):
            del spec["selector"]
            template["spec"]["restartPolicy"] = "Never"
        if kind == "CronJob":
            spec = {"schedule": more["schedule"], "jobTemplate": {"spec": {"template": spec["template"]}}}
        yield {"apiVersion": group, "kind": kind, "metadata": {"name": name}, "spec": spec}


async def read(cluster: Cluster) -> str:
    client = RestClient(KubeConfig.load(str(cluster.kubeconfig)))
    try:
        return (await client.get_bytes("/metrics", {}, "text/plain")).decode()
    finally:
        await client.close()


def writes(cluster: Cluster) -> Counter[str]:
    """How many there were so far, by verb and resource."""
    counts: Counter[str] = Counter()
    for line in asyncio.run(read(cluster)).splitlines():
        if line.startswith("apiserver_request_total{"):
            labels = dict(re.findall(r'(\w+)="([^"]*)"', line))
            if labels["verb"] not in ("GET", "LIST", "WATCH") and labels["resource"] not in BUSY:
                counts[f"{labels['verb']} {labels['resource']}/{labels['subresource']}"] += int(float(line.split()[-1]))
    return counts


#: What cannot be done, and is tried again.
MORE = """
apiVersion: v1
kind: Namespace
metadata: {name: full}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: none, namespace: full}
spec: {hard: {pods: "0"}}
---
apiVersion: v1
kind: Namespace
metadata: {name: strict, labels: {pod-security.kubernetes.io/enforce: restricted}}
---
apiVersion: v1
kind: Namespace
metadata: {name: stuck}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: kept, namespace: stuck, finalizers: [example.org/nobody]}
---
apiVersion: v1
kind: Pod
metadata:
  name: nowhere
  labels: {app: nowhere}
  ownerReferences: [{apiVersion: example.org/v1, kind: Unknown, name: u, uid: u, controller: true}]
  finalizers: [example.org/nobody]
spec: {nodeSelector: {no: "one"}, containers: [{name: c, image: example.org/web}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: unmade}
spec: {storageClassName: none, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, selector: {app: deployment-1}, ports: [{port: 80}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: lonely}
spec: {minAvailable: 50%, selector: {matchLabels: {app: nowhere}}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: blind}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: ReplicaSet, name: replicaset-1}
  maxReplicas: 3
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}]
"""


@pytest.mark.slow
def test_idle_cluster_does_not_write(cluster: Cluster) -> None:
    cluster.apply(MORE)
    for name in ("default", "full", "strict"):
        for manifest in workloads():
            cluster.create({**manifest, "metadata": {**manifest["metadata"], "namespace": name}})
    cluster.delete("namespace/stuck")
    cluster.wait("deployment/deployment-1", "Available")
    cluster.patch("deployment/deployment-1", {"spec": {"paused": True}})
    cluster.advance_clock(minutes=10)
    before = writes(cluster)
    cluster.advance_clock(minutes=10)
    done = writes(cluster) - before
    of_jobs = 2 * 9  # the two that are rejected retry each minute, as upstream's do
    assert 0 < done.pop("POST pods/") - of_jobs < 20, "refused pods are tried again after longer and longer pauses"
    del done["DELETE configmaps/"]  # the namespace retries, as upstream's do
    assert not done


@pytest.mark.slow
def test_pdb_with_unknown_scale_warns_once(cluster: Cluster) -> None:
    cluster.apply(MORE)
    cluster.advance_clock(minutes=1)
    before = writes(cluster)
    cluster.advance_clock(minutes=2)
    assert "PATCH poddisruptionbudgets/status" not in writes(cluster) - before
