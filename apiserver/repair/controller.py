"""The repair loop: checks Services and IPAddresses on change and node ports every few minutes; see
`allocation_checks.py`.
"""

import asyncio
import logging
from collections.abc import Iterable, Mapping, Set

from apimachinery import Obj
from apimachinery.errors import StatusError
from apiserver.interfaces import Objects
from apiserver.registry.cluster_ips import ip_address
from apiserver.registry.services import ServiceAllocators, addresses_of
from apiserver.repair import allocation_checks as findings
from apiserver.repair.allocation_checks import ADDRESSES, SERVICES, Finding, RepairAction, RepairEventRecorder
from apiserver.storage.store import translate_etcd_errors
from component_base.clock import Clock
from kubeclient.workqueue import WorkQueue

log = logging.getLogger(__name__)
PORTS_SECONDS = 180.0
_MAX_DELAY = 180.0
#: Services and IPAddresses change one after the other; after this time, the changes that belong together have arrived.
_SETTLED_SECONDS = 1.0


#: Namespace and name of a Service; an IPAddress has no namespace.
Key = tuple[str, str]


class RepairController:
    def __init__(self, objects: Objects, services: ServiceAllocators, clock: Clock, hostname: str) -> None:
        self._objects = objects
        self._services = services
        self._clock = clock
        self._events = RepairEventRecorder(objects, clock, hostname)
        self._queue: WorkQueue[Key] = WorkQueue("services", clock, max_delay=_MAX_DELAY)
        self._leaks: Mapping[int, int] = {}
        #: Cluster IPs by Service, and the owner of each valid IPAddress. Consistent pairs are not reread from etcd.
        self._held: dict[Key, list[str]] = {}
        self._owners: dict[str, Key] = {}

    async def run(self) -> None:
        """Runs the cluster IP and node port repair loops forever."""
        self._objects.on_change(SERVICES, self._on_service_change)
        self._objects.on_change(ADDRESSES, self._on_address_change)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._follow())
            group.create_task(self._repair_ports_forever())

    # -- Addresses

    def _on_service_change(self, old: Obj | None, new: Obj | None) -> None:
        metadata = (new or old or {})["metadata"]
        key = (metadata["namespace"], metadata["name"])
        for address in set(self._held.get(key, ())).difference(addresses_of(new or {})):
            self._queue.add_after(("", address), _SETTLED_SECONDS)  # the apiserver that should free it may have exited
        if new is None:
            self._held.pop(key, None)
        else:
            self._held[key] = addresses_of(new)
            self._queue.add_after(key, _SETTLED_SECONDS)

    def _on_address_change(self, old: Obj | None, new: Obj | None) -> None:
        obj = new or old or {}
        name, owner = obj["metadata"]["name"], findings.owner(obj)
        if new is not None and owner is not None and findings.has_labels(new):
            self._owners[name] = owner
        else:
            self._owners.pop(name, None)
        if new is not None:
            self._queue.add_after(("", name), _SETTLED_SECONDS)
        if owner is not None:  # its Service may still need it
            self._queue.add_after(owner, _SETTLED_SECONDS)

    def _is_in_order(self, key: Key) -> bool:
        if key[0]:
            networks = self._services.addresses.networks
            return all(
                self._owners.get(address) == key and findings.is_in_range(address, networks)
                for address in self._held.get(key, ())
            )
        return key[1] in self._held.get(self._owners.get(key[1], key), ())

    async def _follow(self) -> None:
        while True:
            key = await self._queue.get()
            try:
                if not self._is_in_order(key):
                    await (self._service(*key) if key[0] else self._address(key[1]))
                    if key[0]:  # recheck later: deleting another Service may resolve the conflict
                        self._queue.add_after(key, _MAX_DELAY)
                self._queue.forget(key)
            except StatusError as error:
                log.info("failed to repair cluster IPs of %s: %s; retrying", "/".join(filter(None, key)), error)
                self._queue.add_rate_limited(key)
            except Exception:  # one Service that cannot be read must not stop the checks of all others
                log.exception("failed to check cluster IPs of %s", "/".join(filter(None, key)))
            finally:
                self._queue.done(key)
            await asyncio.sleep(0)  # requests must not wait for thousands of keys

    async def _service(self, namespace: str, name: str) -> None:
        service = await self._objects.get_latest(SERVICES, namespace, name)
        if service is None:
            return
        present = {one: await self._objects.get_latest(ADDRESSES, "", one) for one in addresses_of(service)}
        owners = {findings.owner(one) for one in present.values() if one is not None} - {None}
        others = {one: await self._objects.get_latest(SERVICES, *one) for one in owners if one is not None}
        networks = self._services.addresses.networks
        await self._mend(findings.check_service(service, present.get, others.get, networks))

    async def _address(self, name: str) -> None:
        address = await self._objects.get_latest(ADDRESSES, "", name)
        if address is None:
            return
        owner = findings.owner(address)
        service = await self._objects.get_latest(SERVICES, *owner) if owner is not None else None
        found = findings.check_ip_address(address, service, self._clock.now())
        if isinstance(found, Finding):
            await self._mend([found])
        elif found is not None:
            self._queue.add_after(("", name), found)

    async def _mend(self, findings: Iterable[Finding]) -> None:
        for one in findings:
            if one.reason:
                await self._events.tell(one)
            if one.step in (RepairAction.REPLACE, RepairAction.DELETE):
                await self._objects.delete(ADDRESSES, "", one.address)
            if one.step in (RepairAction.CREATE, RepairAction.REPLACE):
                metadata = one.about["metadata"]
                await self._objects.create(ADDRESSES, ip_address(one.address, metadata["namespace"], metadata["name"]))

    # -- Ports

    async def _repair_ports_forever(self) -> None:
        while True:
            await self._clock.sleep(PORTS_SECONDS)
            try:
                await self.repair_ports()
            except StatusError as error:
                log.info("failed to repair node ports: %s; retrying", error)

    async def repair_ports(self) -> None:
        """Reconciles the node port bitmap with the Services once. Raises StatusError."""
        found = findings.PortCheckResult(frozenset(), {}, ())

        async def judge(written: Set[int] | None) -> Iterable[int]:
            nonlocal found
            await self._objects.synced(SERVICES)  # so the Services are not older than the record of taken ports
            found = findings.check_node_ports(
                written, self._objects.list(SERVICES), self._services.ports.ports, self._leaks
            )
            return found.taken

        with translate_etcd_errors():
            await self._services.ports.repair(judge)
        self._leaks = found.leaks
        await self._mend(found.findings)
