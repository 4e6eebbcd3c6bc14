"""The repair loop: checks Services and IPAddresses on change and node ports every few minutes; see
`allocation_checks.py`.
"""

import asyncio
import logging
from collections.abc import Iterable, Mapping, Set

from apimachinery import Obj
from apimachinery.errors import StatusError
from apiserver.interfaces import InternalObjectClient
from apiserver.registry.cluster_ips import ip_address
from apiserver.registry.services import ServiceAllocators, cluster_ips_of
from apiserver.repair import allocation_checks as findings
from apiserver.repair.allocation_checks import ADDRESSES, SERVICES, AllocationProblem, RepairAction, RepairEventRecorder
from apiserver.storage.store import translate_etcd_errors
from component_base.clock import Clock
from kubeclient.workqueue import WorkQueue

log = logging.getLogger(__name__)
PORT_REPAIR_INTERVAL_SECONDS = 180.0
_MAX_DELAY = 180.0
#: Services and IPAddresses change one after the other; after this time, the changes that belong together have arrived.
_SETTLED_SECONDS = 1.0


#: Namespace and name of a Service; an IPAddress has no namespace.
Key = tuple[str, str]


class ServiceAllocationRepairer:
    def __init__(self, objects: InternalObjectClient, services: ServiceAllocators, clock: Clock, hostname: str) -> None:
        self._objects = objects
        self._services = services
        self._clock = clock
        self._events = RepairEventRecorder(objects, clock, hostname)
        self._queue: WorkQueue[Key] = WorkQueue("services", clock, max_delay=_MAX_DELAY)
        self._leaks: Mapping[int, int] = {}
        #: Cluster IPs by Service, and the owner of each valid IPAddress. Consistent pairs are not reread from etcd.
        self._ips_by_service: dict[Key, list[str]] = {}
        self._owners: dict[str, Key] = {}

    async def run(self) -> None:
        """Runs the cluster IP and node port repair loops forever."""
        self._objects.on_change(SERVICES, self._on_service_change)
        self._objects.on_change(ADDRESSES, self._on_address_change)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._process_queue())
            group.create_task(self._repair_ports_forever())

    # -- Addresses

    def _on_service_change(self, old: Obj | None, new: Obj | None) -> None:
        metadata = (new or old or {})["metadata"]
        key = (metadata["namespace"], metadata["name"])
        for address in set(self._ips_by_service.get(key, ())).difference(cluster_ips_of(new or {})):
            self._queue.add_after(("", address), _SETTLED_SECONDS)  # the apiserver that should free it may have exited
        if new is None:
            self._ips_by_service.pop(key, None)
        else:
            self._ips_by_service[key] = cluster_ips_of(new)
            self._queue.add_after(key, _SETTLED_SECONDS)

    def _on_address_change(self, old: Obj | None, new: Obj | None) -> None:
        obj = new or old or {}
        name, owner = obj["metadata"]["name"], findings.parent_service(obj)
        if new is not None and owner is not None and findings.has_allocator_labels(new):
            self._owners[name] = owner
        else:
            self._owners.pop(name, None)
        if new is not None:
            self._queue.add_after(("", name), _SETTLED_SECONDS)
        if owner is not None:  # its Service may still need it
            self._queue.add_after(owner, _SETTLED_SECONDS)

    def _is_consistent(self, key: Key) -> bool:
        if key[0]:
            networks = self._services.addresses.networks
            return all(
                self._owners.get(address) == key and findings.is_in_range(address, networks)
                for address in self._ips_by_service.get(key, ())
            )
        return key[1] in self._ips_by_service.get(self._owners.get(key[1], key), ())

    async def _process_queue(self) -> None:
        while True:
            key = await self._queue.get()
            try:
                if not self._is_consistent(key):
                    await (self._sync_service(*key) if key[0] else self._sync_ip_address(key[1]))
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

    async def _sync_service(self, namespace: str, name: str) -> None:
        service = await self._objects.get_latest(SERVICES, namespace, name)
        if service is None:
            return
        ip_objects = {item: await self._objects.get_latest(ADDRESSES, "", item) for item in cluster_ips_of(service)}
        owners = {findings.parent_service(item) for item in ip_objects.values() if item is not None} - {None}
        owner_services = {item: await self._objects.get_latest(SERVICES, *item) for item in owners if item is not None}
        networks = self._services.addresses.networks
        await self._apply_repairs(findings.check_service(service, ip_objects.get, owner_services.get, networks))

    async def _sync_ip_address(self, name: str) -> None:
        address = await self._objects.get_latest(ADDRESSES, "", name)
        if address is None:
            return
        owner = findings.parent_service(address)
        service = await self._objects.get_latest(SERVICES, *owner) if owner is not None else None
        result = findings.check_ip_address(address, service, self._clock.now())
        if isinstance(result, AllocationProblem):
            await self._apply_repairs([result])
        elif result is not None:
            self._queue.add_after(("", name), result)

    async def _apply_repairs(self, findings: Iterable[AllocationProblem]) -> None:
        for finding in findings:
            if finding.reason:
                await self._events.record(finding)
            if finding.repair in (RepairAction.REPLACE, RepairAction.DELETE):
                await self._objects.delete(ADDRESSES, "", finding.address)
            if finding.repair in (RepairAction.CREATE, RepairAction.REPLACE):
                metadata = finding.regarding["metadata"]
                await self._objects.create(
                    ADDRESSES, ip_address(finding.address, metadata["namespace"], metadata["name"])
                )

    # -- Ports

    async def _repair_ports_forever(self) -> None:
        while True:
            await self._clock.sleep(PORT_REPAIR_INTERVAL_SECONDS)
            try:
                await self.repair_ports()
            except StatusError as error:
                log.info("failed to repair node ports: %s; retrying", error)

    async def repair_ports(self) -> None:
        """Reconciles the node port bitmap with the Services once. Raises StatusError."""
        result = findings.PortCheckResult(frozenset(), {}, ())

        async def rebuild(stored: Set[int] | None) -> Iterable[int]:
            nonlocal result
            await self._objects.wait_for_sync(SERVICES)  # so the Services are not older than the record of taken ports
            result = findings.check_node_ports(
                stored, self._objects.list(SERVICES), self._services.ports.ports, self._leaks
            )
            return result.allocated

        with translate_etcd_errors():
            await self._services.ports.repair(rebuild)
        self._leaks = result.leaks
        await self._apply_repairs(result.findings)
