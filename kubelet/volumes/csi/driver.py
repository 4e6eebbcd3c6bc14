"""CSI volume sources, and the client for a CSI driver's Node service."""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from apimachinery import Obj
from component_base.grpcio.channel import GrpcioChannel
from component_base.rpc import Code, RpcError
from kubelet.pod import Pod, Volume
from kubelet.volumes.projected_files import VolumeError
from skiff_pb.csi import csi_pb2 as csi

_SERVICES = {name: service for service in csi.DESCRIPTOR.services_by_name.values() for name in service.methods_by_name}
#: Node service capabilities. With VOLUME_MOUNT_GROUP, the driver applies a pod's fsGroup itself.
NODE_CAPABILITY = csi.NodeServiceCapability.RPC
#: The call timeout in seconds, as upstream: mounting may need to format a disk.
TIMEOUT = 120.0

_Mode = csi.VolumeCapability.AccessMode
#: CSI access modes for drivers without and with the SINGLE_NODE_MULTI_WRITER capability.
_MODES = {
    "ReadWriteOnce": (_Mode.SINGLE_NODE_WRITER, _Mode.SINGLE_NODE_MULTI_WRITER),
    "ReadWriteOncePod": (_Mode.SINGLE_NODE_WRITER, _Mode.SINGLE_NODE_SINGLE_WRITER),
    "ReadOnlyMany": (_Mode.MULTI_NODE_READER_ONLY,) * 2,
    "ReadWriteMany": (_Mode.MULTI_NODE_MULTI_WRITER,) * 2,
}


#: After these errors the driver may have finished the call, or still be at work. After all others it has done nothing.
_UNCERTAIN_CODES = {Code.CANCELLED, Code.DEADLINE_EXCEEDED, Code.UNAVAILABLE, Code.RESOURCE_EXHAUSTED, Code.ABORTED}


#: (namespace, name).
SecretName = tuple[str, str]


@dataclass(frozen=True, slots=True)
class CsiVolumeSource:
    driver: str
    handle: str
    #: The name of the PersistentVolume, or of the pod's own volume.
    name: str
    attributes: Mapping[str, str] = field(default_factory=dict)
    fs_type: str = ""
    read_only: bool = False
    access_modes: tuple[str, ...] = ()
    mount_options: tuple[str, ...] = ()
    stage_secret: SecretName | None = None
    publish_secret: SecretName | None = None
    expand_secret: SecretName | None = None
    is_block: bool = False
    #: The volume is defined in the pod, and is made and removed with it.
    is_ephemeral: bool = False


def source_from_pv(name: str, spec: Obj, read_only: bool) -> CsiVolumeSource:
    """Builds a CsiSource from the spec of a PersistentVolume with a `csi` source."""
    source = spec["csi"]
    return CsiVolumeSource(
        driver=source["driver"],
        handle=source["volumeHandle"],
        name=name,
        attributes=source.get("volumeAttributes") or {},
        fs_type=source.get("fsType") or "",
        read_only=read_only or bool(source.get("readOnly")),
        access_modes=tuple(spec.get("accessModes") or ()),
        mount_options=tuple(spec.get("mountOptions") or ()),
        stage_secret=_secret_name(source.get("nodeStageSecretRef")),
        publish_secret=_secret_name(source.get("nodePublishSecretRef")),
        expand_secret=_secret_name(source.get("nodeExpandSecretRef")),
        is_block=spec.get("volumeMode") == "Block",
    )


def source_from_inline_volume(pod: Pod, volume: Volume) -> CsiVolumeSource:
    digest = hashlib.sha256(f"{pod.uid}{volume.name}".encode()).hexdigest()
    source: Obj = {**(volume.csi or {}), "volumeHandle": f"csi-{digest}"}
    if secret := source.get("nodePublishSecretRef"):
        source["nodePublishSecretRef"] = {**secret, "namespace": pod.metadata.namespace}
    csi_source = source_from_pv(volume.name, {"csi": source, "accessModes": ["ReadWriteOnce"]}, read_only=False)
    return replace(csi_source, is_ephemeral=True)


def _secret_name(reference: Obj | None) -> SecretName | None:
    return (reference.get("namespace") or "", reference["name"]) if reference else None


class CsiCallError(VolumeError):
    """A CSI call failed. Carries the driver's message and gRPC code."""

    def __init__(self, message: str, code: Code) -> None:
        super().__init__(message)
        self.code = code

    @property
    def is_final(self) -> bool:
        """Whether the operation has definitely failed, rather than possibly finished or still running."""
        return self.code not in _UNCERTAIN_CODES


class CsiNodeClient:
    def __init__(self, name: str, socket: str) -> None:
        self.name = name
        self.socket = socket
        self._channel = GrpcioChannel(f"unix://{socket}")
        self._capabilities: frozenset[int] | None = None

    async def call(self, method: str, request: Any, timeout: float = 0.0) -> Any:
        """Calls a method of one of the driver's CSI services. Raises `CsiCallError`."""
        try:
            return await self._channel.unary(_SERVICES[method], method, request, timeout=timeout or TIMEOUT)
        except RpcError as error:
            raise CsiCallError(error.go_message, error.code) from error

    async def node_get_info(self) -> csi.NodeGetInfoResponse:
        return await self.call("NodeGetInfo", csi.Empty())

    async def has_capability(self, capability: int) -> bool:
        """Returns whether the driver has a NodeServiceCapability, a value of `NODE_CAPABILITY`."""
        if self._capabilities is None:
            response = await self.call("NodeGetCapabilities", csi.Empty())
            self._capabilities = frozenset(entry.rpc.type for entry in response.capabilities)
        return capability in self._capabilities

    async def volume_capability(self, source: CsiVolumeSource, fs_group: int | None) -> csi.VolumeCapability:
        """Builds the CSI VolumeCapability for a volume and a pod's fsGroup."""
        supports_multi_writer = await self.has_capability(NODE_CAPABILITY.SINGLE_NODE_MULTI_WRITER)
        mode = _MODES.get(next(iter(source.access_modes), "ReadWriteOnce"), (_Mode.UNKNOWN,) * 2)[supports_multi_writer]
        result = csi.VolumeCapability(access_mode=_Mode(mode=mode))
        if source.is_block:
            result.block.SetInParent()
            return result
        result.mount.fs_type = source.fs_type
        result.mount.mount_flags.extend(source.mount_options)
        if fs_group is not None and await self.has_capability(NODE_CAPABILITY.VOLUME_MOUNT_GROUP):
            result.mount.volume_mount_group = str(fs_group)
        return result

    async def close(self) -> None:
        await self._channel.close()
