"""Validation of a pod's three lists of containers, with their probes and lifecycle handlers."""

from collections.abc import Collection, Mapping, Sequence

from msgspec import Struct

from apimachinery import Obj, names
from apimachinery.fields import (
    Errors,
    Path,
    duplicate,
    forbidden,
    invalid,
    not_found,
    not_supported,
    once,
    one_of,
    required,
)
from apimachinery.schema.definitions import enums
from kinds.parts import resource_validation
from kinds.parts.field_rules import TypeValidator
from kinds.podspec import environment, security

_PROBES = ("livenessProbe", "readinessProbe", "startupProbe")
INIT_ONLY = "may not be set for init containers without restartPolicy=Always"
#: The only fields that an ephemeral container may have.
EPHEMERAL_FIELDS = frozenset(
    {
        "name", "image", "command", "args", "workingDir", "envFrom", "env", "volumeMounts", "volumeDevices",
        "terminationMessagePath", "terminationMessagePolicy", "imagePullPolicy", "securityContext", "stdin",
        "stdinOnce", "tty", "targetContainerName",
    }
)  # fmt: skip


class PodValidationContext(Struct, frozen=True):
    """Properties of the pod on which the rules for containers depend."""

    volumes: Mapping[str, Obj]
    claims: Collection[str]
    grace: int | None
    system: str | None
    restart_policy: str
    host_users: bool


def regular(listed: Sequence[Obj], around: PodValidationContext, path: Path) -> Errors:
    for place, container in path.items(listed):
        yield from _common(container, around, place)
        yield from _lifecycle_and_probes(container, around, place)
    yield from host_port_conflicts(listed, path)


def init(listed: Sequence[Obj], others: Sequence[Obj], around: PodValidationContext, path: Path) -> Errors:
    seen = {container.get("name") or "" for container in others}
    for place, container in path.items(listed):
        name = container.get("name") or ""
        rules = container.get("restartPolicyRules") if container.get("restartPolicy") is None else None
        yield from _common({**container, "restartPolicyRules": None} if rules else container, around, place)
        if rules:  # they are only validated together with a policy
            yield required(place.child("restartPolicy"), "must specify restartPolicy when restart rules are used")
        if name in seen:
            yield duplicate(place.child("name"), name)
        elif name:
            seen.add(name)
        yield from host_port_conflicts([container], path)
        if container.get("restartPolicy") == "Always":
            yield from _lifecycle_and_probes(container, around, place)
        else:
            for field in ("lifecycle", *_PROBES):
                if container.get(field) is not None:
                    yield forbidden(place.child(field), INIT_ONLY)
            for spot, policy in place.each(container, "resizePolicy"):
                if policy.get("restartPolicy") == "RestartContainer":
                    where = spot.child("restartPolicy")
                    detail = "must not be set to 'RestartContainer' for non-sidecar initContainers"
                    yield invalid(where, "RestartContainer", detail)


def ephemeral(listed: Sequence[Obj], spec: Obj, around: PodValidationContext, path: Path) -> Errors:
    others = {one.get("name") for field in ("containers", "initContainers") for one in spec.get(field) or ()}
    seen = set(others)
    for place, container in path.items(listed):
        name = container.get("name") or ""
        yield from _common(container, around, place, _ephemeral)
        yield from trimmed_image(container, place)
        yield from once(place.child("name"), name, seen)
        target = container.get("targetContainerName")
        if target and target not in others:
            yield not_found(place.child("targetContainerName"), target)
        for field, value in container.items():
            is_set = value is not None and (value or field != "resources")
            if is_set and field not in EPHEMERAL_FIELDS:
                yield forbidden(place.child(field), "cannot be set for an Ephemeral Container")
        for spot, mount in place.each(container, "volumeMounts"):
            for field in ("subPath", "subPathExpr"):
                if mount.get(field):
                    yield forbidden(spot.child(field), "cannot be set for an Ephemeral Container")


def trimmed_image(container: Obj, path: Path) -> Errors:
    """Rejects whitespace around an image name; applies only to pods, not to templates."""
    image = container.get("image") or ""
    if image.strip() == image:
        return []
    return [invalid(path.child("image"), image, "must not have leading or trailing whitespace")]


def _headers(action: Obj, path: Path) -> Errors:
    """Upstream's errors name the list of headers."""
    named = [header.get("name") or "" for header in action.get("httpHeaders") or ()]
    return [invalid(path.child("httpHeaders"), name, text) for name in named for text in names.http_header_name(name)]


_PARTS = {**environment.PARTS, "HTTPGetAction": _headers, **security.PARTS}
_container = TypeValidator("core.v1.Container", _PARTS, repeats=True)
_ephemeral = TypeValidator("core.v1.EphemeralContainer", _PARTS)


def _common(container: Obj, around: PodValidationContext, path: Path, fields: TypeValidator = _container) -> Errors:
    yield from fields(container, path)
    yield from environment.sources(container.get("envFrom") or (), path.child("envFrom"))
    yield from environment.mounts(container, around.volumes, path.child("volumeMounts"))
    yield from environment.devices(container, around.volumes, path.child("volumeDevices"))
    yield from resource_validation.requirements(
        container.get("resources") or {}, around.claims, path.child("resources")
    )
    yield from _resize_policies(container.get("resizePolicy") or (), around.restart_policy, path.child("resizePolicy"))
    if not around.host_users and container.get("volumeDevices"):
        yield forbidden(path.child("volumeDevices"), "when `hostUsers` is false")
    if around.host_users and (container.get("securityContext") or {}).get("procMount") == "Unmasked":
        place = path.child("securityContext", "procMount")
        yield invalid(place, "Unmasked", "`hostUsers` must be false to use `Unmasked`")


def _resize_policies(listed: Sequence[Obj], pod_policy: str, path: Path) -> Errors:
    seen: set[str] = set()
    for place, one in path.items(listed):
        resource, policy = one.get("resourceName") or "", one.get("restartPolicy") or ""
        yield from once(place, resource, seen)
        for value, known in ((resource, ("cpu", "memory")), (policy, ("NotRequired", "RestartContainer"))):
            yield from one_of(path, value, known) if value else [required(path)]
        if pod_policy == "Never" and policy != "NotRequired":
            yield invalid(path, policy, "must be 'NotRequired' when pod `restartPolicy` is 'Never'")


def host_port_conflicts(listed: Sequence[Obj], path: Path) -> Errors:
    taken: set[str] = set()
    for place, container in path.items(listed):
        for where, port in place.each(container, "ports"):
            if not port.get("hostPort"):
                continue
            text = f"{port.get('protocol') or ''}/{port.get('hostIP') or ''}/{port['hostPort']}"
            yield from once(where.child("hostPort"), text, taken)


def _handler(holder: Obj, kinds: tuple[str, ...], grace: int | None, path: Path) -> Errors:
    given = [kind for kind in kinds if holder.get(kind) is not None]
    if not given:
        yield required(path, "must specify a handler type")
    yield from [forbidden(path.child(kind), "may not specify more than 1 handler type") for kind in given[1:]]
    seconds = (holder.get("sleep") or {}).get("seconds") or 0
    if grace is not None and given[:1] == ["sleep"] and not 0 <= seconds <= grace:
        detail = f"must be non-negative and less than terminationGracePeriodSeconds ({grace})"
        yield invalid(path.child("sleep"), seconds, detail)


def _lifecycle_and_probes(container: Obj, around: PodValidationContext, path: Path) -> Errors:
    """Validates lifecycle hooks and probes, which only regular containers and sidecars may have."""
    yield from _lifecycle(container.get("lifecycle") or {}, around.grace, around.system, path.child("lifecycle"))
    for field in _PROBES:
        if container.get(field) is not None:
            yield from _probe(container[field], field, path.child(field))


def _probe(wanted: Obj, field: str, place: Path) -> Errors:
    yield from _handler(wanted, ("exec", "httpGet", "tcpSocket", "grpc"), None, place)
    grace = wanted.get("terminationGracePeriodSeconds")
    if field == "readinessProbe":
        if grace is not None:
            yield invalid(place.child("terminationGracePeriodSeconds"), grace, "must not be set for readinessProbes")
    elif wanted.get("successThreshold") != 1:
        yield invalid(place.child("successThreshold"), wanted.get("successThreshold") or 0, "must be 1")


def _lifecycle(wanted: Obj, grace: int | None, system: str | None, place: Path) -> Errors:
    """Validates lifecycle hooks and the stop signal, whose allowed values depend on `spec.os.name`."""
    for field in ("postStart", "preStop"):
        if wanted.get(field) is not None:
            kinds = ("exec", "httpGet", "tcpSocket", "sleep")
            yield from _handler(wanted[field], kinds, grace, place.child(field))
    signal = wanted.get("stopSignal")
    if signal is not None:
        where = place.child("stopSignal")
        if system is None:
            yield forbidden(where, "may not be set for containers with empty `spec.os.name`")
        all_of_them = enums()["io.k8s.api.core.v1.Lifecycle"]["stopSignal"]
        known = {"linux": all_of_them, "windows": ["SIGKILL", "SIGTERM"]}.get(system or "")
        if known is not None and signal not in known:
            yield not_supported(where, signal, sorted(known))
