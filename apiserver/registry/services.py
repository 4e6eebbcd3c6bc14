"""Side effects of Service writes: defaulting IP families, and allocating and releasing cluster IPs and node ports."""

import ipaddress
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from apimachinery import Obj, errors, names
from apimachinery.fields import SPEC, FieldError, invalid
from apiserver.interfaces import Objects
from apiserver.registry import node_ports
from apiserver.registry.cluster_ips import FAMILIES, ClusterIPAllocator, IPAllocationError
from apiserver.registry.node_ports import NodePortAllocator
from apiserver.registry.writer import FinishHook, WriteHook
from apiserver.storage.store import ObjectStore
from component_base.rng import Rng
from component_base.rpc import RpcError
from kinds.core.service.strategy import has_node_ports
from kinds.core.service.validation import cluster_ips
from kinds.networking.service_ranges import Network


@dataclass(slots=True)
class _Allocations:
    addresses: list[str] = field(default_factory=list)
    ports: list[int] = field(default_factory=list)


class ServiceAllocators(WriteHook):
    def __init__(
        self, objects: Objects, store: ObjectStore, networks: Sequence[Network], ports: range, rng: Rng
    ) -> None:
        self._families = [FAMILIES[network.version] for network in networks]
        self.addresses = ClusterIPAllocator(objects, networks, rng)
        self.ports = NodePortAllocator(store, ports, rng)

    async def prepare(self, new: Obj | None, old: Obj | None, dry_run: bool) -> FinishHook:
        taken, before, after = _Allocations(), old or {}, new or {}
        if new is not None:
            wrong = init_ip_families(new["spec"], before.get("spec"), self._families)
            if wrong:  # upstream reports errors of these fields alone, before it checks others
                raise errors.invalid("", "Service", new["metadata"].get("name") or "", wrong)
            # A Service without a name is rejected later, together with all other errors, so nothing is allocated for
            # it.
            dry_run = dry_run or not new["metadata"].get("name")
            try:
                await self._take_addresses(new, old, taken, dry_run)
                await node_ports.take(self.ports, new, old, taken.ports, dry_run)
            except BaseException:
                if not dry_run:
                    await self._release(taken)
                raise
        kept, kept_ports = addresses_of(after), ports_of(after)
        freed = _Allocations([one for one in addresses_of(before) if one not in kept])
        freed.ports = [one for one in ports_of(before) if one not in kept_ports]

        async def finish(is_stored: bool) -> None:
            if is_stored or not dry_run:
                await self._release(freed if is_stored else taken)

        return finish

    async def _release(self, what: _Allocations) -> None:
        """Releases cluster IPs and node ports. Errors are ignored: the repair controller frees leaks later."""
        for address in what.addresses:
            with suppress(errors.StatusError):
                await self.addresses.give_back(address)
        with suppress(RpcError):
            await self.ports.give_back(what.ports)

    # -- Addresses

    async def _take_addresses(self, service: Obj, old: Obj | None, taken: _Allocations, dry_run: bool) -> None:
        spec, metadata = service["spec"], service["metadata"]
        namespace, name = metadata["namespace"], metadata.get("name") or ""
        wanted: list[str] = list(spec.get("clusterIPs") or ())
        found = list(wanted)
        for position in _to_allocate(spec, (old or {}).get("spec")):
            address = wanted[position] if position < len(wanted) else ""
            if address and names.ip_address(address):
                return  # validation reports what is wrong with it
            try:
                if address:
                    await self.addresses.take(address, namespace, name, dry_run)
                else:
                    address = await self.addresses.allocate_next(spec["ipFamilies"][position], namespace, name, dry_run)
            except IPAllocationError as refused:
                if not address:
                    raise errors.internal(f'failed to allocate a serviceIP for Service "{name}": {refused}') from None
                problem = invalid(SPEC.child("clusterIPs"), wanted, f"failed to allocate IP {address}: {refused}")
                raise errors.invalid("", "Service", name, [problem]) from None
            taken.addresses.append(address)
            found[position : position + 1] = [address]
            spec["clusterIPs"], spec["clusterIP"] = found, found[0]


def _to_allocate(spec: Obj, before: Obj | None) -> range:
    """Returns the indices in `clusterIPs` that need an allocation. Validation rejects changing an existing IP."""
    if spec.get("type") == "ExternalName" or spec.get("clusterIP") == NONE:
        return range(0)
    families = len(spec["ipFamilies"])
    if before is None or before.get("type") == "ExternalName":
        return range(families)
    is_upgraded = len(before.get("ipFamilies") or ()) == 1 and families == 2
    return range(1, 2) if is_upgraded and before.get("clusterIP") != NONE else range(0)


def addresses_of(service: Obj) -> list[str]:
    spec = service.get("spec") or {}
    found = spec.get("clusterIPs") or ([spec["clusterIP"]] if spec.get("clusterIP") else [])
    return [address for address in found if address and address != NONE]


def ports_of(service: Obj) -> list[int]:
    """Returns a Service's allocated node ports. An ExternalName Service has none, even if its spec lists some."""
    spec = service.get("spec") or {}
    if not has_node_ports(spec):
        return []
    named = [port.get("nodePort") for port in spec.get("ports") or ()]
    return [port for port in (*named, spec.get("healthCheckNodePort")) if port]


NONE = "None"
SINGLE, PREFER, REQUIRE = "SingleStack", "PreferDualStack", "RequireDualStack"
_POLICY = SPEC.child("ipFamilyPolicy")
_WITH_ADDRESSES = ("ClusterIP", "NodePort", "LoadBalancer")


def init_ip_families(spec: Obj, before: Obj | None, served: Sequence[str]) -> list[FieldError]:
    """Defaults `ipFamilyPolicy` and `ipFamilies` in place. Returned errors are reported without further validation.

    `old_spec` is the stored spec, if any. `cluster_families` are the cluster's IP families, the primary first.
    """
    if spec.get("type") == "ExternalName" or (before is not None and _stays_dual(spec, before)):
        return []
    alone = spec.get("clusterIP") == NONE and not spec.get("selector")
    if spec.get("ipFamilyPolicy") is None:
        spec["ipFamilyPolicy"] = (before or {}).get("ipFamilyPolicy") or (REQUIRE if alone else SINGLE)
    found = [*cluster_ips(spec, (before or {}).get("clusterIPs") or ())]
    if found:
        return found
    found = _released(spec, before or {}) + _too_many(spec)
    families, unserved = _with_those_of_addresses(spec, served)
    if found or unserved:
        return found + unserved
    policy = spec["ipFamilyPolicy"]
    if alone:  # The cluster routes nothing to it, so it may name families that the cluster does not serve.
        families = families or [served[0]]
        spec["ipFamilies"] = families if policy == SINGLE or len(families) > 1 else [*families, _other(families[0])]
        return []
    if policy == REQUIRE and len(served) < 2:
        found.append(invalid(_POLICY, policy, "this cluster is not configured for dual-stack services"))
    for index, family in enumerate(families):
        if family not in served:
            found.append(invalid(SPEC.child("ipFamilies").index(index), family, "not configured on this cluster"))
    if found:
        return found
    families = families or [served[0]]
    wants_second = policy != SINGLE and len(families) == 1 and len(served) == 2
    spec["ipFamilies"] = [*families, _other(families[0])] if wants_second else families
    return []


def _other(family: str) -> str:
    return "IPv6" if family == "IPv4" else "IPv4"


def _stays_dual(spec: Obj, before: Obj) -> bool:
    """Whether an update leaves a PreferDualStack Service its families, whatever the cluster serves now."""
    kind = spec.get("type") or "ClusterIP"
    return (
        kind in _WITH_ADDRESSES
        and kind == (before.get("type") or "ClusterIP")
        and spec.get("ipFamilyPolicy") == PREFER
        and before.get("ipFamilyPolicy") in (None, PREFER)
        and all((spec.get(name) or []) == (before.get(name) or []) for name in ("clusterIPs", "ipFamilies"))
    )


def _released(spec: Obj, before: Obj) -> list[FieldError]:
    """Removes the second address and family if the policy is now SingleStack; otherwise a shorter list is an error."""
    found: list[FieldError] = []
    for name, what in (("clusterIPs", "cluster IP"), ("ipFamilies", "IP family")):
        now, known = spec.get(name) or [], before.get(name) or []
        if spec["ipFamilyPolicy"] == SINGLE:
            if len(now) > 1 and now == known:
                spec[name] = now[:1]
        elif 0 < len(now) < len(known):
            detail = f"must be 'SingleStack' to release the secondary {what}"
            found.append(invalid(_POLICY, spec["ipFamilyPolicy"], detail))
    return found


def _too_many(spec: Obj) -> list[FieldError]:
    if spec["ipFamilyPolicy"] != SINGLE:
        return []
    must = "must be 'RequireDualStack' or 'PreferDualStack' when multiple"
    return [
        invalid(_POLICY, SINGLE, f"{must} {what} are specified")
        for name, what in (("clusterIPs", "cluster IPs"), ("ipFamilies", "IP families"))
        if len(spec.get(name) or ()) == 2
    ]


def _with_those_of_addresses(spec: Obj, served: Sequence[str]) -> tuple[list[str], list[FieldError]]:
    """The Service's families. Addresses for which it names no family add their own."""
    families, addresses = list(spec.get("ipFamilies") or ()), spec.get("clusterIPs") or []
    found: list[FieldError] = []
    for index, address in enumerate(addresses):
        if address == NONE:
            break
        if index < len(families):
            continue
        family = FAMILIES[ipaddress.ip_address(address).version]
        if family in served:
            families.append(family)
        else:
            detail = f"{family} is not configured on this cluster"
            found.append(invalid(SPEC.child("clusterIPs").index(index), addresses, detail))
    return families, found
