"""Objects of each kind: small, full, changed where the schema allows it, and broken.

A change takes its value from another object that has the same field (`objects.yaml`), from the field's enum, or from
what the type allows at all, so that about half of them are valid.
"""

import base64
import copy
import json
import random
from collections import defaultdict
from functools import cache
from importlib.resources import files
from typing import Any

import yaml
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery import Obj
from apimachinery.resources import ResourceInfo
from apimachinery.schema import ListNode, MapNode, ObjectNode, SchemaNode, type_of, types
from kinds.resources import RESOURCES
from kubeclient.certificate_request import CertificateSubject, build_csr
from tests.integration.apiserver import random_objects

TypedValues = list[tuple[Any, SchemaNode]]
#: Configuration that would change the responses to later requests is only changed in dry runs.
SERVER_CONFIG_GROUPS = {"admissionregistration.k8s.io", "apiregistration.k8s.io", "flowcontrol.apiserver.k8s.io"}
#: New in 1.37: upstream's server of 1.36 does not know them, and `SERVED` lacks them.
NEWER_KINDS = {"ClusterTrustBundle", "DeviceTaintRule", "PodCertificateRequest", "StorageVersionMigration"}
#: The same for fields, with the names of the types that have them.
_NEWER_FIELDS = {
    "attestations": "TokenRequestSpec",
    "bindMountOptions": "VolumeMount",
    "compatibilityGroups": "DeviceCounterConsumption",
    "defaultUser": "ConfigMapVolumeSource DownwardAPIVolumeSource ProjectedVolumeSource SecretVolumeSource",
    "derivedAttributes": "DeviceSubRequest ExactDeviceRequest",
    "evictionResponders": "PodSpec",
    "healthStatus": "PersistentVolumeClaimStatus",
    "mapping": "NodeAllocatableResourceClaimStatus",
    "mode": "EmptyDirVolumeSource GRPCAction",
    "nodeAllocatableResources": "Device",
    "observedGeneration": "HorizontalPodAutoscalerCondition",
    "overhead": "NodeAllocatableResourceClaimStatus",
    "partitionTypeAttribute": "ResourceSliceSpec",
    "podPreemptionPolicy": "NodeSpec",
    "protocol": "HTTPGetAction",
    "runningInUserNamespace": "NodeSystemInfo",
    "scheduling": "JobSpec",
    "skipNodeOperations": "DeviceRequestAllocationResult ResourceSliceSpec",
    "status": "CSINode",
    "user": "ClusterTrustBundleProjection DownwardAPIVolumeFile KeyToPath PodCertificateProjection "
    "ServiceAccountTokenProjection",
    "volumeHealth": "PodStatus",
}
SERVED = tuple(info for info in RESOURCES if info.kind not in NEWER_KINDS)
KINDS = tuple(info for info in SERVED if info.is_stored)
#: The apiserver's own controllers write the status of these kinds, asynchronously.
SERVER_MANAGED_KINDS = {"CustomResourceDefinition", "FlowSchema", "PriorityLevelConfiguration", "APIService"}
NAMESPACE = "compare"


def remove_newer_fields() -> None:
    """Removes `_NEWER_FIELDS` from this process's schemas, so that no request contains them."""
    for node in types().by_name.values():
        for name, owners in _NEWER_FIELDS.items():
            if isinstance(node, ObjectNode) and node.go_name in owners.split():
                node.fields.pop(name, None)


@cache
def full_objects() -> dict[str, Obj]:
    objects: dict[str, Obj] = yaml.safe_load(files("tools.compare").joinpath("objects.yaml").read_text())["Kinds"]
    subject = CertificateSubject(signer="", common_name="someone", organization="")
    request = build_csr(subject, ec.generate_private_key(ec.SECP256R1()))
    objects["CertificateSigningRequest"]["spec"]["request"] = base64.b64encode(request).decode()
    return objects


def _full_object(info: ResourceInfo) -> Obj:
    """Some kinds have other fields in each of their versions."""
    return full_objects().get(f"{info.kind}.{info.api_version}") or full_objects().get(info.kind, {})


def schema(info: ResourceInfo) -> ObjectNode:
    node = type_of(info.group, info.version, info.kind)
    assert node is not None, info.kind
    return node


def is_stepwise(info: ResourceInfo) -> bool:
    """Whether both servers write an object in equal steps. A pod that is deleted at once may take one step or two."""
    return info.kind not in SERVER_MANAGED_KINDS | {"Pod"}


def object_name(info: ResourceInfo, number: int) -> str:
    """Returns a unique name that is valid for the kind."""
    match info.kind:
        case "IPAddress":
            return f"198.18.{number // 250 % 250}.{number % 250 + 1}"
        case "APIService":
            return f"v1.remote{number}.example"
        case "CustomResourceDefinition":
            return f"things{number}.compare.example"
    return f"c{number}"


def valid_object(rng: random.Random, info: ResourceInfo, name: str) -> Obj:
    """A valid object, small or full."""
    full = _full_object(info)
    small = random_objects.GOOD.get(info.kind)
    if info.kind == "Event":  # the event must be about an object in its own namespace
        small = {"involvedObject": {"kind": "Pod", "namespace": NAMESPACE}} if info.group == "" else None
    body = copy.deepcopy(small if small is not None and rng.random() < 0.4 else full)
    if info.kind == "CustomResourceDefinition":
        body = copy.deepcopy(random_objects.GOOD[info.kind])
        plural, _, group = name.partition(".")
        body["spec"] |= {"group": group, "names": {"plural": plural, "kind": plural.capitalize()}}
    if info.kind == "APIService":
        body["spec"]["group"] = name.removeprefix("v1.")
    metadata: Obj = {"name": name, "labels": {"app": "web"}}
    if rng.random() < 0.2:
        metadata |= {"annotations": {"example.org/a": "b"}, "finalizers": []}
    return {"apiVersion": info.api_version, "kind": info.kind, "metadata": metadata, **body}


def mutate_object(rng: random.Random, info: ResourceInfo, obj: Obj, times: int = 1) -> Obj:
    """Returns a copy of `obj` with `times` random values added, replaced or removed."""
    obj = copy.deepcopy(obj)
    for _ in range(times):
        candidates = [
            candidate
            for candidate in typed_values(obj, schema(info))
            if isinstance(candidate[1], ObjectNode | ListNode | MapNode)
        ]
        # Few places are at the top or in metadata, so some changes are made there on purpose.
        container, container_type = rng.choice(candidates[:3] if rng.random() < 0.15 else candidates)
        _mutate(rng, container, container_type)
    return obj


def random_value(rng: random.Random, node: SchemaNode, owner: str = "", name: str = "") -> Any:
    """A value for the field `name` of the type `owner`."""
    samples = sample_values()[owner, name]
    if samples and rng.random() < 0.7:
        return json.loads(rng.choice(samples))
    return random_objects.value(rng, node, 1)


def _mutate(rng: random.Random, container: Any, node: SchemaNode) -> None:
    roll = rng.random()
    if isinstance(node, ObjectNode) and isinstance(container, dict) and node.fields:
        present = [name for name in container if name in node.fields]
        if present and roll < 0.15:
            del container[rng.choice(present)]
        elif roll < 0.2:
            container[rng.choice(("nope", "Name", "$patch", ""))] = random_objects.junk(rng)
        else:
            name = rng.choice(present if present and roll < 0.5 else sorted(node.fields))
            container[name] = random_value(rng, node.fields[name].node, node.name, name)
    elif isinstance(container, list) and isinstance(node, ListNode):
        if container and roll < 0.3:
            container.append(copy.deepcopy(rng.choice(container)))
        elif container and roll < 0.5:
            del container[rng.randrange(len(container))]
        elif roll < 0.6:
            container.reverse()
        else:
            container.append(random_objects.value(rng, node.element, 1))
    elif isinstance(container, dict) and isinstance(node, MapNode):
        key = rng.choice([*container, "a", "example.org/b", "A_b.c", "-", "x" * 64, "é"])
        container[key] = random_objects.value(rng, node.element, 1)


def typed_values(value: Any, node: SchemaNode) -> TypedValues:
    """The value and all objects, lists and maps inside it, with their types."""
    result: TypedValues = [(value, node)]
    if isinstance(node, ObjectNode) and isinstance(value, dict):
        for name, item in value.items():
            if name in node.fields and isinstance(item, dict | list):
                result += typed_values(item, node.fields[name].node)
    elif isinstance(node, ListNode) and isinstance(value, list):
        for item in value:
            result += typed_values(item, node.element)
    elif isinstance(node, MapNode) and isinstance(value, dict):
        for item in value.values():
            result += typed_values(item, node.element)
    return result


@cache
def sample_values() -> defaultdict[tuple[str, str], list[str]]:
    """JSON of the values that fields have in the full objects, and of the enums', by type and field."""
    samples: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    for info in SERVED:
        node = type_of(info.group, info.version, info.kind)
        if node is None:
            continue
        for container, container_type in typed_values(_full_object(info), node):
            if isinstance(container_type, ObjectNode) and isinstance(container, dict):
                for name, item in container.items():
                    text = json.dumps(item)
                    if text not in samples[container_type.name, name]:
                        samples[container_type.name, name].append(text)
    enums = json.loads(files("apimachinery.schema").joinpath("enums.json").read_text())
    for owner, fields in enums.items():
        for name, values in fields.items():
            samples[owner, name] += [json.dumps(item) for item in values]
    return samples
