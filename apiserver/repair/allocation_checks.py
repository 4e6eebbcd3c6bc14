"""Detects inconsistencies between Services and their IPAddresses and node ports, with upstream's event messages."""

import ipaddress
import logging
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from enum import Enum

from msgspec import Struct

from apimachinery import Obj, timestamps
from apimachinery.errors import StatusError, tolerate
from apiserver.interfaces import InternalObjectClient
from apiserver.registry.cluster_ips import ALLOCATOR, FAMILIES, MANAGED_BY, ip_address
from apiserver.registry.services import cluster_ips_of
from component_base.clock import Clock
from kinds.core.service.strategy import has_node_ports
from kinds.networking.service_ranges import Network
from kinds.resources import require
from kubeclient.events import event_name

SERVICES, ADDRESSES = require("v1", "services"), require("networking.k8s.io/v1", "ipaddresses")


class RepairAction(Enum):
    """The repair to apply to an IPAddress, in addition to recording an Event."""

    NOTHING = "nothing"
    CREATE = "create the IPAddress"
    REPLACE = "replace the IPAddress"
    DELETE = "delete the IPAddress"


class AllocationProblem(Struct, frozen=True):
    #: The Service or IPAddress that the event is about.
    regarding: Obj
    #: The reason of the event that reports the finding; if empty, there is no event.
    reason: str
    action: str
    note: str
    repair: RepairAction = RepairAction.NOTHING
    address: str = ""


#: A Service is stored after its IPAddress, at the latest when its request times out.
PENDING_SERVICE_SECONDS = 60.0
#: An address that a rejected Service took is given back within this time.
ROLLBACK_SECONDS = 5.0

#: Namespace and name of a Service, or the name of an IPAddress -> what is stored.
ServiceOf = Callable[[tuple[str, str]], Obj | None]
AddressOf = Callable[[str], Obj | None]


def check_service(
    service: Obj, address_of: AddressOf, service_of: ServiceOf, networks: Sequence[Network]
) -> Iterator[AllocationProblem]:
    """Yields a finding for each cluster IP that is out of range, or whose IPAddress is missing or wrong."""
    metadata = service["metadata"]
    service_key = (metadata["namespace"], metadata["name"])
    for address in cluster_ips_of(service):
        family = FAMILIES[ipaddress.ip_address(address).version]

        def finding(
            reason: str, note: str, repair: RepairAction = RepairAction.NOTHING, address: str = address
        ) -> AllocationProblem:
            return AllocationProblem(service, reason, "ClusterIPAllocation", note, repair, address)

        if not is_in_range(address, networks):
            note = (
                f"Cluster IP [{family}]: {address} is not within any configured Service CIDR; please recreate service"
            )
            yield finding("ClusterIPOutOfRange", note)
            continue
        ip_object = address_of(address)
        if ip_object is None:
            note = f"Cluster IP [{family}]: {address} is not allocated; repairing"
            yield finding("ClusterIPNotAllocated", note, RepairAction.CREATE)
            continue
        owner_key = parent_service(ip_object)
        if owner_key == service_key:
            if not has_allocator_labels(ip_object):
                yield finding("", "", RepairAction.REPLACE)
            continue
        other = service_of(owner_key) if owner_key is not None else None
        if other is not None and address in cluster_ips_of(other):
            note = f"Cluster IP [{family}]:{address} was assigned to multiple services; please recreate service"
            yield finding("ClusterIPAlreadyAllocated", note)
            continue
        description = f"{address} for Service {'/'.join(service_key)}"
        note = f"the ClusterIP [{family}]: {description} has a wrong reference; repairing"
        yield finding("ClusterIPNotAllocated", note, RepairAction.REPLACE)


def check_ip_address(address: Obj, service: Obj | None, now: float) -> AllocationProblem | float | None:
    """Checks an IPAddress for leaks: returns a finding, the seconds after which to recheck, or None if it is fine.

    `service` is the Service that it references. IPAddresses that the allocator does not manage are skipped.
    """
    metadata = address["metadata"]
    name = metadata["name"]
    if (metadata.get("labels") or {}).get(MANAGED_BY) != ALLOCATOR:
        return None
    owner_key = parent_service(address)
    if owner_key is None:
        parent = address["spec"].get("parentRef") or {}
        reference = " ".join(parent.get(field) or "" for field in ("group", "resource", "namespace", "name"))
        note = (
            f"IPAddress {name} appears to have been modified, not referencing a Service &{{{reference}}}: cleaning up"
        )
        return _delete_finding(address, "IPAddressNotAllocated", note)
    age = now - timestamps.parse(metadata["creationTimestamp"])
    if service is None:
        note = f"IPAddress: {name} for Service {'/'.join(owner_key)} appears to have leaked: cleaning up"
        return (
            PENDING_SERVICE_SECONDS - age
            if age < PENDING_SERVICE_SECONDS
            else _delete_finding(address, "IPAddressNotAllocated", note)
        )
    if name in cluster_ips_of(service):
        return None
    # A Service that was an ExternalName takes its addresses before it is stored, like a new one.
    grace_seconds = (
        PENDING_SERVICE_SECONDS if (service.get("spec") or {}).get("type") == "ExternalName" else ROLLBACK_SECONDS
    )
    note = f"IPAddress: {name} for Service {'/'.join(owner_key)} has a wrong reference; cleaning up"
    return grace_seconds - age if age < grace_seconds else _delete_finding(address, "IPAddressWrongReference", note)


def _delete_finding(address: Obj, reason: str, note: str) -> AllocationProblem:
    return AllocationProblem(
        address, reason, "IPAddressAllocation", note, RepairAction.DELETE, address["metadata"]["name"]
    )


def is_in_range(address: str, networks: Sequence[Network]) -> bool:
    parsed = ipaddress.ip_address(address)
    return any(parsed in network for network in networks)


def has_allocator_labels(address: Obj) -> bool:
    """Whether the IPAddress has the labels that the allocator sets."""
    metadata = address["metadata"]
    labels, expected = metadata.get("labels") or {}, ip_address(metadata["name"], "", "")["metadata"]["labels"]
    return all(labels.get(name) == value for name, value in expected.items())


def parent_service(address: Obj) -> tuple[str, str] | None:
    """Namespace and name of the Service to which the IPAddress refers."""
    parent = address["spec"].get("parentRef") or {}
    if parent.get("group") or parent.get("resource") != "services":
        return None
    return parent.get("namespace") or "", parent.get("name") or ""


#: Number of passes before a leaked port is freed; until then another apiserver may still be storing its Service.
LEAK_PASSES = 3


class PortCheckResult(Struct, frozen=True):
    allocated: frozenset[int]
    #: Taken ports without a Service -> for how many more passes they stay taken.
    leaks: Mapping[int, int]
    findings: tuple[AllocationProblem, ...]


def check_node_ports(
    stored: Set[int] | None, services: Iterable[Obj], ports: range, leaks: Mapping[int, int]
) -> PortCheckResult:
    """Compares Services' node ports with `stored`, the ports allocated in etcd (None if there is no valid bitmap)."""
    in_use: set[int] = set()
    findings: list[AllocationProblem] = []
    for service in services:
        for port in _service_node_ports(service):
            if port not in ports:
                note = f"Port {port} is not within the port range {ports[0]}-{ports[-1]}; please recreate service"
                findings.append(AllocationProblem(service, "PortOutOfRange", "PortAllocation", note))
            elif port in in_use:
                note = f"Port {port} was assigned to multiple services; please recreate service"
                findings.append(AllocationProblem(service, "PortAlreadyAllocated", "PortAllocation", note))
            elif stored is not None and port not in stored:
                note = f"Port {port} is not allocated; repairing"
                findings.append(AllocationProblem(service, "PortNotAllocated", "PortAllocation", note))
            in_use.add(port)
    remaining_leaks = {port: leaks.get(port, LEAK_PASSES) - 1 for port in (stored or set()) - in_use}
    remaining_leaks = {port: passes for port, passes in remaining_leaks.items() if passes > 0}
    return PortCheckResult(
        frozenset(port for port in in_use if port in ports) | remaining_leaks.keys(), remaining_leaks, tuple(findings)
    )


def _service_node_ports(service: Obj) -> Iterator[int]:
    """The node ports of a Service: once for several protocols, twice if one protocol has it twice."""
    seen: dict[int, set[str]] = {}
    spec = service.get("spec") or {}
    ports = [(port.get("nodePort"), port.get("protocol") or "TCP") for port in spec.get("ports") or ()]
    for port, protocol in (*ports, (spec.get("healthCheckNodePort"), "TCP")) if has_node_ports(spec) else ():
        if port:
            protocols = seen.setdefault(port, set())
            if not protocols or protocol in protocols:
                yield port
            protocols.add(protocol)


log = logging.getLogger(__name__)
_EVENTS = require("v1", "events")
_MAX_CACHED_EVENTS = 1000
#: The event's action -> the reporter that upstream names in such events.
_REPORTERS = {"PortAllocation": "portallocator-repair-controller"}
_REPORTER = "ipallocator-repair-controller"


class RepairEventRecorder:
    def __init__(self, objects: InternalObjectClient, clock: Clock, hostname: str) -> None:
        self._objects = objects
        self._clock = clock
        self._hostname = hostname
        #: (uid, reason, note) -> namespace and name of the Event.
        self._recorded: OrderedDict[tuple[str, str, str], tuple[str, str]] = OrderedDict()

    async def record(self, finding: AllocationProblem) -> None:
        """Records a Warning Event for a finding. A failure to write it is only logged."""
        log.warning("%s", finding.note)
        key = (finding.regarding["metadata"].get("uid") or "", finding.reason, finding.note)
        try:
            if key in self._recorded and await self._increment_series(*self._recorded[key]):
                return
            event = self._event(finding)
            await self._objects.create(_EVENTS, event)
        except StatusError as error:
            log.info("the event %s cannot be written: %s", finding.reason, error)
            return
        self._recorded[key] = (event["metadata"]["namespace"], event["metadata"]["name"])
        if len(self._recorded) > _MAX_CACHED_EVENTS:
            self._recorded.popitem(last=False)

    async def _increment_series(self, namespace: str, name: str) -> bool:
        """Counts the finding once more in its Event; False if the Event is gone."""
        now = timestamps.format_micro(self._clock.now())

        def increment(event: Obj) -> Obj:
            count = (event.get("series") or {}).get("count") or 1
            return {**event, "series": {"count": count + 1, "lastObservedTime": now}}

        with tolerate(404):
            await self._objects.update(_EVENTS, namespace, name, increment)
            return True
        return False

    def _event(self, finding: AllocationProblem) -> Obj:
        metadata = finding.regarding["metadata"]
        now = self._clock.now()
        namespace = metadata.get("namespace") or "default"
        reporter = _REPORTERS.get(finding.action, _REPORTER)
        reference = {name: metadata.get(name) for name in ("namespace", "name", "uid", "resourceVersion")}
        reference |= {name: finding.regarding.get(name) for name in ("apiVersion", "kind")}
        return {
            "metadata": {"name": event_name(metadata["name"], now), "namespace": namespace},
            "involvedObject": {name: value for name, value in reference.items() if value},
            "type": "Warning",
            "reason": finding.reason,
            "action": finding.action,
            "message": finding.note,
            "eventTime": timestamps.format_micro(now),
            "reportingComponent": reporter,
            "reportingInstance": f"{reporter}-{self._hostname}",
        }
