"""API warnings for pods, pod templates, volumes and PVCs."""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from operator import itemgetter

from apimachinery import Obj, names
from apimachinery.fields import TEMPLATE, Path, Warnings, quote, to_json
from apimachinery.quantity import Quantity
from kinds.parts import node_labels
from kinds.parts.addresses import address
from kinds.podspec.security import APP_ARMOR_DETAIL, APP_ARMOR_PREFIX, SECCOMP_CONTAINER, SECCOMP_POD
from kinds.podspec.validation import each_container

#: Deprecated or removed types of volumes.
DEPRECATED_VOLUMES = {
    "cephfs": "deprecated in v1.28, non-functional in v1.31+",
    "photonPersistentDisk": "deprecated in v1.11, non-functional in v1.16+",
    "scaleIO": "deprecated in v1.16, non-functional in v1.22+",
    "storageos": "deprecated in v1.22, non-functional in v1.25+",
    "flocker": "deprecated in v1.22, non-functional in v1.25+",
    "quobyte": "deprecated in v1.22, non-functional in v1.25+",
    "glusterfs": "deprecated in v1.25, non-functional in v1.26+",
    "rbd": "deprecated in v1.28, non-functional in v1.31+",
    "gitRepo": "deprecated in v1.11, and disabled by default in v1.33+",
}

PLACES = {"storageos": "storageOS"}
#: Volume source -> the fields that may hold the name of the referenced object.
_SOURCES = {
    "configMap": ("name",),
    "secret": ("secretName", "name"),
    "downwardAPI": (),
    "serviceAccountToken": (),
    "clusterTrustBundle": ("name", "signerName"),
    "podCertificate": (),
}
_PATHS = {"path": "", "certificateChainPath": " chain", "keyPath": " key", "credentialBundlePath": " credential bundle"}


def fractions(holder: Obj, path: Path, *resources: str) -> Warnings:
    """Warns about fractional byte values in requests and limits."""
    for field in ("limits", "requests"):
        table = holder.get(field)
        for name in resources if table else ():
            text = str(table.get(name, 0))  # type: ignore[union-attr]
            if not Quantity.parse(text).looks_whole:
                detail = f"fractional byte value {quote(text)} is invalid, must be an integer"
                yield f"{path.child(field).key(name)}: {detail}"


def claim_spec(spec: Obj, path: Path) -> list[str]:
    return sorted(fractions(spec.get("resources") or {}, path.child("resources"), "storage"), reverse=True)


_OLD_ANNOTATIONS = {
    "scheduler.alpha.kubernetes.io/critical-pod": 'non-functional in v1.16+; use the "priorityClassName" field instead',
    "security.alpha.kubernetes.io/sysctls": 'non-functional in v1.11+; use the "sysctls" field instead',
    "security.alpha.kubernetes.io/unsafe-sysctls": 'non-functional in v1.11+; use the "sysctls" field instead',
}

_SECCOMP_DETAIL = 'non-functional in v1.27+; use the "seccompProfile" field instead'
_MATCHES_NOTHING = "a null labelSelector results in matching no pod"
_FIELDS_WITH_WARNINGS = frozenset(
    {
        "affinity", "dnsConfig", "hostAliases", "imagePullSecrets", "initContainers", "nodeSelector", "overhead",
        "topologySpreadConstraints",
    }
)  # fmt: skip

#: Each port is compared with at most this many others of the same number and protocol.
_COMPARED = 20
#: Only the first files of a volume are compared, each with all before it.
_COMPARED_FILES = 200
#: A response has no room for more warnings.
MAX_WARNINGS = 80
#: Whole numbers whose thousandths surely fit into 64 bits. Larger ones may count as fractions.
_SURELY_WHOLE = re.compile(r"\d{1,15}|\d{1,6}[kKMG]i?|\d{1,3}Ti?", re.ASCII)


def _plain(spec: Obj, annotations: Obj) -> bool:
    """A fast check whether there can be any warnings; most pods have none."""
    if not _FIELDS_WITH_WARNINGS.isdisjoint(spec) or annotations:
        return False
    ports = 0
    for container in spec["containers"]:
        ports += len(container.get("ports") or ())
        if len(container.get("env") or ()) > 1 or ports > 1 or not _whole(container.get("resources")):
            return False
    if ports and any(port.get("hostIP") for one in spec["containers"] for port in one.get("ports") or ()):
        return False
    if any("projected" not in volume for volume in spec.get("volumes") or ()):
        return False
    return (spec.get("terminationGracePeriodSeconds") or 0) >= 0


def _whole(resources: Obj | None) -> bool:
    """Whether all amounts are certainly integers, judged by the form of canonical quantities."""
    tables = (resources.get("limits"), resources.get("requests")) if resources else ()
    return all(
        _SURELY_WHOLE.fullmatch(text) for table in tables if table for name, text in table.items() if name != "cpu"
    )


def pod_spec(spec: Obj, annotations: Obj, path: Path | None) -> Warnings:
    """Yields the API warnings for a PodSpec. `path` is the template's field path, or None for a pod."""
    if _plain(spec, annotations):
        yield from [text for volume in spec.get("volumes") or () for text in overlapping_paths(volume)]
        return
    above = path or Path()
    place = above.child("spec")
    containers = list(each_container(spec, place))
    yield from _scheduling(spec, place)
    if annotations:
        where = above.child("metadata", "annotations")
        yield from [f"{where.key(key)}: {_OLD_ANNOTATIONS[key]}" for key in _OLD_ANNOTATIONS if key in annotations]
    yield from _volumes(spec.get("volumes") or (), place)
    yield from _references(spec, place)
    if annotations:
        yield from _profiles(annotations, spec, containers, above.child("metadata", "annotations"))
    for container, where in containers:
        if container.get("resources"):
            yield from fractions(container["resources"], where.child("resources"), "memory", "ephemeral-storage")
        yield from _variables(container.get("env") or (), where)
    yield from _ports(containers)
    if (spec.get("terminationGracePeriodSeconds") or 0) < 0:
        detail = "must be >= 0; negative values are invalid and will be treated as 1"
        yield f"{place.child('terminationGracePeriodSeconds')}: {detail}"
    if spec.get("affinity") is not None:
        yield from _pod_affinity(spec["affinity"], place.child("affinity"))
    yield from _addresses(spec, place)


def _scheduling(spec: Obj, path: Path) -> Warnings:
    for label in spec.get("nodeSelector") or ():
        if label in node_labels.DEPRECATED_LABELS:
            yield f"{path.child('nodeSelector').key(label)}: {node_labels.DEPRECATED_LABELS[label]}"
    affinity, place = (spec.get("affinity") or {}).get("nodeAffinity"), path.child("affinity", "nodeAffinity")
    if affinity is not None:
        yield from node_labels.required_terms(affinity, "requiredDuringSchedulingIgnoredDuringExecution", place)
        field = "preferredDuringSchedulingIgnoredDuringExecution"
        for spot, term in place.each(affinity, field):
            where = spot.child("preference")
            yield from node_labels.expressions(term.get("preference") or {}, where, values=True)
    for where, one in path.each(spec, "topologySpreadConstraints"):
        key = one.get("topologyKey") or ""
        if key in node_labels.DEPRECATED_LABELS:
            yield f"{where.child('topologyKey')}: {key} is {node_labels.DEPRECATED_LABELS[key]}"
        if one.get("labelSelector") is None:
            yield f"{where.child('labelSelector')}: {_MATCHES_NOTHING}"


def _volumes(volumes: Iterable[Obj], path: Path) -> Warnings:
    for place, volume in path.child("volumes").items(volumes):
        for kind in DEPRECATED_VOLUMES.keys() & volume.keys():
            yield f"{place.child(PLACES.get(kind, kind))}: {DEPRECATED_VOLUMES[kind]}"
        template = (volume.get("ephemeral") or {}).get("volumeClaimTemplate")
        if template is not None:
            yield from claim_spec(template.get("spec") or {}, place.child("ephemeral", "volumeClaimTemplate", "spec"))
    yield from [text for volume in volumes for text in overlapping_paths(volume)]


def overlapping_paths(volume: Obj) -> list[str]:
    """Warns about equal or nested file paths in a ConfigMap, Secret, downward API or projected volume."""
    start, files = f"volume {quote(volume['name'])}", list[tuple[str, str]]()
    sources = (volume.get("projected") or {}).get("sources") or ()
    for source in sources or [volume]:
        for kind, one in source.items():
            if kind in _SOURCES and one:
                named = [f" {quote(one[field])}" for field in _SOURCES[kind] if one.get(field)]
                what = "".join([kind[0].upper() + kind[1:], *named[:1]])
                paths = [(item.get("path"), what) for item in one.get("items") or ()]
                files += paths or [(one[field], what + part) for field, part in _PATHS.items() if one.get(field)]
    of = "Projected" if sources else files[0][1] if files else ""
    files = [
        (path.rstrip("/") + "/", f" ({what})" if sources else "") for path, what in files[:_COMPARED_FILES] if path
    ]
    pairs = (
        f"{start} ({of}): overlapping paths: {quote(one[:-1])}{what} with {quote(other[:-1])}{whose}"
        for index, (one, what) in enumerate(files)
        for other, whose in files[:index]
        if one.startswith(other) or other.startswith(one)
    )
    return [f"{start} ({of}) has no sources provided" for one in sources if not one] + [*islice(pairs, MAX_WARNINGS)]


def _references(spec: Obj, path: Path) -> Warnings:
    for field, key, word in (("hostAliases", "ip", "ip"), ("imagePullSecrets", "name", "name")):
        seen: set[str] = set()
        for where, one in path.each(spec, field):
            name = one.get(key) or ""
            if name in seen:
                yield f"{where.child(key)}: duplicate {word} {quote(name)}"
            seen.add(name)
    for place, one in path.each(spec, "imagePullSecrets"):
        if not one.get("name"):
            yield f'{place.child("name")}: invalid empty name ""'
    overhead = {"limits": spec.get("overhead")}
    yield from [
        text.replace(".limits[", "[", 1)
        for text in fractions(overhead, path.child("overhead"), "memory", "ephemeral-storage")
    ]


def _profiles(annotations: Obj, spec: Obj, containers: list[tuple[Obj, Path]], path: Path) -> Warnings:
    """Deprecated annotations for profiles whose fields are not set."""
    around = spec.get("securityContext") or {}
    if SECCOMP_POD in annotations and around.get("seccompProfile") is None:
        yield f"{path.key(SECCOMP_POD)}: {_SECCOMP_DETAIL}"
    for container, _ in containers:
        own = container.get("securityContext") or {}
        key = SECCOMP_CONTAINER + container["name"]
        if key in annotations and own.get("seccompProfile") is None:
            yield f"{path.key(key)}: {_SECCOMP_DETAIL}"
        key = APP_ARMOR_PREFIX + container["name"]
        if key in annotations and own.get("appArmorProfile") is None and around.get("appArmorProfile") is None:
            yield f"{path.key(key)}: {APP_ARMOR_DETAIL}"


def _variables(variables: Sequence[Obj], path: Path) -> Warnings:
    """Warns about duplicate environment variables, unless the later value refers to the earlier one."""
    seen: set[str] = set()
    is_unique = len(set(map(itemgetter("name"), variables))) == len(variables)
    for index, one in enumerate(() if is_unique else variables):
        name, value = one["name"], one.get("value") or ""
        reference = f"$({name})"
        if name in seen and (one.get("valueFrom") is not None or value == reference or reference not in value):
            detail = f"hides previous definition of {quote(name)}, which may be dropped when using apply"
            yield f"{path.child('env').index(index)}: {detail}"
        seen.add(name)


def _ports(containers: list[tuple[Obj, Path]]) -> list[str]:
    listed = [(port, place) for one, path in containers for place, port in path.each(one, "ports")]
    if len(listed) < 2 and not any(port.get("hostIP") for port, _ in listed):
        return []
    return [*islice(_unclear(listed), MAX_WARNINGS), *_repeated_names(listed)]


def _unclear(listed: list[tuple[Obj, Path]]) -> Iterator[str]:
    #: Definitions of the same port, at most _MAX_COMPARED_PORTS of each.
    known: dict[tuple[int, str], list[tuple[Obj, Path]]] = {}
    for port, place in listed:
        if port.get("hostIP") and not port.get("hostPort"):
            yield f"{place}: hostIP set without hostPort: {to_json(port)}"
        same = known.setdefault((port.get("containerPort") or 0, port.get("protocol") or ""), [])
        for other, where in same:
            if word := _clash(port, other):
                yield f"{place}: {word} port definition with {where}"
        if len(same) < _COMPARED:
            same.append((port, place))


def _repeated_names(listed: list[tuple[Obj, Path]]) -> Warnings:
    first: dict[str, Path] = {}
    for port, place in listed:
        name = port.get("name")
        if name and name in first:
            detail = f"services and probes that select ports by name will use {first[name]}"
            yield f"{place}: duplicate port name {quote(name)} with {first[name]}, {detail}"
        elif name:
            first[name] = place


def _clash(port: Obj, other: Obj) -> str:
    """The conflict between two definitions of the same port, "" if there is none."""
    mine, theirs = port.get("hostPort") or 0, other.get("hostPort") or 0
    address_here, address_there = port.get("hostIP") or "", other.get("hostIP") or ""
    if mine == theirs and address_here == address_there:
        return "duplicate"
    if not mine or not theirs:
        return "overlapping"
    return "dangerously ambiguous" if mine == theirs and bool(address_here) != bool(address_there) else ""


def _pod_affinity(affinity: Obj, path: Path) -> Warnings:
    for kind in ("podAffinity", "podAntiAffinity"):
        terms, place = affinity.get(kind) or {}, path.child(kind)
        found = list(place.each(terms, "requiredDuringSchedulingIgnoredDuringExecution"))
        for where, one in place.each(terms, "preferredDuringSchedulingIgnoredDuringExecution"):
            found.append((where.child("podAffinityTerm"), one.get("podAffinityTerm") or {}))
        yield from [
            f"{at.child('labelSelector')}: {_MATCHES_NOTHING}" for at, one in found if one.get("labelSelector") is None
        ]


def _addresses(spec: Obj, path: Path) -> Warnings:
    for place, one in path.child("dnsConfig", "nameservers").items((spec.get("dnsConfig") or {}).get("nameservers")):
        yield from address(one, place)
    for where, alias in path.each(spec, "hostAliases"):
        yield from address(alias.get("ip") or "", where.child("ip"))


def name(obj: Obj, *, pod: bool = False) -> list[str]:
    wrong = names.dns1123_label(obj["metadata"]["name"])
    use = "the Pod's hostname" if pod else "Pod names and hostnames"
    detail = f"this is used in {use}, which can result in surprising behavior; a DNS label is recommended"
    return [f"metadata.name: {detail}: [{' '.join(wrong)}]"] if wrong else []


def is_changed(obj: Obj, old: Obj | None) -> bool:
    return old is None or obj["metadata"].get("generation") != old["metadata"].get("generation")


def template(obj: Obj, old: Obj | None, path: Path = TEMPLATE) -> Warnings:
    """Warnings about the template, if it is new or has changed."""
    return template_of(obj["spec"].get("template"), path) if is_changed(obj, old) else []


def template_of(given: Obj | None, path: Path) -> Warnings:
    if given is None:
        return []
    return pod_spec(given.get("spec") or {}, (given.get("metadata") or {}).get("annotations") or {}, path)


def named_template(obj: Obj, old: Obj | None) -> list[str]:
    return [*(name(obj) if old is None else ()), *template(obj, old)]
