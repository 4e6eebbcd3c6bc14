"""NetworkPolicies: validation, warnings and table columns."""

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, Path, Warnings, invalid, not_supported
from apimachinery.kind import Kind, ValidationRules
from kinds.networking.service_ranges import cidr_contains, parse_cidrs
from kinds.parts import ip_validation
from kinds.parts.table_cells import AGE, NAME


def _validate_port(port: Obj, path: Path) -> Errors:
    number = port.get("port")
    end = port.get("endPort")
    field_path = path.child("endPort")
    if end is None:
        return []
    if not isinstance(number, int):
        when = "not specified" if number is None else "non-numeric"
        return [invalid(field_path, end, f"may not be specified when `port` is {when}")]
    return [invalid(field_path, number, "must be greater than or equal to `port`")] if end < number else []


def _validate_ip_block(block: Obj, path: Path) -> Errors:
    cidr = block.get("cidr") or ""
    for field_path, part in path.child("except").items(block.get("except") if cidr else ()):
        yield from [invalid(field_path, part, message) for message in names.legacy_cidr(part)]
        for outer, inner in zip(parse_cidrs([cidr]), parse_cidrs([part]), strict=False):
            if not cidr_contains(outer, inner) or inner.prefixlen == outer.prefixlen:
                yield invalid(field_path, part, "must be a strict subset of `cidr`")


def _validate_policy_types(spec: Obj, path: Path) -> Errors:
    kinds = spec.get("policyTypes") or []
    field_path = path.child("policyTypes")
    supported = ("Ingress", "Egress")
    if len(kinds) > 2:
        return [invalid(field_path, kinds, "may not specify more than two policyTypes")]
    return [
        not_supported(item_path, kind, supported)
        for item_path, kind in field_path.items(kinds)
        if kind not in supported
    ]


PARTS = {
    "IPBlock": _validate_ip_block,
    "NetworkPolicyPort": _validate_port,
    "NetworkPolicySpec": _validate_policy_types,
}


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    for field, peers in (("ingress", "from"), ("egress", "to")):
        for item_path, rule in SPEC.each(obj["spec"], field):
            for peer_path, peer in item_path.each(rule, peers):
                block = peer.get("ipBlock") or {}
                field_path = peer_path.child("ipBlock")
                yield from ip_validation.cidr_warnings(block.get("cidr") or "", field_path.child("cidr"))
                for except_path, cidr in field_path.each(block, "except"):
                    yield from ip_validation.cidr_warnings(cidr, except_path)


NETWORK_POLICY = Kind(
    "networking.k8s.io/v1 networkpolicies NetworkPolicy n all short=netpol",
    rules=ValidationRules(parts=PARTS),
    warnings=warnings,
    columns=(NAME, "Pod-Selector|string||0|NetworkPolicySpec.podSelector|?spec.podSelector=<none>", AGE),
    generation_fields=("spec",),
)
