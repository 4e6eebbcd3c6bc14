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
from component_base.durability import write_private
from component_base.grpcio.channel import GrpcioChannel
from component_base.processes import unix_listener_pid
from component_base.rpc import RpcError, service_in_package
from component_base.tasks import wait_for_all
from contracts.devices import SLICES, ClaimNotCreatedError, PodClaim, PodClaimStatus, claim_name
from kubeclient.paths import path_segment
from kubeclient.request_errors import failures
from kubelet.api import ApiServerClient
from kubelet.devices.health import DeviceHealth
from kubelet.pod import Container, Pod
from skiff_pb.csi import registration_pb2 as registration
from skiff_pb.dra import v1_pb2 as dra

log = logging.getLogger(__name__)

CHECKPOINT_FILE = "claimed_devices.json"
_PLUGIN = dra.DESCRIPTOR.services_by_name["DRAPlugin"]
#: gRPC services by the version name that drivers register.
SERVICES = {
    "v1.DRAPlugin": _PLUGIN,
    "v1beta1.DRAPlugin": service_in_package(_PLUGIN, "k8s.io.kubelet.pkg.apis.dra.v1beta1"),
}
#: The timeout of a gRPC call, in seconds.
TIMEOUT = 45.0
#: Seconds for which a driver may be unregistered, e.g. during a restart.
DRIVER_GRACE_SECONDS = 30.0


class ResourceClaimError(Exception):
    """A ResourceClaim operation failed. The message is used in the FailedPrepareDynamicResources event."""


@dataclass(frozen=True, slots=True)
class DraDriver:
    name: str
    socket: str
    service: Any

    async def call(self, method: str, request: Any) -> Any:
        """Calls a gRPC method of the DRA driver. Raises ResourceClaimError."""
        channel = GrpcioChannel(f"unix://{self.socket}")
        try:
            return await channel.unary(self.service, method, request, timeout=TIMEOUT)
        except RpcError as error:
            raise ResourceClaimError(f"{method}: {error.go_message}") from error
        finally:
            await channel.close()


class DraDriverRegistry:
    """The DRA drivers registered on this node.

    The ResourceSlices of an absent driver are deleted, so that no pod is scheduled for them.
    """

    def __init__(self, api: ApiServerClient, node: str, clock: Clock, health_changed: Callable[[], None]) -> None:
        self._api = api
        self._node = node
        self._clock = clock
        self.health = DeviceHealth(clock, health_changed)
        #: By the socket that registered them, oldest first. During an update, a driver has two.
        self._by_socket: dict[str, DraDriver] = {}
        #: Deadlines for deleting the ResourceSlices of unregistered drivers. "" covers drivers from before the kubelet
        #: started.
        self._wipe_deadlines: dict[str, float] = {"": clock.monotonic()}

    def register_plugin(self, socket: str, info: registration.PluginInfo) -> str:
        """Registers a DRA driver. Returns an error message, or "" on success."""
        service = next((SERVICES[name] for name in info.supported_versions if name in SERVICES), None)
        if service is None:
            offered = " ".join(info.supported_versions)
            supported = [*SERVICES]
            return f"none of services supported by the plugin ([{offered}]) are supported by the kubelet ({supported})"
        self._by_socket[socket] = DraDriver(info.name, info.endpoint or socket, service)
        self._wipe_deadlines.pop(info.name, None)
        self.health.start_watch(info.name, info.endpoint or socket, info.supported_versions)
        log.info("registered DRA driver %s", info.name)
        return ""

    def deregister_plugin(self, socket: str) -> None:
        driver = self._by_socket.pop(socket, None)
        if driver is not None:
            self.health.stop_watch(driver.socket)
        if driver is not None and all(other.name != driver.name for other in self._by_socket.values()):
            log.info("unregistered DRA driver %s", driver.name)
            self._wipe_deadlines[driver.name] = self._clock.monotonic() + DRIVER_GRACE_SECONDS

    def find(self, name: str) -> DraDriver:
        """Returns the newest registered instance of the DRA driver `name`, preferring those that listen on their
        socket.

        Raises ResourceClaimError if the driver is not registered.
        """
        instances = [driver for driver in self._by_socket.values() if driver.name == name]
        if not instances:
            raise ResourceClaimError(f"DRA driver {name} is not registered")
        return next((driver for driver in reversed(instances) if unix_listener_pid(driver.socket)), instances[-1])

    async def run(self) -> None:
        """Deletes the ResourceSlices of drivers that stay unregistered, until cancelled."""
        while True:
            now = self._clock.monotonic()
            for name in [name for name, deadline in self._wipe_deadlines.items() if deadline <= now]:
                field_selector = f"spec.nodeName={self._node}" + (f",spec.driver={name}" if name else "")
                try:
                    for resource_slice in (await self._api.get(SLICES, {"fieldSelector": field_selector}))["items"]:
                        if resource_slice["spec"]["driver"] not in {driver.name for driver in self._by_socket.values()}:
                            await self._api.delete(f"{SLICES}/{resource_slice['metadata']['name']}")
                    self._wipe_deadlines.pop(name, None)
                except failures() as error:
                    driver_label = name or "earlier drivers"
                    log.debug("cannot delete the ResourceSlices of %s, trying again: %s", driver_label, error)
            await self._clock.sleep(DRIVER_GRACE_SECONDS / 6 if self._wipe_deadlines else DRIVER_GRACE_SECONDS)


class PreparedDevice(msgspec.Struct, frozen=True):
    """A device that a DRA driver has prepared for a ResourceClaim.

    `requests` names the claim's requests that the device serves; if it is empty, the device serves all of them.
    """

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
        self._file = root / CHECKPOINT_FILE
        self._lock = threading.Lock()
        #: By namespace and name.
        self.entries: dict[tuple[str, str], PreparedClaim] = {}
        try:
            stored = msgspec.json.decode(self._file.read_bytes(), type=list[PreparedClaim])
        except FileNotFoundError:
            stored = []
        except msgspec.MsgspecError as error:  # must not block pod termination
            log.error("checkpoint %s is corrupt, devices of deleted pods may leak: %s", self._file, error)
            stored = []
        for entry in stored:
            entry.is_prepared = False  # drivers may have lost their state, so prepare again
            self.entries[entry.namespace, entry.name] = entry

    def save(self) -> None:
        with self._lock:  # concurrent pod syncs save from several threads
            write_private(self._file, msgspec.json.encode(list(self.entries.values())))


class DraManager:
    """Prepares and unprepares the ResourceClaims of this node's pods. Upstream: pkg/kubelet/cm/dra."""

    def __init__(self, root: Path, api: ApiServerClient, drivers: DraDriverRegistry) -> None:
        self._root = root
        self._api = api
        self._drivers = drivers
        #: The UIDs of ResourceClaims that are being unprepared.
        self._unpreparing: set[str] = set()

    @cached_property
    def _checkpoint(self) -> ClaimCheckpoint:
        return ClaimCheckpoint(self._root)

    async def prepare(self, pod: Pod) -> None:
        """Prepares a pod's ResourceClaims before its sandbox is created.

        Raises ResourceClaimError with upstream's message.
        """
        entries = []
        claims_path = f"/apis/resource.k8s.io/v1/namespaces/{pod.metadata.namespace}/resourceclaims"
        statuses = msgspec.convert(pod.status.get("resourceClaimStatuses") or [], list[PodClaimStatus])
        extended = (pod.status.get("extendedResourceClaimStatus") or {}).get("resourceClaimName")
        for pod_claim in (
            *(pod.spec.resourceClaims or ()),
            *([PodClaim(resourceClaimName=extended)] if extended else ()),
        ):
            try:
                if (name := claim_name(pod_claim, statuses)) is not None:
                    entries.append(_validate_claim(pod, await self._api.get(f"{claims_path}/{path_segment(name)}")))
            except ClaimNotCreatedError as error:
                raise ResourceClaimError(f'pod "{pod.metadata.namespace}/{pod.metadata.name}": {error}') from None
            except StatusError as error:
                raise ResourceClaimError(f"fetch ResourceClaim {name}: {error.message}") from error
        if not entries:
            return
        for entry in entries:  # all or nothing: a pod that cannot start must not need a driver to terminate
            for driver in entry.drivers:
                self._drivers.find(driver)
        await self._prepare([self._add_pod_reference(pod, entry) for entry in entries])

    def _add_pod_reference(self, pod: Pod, entry: PreparedClaim) -> PreparedClaim:
        existing = self._checkpoint.entries.setdefault((entry.namespace, entry.name), entry)
        if existing.uid != entry.uid:
            message = f"old ResourceClaim with same name {entry.name} and different UID {existing.uid} still exists"
            raise ResourceClaimError(f"{message} (previous pod force-deleted?!)")
        if entry.uid in self._unpreparing:
            raise ResourceClaimError(f"ResourceClaim {entry.name}: still being unprepared for another pod")
        if pod.uid not in existing.pods:
            existing.pods.append(pod.uid)
        return existing

    async def _prepare(self, entries: Iterable[PreparedClaim]) -> None:
        unprepared = [entry for entry in entries if not entry.is_prepared]
        await asyncio.to_thread(self._checkpoint.save)
        devices_by_claim: dict[str, list[PreparedDevice]] = defaultdict(list)
        for driver, claims in _group_by_driver(unprepared).items():
            for uid, result in (await self._call(driver, "NodePrepareResources", claims)).items():
                devices_by_claim[uid] += [
                    PreparedDevice(
                        list(device.request_names),
                        list(device.cdi_device_ids),
                        driver,
                        device.pool_name,
                        device.device_name,
                    )
                    for device in result.devices
                ]
        for entry in unprepared:
            entry.devices = devices_by_claim[entry.uid]
            entry.is_prepared = True
        if unprepared:
            await asyncio.to_thread(self._checkpoint.save)

    async def _call(self, driver: str, method: str, claims: list[dra.Claim]) -> Any:
        responses = (await self._drivers.find(driver).call(method, dra.Claims(claims=claims))).claims
        for claim in claims:
            if claim.uid not in responses:
                raise ResourceClaimError(f"{method} skipped ResourceClaim {claim.name}")
            if error := responses[claim.uid].error:
                raise ResourceClaimError(f"{method} failed for ResourceClaim {claim.name}: {error}")
        return responses

    def container_claims(
        self, pod: Pod, container: Container
    ) -> Iterator[tuple[str, PreparedClaim, list[PreparedDevice]]]:
        """Yields (name in the container status, claim, devices) for each ResourceClaim that a container uses.

        The name is "" for extended resources.
        """
        generated = {
            claim_status["name"]: claim_status.get("resourceClaimName")
            for claim_status in pod.status.get("resourceClaimStatuses") or ()
        }
        claim_names = {
            pod_claim.name: pod_claim.resourceClaimName or generated.get(pod_claim.name)
            for pod_claim in pod.spec.resourceClaims or ()
        }
        for claim in (container.resources.claims if container.resources else None) or ():
            entry = self._checkpoint.entries.get((pod.metadata.namespace, claim_names.get(claim.name) or ""))
            if entry is not None:
                request = claim.request  # "" means all
                devices = [
                    device
                    for device in entry.devices
                    if not request or not device.requests or request in device.requests
                ]
                status_name = f"claim:{claim.name}/{request}" if request else f"claim:{claim.name}"
                yield status_name, entry, devices
        extended = pod.status.get("extendedResourceClaimStatus") or {}
        entry = self._checkpoint.entries.get((pod.metadata.namespace, extended.get("resourceClaimName", "")))
        if entry is not None:
            mappings = extended.get("requestMappings") or ()
            request_names = {
                mapping["requestName"] for mapping in mappings if mapping["containerName"] == container.name
            }
            yield "", entry, [device for device in entry.devices if not request_names.isdisjoint(device.requests)]

    def health(self, pod: Pod) -> dict[str, list[Obj]]:
        """Returns the `allocatedResourcesStatus` of each container that uses claims."""
        statuses: dict[str, list[Obj]] = {}
        for container in pod.spec.containers:
            for name, _, devices in self.container_claims(pod, container):
                by_resource_id = {
                    device.cdi[0] if device.cdi else f"{device.driver}/{device.pool}/{device.device}": device
                    for device in devices
                    if name
                }
                states = [
                    {"resourceID": key, **self._drivers.health.device_status(device.driver, device.pool, device.device)}
                    for key, device in by_resource_id.items()
                ]
                if states:
                    statuses.setdefault(container.name, []).append({"name": name, "resources": states})
        return statuses

    def cdi_devices(self, pod: Pod, container: Container) -> list[str]:
        """Returns the CDI names of a container's devices."""
        return list(
            dict.fromkeys(
                name
                for _, _, prepared in self.container_claims(pod, container)
                for device in prepared
                for name in device.cdi
            )
        )

    async def release(self, uid: str) -> None:
        """Unprepares the ResourceClaims that only this pod uses, after its containers have stopped.

        Raises ResourceClaimError if a driver fails.
        """
        entries = [entry for entry in self._checkpoint.entries.values() if uid in entry.pods]
        if not entries:
            return
        exclusive = [entry for entry in entries if entry.pods == [uid]]
        for entry in entries:
            if entry not in exclusive:  # before any await, so that one of several terminating pods is the last user
                entry.pods.remove(uid)
        claim_uids = {entry.uid for entry in exclusive}
        self._unpreparing |= claim_uids
        try:
            for entry in exclusive:
                entry.is_prepared = False  # the state is unknown if a driver fails
            for driver, claims in _group_by_driver(exclusive).items():
                await self._call(driver, "NodeUnprepareResources", claims)
        finally:
            self._unpreparing -= claim_uids
        for entry in exclusive:
            del self._checkpoint.entries[entry.namespace, entry.name]
        await asyncio.to_thread(self._checkpoint.save)

    async def release_orphaned(self, pods: Collection[str]) -> None:
        """Releases the ResourceClaims of all pods whose UID is not in `pods`. Raises ResourceClaimError."""
        orphaned = {uid for entry in self._checkpoint.entries.values() for uid in entry.pods} - set(pods)
        await wait_for_all(*map(self.release, orphaned))


def _validate_claim(pod: Pod, claim: Obj) -> PreparedClaim:
    meta = claim["metadata"]
    status = claim.get("status") or {}
    name = meta["name"]
    uid = meta.get("uid", "")
    if all(consumer.get("uid") != pod.uid for consumer in status.get("reservedFor") or ()):
        raise ResourceClaimError(
            f"pod {pod.metadata.name} ({pod.uid}) is not allowed to use ResourceClaim {name} ({uid})"
        )
    if status.get("allocation") is None:
        raise ResourceClaimError(f"ResourceClaim {name}: not allocated")
    results = (status["allocation"].get("devices") or {}).get("results") or ()
    return PreparedClaim(name, pod.metadata.namespace, uid, sorted({result["driver"] for result in results}))


def _group_by_driver(entries: Iterable[PreparedClaim]) -> dict[str, list[dra.Claim]]:
    grouped: dict[str, list[dra.Claim]] = defaultdict(list)
    for entry in entries:
        for driver in entry.drivers:
            grouped[driver].append(dra.Claim(namespace=entry.namespace, uid=entry.uid, name=entry.name))
    return grouped
