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
from controller_manager.addons.resource_metrics.scraper import ResourceUsage

GROUP, VERSIONS = "metrics.k8s.io", ("v1", "v1beta1")
KINDS = {"nodes": "NodeMetrics", "pods": "PodMetrics"}


def api_resource_list(version: str) -> Obj:
    resources = [
        {"name": name, "singularName": "", "namespaced": name == "pods", "kind": kind, "verbs": ["get", "list"]}
        for name, kind in KINDS.items()
    ]
    api_version = f"{GROUP}/{version}"
    return {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": api_version, "resources": resources}


def node_metrics(name: str, labels: Mapping[str, str], usage: ResourceUsage) -> Obj:
    return {**_common_fields({"name": name}, labels, usage), "usage": _resource_list(usage.cpu, usage.memory)}


def pod_metrics(namespace: str, name: str, labels: Mapping[str, str], containers: Mapping[str, ResourceUsage]) -> Obj:
    """Builds a PodMetrics object, with the timestamp of the earliest container sample."""
    earliest = min(containers.values(), key=lambda usage: usage.timestamp)
    common = _common_fields({"name": name, "namespace": namespace}, labels, earliest)
    return {
        **common,
        "containers": [{"name": n, "usage": _resource_list(u.cpu, u.memory)} for n, u in containers.items()],
    }


def _common_fields(metadata: Obj, labels: Mapping[str, str], usage: ResourceUsage) -> Obj:
    timestamp = timestamps.format(usage.timestamp)
    metadata["creationTimestamp"] = timestamp
    if labels:
        metadata["labels"] = dict(labels)
    return {"metadata": metadata, "timestamp": timestamp, "window": format_duration(round(usage.window, 3))}


def _resource_list(cpu: float, memory: int) -> Obj:
    return {"cpu": str(Quantity(round(cpu * 1e9))), "memory": str(Quantity.of(memory, BINARY_SI))}


def metrics_to_table(items: Sequence[Obj]) -> Obj:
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
    type_meta = {"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": {}}
    return {**type_meta, "columnDefinitions": columns, "rows": rows}


OPENAPI_V2, OPENAPI_V3 = "/openapi/v2", "/openapi/v3"


def openapi_document(path: str) -> Obj | None:
    """Returns the metrics.k8s.io OpenAPI document for the URL `path`, or None if there is none.

    The apiserver merges it into its own.
    """
    path = path.rstrip("/")
    data = Path(__file__).with_name(f"openapi_{'v2' if path == OPENAPI_V2 else 'v3'}.json").read_bytes()
    # The files describe v1beta1, and v1 has the same objects.
    versions = {f"apis/{GROUP}/{version}": data.replace(b"v1beta1", version.encode()) for version in VERSIONS}
    if path == OPENAPI_V3:
        hashes = {gv_path: hashlib.sha256(content).hexdigest().upper() for gv_path, content in versions.items()}
        return {
            "paths": {
                gv_path: {"serverRelativeURL": f"{OPENAPI_V3}/{gv_path}?hash={digest}"}
                for gv_path, digest in hashes.items()
            }
        }
    if path == OPENAPI_V2:
        first, second = map(msgspec.json.decode, versions.values())
        return {**first, **{part: first[part] | second[part] for part in ("paths", "definitions")}}
    content = versions.get(path.removeprefix(f"{OPENAPI_V3}/"))
    return msgspec.json.decode(content) if content else None
