"""ResourceQuota evaluators: the usage of an object, for quota admission and the quota controller.

Resource names are those of `spec.hard`: `pods`, `requests.cpu`, `count/deployments.apps`, `services.nodeports` and so
on.
"""

from collections.abc import Callable, Iterable
from typing import NamedTuple

from apimachinery import Obj, timestamps
from apimachinery.quantity import Quantity
from kinds.podspec import resources
from kinds.podspec.node_matching import pod_affinity_terms
from kinds.podspec.resources import ResourceList, add_resources, limits, parse_resource_list, requests

ONE = Quantity.of(1)
ZERO = Quantity.of(0)
#: kinds that also count under an old name
ALIASES = frozenset(("", name) for name in ("configmaps", "resourcequotas", "replicationcontrollers", "secrets"))
PVCS = ("", "persistentvolumeclaims")
COMPUTE_RESOURCES = ("cpu", "memory", "ephemeral-storage")
#: resources that each container must specify if a quota limits them
REQUIRED_RESOURCES = frozenset({"cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory"})
_POD_NAMES = frozenset(
    {
        "count/pods",
        "pods",
        *COMPUTE_RESOURCES,
        *(f"requests.{c}" for c in COMPUTE_RESOURCES),
        *(f"limits.{c}" for c in COMPUTE_RESOURCES),
    }
)
RESOURCE_CLAIMS = ("resource.k8s.io", "resourceclaims")
_CLASS_DEVICES = ".deviceclass.resource.k8s.io/devices"
#: Prefix of the implicit extended resource of a DeviceClass.
_DEVICE_CLASS_PREFIX = "requests.deviceclass.resource.kubernetes.io/"
#: The most devices that a request with allocationMode All can get.
MAX_DEVICES = 32
_CLASS_CLAIMS = ".storageclass.storage.k8s.io/persistentvolumeclaims"
_CLASS_STORAGE = ".storageclass.storage.k8s.io/requests.storage"


class ResourceClaimContext(NamedTuple):
    """The objects on which a ResourceClaim's quota usage depends.

    These are all DeviceClasses, and lookups of the namespace's pods (by name) and ResourceClaims. Only claims for
    extended resources use the lookups.
    """

    classes: Iterable[Obj] = ()
    pod: Callable[[str], Obj | None] = lambda name: None
    claims: Callable[[], Iterable[Obj]] = tuple


EMPTY_CONTEXT = ResourceClaimContext()


def usage(group: str, plural: str, obj: Obj, now: float, context: ResourceClaimContext = EMPTY_CONTEXT) -> ResourceList:
    """Returns an object's quota usage. Terminated pods count only towards `count/pods`; ResourceClaims
    need `context`.
    """
    used: ResourceList = {f"count/{plural}.{group}" if group else f"count/{plural}": ONE}
    if (group, plural) == ("", "pods"):
        if _is_live(obj, now):
            add_resources(used, _compute_usage(requests(obj, use_status=True), limits(obj, use_status=True)))
    elif (group, plural) == ("", "services"):
        used |= _service_usage(obj)
    elif (group, plural) == PVCS:
        used |= _pvc_usage(obj)
    elif (group, plural) == RESOURCE_CLAIMS:
        add_resources(used, _resource_claim_usage(obj, now, context))
    elif (group, plural) in ALIASES:
        used[plural] = ONE
    return used


def matches_resource_name(group: str, plural: str, name: str) -> bool:
    """Returns whether a ResourceQuota resource name, such as `requests.cpu`, applies to objects of the given API group
    and resource.
    """
    if name == (f"count/{plural}.{group}" if group else f"count/{plural}"):
        return True
    if (group, plural) == ("", "pods"):
        return name in _POD_NAMES or name.startswith(("hugepages-", "requests.hugepages-")) or _is_extended(name)
    if (group, plural) == ("", "services"):
        return name in ("services", "services.nodeports", "services.loadbalancers")
    if (group, plural) == RESOURCE_CLAIMS:
        return name.endswith(_CLASS_DEVICES) or _is_extended(name)
    if (group, plural) == PVCS:
        return name in ("persistentvolumeclaims", "requests.storage") or name.endswith((_CLASS_CLAIMS, _CLASS_STORAGE))
    return (group, plural) in ALIASES and plural == name


def quota_matches(quota: Obj, hard: Iterable[str], group: str, plural: str, obj: Obj) -> bool:
    """Returns whether a ResourceQuota applies to an object: one of the resource names in `hard` covers its kind, and
    all the quota's scopes match.
    """
    requirements = scope_selectors(quota)
    return (
        any(matches_resource_name(group, plural, name) for name in hard)
        and matching_scopes(group, plural, requirements, obj) == requirements
    )


def matching_scopes(group: str, plural: str, requirements: Iterable[Obj], obj: Obj) -> list[Obj]:
    """Returns the quota scopes that match the object; only pods and PVCs have scopes."""
    matcher = {("", "pods"): _pod_matches_scope, PVCS: _pvc_matches_scope}.get((group, plural))
    return [scope for scope in requirements if matcher is not None and matcher(scope, obj)]


def scope_selectors(quota: Obj) -> list[Obj]:
    spec = quota.get("spec") or {}
    named: list[Obj] = [{"scopeName": scope, "operator": "Exists"} for scope in spec.get("scopes") or ()]
    return named + list((spec.get("scopeSelector") or {}).get("matchExpressions") or ())


def has_same_pvc_usage(old: Obj, new: Obj) -> bool:
    """Returns whether a PVC status change leaves its quota usage and matching scopes unchanged."""
    return _pvc_usage(old) == _pvc_usage(new) and _attributes_classes(old) == _attributes_classes(new)


def missing_resources(hard: Iterable[str], pod: Obj) -> str:
    """Lists the requests and limits that the quota requires but containers omit, as `cpu for: a,b`; "" if none."""
    spec = pod.get("spec") or {}
    if any((spec.get("resources") or {}).get(key) for key in ("requests", "limits")):
        return ""
    missing: dict[str, set[str]] = {}
    for container in (*(spec.get("containers") or ()), *(spec.get("initContainers") or ())):
        resources = container.get("resources") or {}
        specified = _compute_usage(
            parse_resource_list(resources.get("requests")), parse_resource_list(resources.get("limits"))
        )
        for name in REQUIRED_RESOURCES.intersection(hard) - set(specified):
            missing.setdefault(name, set()).add(container["name"])
    return "; ".join(f"{name} for: {','.join(sorted(names))}" for name, names in sorted(missing.items()))


def _compute_usage(requested: ResourceList, limited: ResourceList) -> ResourceList:
    used: ResourceList = {"pods": ONE}
    for name, amount in requested.items():
        if name in COMPUTE_RESOURCES or name.startswith("hugepages-"):
            used[name] = used[f"requests.{name}"] = amount
        elif "/" in name:
            used[f"requests.{name}"] = amount
    return used | {f"limits.{name}": limited[name] for name in COMPUTE_RESOURCES if name in limited}


def _service_usage(service: Obj) -> ResourceList:
    spec = service.get("spec") or {}
    is_balancer = spec.get("type") == "LoadBalancer"
    ports = (spec.get("ports") or ()) if is_balancer or spec.get("type") == "NodePort" else ()
    if is_balancer and spec.get("allocateLoadBalancerNodePorts") is False:
        ports = [port for port in ports if port.get("nodePort")]
    balancers = ONE if is_balancer else ZERO
    return {"services": ONE, "services.nodeports": Quantity.of(len(ports)), "services.loadbalancers": balancers}


def _pvc_usage(claim: Obj) -> ResourceList:
    spec = claim.get("spec") or {}
    used: ResourceList = {"persistentvolumeclaims": ONE}
    annotations = (claim.get("metadata") or {}).get("annotations") or {}
    storage_class = annotations.get("volume.beta.kubernetes.io/storage-class") or spec.get("storageClassName") or ""
    sizes = parse_resource_list((spec.get("resources") or {}).get("requests"))
    resources.merge_max_resources(sizes, parse_resource_list((claim.get("status") or {}).get("allocatedResources")))
    size = sizes.get("storage", ZERO)
    used["requests.storage"] = storage = Quantity.of(size.value(), size.format)  # whole bytes, which 1.1Gi is not
    if storage_class:
        used |= {storage_class + _CLASS_CLAIMS: ONE, storage_class + _CLASS_STORAGE: storage}
    return used


def _resource_claim_usage(claim: Obj, now: float, context: ResourceClaimContext) -> ResourceList:
    """Counts devices per DeviceClass and per extended resource. For `firstAvailable`, the largest subrequest counts."""
    used: ResourceList = {}
    resources = {
        device_class["metadata"]["name"]: device_class["spec"].get("extendedResourceName")
        for device_class in context.classes
    }
    for request in ((claim.get("spec") or {}).get("devices") or {}).get("requests") or ():
        max_by_class: ResourceList = {}
        for subrequest in request.get("firstAvailable") or filter(None, [request.get("exactly")]):
            count = Quantity.of(
                MAX_DEVICES if subrequest.get("allocationMode") == "All" else subrequest.get("count", 1)
            )
            max_by_class[subrequest["deviceClassName"]] = max(
                count, max_by_class.get(subrequest["deviceClassName"], ZERO)
            )
        add_resources(used, max_by_class)
    counted = _owner_pod_usage(claim, now, context)
    extended = {_DEVICE_CLASS_PREFIX + name: count for name, count in used.items()}
    extended |= {f"requests.{resources[name]}": count for name, count in used.items() if resources.get(name)}
    remaining = {name: count - counted.get(name, ZERO) for name, count in extended.items()}
    by_class = {name + _CLASS_DEVICES: count for name, count in used.items()}
    return by_class | {name: count for name, count in remaining.items() if count > ZERO}


def _owner_pod_usage(claim: Obj, now: float, context: ResourceClaimContext) -> ResourceList:
    """Returns the usage of the pod that owns an extended resource claim, so that its devices are not counted twice.

    A forged claim gets no discount: it must be the one in the pod's status, or else the pod's oldest.
    """
    owner = extended_claim_owner_pod(claim)
    pod = context.pod(owner["name"]) if owner else None
    if pod is None or pod["metadata"]["uid"] != owner["uid"]:
        return {}
    claim_name = claim["metadata"]["name"]
    pod_claim_name = ((pod.get("status") or {}).get("extendedResourceClaimStatus") or {}).get("resourceClaimName")
    if not pod_claim_name:
        candidates = [other["metadata"] for other in context.claims() if extended_claim_owner_pod(other) == owner]
        pod_claim_name = min(
            ((other["creationTimestamp"], other["name"]) for other in candidates), default=("", claim_name)
        )[1]
    return usage("", "pods", pod, now) if pod_claim_name == claim_name else {}


def extended_claim_owner_pod(claim: Obj) -> Obj:
    """Returns the pod owner reference of a ResourceClaim for extended resources; empty for other claims."""
    metadata = claim["metadata"]
    if (metadata.get("annotations") or {}).get("resource.kubernetes.io/extended-resource-claim") != "true":
        return {}
    owners = metadata.get("ownerReferences") or ()
    return next((owner for owner in owners if owner.get("controller") and owner["kind"] == "Pod"), {})


def _is_live(pod: Obj, now: float) -> bool:
    """Whether the pod is neither finished nor stuck in termination; a stuck pod would keep its namespace from replacing
    the pods of a lost node.
    """
    if (pod.get("status") or {}).get("phase") in ("Failed", "Succeeded"):
        return False
    metadata = pod.get("metadata") or {}
    deleted = metadata.get("deletionTimestamp")
    grace = metadata.get("deletionGracePeriodSeconds")
    return deleted is None or grace is None or now <= timestamps.parse(deleted) + grace


def _is_extended(name: str) -> bool:
    if name.startswith(_DEVICE_CLASS_PREFIX):
        return True
    resource = name.removeprefix("requests.")
    return resource != name and "/" in resource and not resource.partition("/")[0].endswith("kubernetes.io")


def _pod_matches_scope(requirement: Obj, pod: Obj) -> bool:
    scope = requirement.get("scopeName")
    spec = pod.get("spec") or {}
    if scope in ("Terminating", "NotTerminating"):
        return (spec.get("activeDeadlineSeconds") is not None) is (scope == "Terminating")
    if scope in ("BestEffort", "NotBestEffort"):
        return (resources.compute_qos(spec) == "BestEffort") is (scope == "BestEffort")
    if scope == "PriorityClass":
        return _matches_class_name(requirement, spec.get("priorityClassName") or "")
    return scope == "CrossNamespacePodAffinity" and any(
        term.get("namespaces") or term.get("namespaceSelector") is not None
        for term in pod_affinity_terms(spec.get("affinity") or {})
    )


def _pvc_matches_scope(requirement: Obj, claim: Obj) -> bool:
    if requirement.get("scopeName") != "VolumeAttributesClass":
        return False
    return any(_matches_class_name(requirement, name) for name in _attributes_classes(claim) or {""})


def _attributes_classes(claim: Obj) -> set[str]:
    """The VolumeAttributesClasses that the claim requests, has, or is changing to."""
    status = claim.get("status") or {}
    names = {
        (claim.get("spec") or {}).get("volumeAttributesClassName"),
        status.get("currentVolumeAttributesClassName"),
        (status.get("modifyVolumeStatus") or {}).get("targetVolumeAttributesClassName"),
    }
    return {name for name in names if name}


def _matches_class_name(requirement: Obj, name: str) -> bool:
    """Whether the requirement allows this name of a class; "" is none."""
    operator = requirement.get("operator")
    values = requirement.get("values") or ()
    if operator in ("Exists", "DoesNotExist"):
        return bool(name) is (operator == "Exists")
    if operator == "In":
        return bool(name) and name in values
    return operator == "NotIn" and name not in values
