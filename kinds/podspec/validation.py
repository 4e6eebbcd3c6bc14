"""Validation of PodSpecs, in pods and templates."""

import re
from collections.abc import Iterator
from typing import NamedTuple

import orjson

from apimachinery import Obj, names
from apimachinery.content_cache import ContentCache, content
from apimachinery.fields import Errors, Path, forbidden, invalid, not_found, not_supported
from kinds.parts import resource_validation
from kinds.parts.field_rules import NULL_PATH, TypeValidator
from kinds.parts.metadata import label_key, labels, valid_annotations
from kinds.podspec import containers, placement, resources, security, windows
from kinds.podspec.security import APP_ARMOR_PREFIX
from kinds.podspec.volumes import volumes

MIRROR = "kubernetes.io/config.mirror"
_INTEGER = re.compile("0|-?[1-9][0-9]{0,9}")
DELETION_COST = "controller.kubernetes.io/pod-deletion-cost"
CONTAINER_FIELDS = ("initContainers", "containers", "ephemeralContainers")


def each_container(spec: Obj, path: Path) -> Iterator[tuple[Obj, Path]]:
    """All containers of a pod with their paths, init containers first."""
    for field in CONTAINER_FIELDS:
        for place, container in path.each(spec, field):
            yield container, place


class PodValidationOptions(NamedTuple):
    """The properties of the surrounding object that the rules for a PodSpec may use.

    Valid specs are cached, with this object and the spec's text as the key. Rules get only these two, so that their
    result cannot depend on anything else.
    """

    is_pod: bool = False
    is_mirror: bool = False
    #: Only set if there are claims of ephemeral volumes, whose names contain the pod's.
    pod_name: str = ""


TEMPLATE = PodValidationOptions()


def _system_name(system: Obj, path: Path) -> Errors:
    known = ("linux", "windows")
    return [not_supported(path, system["name"], known)] if system.get("name") not in (None, "", *known) else []


_fields = TypeValidator("core.v1.PodSpec", {**placement.PARTS, **security.PARTS, "PodOS": _system_name})
_valid: ContentCache[bool] = ContentCache()
_TOKEN_VOLUME, _ANY_TOKEN_VOLUME = re.compile("kube-api-access-[a-z0-9]{5}"), b'"kube-api-access-00000"'


def validation_options(spec: Obj, meta: Obj) -> PodValidationOptions:
    """Returns the validation options for a pod with this spec and metadata."""
    named = any(volume.get("ephemeral") for volume in spec.get("volumes") or ())
    return PodValidationOptions(
        True, MIRROR in (meta.get("annotations") or {}), (meta.get("name") or "") if named else ""
    )


def spec_cache_key(spec: Obj, options: PodValidationOptions) -> bytes:
    """Returns a cache key that is equal for pods of one template, or b"" if the spec cannot be cached.

    The key is the spec's JSON, with a fixed name for the service account token volume that admission adds.
    """
    text = content(spec)
    if options.pod_name or _ANY_TOKEN_VOLUME in text:  # the placeholder must not collide with a real name
        return b""
    added = [name for one in spec.get("volumes") or () if _TOKEN_VOLUME.fullmatch(name := one.get("name") or "")]
    return text.replace(content(added[0]), _ANY_TOKEN_VOLUME) if added else text


def pod_spec(spec: Obj, path: Path, options: PodValidationOptions = TEMPLATE) -> Errors:
    """Validates a PodSpec, caching valid specs. Some rules apply only to pods, not to templates."""
    text = spec_cache_key(spec, options)
    if not text:
        return _pod_spec(spec, path, options)
    key = b"%d%d" % (options.is_pod, options.is_mirror) + text
    if _valid.get(key):
        return []
    if any(_pod_spec(orjson.loads(text), NULL_PATH, options)):
        return _pod_spec(spec, path, options)  # again, for real field paths and volume names
    _valid.keep(key, True)
    return []


def _pod_spec(spec: Obj, path: Path, options: PodValidationOptions) -> Errors:
    yield from _fields(spec, path)
    listed = spec.get("volumes") or ()
    known, wrong = volumes(listed, options.pod_name, path.child("volumes"))
    yield from wrong
    if options.is_mirror:
        detail = "static pods do not support resource claims"
        yield from [forbidden(Path("[]"), detail) for _ in spec.get("resourceClaims") or ()]
    context = containers.PodValidationContext(
        volumes=known,
        claims={claim["name"] for claim in spec.get("resourceClaims") or () if claim.get("name")},
        grace=spec.get("terminationGracePeriodSeconds"),
        system=(spec.get("os") or {}).get("name") if spec.get("os") is not None else None,
        restart_policy=spec.get("restartPolicy") or "",
        host_users=spec.get("hostUsers") is not False,
    )
    regular, first = spec.get("containers") or (), spec.get("initContainers") or ()
    yield from containers.regular(regular, context, path.child("containers"))
    yield from containers.init(first, regular, context, path.child("initContainers"))
    late = spec.get("ephemeralContainers") or ()
    yield from containers.ephemeral(late, spec, context, path.child("ephemeralContainers"))
    yield from _pod_level_resources(spec, context, path)
    yield from _host_network_ports(spec, path, is_pod=options.is_pod)
    yield from security.sysctls(spec, path.child("securityContext", "sysctls"))
    yield from _dns_config(spec.get("dnsConfig") or {}, path.child("dnsConfig"))
    for place, gate in path.each(spec, "schedulingGates"):
        yield from label_key(gate.get("name") or "", place)
    constraints = spec.get("topologySpreadConstraints") or ()
    yield from placement.spread_constraints(constraints, path.child("topologySpreadConstraints"))
    yield from windows.host_processes(spec, each_container(spec, path), path)
    yield from _system(spec, path)
    if spec.get("overhead") is not None:
        yield from resource_validation.requirements({"limits": spec["overhead"]}, (), path.child("overhead"))
    yield from _file_key_volumes(spec, path)
    if options.is_pod:
        yield from _of_pods(spec, path)


def _of_pods(spec: Obj, path: Path) -> Errors:
    if not spec.get("serviceAccountName"):
        for where, volume in path.each(spec, "volumes"):
            for place, source in where.child("projected").each(volume.get("projected") or {}, "sources"):
                if source.get("serviceAccountToken") is not None:
                    detail = "must not be specified when serviceAccountName is not set"
                    yield forbidden(place.child("serviceAccountToken"), detail)
    for field in ("containers", "initContainers"):
        for spot, container in path.each(spec, field):
            yield from containers.trimmed_image(container, spot)


def _pod_level_resources(spec: Obj, around: containers.PodValidationContext, path: Path) -> Errors:
    wanted = spec.get("resources")
    if wanted is None:
        return
    place = path.child("resources")
    if around.system == "windows":
        yield forbidden(place, "may not be set for a windows pod")
        return
    if wanted.get("claims") is not None:
        yield forbidden(place.child("claims"), "claims may not be set for Resources at pod-level")
    wrong = [*resource_validation.requirements(wanted, around.claims, place, resource_validation.pod_resource_name)]
    yield from wrong
    if wrong or wanted.get("claims") is not None:
        return
    try:
        requests, limits = resources.amounts(wanted.get("requests")), resources.amounts(wanted.get("limits"))
        needed, bounded = resources.of_containers(spec, "requests"), resources.of_containers(spec, "limits")
        of_each = [
            resources.amounts((one.get("resources") or {}).get("limits")) for one in spec.get("containers") or ()
        ]
    except ValueError:
        return  # reported where the amount is set
    for name, need in needed.items():
        if name in requests and need > requests[name]:
            detail = f"must be greater than or equal to aggregate container requests of {need}"
            yield invalid(place.child("requests").key(name), str(requests[name]), detail)
    for name, need in bounded.items():
        if resource_validation.is_huge_page(name) and name in limits and need > limits[name]:
            detail = f"must be greater than or equal to aggregate container limits of {need}"
            yield invalid(place.child("limits").key(name), str(limits[name]), detail)
    for spot, table in place.child("containers").items(of_each):
        for name, limit in table.items():
            if name in limits and limit > limits[name]:
                where = spot.key(name).child("limits")
                yield invalid(where, str(limit), f"must be less than or equal to pod limits of {limits[name]}")


def _host_network_ports(spec: Obj, path: Path, *, is_pod: bool) -> Errors:
    if not spec.get("hostNetwork"):
        return
    for where, container in path.each(spec, "containers"):
        for spot, port in where.each(container, "ports"):
            host, own = port.get("hostPort") or 0, port.get("containerPort") or 0
            if (is_pod or host) and host != own:
                yield invalid(spot.child("hostPort"), host, "must match `containerPort` when `hostNetwork` is true")


def _dns_config(config: Obj, path: Path) -> Errors:
    servers, searches = config.get("nameservers") or [], config.get("searches") or []
    if len(servers) > 3:
        yield invalid(path.child("nameservers"), servers, "must not have more than 3 nameservers")
    if len(searches) > 32:
        yield invalid(path.child("searches"), searches, "must not have more than 32 search paths")
    if len(" ".join(searches)) > 2048:
        detail = "must not have more than 2048 characters (including spaces) in the search list"
        yield invalid(path.child("searches"), searches, detail)
    for where, search in path.child("searches").items(searches):
        short = search.removesuffix(".")
        yield from [
            invalid(where, short, text) for text in names.dns1123_subdomain_with_underscore(short) if search != "."
        ]


def _system(spec: Obj, path: Path) -> Errors:
    system = (spec.get("os") or {}).get("name")
    if system == "windows":
        return windows.forbidden_fields(spec, each_container(spec, path), path)
    if system != "linux":
        return []
    holders = (spec, path), *each_container(spec, path)
    places = [at for one, at in holders if (one.get("securityContext") or {}).get("windowsOptions") is not None]
    detail = "windows options cannot be set for a linux pod"
    return [forbidden(place.child("securityContext", "windowsOptions"), detail) for place in places]


def _file_key_volumes(spec: Obj, path: Path) -> Errors:
    known = {volume.get("name"): volume for volume in spec.get("volumes") or ()}
    for container, place in each_container(spec, path):
        for index, variable in enumerate(container.get("env") or ()):
            if "valueFrom" not in variable or (reference := (variable["valueFrom"] or {}).get("fileKeyRef")) is None:
                continue
            name = reference.get("volumeName") or ""
            where = place.child("env").index(index).child("valueFrom", "fileKeyRef", "volumeName")
            if name not in known:
                yield not_found(where, name)
            elif known[name].get("emptyDir") is None:
                yield invalid(where, name, "referenced volume must be of type emptyDir")


def pod_annotations(table: Obj, spec: Obj, path: Path) -> Errors:
    """Validates the annotations of pods and templates that the apiserver interprets."""
    if not (table := security.kubernetes_annotations(table)):
        return
    if MIRROR in table and not spec.get("nodeName"):
        yield invalid(path.key(MIRROR), table[MIRROR], "must set spec.nodeName if mirror pod annotation is set")
    cost = table.get(DELETION_COST)
    if cost is not None and not (_INTEGER.fullmatch(cost) and -(2**31) <= int(cost) < 2**31):
        yield invalid(path.key(DELETION_COST), cost, "must be a 32bit integer")
    yield from security.seccomp_annotations(table, path)
    known = {container.get("name") or "" for container, _ in each_container(spec, path)}
    yield from security.app_armor_annotations(table, known, path)


def matching_profiles(table: Obj, spec: Obj, path: Path) -> Errors:
    """Validates that seccomp and AppArmor fields agree with their legacy annotations."""
    if not (table := security.kubernetes_annotations(table)):
        return
    whole = spec.get("securityContext") or {}
    pairs = [(table.get(security.SECCOMP_POD), whole, "seccomp", path)]
    for container, place in each_container(spec, path):
        name, own = container.get("name") or "", container.get("securityContext") or {}
        pairs.append((table.get(security.SECCOMP_CONTAINER + name), own, "seccomp", place))
        pairs.append(
            (table.get(APP_ARMOR_PREFIX + name), own if own.get("appArmorProfile") else whole, "appArmor", place)
        )
    for annotation, context, subject, place in pairs:
        if annotation is not None and (profile := context.get(f"{subject}Profile")):
            where = place.child("securityContext", f"{subject}Profile")
            yield from security.matching_annotation(annotation, profile, where, subject.lower())


def pod_template(template: Obj, path: Path) -> Errors:
    """Validates a PodTemplateSpec. As in upstream, label errors are reported at `template.labels`."""
    meta, spec = template.get("metadata") or {}, template.get("spec") or {}
    table = meta.get("annotations") or {}
    yield from labels(meta.get("labels"), path.child("labels"))
    yield from valid_annotations(table, path.child("annotations"))
    yield from pod_annotations(table, spec, path.child("annotations"))
    yield from pod_spec(spec, path.child("spec"))
    yield from matching_profiles(table, spec, path.child("spec"))
    if spec.get("ephemeralContainers"):
        yield forbidden(path.child("spec", "ephemeralContainers"), "ephemeral containers not allowed in pod template")
