"""Allocates Service cluster IPs by creating an IPAddress object of that name, which only one apiserver can do."""

import asyncio
import ipaddress
from collections.abc import Iterable, Iterator, Sequence

from apimachinery import Obj
from apimachinery.conditions import find_condition
from apimachinery.errors import tolerate
from apiserver.interfaces import InternalObjectClient
from component_base.rng import Rng
from kinds.networking.service_ranges import Network, is_allocatable_service_ip, parse_cidrs
from kinds.resources import require

FAMILIES = {4: "IPv4", 6: "IPv6"}
_ATTEMPTS_PER_YIELD = 4096
_RANDOM_TRIES = 64
MANAGED_BY, ALLOCATOR = "ipaddress.kubernetes.io/managed-by", "ipallocator.k8s.io"


class IPAllocationError(Exception):
    """A Service's cluster IP cannot be allocated. The message matches kube-apiserver's."""


class ClusterIPAllocator:
    def __init__(self, objects: InternalObjectClient, networks: Sequence[Network], rng: Rng) -> None:
        """`networks` are those of the flag; the ServiceCIDRs add theirs."""
        self._objects = objects
        self._cidrs = ServiceCIDRs(objects, networks)
        self._rng = rng
        self._info = require("networking.k8s.io/v1", "ipaddresses")

    @property
    def networks(self) -> Sequence[Network]:
        """All known Service CIDRs."""
        return self._cidrs.known

    async def allocate(self, address: str, namespace: str, name: str, dry_run: bool) -> None:
        """Allocates a specific cluster IP. Raises `IPAllocationError` if it is in use or outside all ready
        Service CIDRs.
        """
        parsed = ipaddress.ip_address(address)
        if not any(is_allocatable_service_ip(network, parsed) for network in self._cidrs.ready):
            raise IPAllocationError("the provided network does not match the current range")
        if not await self._try_allocate(address, namespace, name, dry_run):
            raise IPAllocationError("provided IP is already allocated")

    async def allocate_next(self, family: str, namespace: str, name: str, dry_run: bool) -> str:
        """Allocates and returns a free cluster IP of an IP family, trying `--service-cluster-ip-range` first.

        Raises `IPAllocationError` if all Service CIDRs are full.
        """
        for network in self._cidrs.ready:
            if FAMILIES[network.version] != family:
                continue
            for tries, address in enumerate(self._candidates(network), 1):
                if not tries % _ATTEMPTS_PER_YIELD:
                    await asyncio.sleep(0)  # yield to other requests while scanning a large, full CIDR
                if self._objects.get(self._info, "", address) is None and await self._try_allocate(
                    address, namespace, name, dry_run
                ):
                    return address
        raise IPAllocationError("range is full")

    def _candidates(self, network: Network) -> Iterator[str]:
        size = min(network.num_addresses, 1 << 32)
        # The lowest addresses are preferably left for static allocation.
        low = min(max(16, size // 16), 256) if size >= 32 else 0
        last = size - (1 if network.version == 4 else 0)
        if last <= 1:
            return
        base = network.network_address
        for _ in range(_RANDOM_TRIES):
            yield str(base + self._rng.randrange(max(low, 1), last))
        for offset in (*range(max(low, 1), min(last, 1 << 20)), *range(1, low)):
            yield str(base + offset)

    async def _try_allocate(self, address: str, namespace: str, name: str, dry_run: bool) -> bool:
        if dry_run:
            return self._objects.get(self._info, "", address) is None
        with tolerate("AlreadyExists"):
            await self._objects.create(self._info, ip_address(address, namespace, name))
            return True
        return False

    async def release(self, address: str) -> None:
        await self._objects.delete(self._info, "", address)


def ip_address(address: str, namespace: str, name: str) -> Obj:
    labels = {
        "ipaddress.kubernetes.io/ip-family": FAMILIES[ipaddress.ip_address(address).version],
        MANAGED_BY: ALLOCATOR,
    }
    reference = {"resource": "services", "namespace": namespace, "name": name}
    return {"metadata": {"name": address, "labels": labels}, "spec": {"parentRef": reference}}


#: The ServiceCIDR that the apiserver creates from its flag.
DEFAULT_SERVICE_CIDR = "kubernetes"
#: Upstream allocates nothing from larger ranges of IPv6.
_MIN_IPV6_PREFIX_LENGTH = 64


class ServiceCIDRs:
    """Tracks the Service CIDRs: those of `--service-cluster-ip-range` first, then the rest by ServiceCIDR name."""

    def __init__(self, objects: InternalObjectClient, configured: Sequence[Network]) -> None:
        self.configured = tuple(configured)
        self._by_name: dict[str, Obj] = {}
        #: The CIDRs that existing cluster IPs may belong to.
        self.known = self.configured
        #: The CIDRs that new cluster IPs may be allocated from.
        self.ready = self.configured
        objects.on_change(require("networking.k8s.io/v1", "servicecidrs"), self._on_change)

    def _on_change(self, old: Obj | None, new: Obj | None) -> None:
        if new is not None:
            self._by_name[new["metadata"]["name"]] = new
        elif old is not None:
            self._by_name.pop(old["metadata"]["name"], None)
        service_cidrs = [self._by_name[name] for name in sorted(self._by_name)]
        self.known = self._ordered_networks(service_cidrs)
        self.ready = self._ordered_networks(cidr for cidr in service_cidrs if _is_ready(cidr))

    def _ordered_networks(self, service_cidrs: Iterable[Obj]) -> tuple[Network, ...]:
        cidrs = [
            network for cidr in service_cidrs for network in parse_cidrs((cidr.get("spec") or {}).get("cidrs") or ())
        ]
        cidrs = [network for network in cidrs if network.version == 4 or network.prefixlen >= _MIN_IPV6_PREFIX_LENGTH]
        if DEFAULT_SERVICE_CIDR not in self._by_name:  # the apiserver is about to create it
            return tuple(dict.fromkeys((*self.configured, *cidrs)))
        return tuple(dict.fromkeys((*(cidr for cidr in self.configured if cidr in cidrs), *cidrs)))


def _is_ready(service_cidr: Obj) -> bool:
    """Without a condition it is ready, since the controller that sets it may not run."""
    if service_cidr["metadata"].get("deletionTimestamp"):
        return False
    return find_condition(service_cidr, "Ready").get("status", "True") == "True"
