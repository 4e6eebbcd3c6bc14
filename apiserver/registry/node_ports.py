"""Allocates node ports in one bitmap in etcd, changed by compare-and-swap, with upstream's key and format."""

import base64
from collections.abc import Awaitable, Callable, Iterable, Set

import orjson

from apimachinery import Obj, errors
from apimachinery.fields import SPEC, invalid
from apiserver.storage.store import ObjectStore
from component_base.rng import Rng
from kinds.core.service.strategy import has_node_ports, needs_health_port, needs_node_ports, node_ports
from kubeclient.etcd3 import KeyValue

KEY = "/registry/ranges/servicenodeports"
_MAX_ATTEMPTS = 100


class PortAllocationError(Exception):
    """A node port cannot be allocated; the message is upstream's. `position` is its index among the requested ports."""

    def __init__(self, text: str, position: int = 0) -> None:
        super().__init__(text)
        self.position = position


class NodePortAllocator:
    def __init__(self, store: ObjectStore, ports: range, rng: Rng) -> None:
        self._store = store
        self.ports = ports
        self._rng = rng

    async def allocate(self, specific: Iterable[int], count: int, dry_run: bool = False) -> list[int]:
        """Atomically allocates the `specific` ports and `count` free ones, and returns the latter.

        Raises `PortAllocationError`.
        """
        requested = list(specific)
        low = self.ports[0]
        if not requested and not count:
            return []
        for _ in range(_MAX_ATTEMPTS):
            kv, stored_bits = await self._read()
            bits = stored_bits or 0
            for position, port in enumerate(requested):
                if port not in self.ports:
                    valid = f"The range of valid ports is {low}-{self.ports[-1]}"
                    raise PortAllocationError(f"provided port is not in the valid range. {valid}", position)
                if bits >> (port - low) & 1:
                    raise PortAllocationError("provided port is already allocated", position)
                bits |= 1 << (port - low)
            picked = self._pick_free(bits, count)
            for port in picked:
                bits |= 1 << (port - low)
            if dry_run or await self._write(kv, bits):
                return picked
        raise errors.conflict("services", "", "nodeports", "the port allocator is too busy")

    def _pick_free(self, bits: int, count: int) -> list[int]:
        size = len(self.ports)
        static_band = min(max(16, size // 32), 128) if size >= 32 else 0
        free = [offset for offset in range(static_band, size) if not bits >> offset & 1]
        if len(free) < count:
            free += [offset for offset in range(static_band) if not bits >> offset & 1]
        if len(free) < count:
            raise PortAllocationError("range is full")
        return [self.ports[0] + free.pop(self._rng.randrange(len(free))) for _ in range(count)]

    async def release(self, ports: Iterable[int]) -> None:
        to_release = [port for port in ports if port in self.ports]
        if not to_release:
            return
        for _ in range(_MAX_ATTEMPTS):
            kv, stored_bits = await self._read()
            bits = stored_bits or 0
            for port in to_release:
                bits &= ~(1 << (port - self.ports[0]))
            if await self._write(kv, bits):
                return

    async def repair(self, rebuild: Callable[[Set[int] | None], Awaitable[Iterable[int]]]) -> None:
        """Rewrites the node port allocation bitmap in etcd, retrying on conflict.

        `rebuild` receives the currently allocated ports, or None if etcd has no valid bitmap, and returns the ports to
        mark as allocated.
        """
        for _ in range(_MAX_ATTEMPTS):
            kv, stored_bits = await self._read()
            low = self.ports[0]
            allocated = (
                None if stored_bits is None else {port for port in self.ports if stored_bits >> (port - low) & 1}
            )
            bits = sum(1 << (port - low) for port in set(await rebuild(allocated)))
            if bits == stored_bits or await self._write(kv, bits):
                return

    async def count_allocated(self) -> int:
        """Returns the number of allocated node ports."""
        return ((await self._read())[1] or 0).bit_count()

    async def _read(self) -> tuple[KeyValue | None, int | None]:
        """The key's value, and its bitmap of taken ports; None if there is none, or only one for another range."""
        kv = await self._store.latest(KEY)
        if kv is None:
            return None, None
        try:
            allocation = orjson.loads(kv.value)
            same_range = allocation.get("range") == f"{self.ports[0]}-{self.ports[-1]}"
            return kv, int.from_bytes(base64.b64decode(allocation.get("data") or "")) if same_range else None
        except ValueError:  # protobuf of an upstream apiserver: rebuilt from the Services
            return kv, None

    async def _write(self, kv: KeyValue | None, bits: int) -> bool:
        data = base64.b64encode(bits.to_bytes((bits.bit_length() + 7) // 8)).decode()
        value = {
            "kind": "RangeAllocation",
            "apiVersion": "v1",
            "metadata": {},
            "range": f"{self.ports[0]}-{self.ports[-1]}",
            "data": data,
        }
        return await self._store.replace(KEY, orjson.dumps(value), kv.mod_revision if kv else 0) > 0


async def allocate_for_service(
    ports: NodePortAllocator, new: Obj, old: Obj | None, allocated: list[int], dry_run: bool
) -> None:
    """Allocates the node ports that the Service `new` needs beyond those of its previous state `old`.

    Writes them into `new` and appends them to `allocated`. Raises StatusError 422 if a port requested in `spec.ports`
    is unavailable, and 500 if the healthCheckNodePort is unavailable or no port is free.
    """
    spec = new["spec"]
    if not has_node_ports(spec):
        return
    if old is None:
        _share_across_protocols(spec)
    requested_ports = _requested_node_ports(spec, old)
    try:
        await ports.allocate([number for _, number in requested_ports], 0, dry_run)
    except PortAllocationError as error:
        index, number = requested_ports[error.position]
        field_error = invalid(SPEC.child("ports").index(index).child("nodePort"), number, str(error))
        raise errors.invalid("", "Service", new["metadata"].get("name", ""), [field_error]) from None
    allocated += [number for _, number in requested_ports]
    needs_health_check_port = needs_health_port(spec) and not needs_health_port((old or {}).get("spec") or {})
    requested = spec.get("healthCheckNodePort") if needs_health_check_port else None
    # As in upstream, a dry run leaves an invalid port number to validation, which returns 422.
    if requested and (not dry_run or 0 < requested < 65536):
        try:
            # A dry run has not stored the earlier allocations, so they are repeated to detect a collision.
            await ports.allocate((*allocated, requested) if dry_run else (requested,), 0, dry_run)
        except PortAllocationError as error:
            raise errors.internal(f"failed to allocate requested HealthCheck NodePort {requested}: {error}") from None
        allocated.append(requested)
    may_choose = needs_node_ports(spec)  # ports that the client has chosen are taken in any case
    unassigned = [port for port in spec.get("ports") or () if may_choose and not port.get("nodePort")]
    groups: dict[int, list[Obj]] = {}  # in a new Service, the same port over TCP and UDP has one node port
    for index, port in enumerate(unassigned):
        groups.setdefault(index if old is not None else port.get("port") or 0, []).append(port)
    try:
        picked = await ports.allocate(
            (), len(groups) + (1 if needs_health_check_port and not requested else 0), dry_run
        )
    except PortAllocationError as error:
        raise errors.internal(f"failed to allocate a nodePort: {error}") from None
    allocated += picked
    for group in groups.values():
        number = picked.pop()
        for port in group:
            port["nodePort"] = number
    if picked:
        spec["healthCheckNodePort"] = picked.pop()


def _share_across_protocols(spec: Obj) -> None:
    """In a new Service, a node port that is named for one protocol is also that of the others."""
    node_port_by_port: dict[int, int] = {}
    for port in spec.get("ports") or ():
        if port.get("nodePort"):
            node_port_by_port.setdefault(port.get("port") or 0, port["nodePort"])
    for port in spec.get("ports") or ():
        if needs_node_ports(spec) and not port.get("nodePort") and (port.get("port") or 0) in node_port_by_port:
            port["nodePort"] = node_port_by_port[port.get("port") or 0]


def _requested_node_ports(spec: Obj, old: Obj | None) -> list[tuple[int, int]]:
    """The named ports to allocate, with their places in `spec.ports`. The allocator rejects one that appears twice."""
    requested: list[tuple[int, int]] = []
    existing = node_ports(old["spec"]) if old is not None and has_node_ports(old["spec"]) else set()
    #: In a new Service, other protocols of a port may have the node port of the first.
    shared: dict[int, int] = {}
    for index, port in enumerate(spec.get("ports") or ()):
        number = port.get("nodePort")
        service_port = port.get("port") or 0
        if not number or number in existing or shared.get(service_port) == number:
            continue
        if old is None:
            shared.setdefault(service_port, number)
        else:
            existing.add(number)
        requested.append((index, number))
    return requested
