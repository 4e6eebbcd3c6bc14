"""A small CSI driver: each volume is a directory, or for `volumeMode: Block` a file behind a loop device, which is
bind-mounted where the kubelet wants it.

As a program (root): `python -m tests.support.csi_driver KUBELET_ROOT` registers `folder.example.com` there,
until it is killed.
"""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path
from typing import Any, Protocol

from component_base.http2.server import GrpcServer
from component_base.rpc import CallContext, Code, RpcError, RpcService
from skiff_pb.csi import csi_pb2 as csi
from skiff_pb.csi import registration_pb2 as registration

NAME = "folder.example.com"
#: The size of block volumes, in bytes.
SIZE = 1 << 20
_CAN = csi.NodeServiceCapability.RPC


class Mounter(Protocol):
    """The kubelet's module `mounts`."""

    def bind(self, source: str, target: str) -> None: ...
    def unmount(self, target: str) -> None: ...
    def mount_points(self, below: Path) -> list[str]: ...


class Devices(Protocol):
    def attach(self, file: Path) -> str:
        """Returns the path of the device that has the file's content; the same one when asked again."""
        ...

    def detach(self, file: Path) -> None: ...


class LoopDevices:
    def attach(self, file: Path) -> str:
        return self._find(file) or _output("losetup", "--find", "--show", str(file))

    def detach(self, file: Path) -> None:
        if device := self._find(file):
            _output("losetup", "--detach", device)

    def _find(self, file: Path) -> str:
        return _output("losetup", "--noheadings", "--output", "NAME", "--associated", str(file))


def _output(*command: str) -> str:
    return subprocess.run(command, capture_output=True, check=True, text=True, timeout=30).stdout.strip()


class DirectoryDriver:
    """The services Node and Registration. Calls named in `fail` are rejected, those in `hang` never answered; `calls`
    records the requests.
    """

    def __init__(
        self,
        root: Path,
        mounter: Mounter,
        endpoint: str,
        *capabilities: int,
        kind: str = "CSIPlugin",
        devices: Devices | None = None,
    ) -> None:
        self.root = root
        self.mounter = mounter
        self.devices = devices or LoopDevices()
        self.endpoint = endpoint
        self.kind = kind
        self.capabilities = capabilities
        self.calls: list[Any] = []
        self.fail: dict[str, Code] = {}
        self.hang: set[str] = set()
        self.registered: registration.RegistrationStatus | None = None
        self.topology: dict[str, str] = {}
        #: How many volumes the node can have.
        self.most = 5

    @property
    def names(self) -> list[str]:
        """The calls that change something."""
        return [type(call).__name__.removeprefix("Node").removesuffix("VolumeRequest") for call in self.calls]

    async def _note(self, request: Any) -> None:
        self.calls.append(request)
        if self.names[-1] in self.hang:
            await asyncio.Event().wait()
        if code := self.fail.get(self.names[-1]):
            raise RpcError(code, "as the test wants it")

    async def get_info(self, request: Any, context: CallContext) -> registration.PluginInfo:
        return registration.PluginInfo(
            type=self.kind, name=NAME, endpoint=self.endpoint, supported_versions=["0.3.0", "v1.0.0"]
        )

    async def notify_registration_status(
        self, request: registration.RegistrationStatus, context: CallContext
    ) -> registration.Empty:
        self.registered = request
        return registration.Empty()

    async def node_get_info(self, request: Any, context: CallContext) -> csi.NodeGetInfoResponse:
        where = csi.Topology(segments=self.topology) if self.topology else None
        return csi.NodeGetInfoResponse(node_id="disk-7", max_volumes_per_node=self.most, accessible_topology=where)

    async def node_get_capabilities(self, request: Any, context: CallContext) -> csi.NodeGetCapabilitiesResponse:
        listed = [csi.NodeServiceCapability(rpc=_CAN(type=kind)) for kind in self.capabilities]  # type: ignore[arg-type]
        return csi.NodeGetCapabilitiesResponse(capabilities=listed)

    async def node_stage_volume(self, request: Any, context: CallContext) -> csi.Empty:
        await self._note(request)
        if not request.volume_capability.HasField("block"):
            self._bind(self.root / request.volume_id, request.staging_target_path)
        return csi.Empty()

    async def node_publish_volume(self, request: Any, context: CallContext) -> csi.Empty:
        await self._note(request)
        if request.volume_capability.HasField("block"):
            self._bind_device(request.volume_id, request.target_path)
        else:
            self._bind(Path(request.staging_target_path or self.root / request.volume_id), request.target_path)
        return csi.Empty()

    async def node_get_volume_stats(self, request: Any, context: CallContext) -> csi.NodeGetVolumeStatsResponse:
        await self._note(request)
        size = csi.VolumeUsage(unit=csi.VolumeUsage.BYTES, total=100, used=60, available=40)
        files = csi.VolumeUsage(unit=csi.VolumeUsage.INODES, total=10, used=3, available=7)
        return csi.NodeGetVolumeStatsResponse(usage=[size, files])

    async def node_expand_volume(self, request: Any, context: CallContext) -> csi.NodeExpandVolumeResponse:
        await self._note(request)
        return csi.NodeExpandVolumeResponse(capacity_bytes=request.capacity_range.required_bytes)

    async def node_unpublish_volume(self, request: Any, context: CallContext) -> csi.Empty:
        await self._note(request)
        self._release(request.target_path)
        return csi.Empty()

    async def node_unstage_volume(self, request: Any, context: CallContext) -> csi.Empty:
        await self._note(request)
        self._release(request.staging_target_path)
        if self._image(request.volume_id).exists():
            self.devices.detach(self._image(request.volume_id))
        return csi.Empty()

    def _image(self, volume: str) -> Path:
        return self.root / f"{volume}.img"

    def _bind_device(self, volume: str, target: str) -> None:
        if not self._image(volume).exists():
            self.root.mkdir(parents=True, exist_ok=True)
            self._image(volume).write_bytes(bytes(SIZE))
        Path(target).touch()
        if target not in self.mounter.mount_points(Path(target)):
            self.mounter.bind(self.devices.attach(self._image(volume)), target)

    def _bind(self, source: Path, target: str) -> None:
        source.mkdir(parents=True, exist_ok=True)
        Path(target).mkdir(exist_ok=True)
        if target not in self.mounter.mount_points(Path(target)):
            self.mounter.bind(str(source), target)

    def _release(self, target: str) -> None:
        if target in self.mounter.mount_points(Path(target)):
            self.mounter.unmount(target)
        if Path(target).is_dir():
            Path(target).rmdir()
        Path(target).unlink(missing_ok=True)


async def serve(driver: DirectoryDriver, registration_socket: Path) -> list[GrpcServer]:
    """Registers after the service Node runs, as the sidecar does."""
    hosts = []
    for address, package, name in (
        (driver.endpoint, csi, "Node"),
        (str(registration_socket), registration, "Registration"),
    ):
        host = GrpcServer([RpcService(package.DESCRIPTOR.services_by_name[name], driver)])
        host.add_listener(f"unix://{address}")
        await host.start()
        hosts.append(host)
    return hosts


async def main(kubelet: Path) -> None:
    from kubelet.volumes import mounts

    home = kubelet / "plugins" / NAME
    home.mkdir(parents=True, exist_ok=True)
    driver = DirectoryDriver(home / "volumes", mounts, str(home / "csi.sock"), _CAN.STAGE_UNSTAGE_VOLUME)
    await serve(driver, kubelet / "plugins_registry" / f"{NAME}-reg.sock")
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1])))
