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
from kubeclient.certificate_request import CertificateSubject, signing_request
from tests.integration.apiserver import random_objects

Places = list[tuple[Any, SchemaNode]]
#: Configuration that would change the responses to later requests is only changed in dry runs.
STEERING = {"admissionregistration.k8s.io", "apiregistration.k8s.io", "flowcontrol.apiserver.k8s.io"}
#: New in 1.37: upstream's server of 1.36 does not know them, and `SERVED` lacks them.
NEWER = {"ClusterTrustBundle", "DeviceTaintRule", "PodCertificateRequest", "StorageVersionMigration"}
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
SERVED = tuple(info for info in RESOURCES if info.kind not in NEWER)
KINDS = tuple(info for info in SERVED if info.is_stored)
#: The apiserver's own controllers write the status of these kinds, asynchronously.
WATCHED_OVER = {"CustomResourceDefinition", "FlowSchema", "PriorityLevelConfiguration", "APIService"}
NAMESPACE = "compare"


def forget_newer_fields() -> None:
    """Removes `_NEWER_FIELDS` from this process's schemas, so that no request contains them."""
    for node in types().by_name.values():
        for name, owners in _NEWER_FIELDS.items():
            if isinstance(node, ObjectNode) and node.go_name in owners.split():
                node.fields.pop(name, None)


@cache
def full_objects() -> dict[str, Obj]:
    found: dict[str, Obj] = yaml.safe_load(files("compare").joinpath("objects.yaml").read_text())["Kinds"]
    wish = CertificateSubject(signer="", common_name="someone", organization="")
    request = signing_request(wish, ec.generate_private_key(ec.SECP256R1()))
    found["CertificateSigningRequest"]["spec"]["request"] = base64.b64encode(request).decode()
    return found


def _full(info: ResourceInfo) -> Obj:
    """Some kinds have other fields in each of their versions."""
    return full_objects().get(f"{info.kind}.{info.api_version}") or full_objects().get(info.kind, {})


def schema(info: ResourceInfo) -> ObjectNode:
    node = type_of(info.group, info.version, info.kind)
    assert node is not None, info.kind
    return node


def is_stepwise(info: ResourceInfo) -> bool:
    """Whether both servers write an object in equal steps. A pod that is deleted at once may take one step or two."""
    return info.kind not in WATCHED_OVER | {"Pod"}


def named(info: ResourceInfo, number: int) -> str:
    """Returns a unique name that is valid for the kind."""
    match info.kind:
        case "IPAddress":
            return f"198.18.{number // 250 % 250}.{number % 250 + 1}"
        case "APIService":
            return f"v1.remote{number}.example"
        case "CustomResourceDefinition":
            return f"things{number}.compare.example"
    return f"c{number}"


def good(rng: random.Random, info: ResourceInfo, name: str) -> Obj:
    """A valid object, small or full."""
    full = _full(info)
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


def changed(rng: random.Random, info: ResourceInfo, obj: Obj, times: int = 1) -> Obj:
    """Returns a copy of `obj` with `times` random values added, replaced or removed."""
    obj = copy.deepcopy(obj)
    for _ in range(times):
        found = [place for place in places(obj, schema(info)) if isinstance(place[1], ObjectNode | ListNode | MapNode)]
        # Few places are at the top or in metadata, so some changes are made there on purpose.
        holder, type_here = rng.choice(found[:3] if rng.random() < 0.15 else found)
        _change(rng, holder, type_here)
    return obj


def value(rng: random.Random, node: SchemaNode, owner: str = "", name: str = "") -> Any:
    """A value for the field `name` of the type `owner`."""
    known = words()[owner, name]
    if known and rng.random() < 0.7:
        return json.loads(rng.choice(known))
    return random_objects.value(rng, node, 1)


def _change(rng: random.Random, holder: Any, node: SchemaNode) -> None:
    dice = rng.random()
    if isinstance(node, ObjectNode) and isinstance(holder, dict) and node.fields:
        present = [name for name in holder if name in node.fields]
        if present and dice < 0.15:
            del holder[rng.choice(present)]
        elif dice < 0.2:
            holder[rng.choice(("nope", "Name", "$patch", ""))] = random_objects.junk(rng)
        else:
            name = rng.choice(present if present and dice < 0.5 else sorted(node.fields))
            holder[name] = value(rng, node.fields[name].node, node.name, name)
    elif isinstance(holder, list) and isinstance(node, ListNode):
        if holder and dice < 0.3:
            holder.append(copy.deepcopy(rng.choice(holder)))
        elif holder and dice < 0.5:
            del holder[rng.randrange(len(holder))]
        elif dice < 0.6:
            holder.reverse()
        else:
            holder.append(random_objects.value(rng, node.element, 1))
    elif isinstance(holder, dict) and isinstance(node, MapNode):
        key = rng.choice([*holder, "a", "example.org/b", "A_b.c", "-", "x" * 64, "é"])
        holder[key] = random_objects.value(rng, node.element, 1)


def places(value: Any, node: SchemaNode) -> Places:
    """The value and all objects, lists and maps inside it, with their types."""
    found: Places = [(value, node)]
    if isinstance(node, ObjectNode) and isinstance(value, dict):
        for name, item in value.items():
            if name in node.fields and isinstance(item, dict | list):
                found += places(item, node.fields[name].node)
    elif isinstance(node, ListNode) and isinstance(value, list):
        for item in value:
            found += places(item, node.element)
    elif isinstance(node, MapNode) and isinstance(value, dict):
        for item in value.values():
            found += places(item, node.element)
    return found


@cache
def words() -> defaultdict[tuple[str, str], list[str]]:
    """JSON of the values that fields have in the full objects, and of the enums', by type and field."""
    found: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    for info in SERVED:
        node = type_of(info.group, info.version, info.kind)
        if node is None:
            continue
        for holder, type_here in places(_full(info), node):
            if isinstance(type_here, ObjectNode) and isinstance(holder, dict):
                for name, item in holder.items():
                    text = json.dumps(item)
                    if text not in found[type_here.name, name]:
                        found[type_here.name, name].append(text)
    enums = json.loads(files("apimachinery.schema").joinpath("enums.json").read_text())
    for owner, fields in enums.items():
        for name, values in fields.items():
            found[owner, name] += [json.dumps(one) for one in values]
    return found
