"""Validation of Services; addresses and node ports must be allocated already."""

from collections.abc import Sequence
from typing import Any

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, Path, duplicate, forbidden, invalid, not_supported, once, one_of, required
from kinds.core.service.strategy import needs_health_port
from kinds.parts.addresses import endpoint_address, load_balancer_status
from kinds.parts.metadata import IMMUTABLE

ANNOTATIONS = Path("metadata", "annotations")
HINTS = "service.kubernetes.io/topology-aware-hints"
MODE = "service.kubernetes.io/topology-mode"
RANGES = "service.beta.kubernetes.io/load-balancer-source-ranges"
ONLY_LOAD_BALANCER = "may only be used when `type` is 'LoadBalancer'"


def is_headless(spec: Obj) -> bool:
    return spec.get("clusterIPs") == ["None"]


def update(service: Obj, old: Obj) -> Errors:
    spec, before = service.get("spec") or {}, old.get("spec") or {}
    if "ExternalName" not in {spec.get("type"), before.get("type")}:
        headless = is_headless(spec) + is_headless(before)
        if headless < 2:
            yield from _changes(spec, before, "clusterIPs", "clusterIP")
        if not headless:
            yield from _changes(spec, before, "ipFamilies", "ipFamily")
    chosen = spec.get("loadBalancerClass")
    if spec.get("type") == before.get("type") == "LoadBalancer" and chosen != before.get("loadBalancerClass"):
        yield invalid(SPEC.child("loadBalancerClass"), chosen, "may not change once set")
    moved = (spec.get("healthCheckNodePort") or 0) != (before.get("healthCheckNodePort") or 0)
    if moved and needs_health_port(spec) and needs_health_port(before):
        yield forbidden(SPEC.child("healthCheckNodePort"), IMMUTABLE)
    yield from create(service, old)


def create(service: Obj, old: Obj | None = None) -> Errors:
    """Validates a new or updated Service. IPs and source ranges that `old` already has are not revalidated."""
    old = old or {}
    spec, before = service.get("spec") or {}, old.get("spec") or {}
    table = (service.get("metadata") or {}).get("annotations") or {}
    if MODE in table and HINTS in table and table[MODE] != table[HINTS]:
        yield invalid(ANNOTATIONS.key(MODE), table[MODE], f"must match annotations[{HINTS}] when both are specified")
    kind, ports = spec.get("type") or "", spec.get("ports") or []
    if not ports and not is_headless(spec) and kind != "ExternalName":
        yield required(SPEC.child("ports"))
    if kind in {"LoadBalancer", "NodePort"} and is_headless(spec):
        yield invalid(SPEC.child("clusterIPs").index(0), "None", f"may not be set to 'None' for {kind} services")
    if kind == "ExternalName" and (name := (spec.get("externalName") or "").removesuffix(".")):
        yield from [invalid(SPEC.child("externalName"), name, text) for text in names.dns1123_subdomain(name)]
    for where, port in SPEC.child("ports").items(ports if len(ports) > 1 else ()):
        if not port.get("name"):
            yield required(where.child("name"))
    if kind != "ExternalName":
        yield from cluster_ips(spec, before.get("clusterIPs") or ())
    for place, address in SPEC.each(spec, "externalIPs"):
        if address not in (before.get("externalIPs") or ()):
            wrong = names.ip_address(address)
            yield from [invalid(place, address, text) for text in wrong] or endpoint_address(address, place)
    yield from _port_numbers(ports, kind)
    yield from _source_ranges(service, old, kind)


def cluster_ips(spec: Obj, known: Sequence[str]) -> Errors:
    """Validates clusterIPs and ipFamilies. Addresses in `old_ips` are not revalidated."""
    first, addresses, families = spec.get("clusterIP") or "", spec.get("clusterIPs") or [], spec.get("ipFamilies") or []
    place = SPEC.child("clusterIPs")
    if first and not addresses:
        yield required(place)
    elif first and addresses[0] != first:
        yield invalid(place, addresses, "first value must match `clusterIP`")
    elif addresses and not first:
        yield invalid(place, addresses, "must be empty when `clusterIP` is not specified")
    seen: set[str] = set()
    for where, family in SPEC.each(spec, "ipFamilies"):
        yield from one_of(where, family, ("IPv4", "IPv6"))
        yield from once(where, family, seen)
    policy, known_policies = spec.get("ipFamilyPolicy"), ("PreferDualStack", "RequireDualStack", "SingleStack")
    if policy is not None and policy not in known_policies:
        yield not_supported(SPEC.child("ipFamilyPolicy"), policy, known_policies)
    broken = False
    for index, address in enumerate(addresses):
        if index == 0 and address == "None":
            if len(addresses) > 1:
                broken = True
                yield invalid(place, addresses, "'None' must be the first and only value")
            continue
        wrong = [] if address in known else names.ip_address(address)
        broken = broken or bool(wrong)
        yield from [invalid(place.index(index), address, text) for text in wrong]
    if len(addresses) > 2:
        yield invalid(place, addresses, "may only hold up to 2 values")
    if broken:
        return
    if len(addresses) > 1 and len({":" in address for address in addresses}) < 2:
        yield invalid(place, addresses, "may specify no more than one IP for each IP family")
    if not is_headless(spec):
        for index, (address, family) in enumerate(zip(addresses, families, strict=False)):
            if family in {"IPv4", "IPv6"} and (family == "IPv6") != (":" in address):
                detail = f"expected an {family} value as indicated by `ipFamilies[{index}]`"
                yield invalid(place.index(index), address, detail)


def _port_numbers(ports: Sequence[Obj], kind: str) -> Errors:
    for field in ("nodePort", "port"):
        taken: set[tuple[Any, Any]] = set()
        for place, port in SPEC.child("ports").items(ports):
            key = (port.get("protocol"), port.get(field))
            if field == "nodePort" and port.get(field) and kind == "ClusterIP":
                yield forbidden(place.child(field), "may not be used when `type` is 'ClusterIP'")
            if key in taken and field == "port":
                shown = {"Name": "", "Protocol": key[0], "AppProtocol": None, "Port": key[1], "TargetPort": 0}
                yield duplicate(place, {**shown, "NodePort": 0})
            elif key in taken and key[1]:
                yield duplicate(place.child(field), key[1])
            taken.add(key)


def _source_ranges(service: Obj, old: Obj, kind: str) -> Errors:
    ranges = (service.get("spec") or {}).get("loadBalancerSourceRanges") or ()
    annotation = ((service.get("metadata") or {}).get("annotations") or {}).get(RANGES)
    place = SPEC.child("LoadBalancerSourceRanges") if ranges else ANNOTATIONS.key(RANGES)
    if (ranges or annotation is not None) and kind != "LoadBalancer":
        yield forbidden(place, ONLY_LOAD_BALANCER)
    known = {one.strip() for one in (old.get("spec") or {}).get("loadBalancerSourceRanges") or ()}
    new = [(where, one) for where, one in place.items(ranges) if one.strip() not in known]
    before = ((old.get("metadata") or {}).get("annotations") or {}).get(RANGES)
    if not ranges and annotation and annotation.strip() and annotation != before:
        new = [(place, one) for one in annotation.split(",")]
    yield from [invalid(where, one.strip(), wrong) for where, one in new for wrong in names.cidr(one.strip())]


def _changes(spec: Obj, before: Obj, field: str, single: str) -> Errors:
    """Validates that the primary clusterIP or IP family is unchanged; the secondary may be added or removed."""
    new, known = spec.get(field) or [], before.get(field) or []
    place = SPEC.child(field)
    if len(new) == len(known):
        changed = [index for index, value in enumerate(known) if value != new[index]]
        # Upstream reports the index of a changed address, but not that of a family.
        places = [place.index(index if field == "clusterIPs" else 0) for index in changed]
        yield from [invalid(where, new, "may not change once set") for where in places]
        return
    if len(known) > len(new) and not spec.get("clusterIPs"):
        yield invalid(place.index(0), new, f"primary {single} can not be unset")
    if new and known and new[0] != known[0]:
        yield invalid(place.index(0), spec.get("clusterIPs") or [], "may not change once set")
    if len(known) > len(new) == 1 and spec.get("ipFamilyPolicy") != "SingleStack":
        detail = f"must be set to 'SingleStack' when releasing the secondary {single}"
        yield invalid(SPEC.child("ipFamilyPolicy"), spec.get("ipFamilyPolicy"), detail)


def status_update(service: Obj, old: Obj) -> Errors:
    return load_balancer_status(service, old, (service.get("spec") or {}).get("type") or "")
