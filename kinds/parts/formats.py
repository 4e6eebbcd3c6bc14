"""The validators that declarative field rules refer to with `format=NAME`."""

import json
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, invalid, required, too_long
from apimachinery.integers import parse_unsigned
from kinds.parts.addresses import endpoint_address
from kinds.parts.metadata import (
    conditions,
    domain_path,
    label_key,
    label_selector,
    labels,
    non_negative,
    template_meta,
    valid_annotations,
)
from kinds.parts.resource_validation import (
    amount,
    container_resource_name,
    is_extended,
    non_negative_amount,
    positive_amount,
    quota_resource_name,
)
from kinds.parts.signers import signer_name, user_annotations

Rule = Callable[[Any, Path], Errors]
_LARGEST_OBJECT = 10 * 1024
_IDENTIFIER = re.compile("[A-Za-z_][A-Za-z0-9_]*")


def _text(judge: Callable[[Any], Sequence[str]]) -> Rule:
    """Wraps a function that returns error messages as a field validator."""
    return lambda value, path: [invalid(path, value, text) for text in judge(value)]


def _pool_name(name: str, path: Path) -> Errors:
    if len(name) > 253:
        yield too_long(path, "", 253)
    yield from [invalid(path, part, text) for part in name.split("/") for text in names.dns1123_subdomain(part)]


def _qualified(name: str, path: Path) -> Errors:
    """The name of a device's attribute or capacity: an identifier, optionally with a domain in front."""
    domain, slash, identifier = name.partition("/") if "/" in name else ("", "", name)
    if slash:
        wrong = names.dns1123_subdomain(domain.lower()) if domain else ["the domain must not be empty"]
        yield from [invalid(path, domain, text) for text in wrong]
    for part, most in ((domain, 63), (identifier, 32)):
        if len(part) > most:
            yield too_long(path, "", most)
    if not _IDENTIFIER.fullmatch(identifier):
        yield invalid(path, identifier, "must consist of letters, digits and '_', and not begin with a digit")


def _fully_qualified(name: str, path: Path) -> Errors:
    yield from _qualified(name, path)
    if "/" not in name:
        yield invalid(path, name, "a fully qualified name must be a domain and a name separated by a slash")


def _json_object(value: Any, path: Path) -> Errors:
    """Parameters for a driver of devices: any JSON object of limited size."""
    if len(json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode()) > _LARGEST_OBJECT:
        return [too_long(path, "", _LARGEST_OBJECT)]
    return [] if isinstance(value, dict) else [invalid(path, "<value omitted>", "must be a valid JSON object")]


def _count_or_percent(value: int | str, path: Path) -> Errors:
    if isinstance(value, str):
        return [invalid(path, value, text) for text in names.percent(value)]
    return non_negative(value, path)


def _at_most_all(value: int | str, path: Path) -> Errors:
    yield from _count_or_percent(value, path)
    if isinstance(value, str) and value.endswith("%") and (parse_unsigned(value[:-1]) or 0) > 100:
        yield invalid(path, value, "must not be greater than 100%")


def relative_path(value: str, path: Path) -> Errors:
    if value.startswith("/"):
        yield invalid(path, value, "must be a relative path")
    yield from no_backsteps(value, path)


def no_backsteps(value: str, path: Path) -> Errors:
    return [invalid(path, value, "must not contain '..'")] if ".." in value.split("/") else []


def unreserved_path(value: str, path: Path) -> Errors:
    """Validates a relative path that must not begin with `..`: the kubelet uses such names itself."""
    yield from relative_path(value, path)
    if value.startswith("..") and not value.startswith("../"):
        yield invalid(path, value, "must not start with '..'")


def requires_fields(*fields: str) -> Rule:
    """Returns a validator that requires the given fields to be set."""
    return lambda reference, path: [required(path.child(field)) for field in fields if not reference.get(field)]


def _secret(reference: Obj, path: Path) -> Errors:
    yield from requires_fields("name", "namespace")(reference, path)
    for field, rule in (("name", names.dns1123_subdomain), ("namespace", names.dns1123_label)):
        if text := reference.get(field):
            yield from [invalid(path.child(field), text, wrong) for wrong in rule(text)]


def _quota(table: Mapping[str, Any], path: Path) -> Errors:
    for name, text in table.items():
        yield from quota_resource_name(name, path.key(name))
        yield from amount(name, text, path.key(name))


def _webhook_name(name: str, path: Path) -> Errors:
    if wrong := names.dns1123_subdomain(name):
        return [invalid(path, name, ",".join(wrong))]
    detail = "should be a domain with at least three segments separated by dots"
    return [] if name.count(".") > 1 else [invalid(path, name, detail)]


def _parameters(table: Mapping[str, str], path: Path) -> Errors:
    """Validates the driver parameters of a class: at most 512 entries and 256 KiB."""
    if len(table) > 512:
        return [too_long(path, "", 512)]
    found = [invalid(path, key, "field can not be empty.") for key in table if not key]
    size = sum(len(k.encode()) + len(v.encode()) for k, v in table.items())
    return [*found, too_long(path, "", 256 * 1024)] if size > 256 * 1024 else found


def _group_version(text: str, path: Path) -> Errors:
    group, slash, version = text.rpartition("/")
    wrong = [*(names.dns1123_subdomain(group) if slash else ()), *names.dns1035_label(version)]
    return [invalid(path, text, one) for one in wrong]


def _app_armor_profile(name: str, path: Path) -> Errors:
    if not name:
        return [required(path, "must be set when AppArmor type is Localhost")]
    return [] if name == name.strip() else [invalid(path, name, "must not be padded with whitespace")]


def _trust_bundle_name(name: str, path: Path) -> Errors:
    if not name:
        yield required(path, "must be a valid object name")
    for text in names.dns1123_subdomain(name.rpartition(":")[2]):
        yield invalid(path, name, f"not a valid clustertrustbundlename: {text}")


#: Those that begin with `k8s-` have upstream's names.
FORMATS: Mapping[str, Rule] = {
    "k8s-short-name": _text(names.dns1123_label),
    "dns1035-label": _text(names.dns1035_label),
    "k8s-long-name": _text(names.dns1123_subdomain),
    "k8s-long-name-caseless": _text(lambda name: names.dns1123_subdomain(name.lower())),
    "k8s-label-key": label_key,
    "k8s-prefixed-label-key": lambda key, path: (
        label_key(key, path)
        or ([] if "/" in key else [invalid(path, key, 'must be a domain-prefixed key (such as "acme.io/foo")')])
    ),
    "k8s-label-value": _text(names.label_value),
    "joined-label-value": _text(lambda value: [";".join(wrong)] if (wrong := names.label_value(value)) else []),
    "k8s-path-segment-name": _text(names.path_segment),
    "k8s-uuid": _text(names.uuid),
    "k8s-resource-pool-name": _pool_name,
    "k8s-resource-fully-qualified-name": _fully_qualified,
    "k8s-extended-resource-name": _text(
        lambda name: [] if is_extended(name) else ["must be a valid extended resource name"]
    ),
    "relative-path": relative_path,
    "unreserved-path": unreserved_path,
    "no-backsteps": no_backsteps,
    "file-mode": _text(
        lambda mode: [] if 0 <= mode <= 0o777 else ["must be a number between 0 and 0777 (octal), both inclusive"]
    ),
    "app-armor-profile": _app_armor_profile,
    "signer-name": signer_name,
    "user-annotations": user_annotations,
    "trust-bundle-name": _trust_bundle_name,
    "reference": requires_fields("name"),
    "reference-in-namespace": requires_fields("name", "namespace"),
    "secret": _secret,
    "quota": _quota,
    "topology-key": lambda key, path: [*([] if key else [required(path, "can not be empty")]), *label_key(key, path)],
    "config-key": _text(names.config_map_key),
    "prefix": _text(lambda name: names.dns1123_subdomain(names.mask_trailing_dash(name))),
    "webhook-name": _webhook_name,
    "caseless-label-key": lambda key, path: label_key(key.lower(), path),
    "class-parameters": _parameters,
    "template-metadata": template_meta,
    "group-version": _text(lambda text: [f"unexpected GroupVersion string: {text}"] if text.count("/") > 1 else []),
    "named-group-version": _group_version,
    "kind": _text(names.kind),
    "qualified-name": _qualified,
    "json-object": _json_object,
    "conditions": conditions,
    "interface-address": _text(names.interface_address),
    "container-resource": container_resource_name,
    "amount": non_negative_amount,
    "positive-amount": positive_amount,
    "labels": labels,
    "annotations": valid_annotations,
    "selector": label_selector,
    "domain-path": domain_path,
    "count-or-percent": _count_or_percent,
    "at-most-100-percent": _at_most_all,
    "host-name": _text(
        lambda name: (names.wildcard_dns1123_subdomain if "*" in name else names.dns1123_subdomain)(name)
    ),
    "port-or-name": _text(lambda port: (names.port_name if isinstance(port, str) else names.port_number)(port)),
    "port": _text(names.port_number),
    "port-name": _text(names.port_name),
    "id": _text(lambda value: names.in_range(value, 0, 2**31 - 1)),
    "cidr": _text(names.cidr),
    "ip": _text(names.ip_address),
    "reachable-ip": lambda text, path: [*FORMATS["ip"](text, path), *endpoint_address(text, path)],
    "variable": _text(names.environment_name),
}
