"""Builds the `metrics.k8s.io` objects, which are the same in both versions, and their discovery and OpenAPI
documents.
"""

import hashlib
from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec

from apimachinery import Obj, timestamps
from apimachinery.quantity import BINARY_SI, Quantity
from component_base.durations import format_duration
from controller_manager.resource_metrics.scraper import ResourceUsage

GROUP, VERSIONS = "metrics.k8s.io", ("v1", "v1beta1")
KINDS = {"nodes": "NodeMetrics", "pods": "PodMetrics"}


def discovery(version: str) -> Obj:
    resources = [
        {"name": name, "singularName": "", "namespaced": name == "pods", "kind": kind, "verbs": ["get", "list"]}
        for name, kind in KINDS.items()
    ]
    api_version = f"{GROUP}/{version}"
    return {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": api_version, "resources": resources}


def node_metrics(name: str, labels: Mapping[str, str], use: ResourceUsage) -> Obj:
    return {**_head({"name": name}, labels, use), "usage": _usage(use.cpu, use.memory)}


def pod_metrics(namespace: str, name: str, labels: Mapping[str, str], containers: Mapping[str, ResourceUsage]) -> Obj:
    """Builds a PodMetrics object, with the timestamp of the earliest container sample."""
    first = min(containers.values(), key=lambda use: use.at)
    head = _head({"name": name, "namespace": namespace}, labels, first)
    return {**head, "containers": [{"name": n, "usage": _usage(u.cpu, u.memory)} for n, u in containers.items()]}


def _head(metadata: Obj, labels: Mapping[str, str], use: ResourceUsage) -> Obj:
    when = timestamps.format(use.at)
    metadata["creationTimestamp"] = when
    if labels:
        metadata["labels"] = dict(labels)
    return {"metadata": metadata, "timestamp": when, "window": format_duration(round(use.window, 3))}


def _usage(cpu: float, memory: int) -> Obj:
    return {"cpu": str(Quantity(round(cpu * 1e9))), "memory": str(Quantity.of(memory, BINARY_SI))}


def table(items: Sequence[Obj]) -> Obj:
    """Builds the Table that `kubectl get` prints for node or pod metrics."""
    columns = [
        {"name": name, "type": "string", "format": "name" if name == "Name" else "", "description": "", "priority": 0}
        for name in ("Name", "cpu", "memory", "Window")
    ]
    rows = []
    for item in items:
        usages = [item["usage"]] if "usage" in item else [container["usage"] for container in item["containers"]]
        cpu = sum(Quantity.parse(usage["cpu"]).milli_value() for usage in usages)
        memory = sum(Quantity.parse(usage["memory"]).value() for usage in usages)
        partial = {"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": item["metadata"]}
        cells = [item["metadata"]["name"], f"{cpu}m", f"{memory >> 10}Ki", item["window"]]
        rows.append({"cells": cells, "object": partial})
    kind = {"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": {}}
    return {**kind, "columnDefinitions": columns, "rows": rows}


V2, V3 = "/openapi/v2", "/openapi/v3"


def document(path: str) -> Obj | None:
    """The OpenAPI document at `path`, which the apiserver merges into its own; None if there is none."""
    path = path.rstrip("/")
    data = Path(__file__).with_name(f"openapi_{'v2' if path == V2 else 'v3'}.json").read_bytes()
    # The files describe v1beta1, and v1 has the same objects.
    versions = {f"apis/{GROUP}/{version}": data.replace(b"v1beta1", version.encode()) for version in VERSIONS}
    if path == V3:
        seals = {place: hashlib.sha256(text).hexdigest().upper() for place, text in versions.items()}
        return {"paths": {place: {"serverRelativeURL": f"{V3}/{place}?hash={seal}"} for place, seal in seals.items()}}
    if path == V2:
        first, second = map(msgspec.json.decode, versions.values())
        return {**first, **{part: first[part] | second[part] for part in ("paths", "definitions")}}
    text = versions.get(path.removeprefix(f"{V3}/"))
    return msgspec.json.decode(text) if text else None
