"""Validation of resource names and amounts: container requirements, quotas, limit ranges, volumes."""

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Any

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, duplicate, forbidden, invalid, not_found, not_supported, required
from apimachinery.quantity import ZERO, Quantity
from kinds.parts.metadata import NOT_NEGATIVE, POSITIVE

NameRule = Callable[[str, Path], Errors]
CONTAINER = frozenset({"cpu", "memory", "ephemeral-storage"})
INTEGERS = {
    "pods", "resourcequotas", "services", "replicationcontrollers", "secrets", "configmaps", "persistentvolumeclaims",
    "services.nodeports", "services.loadbalancers",
}  # fmt: skip
QUOTA = INTEGERS | {
    "cpu", "memory", "ephemeral-storage", "requests.cpu", "requests.memory", "requests.storage",
    "requests.ephemeral-storage", "limits.cpu", "limits.memory", "limits.ephemeral-storage",
}  # fmt: skip
STANDARD = QUOTA | {"storage"}


def is_huge_page(name: str) -> bool:
    return name.startswith("hugepages-")


def is_native(name: str) -> bool:
    return "/" not in name or name.partition("/")[0].endswith("kubernetes.io")


def is_extended(name: str) -> bool:
    """Returns whether a name is an extended resource, such as `example.com/gpu`."""
    if is_native(name) or name.startswith("requests."):
        return False
    return not names.qualified_name(f"requests.{name}")


def may_overcommit(name: str) -> bool:
    return is_native(name) and not is_huge_page(name)


def resource_name(name: str, path: Path) -> Errors:
    found = [invalid(path, name, text) for text in names.qualified_name(name)]
    if not found and "/" not in name and name not in STANDARD and not _quota_huge(name):
        found.append(invalid(path, name, "must be a standard resource type or fully qualified"))
    return found


def _quota_huge(name: str) -> bool:
    return name.startswith(("hugepages-", "requests.hugepages-"))


def container_resource_name(name: str, path: Path) -> Errors:
    found = resource_name(name, path)
    if "/" not in name:
        if name not in CONTAINER and not is_huge_page(name):
            return [*found, invalid(path, name, "must be a standard resource for containers")]
    elif not is_native(name) and not is_extended(name):
        return [*found, invalid(path, name, "doesn't follow extended resource name standard")]
    return found


def pod_resource_name(name: str, path: Path) -> Errors:
    found = [*resource_name(name, path)]
    if not found and name not in {"cpu", "memory"} and not is_huge_page(name):
        found.append(not_supported(path, name, ("cpu", "hugepages-", "memory")))
    return found


def quota_resource_name(name: str, path: Path) -> Errors:
    yield from resource_name(name, path)
    if "/" not in name and name not in QUOTA and not _quota_huge(name):
        yield invalid(path, name, "must be a standard resource for quota")


def amount(name: str, text: Any, path: Path) -> Errors:
    """Validates a resource quantity: not negative, and an integer if the resource is countable."""
    yield from non_negative_amount(text, path)
    if (name in INTEGERS or is_extended(name)) and not Quantity.parse(text).looks_whole:
        yield invalid(path, text, "must be an integer")


def positive_amount(text: Any, path: Path) -> Errors:
    return [] if Quantity.parse(text) > ZERO else [invalid(path, text, POSITIVE)]


def non_negative_amount(text: Any, path: Path) -> Errors:
    return [] if Quantity.parse(text) >= ZERO else [invalid(path, text, NOT_NEGATIVE)]


def requirements(
    wanted: Obj, claims: Collection[str], path: Path, name_rule: NameRule = container_resource_name
) -> Errors:
    """Validates the requests and limits of a container, or with another `name_rule` of a whole pod."""
    limits, requests = wanted.get("limits") or {}, wanted.get("requests") or {}
    for side, table in (("limits", limits), ("requests", requests)):
        for name, text in table.items():
            place = path.child(side).key(name)
            yield from name_rule(name, place)
            yield from amount(name, text, place)
            yield from _huge_page(name, text, place)
    for name, text in requests.items():
        quantity, limit = Quantity.parse(text), Quantity.parse(limits.get(name, "0"))
        if name not in limits:
            if not may_overcommit(name):
                yield required(path.child("limits"), "Limit must be set for non overcommitable resources")
        elif quantity != limit and not may_overcommit(name):
            yield invalid(path.child("requests"), text, f"must be equal to {name} limit of {limit}")
        elif quantity > limit:
            yield invalid(path.child("requests"), text, f"must be less than or equal to {name} limit of {limit}")
    every = limits.keys() | requests.keys()
    if any(is_huge_page(name) for name in every) and not every & {"cpu", "memory"}:
        yield forbidden(path, "HugePages require cpu or memory")
    yield from _claims(wanted.get("claims") or (), claims, path.child("claims"))


def _huge_page(name: str, text: Any, path: Path) -> Errors:
    if not is_huge_page(name):
        return []
    with suppress(ValueError, ZeroDivisionError):  # any text can be behind the prefix
        size, quantity = Quantity.parse(name.removeprefix("hugepages-")), Quantity.parse(text)
        if size > ZERO and quantity >= ZERO and not quantity.value() % size.value():
            return []
    return [invalid(path, text, f"{text} is not positive integer multiple of {name}")]


def _claims(listed: Sequence[Obj], known: Collection[str], path: Path) -> Errors:
    seen: set[str] = set()
    for place, claim in path.items(listed):
        name, request = claim.get("name") or "", claim.get("request") or ""
        if not name:
            yield required(place)
            continue
        if name in seen:
            yield duplicate(place, name)
        else:
            key = f"{name}/{request}" if request else name
            if request:
                yield from [invalid(place.child("request"), request, text) for text in names.dns1123_label(request)]
            if key in seen or (not request and any(one.startswith(f"{name}/") for one in seen)):
                yield duplicate(place, key)
            seen.add(key)
        if name not in known:
            detail = "must be one of the names in pod.spec.resourceClaims"
            detail += f": {', '.join(sorted(known))}" if known else " which is empty"
            yield not_found(place, name, detail)
