"""Plugins that offer devices as extended resources: their registration, and the devices that they report."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from component_base.clock import Clock
from component_base.grpcio.channel import GrpcioChannel
from component_base.grpcio.server import serve_unix
from component_base.rpc import CallContext, Code, RpcError, RpcService
from component_base.tasks import spawn
from kinds.parts.resource_validation import is_extended_resource
from skiff_pb.deviceplugin import v1beta1_pb2 as api

log = logging.getLogger(__name__)
VERSION = "v1beta1"
_REGISTRATION = api.DESCRIPTOR.services_by_name["Registration"]
SERVICE = api.DESCRIPTOR.services_by_name["DevicePlugin"]
#: The timeout of a gRPC call, in seconds.
TIMEOUT = 45.0
#: How long a plugin may be disconnected, e.g. for a restart, before its devices count as removed.
PLUGIN_GRACE_SECONDS = 300.0
#: Placeholder for devices without NUMA affinity.
NO_NUMA_NODE = "-1"


def _remove_sockets(directory: Path) -> None:
    directory.mkdir(mode=0o750, parents=True, exist_ok=True)
    for entry in filter(Path.is_socket, directory.iterdir()):
        entry.unlink(missing_ok=True)  # an exiting plugin removes its own socket


async def serve_kubelet_socket(directory: Path, *services: RpcService) -> None:
    """Serves gRPC on `kubelet.sock` in a directory until cancelled, after removing all sockets there."""
    # Not in a thread, which would go on after a cancellation and remove the sockets of the next start.
    _remove_sockets(directory)
    async with serve_unix(str(directory / "kubelet.sock"), services):
        await asyncio.Event().wait()


class DeviceError(Exception):
    """Devices cannot be allocated or prepared for a container."""

    reason = "UnexpectedAdmissionError"


class TopologyAffinityError(DeviceError):
    """The available resources do not have the NUMA alignment that --topology-manager-policy requires."""

    reason = "TopologyAffinityError"


@dataclass(slots=True)
class DevicePlugin:
    resource: str
    #: None for a plugin that the kubelet has not seen since its own start.
    channel: GrpcioChannel | None = None
    options: api.DevicePluginOptions = field(default_factory=api.DevicePluginOptions)
    #: By id, as last reported.
    devices: dict[str, api.Device] = field(default_factory=dict)
    #: When the plugin disconnected; None while it is connected.
    disconnected_at: float | None = 0.0
    task: asyncio.Task[None] | None = None

    @property
    def healthy(self) -> set[str]:
        return {
            device_id
            for device_id, device in self.devices.items()
            if device.health == "Healthy" and self.disconnected_at is None
        }

    def numa_nodes(self, device: str) -> list[str]:
        """Returns the NUMA nodes that the device has affinity to."""
        return [str(node.ID) for node in self.devices.get(device, api.Device()).topology.nodes] or [NO_NUMA_NODE]

    @property
    def numa_masks(self) -> dict[str, int]:
        """Returns the NUMA node bitmask of each device."""
        return {
            device_id: sum(1 << int(node) for node in {*self.numa_nodes(device_id)} if -1 < int(node) < 999)
            for device_id in self.devices
        }

    async def call(self, method: str, request: Any) -> Any:
        """Calls a gRPC method of the device plugin. Raises DeviceError."""
        if self.channel is None or self.disconnected_at is not None:
            raise DeviceError(f"the device plugin of {self.resource} is not running")
        try:
            return await self.channel.unary(SERVICE, method, request, timeout=TIMEOUT)
        except RpcError as error:
            raise DeviceError(error.go_message) from error


class DevicePluginRegistry:
    """Registers device plugins and tracks their devices through ListAndWatch."""

    def __init__(
        self,
        directory: Path,
        checkpointed_resources: Collection[str],
        clock: Clock,
        on_change: Callable[[str], Awaitable[None]],
    ) -> None:
        """`on_change` is called with the name of a resource whose devices have changed."""
        self._directory = directory
        self._clock = clock
        self._on_change = on_change
        self.by_resource = {resource: DevicePlugin(resource) for resource in checkpointed_resources}

    def capacity_and_allocatable(self) -> tuple[dict[str, int], dict[str, int]]:
        """Returns the node's capacity and allocatable device counts, each as a map by extended resource name.

        The resource of a removed device plugin stays in both maps with a count of 0.
        """
        cutoff = self._clock.monotonic() - PLUGIN_GRACE_SECONDS
        present = {
            name: plugin
            for name, plugin in self.by_resource.items()
            if plugin.disconnected_at is None or plugin.disconnected_at > cutoff
        }
        capacity = {name: len(present[name].devices) if name in present else 0 for name in self.by_resource}
        return capacity, {name: len(plugin.healthy) for name, plugin in self.by_resource.items()}

    async def run(self) -> None:
        """Serves device plugin registration until cancelled. Running plugins re-register when they see the
        new socket.
        """
        try:
            await serve_kubelet_socket(self._directory, RpcService(_REGISTRATION, self))
        finally:
            for task in [plugin.task for plugin in self.by_resource.values() if plugin.task is not None]:
                task.cancel()

    async def register(self, request: api.RegisterRequest, _: CallContext) -> api.Empty:
        socket = str(self._directory / request.endpoint.lstrip("/"))
        if error_message := await self.register_plugin(request.resource_name, [request.version], socket):
            raise RpcError(Code.UNKNOWN, error_message)
        return api.Empty()

    async def register_plugin(self, name: str, versions: Collection[str], socket: str) -> str:
        """Registers a device plugin. Returns a validation error, or "" on success. Raises RpcError."""
        if VERSION not in versions:
            return f"requested API version {', '.join(versions)!r} is not supported, only {VERSION}"
        if not is_extended_resource(name):
            return f"the ResourceName {name!r} is invalid: it has to be like example.com/gpu"
        channel = GrpcioChannel(f"unix://{socket}")
        plugin = DevicePlugin(name, channel, disconnected_at=self._clock.monotonic())
        try:
            plugin.options = await channel.unary(SERVICE, "GetDevicePluginOptions", api.Empty(), timeout=TIMEOUT)
        except RpcError as error:
            await channel.close()
            raise RpcError(Code.UNKNOWN, f"failed to get device plugin options: {error.go_message}") from error
        previous = self.by_resource.get(name, plugin)  # it may have registered twice meanwhile
        plugin.devices = previous.devices
        if previous.task is not None:
            previous.task.cancel()
        self.by_resource[name] = plugin
        plugin.task = spawn(self._list_and_watch(plugin, channel), f"devices of {name}")
        return ""

    async def _list_and_watch(self, plugin: DevicePlugin, channel: GrpcioChannel) -> None:
        """Tracks a plugin's devices until it disconnects or registers again."""
        log.info("the device plugin of %s is registered", plugin.resource)
        try:
            async for response in channel.stream(SERVICE, "ListAndWatch", api.Empty()):
                devices = {device.ID: device for device in response.devices}
                if plugin.disconnected_at is not None or devices != plugin.devices:
                    plugin.devices = devices
                    plugin.disconnected_at = None
                    await self._on_change(plugin.resource)
        except RpcError as error:
            log.info("the device plugin of %s disconnected: %s", plugin.resource, error)
        finally:
            plugin.disconnected_at = self._clock.monotonic()
            await channel.close()
        await self._on_change(plugin.resource)
