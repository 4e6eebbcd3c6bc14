"""NetworkPolicies: validation, warnings and table columns."""

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, Path, Warnings, invalid, not_supported
from apimachinery.kind import Kind, Rules
from kinds.networking.service_ranges import contains, networks
from kinds.parts import addresses
from kinds.parts.table_cells import AGE, NAME


def _port(port: Obj, path: Path) -> Errors:
    number, end, place = port.get("port"), port.get("endPort"), path.child("endPort")
    if end is None:
        return []
    if not isinstance(number, int):
        when = "not specified" if number is None else "non-numeric"
        return [invalid(place, end, f"may not be specified when `port` is {when}")]
    return [invalid(place, number, "must be greater than or equal to `port`")] if end < number else []


def _ip_block(block: Obj, path: Path) -> Errors:
    cidr = block.get("cidr") or ""
    for place, part in path.child("except").items(block.get("except") if cidr else ()):
        yield from [invalid(place, part, wrong) for wrong in names.cidr(part)]
        for whole, inner in zip(networks([cidr]), networks([part]), strict=False):
            if not contains(whole, inner) or inner.prefixlen == whole.prefixlen:
                yield invalid(place, part, "must be a strict subset of `cidr`")


def _types(spec: Obj, path: Path) -> Errors:
    kinds, place, known = spec.get("policyTypes") or [], path.child("policyTypes"), ("Ingress", "Egress")
    if len(kinds) > 2:
        return [invalid(place, kinds, "may not specify more than two policyTypes")]
    return [not_supported(where, kind, known) for where, kind in place.items(kinds) if kind not in known]


PARTS = {"IPBlock": _ip_block, "NetworkPolicyPort": _port, "NetworkPolicySpec": _types}


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    for field, peers in (("ingress", "from"), ("egress", "to")):
        for where, rule in SPEC.each(obj["spec"], field):
            for spot, peer in where.each(rule, peers):
                block, place = peer.get("ipBlock") or {}, spot.child("ipBlock")
                yield from addresses.network(block.get("cidr") or "", place.child("cidr"))
                for at, one in place.each(block, "except"):
                    yield from addresses.network(one, at)


NETWORK_POLICY = Kind(
    "networking.k8s.io/v1 networkpolicies NetworkPolicy n all short=netpol",
    rules=Rules(parts=PARTS),
    advice=warnings,
    columns=(NAME, "Pod-Selector|string||0|NetworkPolicySpec.podSelector|?spec.podSelector=<none>", AGE),
    generation=("spec",),
)
