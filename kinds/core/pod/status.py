"""Validation of a Pod's status, which its kubelet and the scheduler write."""

from collections.abc import Mapping, Sequence

from apimachinery import Obj, names
from apimachinery.fields import STATUS, Errors, Path, duplicate, forbidden, internal, invalid, required
from kinds.core.pod.validation import annotation_changes
from kinds.parts.metadata import immutable, label_key

#: List of statuses -> the list of containers that they are about.
LISTS = {
    "containerStatuses": "containers",
    "initContainerStatuses": "initContainers",
    "ephemeralContainerStatuses": "ephemeralContainers",
}
_CLAIMED = "must match one of the container's resource claims in a format "
_CLAIM_FORMS = "'claim:<claimName>/<request>' or 'claim:<claimName>' if request is empty"


def container_statuses(status: Obj, spec: Obj) -> Errors:
    """Validates container statuses against the pod spec, independently of the old status."""
    windows = (spec.get("os") or {}).get("name") == "windows"
    for field, source in LISTS.items():
        containers = {one.get("name"): one for one in reversed(spec.get(source) or ())}
        for place, one in STATUS.each(status, field):
            if windows and (one.get("user") or {}).get("linux") is not None:
                yield forbidden(place.child("user", "linux"), "cannot be set for a windows pod")
            devices, container = one.get("allocatedResourcesStatus"), containers.get(one.get("name"))
            where = place.child("allocatedResourcesStatus")
            if devices and field == "ephemeralContainerStatuses":
                yield forbidden(where, "must not be specified in container status")
            elif container is not None:  # without it, there are no requests to compare them with
                for spot, device in where.items(devices):
                    yield from _given(device.get("name") or "", container.get("resources") or {}, spot.child("name"))


def _given(name: str, resources: Obj, path: Path) -> Errors:
    """Validates that the container requests the resource, by name or through a ResourceClaim."""
    if not name.startswith("claim:"):
        detail = "must match one of the container's resource requests"
        return [] if name in (resources.get("requests") or ()) else [invalid(path, name, detail)]
    claims = resources.get("claims") or ()
    known = {"/".join(filter(None, (f"claim:{one.get('name') or ''}", one.get("request")))) for one in claims}
    return [] if name in known else [invalid(path, name, _CLAIMED + _CLAIM_FORMS)]


def health(device: Obj, path: Path) -> Errors:
    return [required(path.child("message"), "must be non-empty if specified")] if device.get("message") == "" else []


def extended_claim(claim: Obj, spec: Obj) -> Errors:
    """Validates `extendedResourceClaimStatus`, which maps containers' extended resources to ResourceClaim requests."""
    containers: Mapping[str, Obj] = {
        one.get("name") or "": one for field in ("initContainers", "containers") for one in spec.get(field) or ()
    }
    path = STATUS.child("extendedResourceClaimStatus")
    place, mappings = path.child("requestMappings"), claim.get("requestMappings") or ()
    if not mappings:
        yield required(place, "at least one request mapping is required")
    fields = "containerName", "resourceName", "requestName"
    seen: set[tuple[str, ...]] = set()
    for where, one in place.items(mappings):
        container, resource, request = key = tuple(one.get(field) or "" for field in fields)
        if container not in containers:
            detail = "must match the name of an entry in spec.initContainers.name or spec.containers.name"
            yield invalid(where.child("containerName"), container, detail)
        elif resource not in ((containers[container].get("resources") or {}).get("requests") or ()):
            detail = (
                "must match the extended resource name of an entry in spec.initContainers.resources.requests or "
                "spec.containers.resources.requests"
            )
            yield invalid(where.child("resourceName"), resource, detail)
        yield from [invalid(path.child("requestName"), request, text) for text in names.dns1123_label(request)]
        if key in seen:
            yield from [duplicate(where.child(field), value) for field, value in zip(fields, key, strict=True)]
        seen.add(key)
    name, place = claim.get("resourceClaimName") or "", path.child("resourceClaimName")
    if name:
        yield from [invalid(place, name, text) for text in names.dns1123_subdomain(name)]
    else:
        yield required(place)


def status_update(pod: Obj, old: Obj) -> Errors:
    status, before = pod.get("status") or {}, old.get("status") or {}
    spec = old.get("spec") or {}
    yield from annotation_changes(pod, old)
    for spot, condition in STATUS.each(status, "conditions"):
        yield from label_key(condition.get("type") or "", spot.child("Type"))
    nominated = status.get("nominatedNodeName") or ""
    place = STATUS.child("nominatedNodeName")
    if nominated and nominated != (before.get("nominatedNodeName") or ""):
        yield from [invalid(place, nominated, text) for text in names.dns1123_subdomain(nominated)]
        if spec.get("nodeName"):
            yield forbidden(place, "may not be set on pods that are already bound to a node")
    yield from immutable(status.get("qosClass") or "", before.get("qosClass") or "", STATUS.child("qosClass"))
    for field in LISTS:
        yield from _transitions(status.get(field) or (), before.get(field) or (), field, spec)
    claims = {one.get("name") for one in spec.get("resourceClaims") or ()}
    for spot, one in STATUS.each(status, "resourceClaimStatuses"):
        if one.get("name") not in claims:
            detail = "must match the name of an entry in `spec.resourceClaims`"
            yield invalid(spot.child("name"), one.get("name") or "", detail)
    if status.get("extendedResourceClaimStatus") is not None:
        yield from extended_claim(status["extendedResourceClaimStatus"], spec)
    yield from _addresses(status, before)
    yield from container_statuses(status, spec)


def _transitions(new: Sequence[Obj], known: Sequence[Obj], field: str, spec: Obj) -> Errors:
    """A finished container must stay finished, unless its policy restarts it."""
    listed = LISTS[field] if field != "ephemeralContainerStatuses" else ""
    by_name = {container.get("name"): container for container in spec.get(listed) or ()}
    if listed and any(
        rule.get("action") == "RestartAllContainers"
        for field in ("containers", "initContainers")
        for container in spec.get(field) or ()
        for rule in container.get("restartPolicyRules") or ()
    ):
        return
    for where, before in STATUS.child(field).items(known):
        ended = (before.get("state") or {}).get("terminated")
        if ended is None:
            continue
        now = next((one for one in new if one.get("name") == before.get("name")), None)
        if now is None or (now.get("state") or {}).get("terminated") is not None:
            continue
        container = by_name.get(before.get("name"))
        if container is None or not may_restart(container, spec, ended.get("exitCode") or 0):
            yield forbidden(where.child("state"), "may not be transitioned to non-terminated state")


def may_restart(container: Obj, spec: Obj, exit_code: int) -> bool:
    """Whether a container that ended with `exit_code` is restarted."""
    if container.get("restartPolicy") is not None:
        for rule in container.get("restartPolicyRules") or ():
            codes = rule.get("exitCodes") or {}
            inside = exit_code in (codes.get("values") or ())
            if inside == (codes.get("operator") == "In"):
                return bool(rule.get("action") == "Restart")
        policy = container["restartPolicy"]
    else:
        policy = spec.get("restartPolicy")
    return policy == "Always" or (policy == "OnFailure" and exit_code != 0)


def _addresses(status: Obj, before: Obj) -> Errors:
    for field in ("podIPs", "hostIPs"):
        place = STATUS.child(field)
        listed = [one.get("ip") or "" for one in status.get(field) or ()]
        known = {one.get("ip") for one in before.get(field) or ()}
        if field == "hostIPs" and listed and status.get("hostIP") != listed[0]:
            yield invalid(place.index(0).child("ip"), listed[0], "must be equal to `hostIP`")
        for where, address in place.items(listed):
            if address not in known:
                yield from [invalid(where, address, text) for text in names.ip_address(address)]
        wrong = next((index for index, address in enumerate(listed) if names.ip_address(address)), None)
        if len(listed) > 1 and wrong is not None:
            cause = f"failed to check for dual stack with error:invalid IP[{wrong}]: {listed[wrong]}"
            yield internal(place, cause)
        families = [":" in address for address in listed]
        if len(listed) > 1 and (wrong is not None or len(listed) > 2 or families[0] == families[1]):
            yield invalid(place, status.get(field), "may specify no more than one IP for each IP family")
