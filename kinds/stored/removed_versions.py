"""Converts objects from API versions that are no longer served but still occur in etcd.

Upstream stores CRDs and APIServices as v1beta1 to this day. Other kinds stay in a beta version until they are written
again. Sources: conversion.go and defaults.go of each version under pkg/apis, and in apiextensions-apiserver.
"""

import copy
from collections.abc import Callable, Iterator
from typing import Any

from apimachinery import Obj
from apimachinery.protobuf import wire
from apimachinery.protobuf.unknown import UnknownField

#: Removed versions whose protobuf numbers and JSON names mean the same as today's, apart from the conversions below.
#: Others, such as rbac.authorization.k8s.io/v1alpha1, would decode without an error into the wrong fields.
READABLE = frozenset(
    (
        "admissionregistration.k8s.io/v1alpha1",
        "admissionregistration.k8s.io/v1beta1",
        "apiextensions.k8s.io/v1beta1",
        "apiregistration.k8s.io/v1beta1",
        "apps/v1beta1",
        "apps/v1beta2",
        "batch/v1beta1",
        "certificates.k8s.io/v1alpha1",
        "certificates.k8s.io/v1beta1",
        "coordination.k8s.io/v1beta1",
        "discovery.k8s.io/v1beta1",
        "extensions/v1beta1",
        "flowcontrol.apiserver.k8s.io/v1beta1",
        "flowcontrol.apiserver.k8s.io/v1beta2",
        "flowcontrol.apiserver.k8s.io/v1beta3",
        "networking.k8s.io/v1alpha1",
        "networking.k8s.io/v1beta1",
        "node.k8s.io/v1beta1",
        "policy/v1beta1",
        "rbac.authorization.k8s.io/v1beta1",
        "scheduling.k8s.io/v1alpha1",
        "scheduling.k8s.io/v1beta1",
        "storage.k8s.io/v1alpha1",
        "storage.k8s.io/v1beta1",
    )
)
_EMPTY_SELECTOR_LABEL = "pdb.kubernetes.io/deprecated-v1beta1-empty-selector-match"
_PRESERVE_ZERO_SHARES = "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares"


def restore_fields(obj: Obj, unknown: list[UnknownField]) -> list[UnknownField]:
    """Restores protobuf fields that exist only in a removed API version, by adding them to `obj` under their old JSON
    names.

    Returns the fields that are still unknown.
    """
    remaining = []
    for field in unknown:
        parent: Any = obj
        for step in field.path:
            parent = parent[step] if isinstance(step, int) else parent.setdefault(step, {})
        match obj["kind"], field.path[-1:], field.number, field.value:
            case "Ingress", ("backend" | "defaultBackend",), 1, bytes(name):
                parent["serviceName"] = name.decode()
            case "Ingress", ("backend" | "defaultBackend",), 2, bytes(port):
                parent["servicePort"] = _int_or_string(port)
            case "DaemonSet", ("spec",), 5, int(generation) if len(field.path) == 1:
                parent["templateGeneration"] = generation
            case _:
                remaining.append(field)
    return remaining


def convert(obj: Obj, stored_version: str) -> None:
    """Converts the fields of `obj` in place from `stored_version` to the current version; leaves `apiVersion` alone.

    Raises ValueError if the object cannot be converted.
    """
    if conversion := _CONVERSIONS.get(obj["kind"]):
        conversion(obj, stored_version)


def _int_or_string(message: bytes) -> int | str:
    parts = {number: (start, end) for number, _, start, end in wire.iter_wire_fields(message, 0, len(message))}
    is_string = parts[1][0]
    return message[slice(*parts[3])].decode() if is_string else parts[2][0]


def _rename(part: Obj, old: str, new: str) -> None:
    if old in part:
        part[new] = part.pop(old)


def _convert_crd(obj: Obj, _: str) -> None:
    """v1beta1 keeps what all versions share at the top of `spec`."""
    spec = obj["spec"]
    first_version = spec.pop("version", "")
    if not spec.get("versions"):
        spec["versions"] = [{"name": first_version, "served": True, "storage": True}]
    spec.setdefault("scope", "Namespaced")
    spec.setdefault("preserveUnknownFields", True)
    _rename(spec, "validation", "schema")
    for field in ("schema", "subresources", "additionalPrinterColumns", "selectableFields"):
        if (shared := spec.pop(field, None)) is not None:
            for version in spec["versions"]:
                version[field] = copy.deepcopy(shared)
    for version in spec["versions"]:
        for column in version.get("additionalPrinterColumns") or ():
            _rename(column, "JSONPath", "jsonPath")
    conversion = spec.get("conversion") or {}
    if conversion.get("strategy") == "Webhook" and not conversion.get("conversionReviewVersions"):
        conversion["conversionReviewVersions"] = ["v1beta1"]
    _rename(conversion, "webhookClientConfig", "clientConfig")
    for field in ("clientConfig", "conversionReviewVersions"):
        if field in conversion:
            conversion.setdefault("webhook", {})[field] = conversion.pop(field)


def _ingress_paths(spec: Obj) -> Iterator[Obj]:
    for rule in spec.get("rules") or ():
        yield from (rule.get("http") or {}).get("paths") or ()


def _convert_ingress(obj: Obj, _: str) -> None:
    spec = obj["spec"]
    _rename(spec, "backend", "defaultBackend")
    backends = [spec.get("defaultBackend") or {}]
    for path in _ingress_paths(spec):
        path.setdefault("pathType", "ImplementationSpecific")
        backends.append(path["backend"])
    for backend in backends:
        name = backend.pop("serviceName", "")
        port = backend.pop("servicePort", 0)
        if name or port:
            backend["service"] = {"name": name, "port": {"name" if isinstance(port, str) else "number": port}}


def _convert_pod_disruption_budget(obj: Obj, _: str) -> None:
    """An empty selector matches no pod in v1beta1, and every pod in v1."""
    spec = obj["spec"]
    if spec.get("selector") == {}:
        spec["selector"] = {"matchExpressions": [{"key": _EMPTY_SELECTOR_LABEL, "operator": "Exists"}]}
    elif spec.get("selector") == {"matchExpressions": [{"key": _EMPTY_SELECTOR_LABEL, "operator": "DoesNotExist"}]}:
        spec["selector"] = {}


def _convert_endpoint_slice(obj: Obj, _: str) -> None:
    for endpoint in obj.get("endpoints") or ():
        if "zone" in endpoint:  # v1beta1 has `hints`, alpha at that time, under this protobuf number
            raise ValueError("topology hints of discovery.k8s.io/v1beta1 are not supported")
        _rename(endpoint, "topology", "deprecatedTopology")
        topology = endpoint.pop("deprecatedTopology", {})
        if "topology.kubernetes.io/zone" in topology:
            endpoint["zone"] = topology.pop("topology.kubernetes.io/zone")
        if topology.get("kubernetes.io/hostname") == endpoint.get("nodeName"):
            topology.pop("kubernetes.io/hostname", None)
        if topology:
            endpoint["deprecatedTopology"] = topology


def _convert_priority_level(obj: Obj, stored_version: str) -> None:
    """Before v1, zero shares meant the default."""
    limited = obj["spec"].get("limited") or {}
    _rename(limited, "assuredConcurrencyShares", "nominalConcurrencyShares")
    annotations = obj["metadata"].get("annotations") or {}
    if stored_version.endswith("v1beta3") and _PRESERVE_ZERO_SHARES in annotations:
        del annotations[_PRESERVE_ZERO_SHARES]
        if not annotations:
            del obj["metadata"]["annotations"]
    elif limited.get("nominalConcurrencyShares") == 0:
        del limited["nominalConcurrencyShares"]


def _convert_webhook_configuration(obj: Obj, _: str) -> None:
    """v1beta1 has other defaults than v1."""
    for webhook in obj.get("webhooks") or ():
        webhook.setdefault("failurePolicy", "Ignore")
        webhook.setdefault("matchPolicy", "Exact")
        webhook.setdefault("timeoutSeconds", 30)
        webhook["sideEffects"] = webhook.get("sideEffects") or "Unknown"
        webhook["admissionReviewVersions"] = webhook.get("admissionReviewVersions") or ["v1beta1"]


def _inherit_labels(obj: Obj, stored_version: str) -> None:
    """Before apps/v1beta2, a workload without labels had those of its pod template."""
    labels = obj["spec"]["template"].get("metadata", {}).get("labels")
    if labels and stored_version.endswith("v1beta1"):
        obj["metadata"].setdefault("labels", dict(labels))


def _convert_daemon_set(obj: Obj, stored_version: str) -> None:
    _inherit_labels(obj, stored_version)
    if generation := obj["spec"].pop("templateGeneration", 0):
        obj["metadata"].setdefault("annotations", {})["deprecated.daemonset.template.generation"] = str(generation)


def _convert_deployment(obj: Obj, stored_version: str) -> None:
    """extensions/v1beta1 kept every revision and had no progress deadline by default."""
    _inherit_labels(obj, stored_version)
    if stored_version == "extensions/v1beta1":
        obj["spec"].setdefault("revisionHistoryLimit", 2**31 - 1)
        obj["spec"].setdefault("progressDeadlineSeconds", 2**31 - 1)


_CONVERSIONS: dict[str, Callable[[Obj, str], None]] = {
    "CustomResourceDefinition": _convert_crd,
    "DaemonSet": _convert_daemon_set,
    "Deployment": _convert_deployment,
    "EndpointSlice": _convert_endpoint_slice,
    "Ingress": _convert_ingress,
    "MutatingWebhookConfiguration": _convert_webhook_configuration,
    "PodDisruptionBudget": _convert_pod_disruption_budget,
    "PriorityLevelConfiguration": _convert_priority_level,
    "ReplicaSet": _inherit_labels,
    "StatefulSet": _inherit_labels,
    "ValidatingWebhookConfiguration": _convert_webhook_configuration,
}
