"""Validation of a container's variables and mounts, and of references to its own pod's fields."""

import re
from collections.abc import Collection, Mapping, Sequence

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, forbidden, invalid, not_found, not_supported, one_of, required
from kinds.parts.formats import Rule, relative_path

ENVIRONMENT_FIELDS = {
    "metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName", "spec.serviceAccountName",
    "status.hostIP", "status.hostIPs", "status.podIP", "status.podIPs",
}  # fmt: skip
DOWNWARD_FIELDS = {"metadata.name", "metadata.namespace", "metadata.labels", "metadata.annotations", "metadata.uid"}
_KNOWN_FIELDS = ENVIRONMENT_FIELDS | DOWNWARD_FIELDS | {"spec.restartPolicy", "spec.schedulerName", "status.phase"}
_ONE_OF_TABLE = re.compile(r"metadata\.(annotations|labels)\['(.*)'\]", re.DOTALL)
_AMOUNTS = ("cpu", "ephemeral-storage", "memory")
CONTAINER_RESOURCES = tuple(f"{side}.{name}" for side in ("limits", "requests") for name in _AMOUNTS)

_SIZES = ("1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei")


def object_field(reference: Obj, allowed: Collection[str], path: Path) -> Errors:
    """Validates a `fieldRef`. `allowed` lists the usable fields, besides single labels and annotations."""
    version, field = reference.get("apiVersion") or "", reference.get("fieldPath") or ""
    place = path.child("fieldPath" if version else "apiVersion")
    if not version or not field:
        return [required(place)]
    if version == "v1" and (part := _ONE_OF_TABLE.fullmatch(field)):
        key = part[2].lower() if part[1] == "annotations" else part[2]
        return [invalid(path, key, text) for text in names.qualified_name(key)]
    if version != "v1" or field not in _KNOWN_FIELDS:
        return [invalid(place, field, f"error converting fieldPath: field label not supported: {field}")]
    return [] if field in allowed else [not_supported(place, field, sorted(allowed))]


def container_resource(reference: Obj, path: Path, *, in_volume: bool) -> Errors:
    """Validates a `resourceFieldRef`; in a volume it must name the container."""
    resource = reference.get("resource") or ""
    if in_volume and not reference.get("containerName"):
        yield required(path.child("containerName"))
    elif not resource:
        yield required(path.child("resource"))
    elif resource not in CONTAINER_RESOURCES and not resource.startswith(("limits.hugepages-", "requests.hugepages-")):
        yield not_supported(path.child("resource"), resource, CONTAINER_RESOURCES)
    else:
        divisors = ("1m", "1") if resource.endswith(".cpu") else _SIZES
        if reference.get("divisor", "0") not in ("0", *divisors):
            yield invalid(path.child("divisor"), reference["divisor"], f"must be one of {', '.join(divisors)}")


PROPAGATIONS = ("Bidirectional", "HostToContainer", "None")


def _variable(variable: Obj, path: Path) -> Errors:
    if (source := variable.get("valueFrom")) is None:
        return []
    place = path.child("valueFrom")
    kinds = ("fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef")
    count = sum(source.get(kind) is not None for kind in kinds)
    if not count:
        return [invalid(place, "", f"must specify one of: `{'`, `'.join(kinds[:-1])}` or `{kinds[-1]}`")]
    if variable.get("value"):
        return [invalid(place, "", "may not be specified when `value` is not empty")]
    return [invalid(place, "", "may not have more than one field specified at a time")] if count > 1 else []


PARTS: Mapping[str, Rule] = {
    "EnvVar": _variable,
    "ObjectFieldSelector": lambda reference, path: object_field(reference, ENVIRONMENT_FIELDS, path),
    "ResourceFieldSelector": lambda reference, path: container_resource(reference, path, in_volume=False),
}


def sources(listed: Sequence[Obj], path: Path) -> Errors:
    """Validates `envFrom`. As in upstream, errors refer to the whole list."""
    for source in listed:
        count = sum(source.get(field) is not None for field in ("configMapRef", "secretRef"))
        if not count:
            yield invalid(path, "", "must specify one of: `configMapRef` or `secretRef`")
        elif count > 1:
            yield invalid(path, "", "may not have more than one field specified at a time")


def mounts(container: Obj, volumes: Mapping[str, Obj], path: Path) -> Errors:
    devices = {one.get("name") or "": one.get("devicePath") for one in container.get("volumeDevices") or ()}
    taken: set[str] = set()
    for place, mount in path.items(container.get("volumeMounts")):
        name, target = mount.get("name") or "", mount.get("mountPath") or ""
        if name not in volumes:
            yield not_found(place.child("name"), name)
        if target in taken:
            yield invalid(place.child("mountPath"), target, "must be unique")
        taken.add(target)
        if name in devices:
            yield invalid(place.child("name"), name, "must not already exist in volumeDevices")
        if target in devices.values():
            yield invalid(place.child("mountPath"), target, "must not already exist as a path in volumeDevices")
        yield from _mount_options(mount, container, place, path)


def _mount_options(mount: Obj, container: Obj, place: Path, path: Path) -> Errors:
    sub, expression = mount.get("subPath") or "", mount.get("subPathExpr") or ""
    yield from relative_path(sub, path.child("subPath"))
    if sub and expression:
        yield invalid(place.child("subPathExpr"), expression, "subPathExpr and subPath are mutually exclusive")
    yield from relative_path(expression, path.child("subPathExpr"))
    propagation = mount.get("mountPropagation")
    if propagation is not None:
        where = path.child("mountPropagation")
        yield from one_of(where, propagation, PROPAGATIONS)
        if propagation == "Bidirectional" and not (container.get("securityContext") or {}).get("privileged"):
            yield forbidden(where, "Bidirectional mount propagation is available only to privileged containers")
    recursive = mount.get("recursiveReadOnly")
    where = path.child("recursiveReadOnly")
    if recursive in {"Enabled", "IfPossible"}:
        if not mount.get("readOnly"):
            yield forbidden(where, "may only be specified when readOnly is true")
        if propagation not in {None, "None"}:
            yield forbidden(where, "may only be specified when mountPropagation is None or not specified")
    elif recursive not in {None, "Disabled"}:
        yield not_supported(where, recursive, ("Disabled", "Enabled", "IfPossible"))


def devices(container: Obj, volumes: Mapping[str, Obj], path: Path) -> Errors:
    mounted = {one.get("name") or "": one.get("mountPath") for one in container.get("volumeMounts") or ()}
    used_names: set[str] = set()
    used_paths: set[str] = set()
    for place, device in path.items(container.get("volumeDevices")):
        name, target = device.get("name") or "", device.get("devicePath") or ""
        at_name, at_path = place.child("name"), place.child("devicePath")
        if name in used_names:
            yield invalid(at_name, name, "must be unique")
        volume = volumes.get(name)
        if volume is None:
            yield not_found(at_name, name)
        elif volume.get("persistentVolumeClaim") is None and volume.get("ephemeral") is None:
            detail = "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode"
            yield invalid(at_name, name, detail)
        if target in used_paths:
            yield invalid(at_path, target, "must be unique")
        if ".." in target.split("/"):
            yield invalid(at_path, target, "can not contain backsteps ('..')")
        else:
            used_paths.add(target)
        if name in mounted:
            yield invalid(at_name, name, "must not already exist in volumeMounts")
        if target in mounted.values():
            yield invalid(at_path, target, "must not already exist as a path in volumeMounts")
        if name:
            used_names.add(name)
