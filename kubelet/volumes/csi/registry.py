"""The CSI drivers of this node, each with a socket in `plugins_registry` that tells where it listens.

`CsiNodeInfoManager` publishes them in the node's CSINode, which schedulers and controllers read, and on the Node.
"""

import asyncio
import json
import logging
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from stat import S_ISSOCK

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from component_base.clock import Clock
from component_base.http2.channel import Http2Channel
from component_base.linux import watched
from component_base.rpc import RpcError
from component_base.tasks import wait_at_most
from kubeclient.contracts.volumes import CSI_DRIVERS, CSI_NODES, CsiDriver
from kubeclient.failures import failures
from kubeclient.informer import Informer, ListerWatcher
from kubelet.api import Api, node_path
from kubelet.devices.dra_manager import DraDriverRegistry
from kubelet.devices.plugins import DevicePlugins
from kubelet.volumes.csi.driver import CsiNodeClient
from kubelet.volumes.payload import VolumeError
from skiff_pb.csi import csi_pb2 as csi
from skiff_pb.csi import registration_pb2 as registration

NODE_IDS = "csi.volume.kubernetes.io/nodeid"
MAX_INT32 = (1 << 31) - 1
ATTEMPTS = 5


class CsiNodeInfoManager:
    def __init__(self, api: Api, node: str) -> None:
        self._api, self._node = api, node
        self._writing = asyncio.Lock()

    async def prepare(self) -> None:
        """Creates the CSINode, so that it exists before the first driver registers. Raises StatusError."""
        async with self._writing:
            await self._csi_node()

    async def install(self, driver: str, info: csi.NodeGetInfoResponse) -> None:
        """Publishes a driver's node ID, topology and volume limit in the CSINode and the Node.

        Raises ValueError if they conflict with the node's existing data, or StatusError.
        """
        if not info.node_id:
            raise ValueError("error adding CSI driver node info: driverNodeID must not be empty")
        segments = dict(info.accessible_topology.segments)
        async with self._writing:
            await self._label(driver, info.node_id, segments)
            entry: Obj = {"name": driver, "nodeID": info.node_id, "topologyKeys": sorted(segments) or None}
            if info.max_volumes_per_node > 0:
                entry["allocatable"] = {"count": min(info.max_volumes_per_node, MAX_INT32)}
            await self._write(driver, _without_nulls(entry))

    async def remove(self, driver: str) -> None:
        """Removes a driver from the CSINode and the Node's annotation. Raises StatusError."""
        async with self._writing:
            await self._write(driver, None)
            await self._label(driver, None, {})

    async def _label(self, driver: str, node_id: str | None, segments: Mapping[str, str]) -> None:
        node = await self._api.get(node_path(self._node))
        labels, annotations = (node["metadata"].get(key) or {} for key in ("labels", "annotations"))
        for key, value in segments.items():
            if labels.get(key, value) != value:
                reported, known = f'"{key}":"{value}"', f'"{key}":"{labels[key]}"'
                text = f"detected topology value collision: driver reported {reported} but existing label is {known}"
                raise ValueError(text)
        ids = json.loads(annotations.get(NODE_IDS) or "{}")
        wanted = {name: one for name, one in ids.items() if name != driver}
        if node_id is not None:
            wanted[driver] = node_id
        if wanted == ids and all(labels.get(key) == value for key, value in segments.items()):
            return
        listed = json.dumps(wanted, separators=(",", ":"), sort_keys=True) if wanted else None
        change = {"metadata": {"labels": dict(segments), "annotations": {NODE_IDS: listed}}}
        await self._api.patch(node_path(self._node), change)

    async def _write(self, driver: str, entry: Obj | None) -> None:
        for attempt in range(ATTEMPTS):
            found = await self._csi_node()
            before = found["spec"].get("drivers") or []
            wanted = [entry] if entry is not None else []
            # The API writes an empty list as null.
            if [_without_nulls(one) for one in before if one["name"] == driver] == wanted:
                return
            drivers = [one for one in before if one["name"] != driver] + wanted
            try:
                await self._api.replace(f"{CSI_NODES}/{self._node}", {**found, "spec": {"drivers": drivers}})
                return
            except StatusError as error:
                if error.code != 409 or attempt == ATTEMPTS - 1:
                    raise

    async def _csi_node(self) -> Obj:
        """Returns this Node's CSINode, creating it if it is missing or owned by an earlier Node of the same name."""
        path = f"{CSI_NODES}/{self._node}"
        uid = (await self._api.get(node_path(self._node)))["metadata"]["uid"]
        with tolerate(404):
            found = await self._api.get(path)
            if any(owner.get("uid") == uid for owner in found["metadata"].get("ownerReferences") or ()):
                return found
            await self._api.delete(path)
        owner = {"apiVersion": "v1", "kind": "Node", "name": self._node, "uid": uid}
        meta = {"name": self._node, "ownerReferences": [owner]}
        body = {"apiVersion": "storage.k8s.io/v1", "kind": "CSINode", "metadata": meta, "spec": {"drivers": []}}
        return await self._api.create(CSI_NODES, body)


def _without_nulls(entry: Obj) -> Obj:
    return {key: value for key, value in entry.items() if value is not None}


log = logging.getLogger(__name__)
_REGISTRATION = registration.DESCRIPTOR.services_by_name["Registration"]
#: (path, inode, mtime). A restarted plugin recreates its socket at the same path, and ext4 reuses the inode.
Socket = tuple[str, int, int]
#: The retry delay doubles, since a killed plugin leaves its socket behind forever.
RETRY, MAX_RETRY = 1.0, 30.0
TIMEOUT = 10.0


class PluginManager:
    """Registers the CSI drivers, DRA drivers and device plugins whose sockets are in `plugins_registry`."""

    def __init__(
        self,
        root: Path,
        info: CsiNodeInfoManager,
        clock: Clock,
        notify: Callable[[], None],
        devices: DraDriverRegistry | None = None,
        plugins: DevicePlugins | None = None,
    ) -> None:
        """`notify` is called after a plugin registers, since pods may be waiting for it."""
        self._devices, self._plugins = devices, plugins
        self.folder = root / "plugins_registry"
        self._info, self._clock, self._notify = info, clock, notify
        #: Each socket has its own task, so that a plugin that does not respond holds up no other.
        self._meetings: dict[Socket, asyncio.Task[None]] = {}
        #: CSI drivers that may be in the CSINode, and those that are registered.
        self._published: dict[Socket, str] = {}
        self._by_socket: dict[Socket, CsiNodeClient] = {}
        self._wake = asyncio.Event()

    def find(self, name: str) -> CsiNodeClient:
        """Returns a registered CSI driver by name. Raises VolumeError."""
        for driver in self._by_socket.values():
            if driver.name == name:
                return driver
        raise VolumeError(f"driver name {name} not found in the list of registered CSI drivers")

    def names(self) -> set[str]:
        return {driver.name for driver in self._by_socket.values()}

    async def ask_again(self, name: str) -> None:
        """Calls NodeGetInfo again and updates the CSINode. Errors are only logged."""
        try:
            await self._info.install(name, await self.find(name).node())
        except failures(VolumeError, ValueError) as error:
            log.warning("cannot refresh the volume attach limit of CSI driver %s: %s", name, error)

    async def run(self) -> None:
        """Watches the registration directory for sockets until cancelled."""
        await asyncio.to_thread(self.folder.mkdir, mode=0o750, parents=True, exist_ok=True)
        with watched(self.folder, self._wake.set):
            prepared = False
            async with asyncio.TaskGroup() as group:
                while True:
                    self._wake.clear()
                    try:
                        if not prepared:
                            await self._info.prepare()
                        prepared = True
                    except failures() as error:
                        log.warning("cannot create this node's CSINode: %s", error)
                    is_done = await self._look(group) and prepared
                    await wait_at_most(None if is_done else RETRY, self._wake, self._clock)

    async def _look(self, group: asyncio.TaskGroup) -> bool:
        """Compares the present sockets with the known ones. Returns False if it must try again."""
        present = set(await asyncio.to_thread(list, self._sockets()))
        met = {socket for socket, task in self._meetings.items() if not task.cancelled()}  # `run` may have failed
        new = {socket: group.create_task(self._meet(socket)) for socket in sorted(present - met)}
        self._meetings |= new
        if (gone := self._meetings.keys() - present) and new:  # if only the sidecar restarted, the driver stays
            await asyncio.wait(new.values(), timeout=RETRY)
        return all([await self._forget(socket) for socket in gone])

    def _sockets(self) -> Iterator[Socket]:
        for entry in self.folder.glob("[!.]*"):
            with suppress(OSError):  # it has just been removed
                if S_ISSOCK((found := entry.stat()).st_mode):
                    yield str(entry), found.st_ino, found.st_mtime_ns

    async def _meet(self, socket: Socket) -> None:
        delay, logged = RETRY, ""
        while failure := await self._register(socket):
            if failure != logged:
                logged = failure
                log.warning("cannot register the plugin at %s, trying again: %s", socket[0], failure)
            await self._clock.sleep(delay)
            delay = min(delay * 2, MAX_RETRY)

    async def _register(self, socket: Socket) -> str:
        """Runs the registration handshake. Returns a retryable error message, or "" when done."""
        path, driver = socket[0], None
        channel = Http2Channel(f"unix://{path}")
        try:
            info = await channel.unary(_REGISTRATION, "GetInfo", registration.Empty(), timeout=TIMEOUT)
            if info.type == "DRAPlugin" and self._devices is not None:
                rejection = self._devices.arrived(path, info)
            elif info.type == "DevicePlugin" and self._plugins is not None:
                endpoint = Path(info.endpoint or path)
                # in the plugin's pod, the directory may have another path
                if endpoint.parent.name == self.folder.name:
                    endpoint = self.folder / endpoint.name
                rejection = await self._plugins.arrived(info.name, info.supported_versions, str(endpoint))
            elif not (rejection := _validate_plugin(info)):
                driver, self._published[socket] = CsiNodeClient(info.name, info.endpoint or path), info.name
                await self._info.install(driver.name, await driver.node())
            response = registration.RegistrationStatus(plugin_registered=not rejection, error=rejection)
            await channel.unary(_REGISTRATION, "NotifyRegistrationStatus", response, timeout=TIMEOUT)
            if driver is not None:
                log.info("CSI driver %s is registered", driver.name)
                self._by_socket[socket], driver = driver, None
        except failures(RpcError, VolumeError, ValueError) as error:
            return str(error) or type(error).__name__
        finally:
            await channel.close()
            if driver is not None:
                await driver.close()
        if rejection:
            log.warning("rejected the plugin at %s: %s", path, rejection)
        self._notify()
        return ""

    async def _forget(self, socket: Socket) -> bool:
        self._meetings[socket].cancel()
        if (name := self._published.get(socket)) and [*self._published.values()].count(name) == 1:
            try:
                await self._info.remove(name)
            except failures() as error:
                log.warning("cannot unregister CSI driver %s, retrying: %s", name, error)
                return False
            log.info("unregistered CSI driver %s", name)
        del self._meetings[socket]
        self._published.pop(socket, None)
        # DRA drivers are keyed by socket path, which a new instance may have reused.
        if self._devices is not None and all(other[0] != socket[0] for other in self._meetings):
            self._devices.left(socket[0])
        if socket in self._by_socket:
            await self._by_socket.pop(socket).close()
        return True


def _validate_plugin(info: registration.PluginInfo) -> str:
    if info.type != "CSIPlugin":
        return f"no handler registered for plugin type: {info.type}"
    majors = {version.lstrip("v").partition(".")[0] for version in info.supported_versions}
    if "1" not in majors:
        return f"none of the versions specified {list(info.supported_versions)} are supported"
    return ""


class VolumeLimitUpdater:
    """Refreshes CSI attach limits as often as each CSIDriver's `nodeAllocatableUpdatePeriodSeconds` specifies.

    A limit can change, for example when a network card is attached.
    """

    def __init__(self, drivers: PluginManager, api: ListerWatcher, clock: Clock) -> None:
        self._drivers = drivers
        self._about = Informer(api, CSI_DRIVERS, CsiDriver, clock)
        self._about.add_key_handler(lambda name: self._news.set())
        self._clock = clock
        self._news = asyncio.Event()

    def drivers_changed(self) -> None:
        self._news.set()

    async def run(self) -> None:
        """Refreshes attach limits until cancelled. CSIDrivers are only watched once a driver has registered."""
        while not self._drivers.names():
            await self._news.wait()
            self._news.clear()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._about.run())
            await self._follow()

    async def _follow(self) -> None:
        due: dict[str, float] = {}
        while True:
            self._news.clear()
            now, found = self._clock.monotonic(), {name: self._about.get(name) for name in self._drivers.names()}
            asked = {name: about.spec.nodeAllocatableUpdatePeriodSeconds for name, about in found.items() if about}
            periods = {name: seconds for name, seconds in asked.items() if seconds}
            due = {name: min(due.get(name, now + period), now + period) for name, period in periods.items()}
            for name in [name for name, at in due.items() if at <= now]:
                due[name] = now + periods[name]
                await self._drivers.ask_again(name)
            seconds = min(due.values()) - self._clock.monotonic() if due else None
            await wait_at_most(seconds, self._news, self._clock)
