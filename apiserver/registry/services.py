"""Side effects of Service writes: defaulting IP families, and allocating and releasing cluster IPs and node ports."""

import ipaddress
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from apimachinery import Obj, errors, names
from apimachinery.fields import SPEC, FieldError, invalid
from apiserver.interfaces import InternalObjectClient
from apiserver.registry import node_ports
from apiserver.registry.cluster_ips import FAMILIES, ClusterIPAllocator, IPAllocationError
from apiserver.registry.node_ports import NodePortAllocator
from apiserver.registry.writer import FinishHook, WriteHook
from apiserver.storage.store import ObjectStore
from component_base.rng import Rng
from component_base.rpc import RpcError
from kinds.core.service.strategy import has_node_ports
from kinds.core.service.validation import validate_cluster_ips
from kinds.networking.service_ranges import Network


@dataclass(slots=True)
class _Allocations:
    addresses: list[str] = field(default_factory=list)
    ports: list[int] = field(default_factory=list)


class ServiceAllocators(WriteHook):
    def __init__(
        self, objects: InternalObjectClient, store: ObjectStore, networks: Sequence[Network], ports: range, rng: Rng
    ) -> None:
        self._families = [FAMILIES[network.version] for network in networks]
        self.addresses = ClusterIPAllocator(objects, networks, rng)
        self.ports = NodePortAllocator(store, ports, rng)

    async def prepare(self, new: Obj | None, old: Obj | None, dry_run: bool) -> FinishHook:
        allocated = _Allocations()
        old_service = old or {}
        new_service = new or {}
        if new is not None:
            field_errors = init_ip_families(new["spec"], old_service.get("spec"), self._families)
            if field_errors:  # upstream reports errors of these fields alone, before it checks others
                raise errors.invalid("", "Service", new["metadata"].get("name") or "", field_errors)
            # A Service without a name is rejected later, together with all other errors, so nothing is allocated for
            # it.
            dry_run = dry_run or not new["metadata"].get("name")
            try:
                await self._allocate_cluster_ips(new, old, allocated, dry_run)
                await node_ports.allocate_for_service(self.ports, new, old, allocated.ports, dry_run)
            except BaseException:
                if not dry_run:
                    await self._release(allocated)
                raise
        retained_ips = cluster_ips_of(new_service)
        retained_ports = node_ports_of(new_service)
        freed = _Allocations([item for item in cluster_ips_of(old_service) if item not in retained_ips])
        freed.ports = [item for item in node_ports_of(old_service) if item not in retained_ports]

        async def finish(is_stored: bool) -> None:
            if is_stored or not dry_run:
                await self._release(freed if is_stored else allocated)

        return finish

    async def _release(self, allocations: _Allocations) -> None:
        """Releases cluster IPs and node ports. Errors are ignored: the repair controller frees leaks later."""
        for address in allocations.addresses:
            with suppress(errors.StatusError):
                await self.addresses.release(address)
        with suppress(RpcError):
            await self.ports.release(allocations.ports)

    # -- Addresses

    async def _allocate_cluster_ips(
        self, service: Obj, old: Obj | None, allocated: _Allocations, dry_run: bool
    ) -> None:
        spec = service["spec"]
        metadata = service["metadata"]
        namespace = metadata["namespace"]
        name = metadata.get("name") or ""
        requested: list[str] = list(spec.get("clusterIPs") or ())
        assigned = list(requested)
        for position in _to_allocate(spec, (old or {}).get("spec")):
            address = requested[position] if position < len(requested) else ""
            if address and names.ip_address(address):
                return  # validation reports what is wrong with it
            try:
                if address:
                    await self.addresses.allocate(address, namespace, name, dry_run)
                else:
                    address = await self.addresses.allocate_next(spec["ipFamilies"][position], namespace, name, dry_run)
            except IPAllocationError as error:
                if not address:
                    raise errors.internal(f'failed to allocate a serviceIP for Service "{name}": {error}') from None
                field_error = invalid(SPEC.child("clusterIPs"), requested, f"failed to allocate IP {address}: {error}")
                raise errors.invalid("", "Service", name, [field_error]) from None
            allocated.addresses.append(address)
            assigned[position : position + 1] = [address]
            spec["clusterIPs"], spec["clusterIP"] = assigned, assigned[0]


def _to_allocate(spec: Obj, old_spec: Obj | None) -> range:
    """Returns the indices in `clusterIPs` that need an allocation. Validation rejects changing an existing IP."""
    if spec.get("type") == "ExternalName" or spec.get("clusterIP") == NONE:
        return range(0)
    families = len(spec["ipFamilies"])
    if old_spec is None or old_spec.get("type") == "ExternalName":
        return range(families)
    is_upgraded = len(old_spec.get("ipFamilies") or ()) == 1 and families == 2
    return range(1, 2) if is_upgraded and old_spec.get("clusterIP") != NONE else range(0)


def cluster_ips_of(service: Obj) -> list[str]:
    spec = service.get("spec") or {}
    addresses = spec.get("clusterIPs") or ([spec["clusterIP"]] if spec.get("clusterIP") else [])
    return [address for address in addresses if address and address != NONE]


def node_ports_of(service: Obj) -> list[int]:
    """Returns a Service's allocated node ports. An ExternalName Service has none, even if its spec lists some."""
    spec = service.get("spec") or {}
    if not has_node_ports(spec):
        return []
    numbers = [port.get("nodePort") for port in spec.get("ports") or ()]
    return [port for port in (*numbers, spec.get("healthCheckNodePort")) if port]


NONE = "None"
SINGLE, PREFER, REQUIRE = "SingleStack", "PreferDualStack", "RequireDualStack"
_POLICY = SPEC.child("ipFamilyPolicy")
_WITH_ADDRESSES = ("ClusterIP", "NodePort", "LoadBalancer")


def init_ip_families(spec: Obj, old_spec: Obj | None, cluster_families: Sequence[str]) -> list[FieldError]:
    """Defaults `ipFamilyPolicy` and `ipFamilies` in place. Returned errors are reported without further validation.

    `old_spec` is the stored spec, if any. `cluster_families` are the cluster's IP families, the primary first.
    """
    if spec.get("type") == "ExternalName" or (old_spec is not None and _stays_dual(spec, old_spec)):
        return []
    is_headless_selectorless = spec.get("clusterIP") == NONE and not spec.get("selector")
    if spec.get("ipFamilyPolicy") is None:
        spec["ipFamilyPolicy"] = (old_spec or {}).get("ipFamilyPolicy") or (
            REQUIRE if is_headless_selectorless else SINGLE
        )
    field_errors = [*validate_cluster_ips(spec, (old_spec or {}).get("clusterIPs") or ())]
    if field_errors:
        return field_errors
    field_errors = _release_secondary_family(spec, old_spec or {}) + _validate_single_stack(spec)
    families, family_errors = _infer_families(spec, cluster_families)
    if field_errors or family_errors:
        return field_errors + family_errors
    policy = spec["ipFamilyPolicy"]
    if (
        is_headless_selectorless
    ):  # The cluster routes nothing to it, so it may name families that the cluster does not serve.
        families = families or [cluster_families[0]]
        spec["ipFamilies"] = (
            families if policy == SINGLE or len(families) > 1 else [*families, _other_family(families[0])]
        )
        return []
    if policy == REQUIRE and len(cluster_families) < 2:
        field_errors.append(invalid(_POLICY, policy, "this cluster is not configured for dual-stack services"))
    for index, family in enumerate(families):
        if family not in cluster_families:
            field_errors.append(
                invalid(SPEC.child("ipFamilies").index(index), family, "not configured on this cluster")
            )
    if field_errors:
        return field_errors
    families = families or [cluster_families[0]]
    wants_second = policy != SINGLE and len(families) == 1 and len(cluster_families) == 2
    spec["ipFamilies"] = [*families, _other_family(families[0])] if wants_second else families
    return []


def _other_family(family: str) -> str:
    return "IPv6" if family == "IPv4" else "IPv4"


def _stays_dual(spec: Obj, old_spec: Obj) -> bool:
    """Whether an update leaves a PreferDualStack Service its families, whatever the cluster serves now."""
    kind = spec.get("type") or "ClusterIP"
    return (
        kind in _WITH_ADDRESSES
        and kind == (old_spec.get("type") or "ClusterIP")
        and spec.get("ipFamilyPolicy") == PREFER
        and old_spec.get("ipFamilyPolicy") in (None, PREFER)
        and all((spec.get(name) or []) == (old_spec.get(name) or []) for name in ("clusterIPs", "ipFamilies"))
    )


def _release_secondary_family(spec: Obj, old_spec: Obj) -> list[FieldError]:
    """Removes the second address and family if the policy is now SingleStack; otherwise a shorter list is an error."""
    field_errors: list[FieldError] = []
    for name, label in (("clusterIPs", "cluster IP"), ("ipFamilies", "IP family")):
        new_values = spec.get(name) or []
        old_values = old_spec.get(name) or []
        if spec["ipFamilyPolicy"] == SINGLE:
            if len(new_values) > 1 and new_values == old_values:
                spec[name] = new_values[:1]
        elif 0 < len(new_values) < len(old_values):
            detail = f"must be 'SingleStack' to release the secondary {label}"
            field_errors.append(invalid(_POLICY, spec["ipFamilyPolicy"], detail))
    return field_errors


def _validate_single_stack(spec: Obj) -> list[FieldError]:
    if spec["ipFamilyPolicy"] != SINGLE:
        return []
    prefix = "must be 'RequireDualStack' or 'PreferDualStack' when multiple"
    return [
        invalid(_POLICY, SINGLE, f"{prefix} {label} are specified")
        for name, label in (("clusterIPs", "cluster IPs"), ("ipFamilies", "IP families"))
        if len(spec.get(name) or ()) == 2
    ]


def _infer_families(spec: Obj, cluster_families: Sequence[str]) -> tuple[list[str], list[FieldError]]:
    """The Service's families. Addresses for which it names no family add their own."""
    families = list(spec.get("ipFamilies") or ())
    addresses = spec.get("clusterIPs") or []
    field_errors: list[FieldError] = []
    for index, address in enumerate(addresses):
        if address == NONE:
            break
        if index < len(families):
            continue
        family = FAMILIES[ipaddress.ip_address(address).version]
        if family in cluster_families:
            families.append(family)
        else:
            detail = f"{family} is not configured on this cluster"
            field_errors.append(invalid(SPEC.child("clusterIPs").index(index), addresses, detail))
    return families, field_errors
