"""Calls DRA drivers to prepare a pod's ResourceClaims before it starts, and to unprepare them after it terminates."""

import asyncio
import logging
import threading
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

import msgspec

from apimachinery import Obj
from apimachinery.errors import StatusError
from component_base.clock import Clock
from component_base.http2.channel import Http2Channel
from component_base.pki import write_private
from component_base.processes import server_of
from component_base.rpc import RpcError, renamed
from component_base.tasks import all_of
from kubeclient.contracts.devices import SLICES, ClaimNotCreatedError, PodClaim, PodClaimStatus, claim_name
from kubeclient.failures import failures
from kubelet.api import Api
from kubelet.devices.health import DeviceHealth
from kubelet.pod import Container, Pod
from skiff_pb.csi import registration_pb2 as registration
from skiff_pb.dra import v1_pb2 as dra

log = logging.getLogger(__name__)

FILE = "claimed_devices.json"
_PLUGIN = dra.DESCRIPTOR.services_by_name["DRAPlugin"]
#: gRPC services by the version name that drivers register.
SERVICES = {"v1.DRAPlugin": _PLUGIN, "v1beta1.DRAPlugin": renamed(_PLUGIN, "k8s.io.kubelet.pkg.apis.dra.v1beta1")}
#: The timeout of a gRPC call, in seconds.
TIMEOUT = 45.0
#: Seconds for which a driver may be unregistered, e.g. during a restart.
DRIVER_GRACE_SECONDS = 30.0


class ClaimError(Exception):
    """A ResourceClaim operation failed. The message is used in the FailedPrepareDynamicResources event."""


@dataclass(frozen=True, slots=True)
class DraDriver:
    name: str
    socket: str
    service: Any

    async def call(self, method: str, request: Any) -> Any:
        """Calls a gRPC method of the DRA driver. Raises ClaimError."""
        channel = Http2Channel(f"unix://{self.socket}")
        try:
            return await channel.unary(self.service, method, request, timeout=TIMEOUT)
        except RpcError as error:
            raise ClaimError(f"{method}: {error.told}") from error
        finally:
            await channel.close()


class DraDriverRegistry:
    """The DRA drivers registered on this node.

    The ResourceSlices of an absent driver are deleted, so that no pod is scheduled for them.
    """

    def __init__(self, api: Api, node: str, clock: Clock, health_changed: Callable[[], None]) -> None:
        self._api, self._node, self._clock = api, node, clock
        self.health = DeviceHealth(clock, health_changed)
        #: By the socket that registered them, oldest first. During an update, a driver has two.
        self._by_socket: dict[str, DraDriver] = {}
        #: Deadlines for deleting the ResourceSlices of unregistered drivers. "" covers drivers from before the kubelet
        #: started.
        self._doomed: dict[str, float] = {"": clock.monotonic()}

    def arrived(self, socket: str, info: registration.PluginInfo) -> str:
        """Registers a DRA driver. Returns an error message, or "" on success."""
        chosen = next((SERVICES[name] for name in info.supported_versions if name in SERVICES), None)
        if chosen is None:
            offered, known = " ".join(info.supported_versions), [*SERVICES]
            return f"none of services supported by the plugin ([{offered}]) are supported by the kubelet ({known})"
        self._by_socket[socket] = DraDriver(info.name, info.endpoint or socket, chosen)
        self._doomed.pop(info.name, None)
        self.health.follow(info.name, info.endpoint or socket, info.supported_versions)
        log.info("registered DRA driver %s", info.name)
        return ""

    def left(self, socket: str) -> None:
        driver = self._by_socket.pop(socket, None)
        if driver is not None:
            self.health.leave(driver.socket)
        if driver is not None and all(other.name != driver.name for other in self._by_socket.values()):
            log.info("unregistered DRA driver %s", driver.name)
            self._doomed[driver.name] = self._clock.monotonic() + DRIVER_GRACE_SECONDS

    def find(self, name: str) -> DraDriver:
        """Returns the driver's newest instance that is listening on its socket. Raises ClaimError."""
        known = [driver for driver in self._by_socket.values() if driver.name == name]
        if not known:
            raise ClaimError(f"DRA driver {name} is not registered")
        return next((driver for driver in reversed(known) if server_of(driver.socket)), known[-1])

    async def run(self) -> None:
        """Deletes the ResourceSlices of drivers that stay unregistered, until cancelled."""
        while True:
            now = self._clock.monotonic()
            for name in [name for name, due in self._doomed.items() if due <= now]:
                fields = f"spec.nodeName={self._node}" + (f",spec.driver={name}" if name else "")
                try:
                    for one in (await self._api.get(SLICES, {"fieldSelector": fields}))["items"]:
                        if one["spec"]["driver"] not in {driver.name for driver in self._by_socket.values()}:
                            await self._api.delete(f"{SLICES}/{one['metadata']['name']}")
                    self._doomed.pop(name, None)
                except failures() as error:
                    about = name or "earlier drivers"
                    log.debug("cannot delete the ResourceSlices of %s, trying again: %s", about, error)
            await self._clock.sleep(DRIVER_GRACE_SECONDS / 6 if self._doomed else DRIVER_GRACE_SECONDS)


class PreparedDevice(msgspec.Struct, frozen=True):
    """A device prepared by its driver. Empty `requests` means that it serves all requests of the claim."""

    requests: list[str]
    cdi: list[str]
    driver: str = ""
    pool: str = ""
    device: str = ""


class PreparedClaim(msgspec.Struct):
    name: str
    namespace: str
    uid: str
    drivers: list[str]
    #: Pod UIDs.
    pods: list[str] = []
    devices: list[PreparedDevice] = []
    is_prepared: bool = False


class ClaimCheckpoint:
    """The checkpoint of prepared ResourceClaims and their pods.

    It is written before drivers are called, so that a crash leaks no device.
    """

    def __init__(self, root: Path) -> None:
        self._file, self._turn = root / FILE, threading.Lock()
        #: By namespace and name.
        self.entries: dict[tuple[str, str], PreparedClaim] = {}
        try:
            kept = msgspec.json.decode(self._file.read_bytes(), type=list[PreparedClaim])
        except FileNotFoundError:
            kept = []
        except msgspec.MsgspecError as error:  # must not block pod termination
            log.error("checkpoint %s is corrupt, devices of deleted pods may leak: %s", self._file, error)
            kept = []
        for entry in kept:
            entry.is_prepared = False  # drivers may have lost their state, so prepare again
            self.entries[entry.namespace, entry.name] = entry

    def save(self) -> None:
        with self._turn:  # concurrent pod syncs save from several threads
            write_private(self._file, msgspec.json.encode(list(self.entries.values())))


class DraManager:
    """Prepares and unprepares the ResourceClaims of this node's pods. Upstream: pkg/kubelet/cm/dra."""

    def __init__(self, root: Path, api: Api, drivers: DraDriverRegistry) -> None:
        self._root, self._api, self._drivers = root, api, drivers
        #: The UIDs of ResourceClaims that are being unprepared.
        self._leaving: set[str] = set()

    @cached_property
    def _book(self) -> ClaimCheckpoint:
        return ClaimCheckpoint(self._root)

    async def prepare(self, pod: Pod) -> None:
        """Prepares a pod's ResourceClaims before its sandbox is created. Raises ClaimError with upstream's message."""
        entries, claims = [], f"/apis/resource.k8s.io/v1/namespaces/{pod.metadata.namespace}/resourceclaims"
        statuses = msgspec.convert(pod.status.get("resourceClaimStatuses") or [], list[PodClaimStatus])
        extended = (pod.status.get("extendedResourceClaimStatus") or {}).get("resourceClaimName")
        for wanted in (*(pod.spec.resourceClaims or ()), *([PodClaim(resourceClaimName=extended)] if extended else ())):
            try:
                if (name := claim_name(wanted, statuses)) is not None:
                    entries.append(_checked(pod, await self._api.get(f"{claims}/{name}")))
            except ClaimNotCreatedError as error:
                raise ClaimError(f'pod "{pod.metadata.namespace}/{pod.metadata.name}": {error}') from None
            except StatusError as error:
                raise ClaimError(f"fetch ResourceClaim {name}: {error.message}") from error
        if not entries:
            return
        for entry in entries:  # all or nothing: a pod that cannot start must not need a driver to terminate
            for driver in entry.drivers:
                self._drivers.find(driver)
        await self._prepare([self._note(pod, entry) for entry in entries])

    def _note(self, pod: Pod, entry: PreparedClaim) -> PreparedClaim:
        known = self._book.entries.setdefault((entry.namespace, entry.name), entry)
        if known.uid != entry.uid:
            text = f"old ResourceClaim with same name {entry.name} and different UID {known.uid} still exists"
            raise ClaimError(f"{text} (previous pod force-deleted?!)")
        if entry.uid in self._leaving:
            raise ClaimError(f"ResourceClaim {entry.name}: still being unprepared for another pod")
        if pod.uid not in known.pods:
            known.pods.append(pod.uid)
        return known

    async def _prepare(self, entries: Iterable[PreparedClaim]) -> None:
        missing = [entry for entry in entries if not entry.is_prepared]
        await asyncio.to_thread(self._book.save)
        found: dict[str, list[PreparedDevice]] = defaultdict(list)
        for driver, claims in _by_driver(missing).items():
            for uid, result in (await self._call(driver, "NodePrepareResources", claims)).items():
                found[uid] += [
                    PreparedDevice(
                        list(one.request_names), list(one.cdi_device_ids), driver, one.pool_name, one.device_name
                    )
                    for one in result.devices
                ]
        for entry in missing:
            entry.devices, entry.is_prepared = found[entry.uid], True
        if missing:
            await asyncio.to_thread(self._book.save)

    async def _call(self, driver: str, method: str, claims: list[dra.Claim]) -> Any:
        responses = (await self._drivers.find(driver).call(method, dra.Claims(claims=claims))).claims
        for claim in claims:
            if claim.uid not in responses:
                raise ClaimError(f"{method} skipped ResourceClaim {claim.name}")
            if error := responses[claim.uid].error:
                raise ClaimError(f"{method} failed for ResourceClaim {claim.name}: {error}")
        return responses

    def of(self, pod: Pod, container: Container) -> Iterator[tuple[str, PreparedClaim, list[PreparedDevice]]]:
        """Yields (name in the container status, claim, devices) for each ResourceClaim that a container uses.

        The name is "" for extended resources.
        """
        generated = {one["name"]: one.get("resourceClaimName") for one in pod.status.get("resourceClaimStatuses") or ()}
        used = {one.name: one.resourceClaimName or generated.get(one.name) for one in pod.spec.resourceClaims or ()}
        for claim in (container.resources.claims if container.resources else None) or ():
            entry = self._book.entries.get((pod.metadata.namespace, used.get(claim.name) or ""))
            if entry is not None:
                request = claim.request  # "" means all
                own = [one for one in entry.devices if not request or not one.requests or request in one.requests]
                status_name = f"claim:{claim.name}/{request}" if request else f"claim:{claim.name}"
                yield status_name, entry, own
        extended = pod.status.get("extendedResourceClaimStatus") or {}
        entry = self._book.entries.get((pod.metadata.namespace, extended.get("resourceClaimName", "")))
        if entry is not None:
            mappings = extended.get("requestMappings") or ()
            served = {one["requestName"] for one in mappings if one["containerName"] == container.name}
            yield "", entry, [one for one in entry.devices if not served.isdisjoint(one.requests)]

    def health(self, pod: Pod) -> dict[str, list[Obj]]:
        """Returns the `allocatedResourcesStatus` of each container that uses claims."""
        found: dict[str, list[Obj]] = {}
        for container in pod.spec.containers:
            for name, _, devices in self.of(pod, container):
                known = {
                    one.cdi[0] if one.cdi else f"{one.driver}/{one.pool}/{one.device}": one for one in devices if name
                }
                states = [
                    {"resourceID": key, **self._drivers.health.of(one.driver, one.pool, one.device)}
                    for key, one in known.items()
                ]
                if states:
                    found.setdefault(container.name, []).append({"name": name, "resources": states})
        return found

    def devices(self, pod: Pod, container: Container) -> list[str]:
        """Returns the CDI names of a container's devices."""
        return list(dict.fromkeys(name for _, _, found in self.of(pod, container) for one in found for name in one.cdi))

    async def release(self, uid: str) -> None:
        """Unprepares the ResourceClaims that only this pod uses, after its containers have stopped.

        Raises ClaimError if a driver fails.
        """
        entries = [entry for entry in self._book.entries.values() if uid in entry.pods]
        if not entries:
            return
        last = [entry for entry in entries if entry.pods == [uid]]
        for entry in entries:
            if entry not in last:  # before any await, so that one of several terminating pods is the last user
                entry.pods.remove(uid)
        leaving = {entry.uid for entry in last}
        self._leaving |= leaving
        try:
            for entry in last:
                entry.is_prepared = False  # the state is unknown if a driver fails
            for driver, claims in _by_driver(last).items():
                await self._call(driver, "NodeUnprepareResources", claims)
        finally:
            self._leaving -= leaving
        for entry in last:
            del self._book.entries[entry.namespace, entry.name]
        await asyncio.to_thread(self._book.save)

    async def release_unknown(self, pods: Collection[str]) -> None:
        """Releases the ResourceClaims of all pods whose UID is not in `pods`. Raises ClaimError."""
        gone = {uid for entry in self._book.entries.values() for uid in entry.pods} - set(pods)
        await all_of(*map(self.release, gone))


def _checked(pod: Pod, claim: Obj) -> PreparedClaim:
    meta, status = claim["metadata"], claim.get("status") or {}
    name, uid = meta["name"], meta.get("uid", "")
    if all(holder.get("uid") != pod.uid for holder in status.get("reservedFor") or ()):
        raise ClaimError(f"pod {pod.metadata.name} ({pod.uid}) is not allowed to use ResourceClaim {name} ({uid})")
    if status.get("allocation") is None:
        raise ClaimError(f"ResourceClaim {name}: not allocated")
    results = (status["allocation"].get("devices") or {}).get("results") or ()
    return PreparedClaim(name, pod.metadata.namespace, uid, sorted({result["driver"] for result in results}))


def _by_driver(entries: Iterable[PreparedClaim]) -> dict[str, list[dra.Claim]]:
    found: dict[str, list[dra.Claim]] = defaultdict(list)
    for entry in entries:
        for driver in entry.drivers:
            found[driver].append(dra.Claim(namespace=entry.namespace, uid=entry.uid, name=entry.name))
    return found
