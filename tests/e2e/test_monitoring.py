"""Prometheus finds all services where kube-prometheus' ServiceMonitors look, and what its rules and dashboards query.

`kube_prometheus.txt` has the metrics and labels in the queries of its files. KUBE_PROMETHEUS=DIRECTORY reads those of
the directory `manifests` of a newer release instead, and prints what the text file should have.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from tests.e2e.cluster import NODE_IP, Cluster, Kubectl, eventually

KNOWN = Path(__file__).with_name("kube_prometheus.txt")
#: Job, path of a Service's Endpoints and the name of its port, paths of metrics. The operator itself makes a Service
#: for kubelets.
MONITORED = (
    ("apiserver", "default/kubernetes", "https", ("/metrics", "/metrics/slis")),
    ("kube-scheduler", "kube-system/kube-scheduler", "https-metrics", ("/metrics", "/metrics/slis")),
    ("kube-controller-manager", "kube-system/kube-controller-manager", "https-metrics", ("/metrics", "/metrics/slis")),
    ("kube-proxy", "kube-system/kube-proxy", "https-metrics", ("/metrics",)),
    ("kubelet", "", "", ("/metrics", "/metrics/cadvisor", "/metrics/probes", "/metrics/slis")),
)
#: The metrics of other programs, and the results of rules.
OTHERS = re.compile(
    r"(node|alertmanager|prometheus|kube|grafana|windows|ALERTS|up)(_|$)|.*:|process_start_time_seconds$"
)
LABELS_OF_TARGETS = {"job", "instance", "cluster", "metrics_path", "le"}
NOT_THERE = {
    # They begin with an event that should not happen, as upstream's do.
    "aggregator_unavailable_apiservice_total apiserver",
    "apiserver_request_terminations_total apiserver",
    "kubelet_evictions kubelet",
    "kubelet_runtime_operations_errors_total kubelet",
    # Upstream's services have not had these for years.
    "kubelet_node_config_error kubelet",
    "scheduler_volume_scheduling_duration_seconds kube-scheduler",
    "storage_operation_errors_total kubelet",
    # Upstream's apiserver is a client of its own.
    "rest_client_requests_total apiserver",
}
RBAC = """
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: prometheus-k8s}
rules:
- {apiGroups: [''], resources: [nodes/metrics], verbs: [get]}
- {nonResourceURLs: [/metrics, /metrics/slis], verbs: [get]}
"""
BUSY = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: disk}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: busy, labels: {app: busy}}
spec:
  volumes: [{name: disk, persistentVolumeClaim: {claimName: disk}}]
  containers:
  - name: main
    image: skiff.local/toolbox
    command: [sh, -c, 'dd if=/dev/zero of=/disk/a bs=4096 count=9 conv=fsync; sleep 1000']
    resources: {limits: {cpu: 100m, memory: 50Mi}}
    volumeMounts: [{name: disk, mountPath: /disk}]
"""


def queries(directory: Path) -> Iterator[str]:
    def strings(value: Any) -> Iterator[str]:
        if isinstance(value, dict):
            yield from (text for key in ("expr", "query") if isinstance(text := value.get(key), str))
        for inner in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
            yield from strings(inner)

    for path in directory.glob("*.yaml"):
        for document in yaml.safe_load_all(path.read_text()):
            yield from strings(document)
            for each in document.get("items", []) if document else ():
                for text in each.get("data", {}).values():
                    yield from strings(json.loads(text))


def queried_metrics(directory: Path) -> list[str]:
    """Metric and job, and the labels by which queries select."""
    labels_by_metric: dict[str, set[str]] = {}
    for query in queries(directory):
        for name, selected in re.findall(r"([a-zA-Z_:][\w:]*)\s*\{([^}]*)\}", query):
            metric, job = re.sub("_(bucket|count|sum)$", "", name), re.search(r'job="([\w-]+)"', selected)
            if job is not None and job[1] in {each[0] for each in MONITORED} and not OTHERS.match(metric):
                labels = set(re.findall(r"(\w+)\s*(?:=~|!=|=)", selected)) - LABELS_OF_TARGETS
                labels_by_metric.setdefault(f"{metric} {job[1]}", set()).update(labels)
    return [" ".join((name, *sorted(labels_by_metric[name]))) for name in sorted(labels_by_metric.keys() - NOT_THERE)]


def scraped(cluster: Cluster, newest: Kubectl, token: str) -> dict[str, set[str]]:
    """The names of all labels that a metric of a job has."""
    labels_by_metric: dict[str, set[str]] = {}
    for job, service, port_name, paths in MONITORED:
        place = f"{NODE_IP}:10250"
        if service:
            namespace, name = service.split("/")
            (subset,) = newest.json("get", "endpoints", name, f"--namespace={namespace}")["subsets"]
            (port,) = [endpoint_port["port"] for endpoint_port in subset["ports"] if endpoint_port["name"] == port_name]
            place = f"{subset['addresses'][0]['ip']}:{port}"
        for path in paths:
            header = f"Authorization: Bearer {token}"
            ca = cluster.directory / "pki" / ("ca.crt" if job == "apiserver" else "kubelet-ca.crt")
            text = cluster.run("curl", "-sSf", "--cacert", ca, "-H", header, f"https://{place}{path}").stdout
            for metric, labels in re.findall(r"^(\w+?)(?:_bucket|_count|_sum)?(?:\{(.*)\})? \S+", text, re.MULTILINE):
                named = re.findall(r'(\w+)="[^"]', labels)
                labels_by_metric.setdefault(f"{metric} {job}", set()).update(named)
    return labels_by_metric


def test_every_kube_prometheus_query_has_metrics(cluster: Cluster, newest: Kubectl, namespace: str) -> None:
    newest("apply", "-f", "-", input=RBAC)
    newest("apply", f"--namespace={namespace}", "-f", "-", input=BUSY)
    newest("create", "serviceaccount", "prometheus", f"--namespace={namespace}")
    account = f"--serviceaccount={namespace}:prometheus"
    newest("create", "clusterrolebinding", namespace, "--clusterrole=prometheus-k8s", account)
    newest("expose", "pod", "busy", "--port=80", f"--namespace={namespace}")
    newest("wait", "pod/busy", "--for=condition=Ready", "--timeout=60s", f"--namespace={namespace}")
    token = newest("create", "token", "prometheus", f"--namespace={namespace}").stdout.strip()
    rejection = cluster.run("curl", "-sk", f"https://{NODE_IP}:10249/metrics").stdout
    assert "Forbidden" in rejection
    expected = KNOWN.read_text().splitlines()
    if directory := os.environ.get("KUBE_PROMETHEUS"):
        print(*(expected := queried_metrics(Path(directory))), sep="\n")
    if not Path("/sys/fs/cgroup/cgroup.controllers").exists():
        # With cgroups of version 1, recent kernels count disk operations only where they are limited.
        expected = [line for line in expected if not line.startswith("container_fs_")]

    def is_complete() -> bool:
        scraped_metrics = scraped(cluster, newest, token)
        lines = [line.split() for line in expected]
        missing = [
            (metric, job, labels)
            for metric, job, *labels in lines
            if f"{metric} {job}" not in scraped_metrics or not scraped_metrics[f"{metric} {job}"].issuperset(labels)
        ]
        assert not missing, missing
        return True

    eventually(is_complete, "series for every query")
