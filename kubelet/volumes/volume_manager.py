"""A pod's volumes on this node: creates them before its containers start, updates them while it runs, and removes them
at its end.

Everything is in <root>/pods/<uid>, so removal needs no other information, also after a restart of the kubelet: all
mounts below the directory are unmounted, then the directory is removed, never through a mount.

A volume's filesystem may stop responding. Calls that touch one go through `component_base.isolated_io`: checks with the
path as their key, changes with the pod's uid. Refreshing a running pod's tokens and ConfigMaps touches no other volume.
"""

import asyncio
import os
import stat
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Protocol

from msgspec import structs

from apimachinery.errors import StatusError
from component_base.clock import SystemClock
from component_base.isolated_io import isolated, probe
from component_base.safe_paths import is_mount_point, remove_tree
from kubeclient.failures import failures
from kubelet import metrics
from kubelet.api import Api
from kubelet.config_object_cache import ConfigObjectCache
from kubelet.containers.config_inputs import ConfigError, NodeProperties, is_recursive_read_only
from kubelet.containers.env import MAX_BYTES, expand
from kubelet.containers.quantities import whole
from kubelet.containers.resources import pod_cgroup
from kubelet.pod import Container, EmptyDir, HostPath, Pod, Volume
from kubelet.volumes.atomic_writer import File, write_atomically
from kubelet.volumes.csi.mounting import CsiMounter
from kubelet.volumes.disks import VolumeMounter
from kubelet.volumes.mounts import Mounts, bind_subpath, link_block_device, read_file, unlink_block_devices, unmount_all
from kubelet.volumes.ownership import apply_fs_group
from kubelet.volumes.payload import VolumeError, VolumePendingError, is_payload_volume, named_objects, volume_payload
from kubelet.volumes.persistent_volumes import (
    HOST_PATH,
    ClaimedVolume,
    check_host_path,
    is_claimed,
    mount_claimed_volumes,
)
from kubelet.volumes.projected_credentials import ProjectedCredentials
from kubelet.volumes.standard import StandardVolumes
from skiff_pb.cri import runtime_pb2 as cri

#: The default root directory of upstream's kubelet.
UPSTREAM_ROOT = Path("/var/lib/kubelet")
SUBPATHS = "volume-subpaths"
_PROPAGATION = {"HostToContainer": cri.PROPAGATION_HOST_TO_CONTAINER, "Bidirectional": cri.PROPAGATION_BIDIRECTIONAL}


class Mounter(Mounts, Protocol):
    def tmpfs(self, target: str, size: int | None = None) -> None: ...
    def huge_pages(self, target: str, page: int, size: int | None = None) -> None: ...


class VolumeManager:
    """Sets up, refreshes and tears down the volumes of this node's pods."""

    def __init__(
        self,
        root: Path,
        api: Api,
        objects: ConfigObjectCache,
        grants: ProjectedCredentials,
        node: Callable[[], NodeProperties],
        mounter: Mounter,
        csi: CsiMounter,
        standard: StandardVolumes | None = None,
    ) -> None:
        self._root, self._api, self._objects, self._grants = root, api, objects, grants
        self._node, self._mounter, self._csi = node, mounter, csi
        self._disks = VolumeMounter(root, mounter)
        self._standard = standard
        self._paths: dict[str, dict[str, str]] = {}
        self._claimed: dict[str, dict[str, ClaimedVolume]] = {}
        #: Set after a pod's PVC, CSI or NFS volumes have been mounted.
        self.news = asyncio.Event()

    def pod_dir(self, uid: str) -> Path:
        return self._root / "pods" / uid

    def prepared(self, uid: str) -> Mapping[str, str]:
        """Returns the paths of the pod's volumes that are set up, by their names."""
        return self._paths.get(uid, {})

    def claimed(self, uid: str) -> Mapping[str, ClaimedVolume]:
        """Returns a pod's resolved PVC, CSI and NFS volumes, by volume name."""
        return self._claimed.get(uid, {})

    async def set_up(self, pod: Pod, pod_ips: tuple[str, ...]) -> None:
        """Mounts a pod's volumes and refreshes their contents.

        Raises VolumeError, but updates the other volumes first: tokens must not expire because a ConfigMap is missing.
        """
        used, errors = pod.used_volumes(), list[VolumeError]()
        try:
            objects = await self._objects.acquire(pod.uid, named_objects(pod))
        except TimeoutError as error:
            raise VolumeError("timed out waiting for the pod's ConfigMaps and Secrets") from error
        try:
            await self._find_claimed(pod, used)
        except VolumeError as error:
            errors.append(error)
        payloads: dict[str, dict[str, File]] = {}
        for v in filter(is_payload_volume, used):
            try:
                payloads[v.name] = volume_payload(
                    pod, v, objects=objects, granted=await self._grants.of(pod, v), node=self._node(), pod_ips=pod_ips
                )
            except (StatusError, TimeoutError, VolumeError) as error:
                errors.append(_setup_error(v.name, error))
        for volume in used:
            if volume.hostPath is not None and volume.name not in self.prepared(pod.uid):
                source = self._host_path(volume.hostPath)
                try:
                    await probe(source.path, check_host_path, source)
                except (OSError, ValueError, VolumeError) as error:
                    errors.append(_setup_error(volume.name, error))
        paths = await isolated(pod.uid, self._write, pod, payloads, errors)
        if errors:
            raise errors[0]
        self._paths[pod.uid] = paths

    async def verify(self, pod: Pod, container: Container) -> None:
        """Checks a container's volumes before each of its starts. Raises ConfigError.

        The runtime would create a missing directory, and the container would run without its data.
        """
        names = {mount.name for mount in container.volumeMounts or ()} & self.prepared(pod.uid).keys()
        for volume in pod.used_volumes():
            if volume.name in names:
                try:
                    await self._verify(volume, self.claimed(pod.uid).get(volume.name))
                except (OSError, ValueError, VolumeError) as error:
                    raise ConfigError(f'volume "{volume.name}" is not available: {error}') from error

    async def _verify(self, volume: Volume, claimed: ClaimedVolume | None) -> None:
        source = claimed.host_path if claimed else None
        if volume.hostPath:
            source = self._host_path(volume.hostPath)
        if source is not None:
            await probe(source.path, os.path.exists, source.path)  # without a type, nothing else would notice a hang
            await probe(source.path, check_host_path, source)
        elif claimed is not None:
            if await self._has_lost_mount(claimed):
                raise VolumeError(f"{claimed.path} is no longer mounted")
            await probe(claimed.path, os.stat, claimed.path)

    async def _has_lost_mount(self, claimed: ClaimedVolume) -> bool:
        return claimed.is_kubelet_mount and not await self._disks.is_mounted(claimed.path)

    def _host_path(self, source: HostPath) -> HostPath:
        """Maps upstream's socket directories to this kubelet's root: device plugins and exporters hard-code them."""
        path = Path(source.path)
        if any(path.is_relative_to(UPSTREAM_ROOT / name) for name in ("device-plugins", "pod-resources")):
            return structs.replace(source, path=str(self._root / path.relative_to(UPSTREAM_ROOT)))
        return source

    def _write(self, pod: Pod, payloads: Mapping[str, dict[str, File]], errors: list[VolumeError]) -> dict[str, str]:
        """Returns the volumes' paths by name, and adds to `errors`. Blocks."""
        now, paths = SystemClock().monotonic, dict[str, str]()
        for volume in pod.used_volumes():
            # Files are written in any case: the pod may have been running since before this kubelet's start.
            if errors and volume.name not in payloads and volume.name not in self.prepared(pod.uid):
                continue
            if volume.image is not None:
                continue  # the runtime mounts it for each container separately
            began, status = now(), "fail-unknown"
            try:
                paths[volume.name] = self._prepare(pod, volume)
                if volume.name in payloads:
                    group = pod.spec.securityContext.fsGroup
                    write_atomically(directory := Path(paths[volume.name]), payloads[volume.name], fs_group=group)
                    _make_mount_points(pod, volume.name, directory)
                status = "success"
            except (OSError, ValueError, VolumeError) as error:
                errors.append(_setup_error(volume.name, error))
            finally:
                plugin = plugin_name(volume, self.claimed(pod.uid).get(volume.name))
                metrics.VOLUME_SECONDS.observe(now() - began, plugin, "volume_mount", status, "false")
        return paths

    async def _find_claimed(self, pod: Pod, used: Sequence[Volume]) -> None:
        """Mounts PVC, CSI and NFS volumes; again only for a CSI republish, a lost mount or an ephemeral container."""
        claims = {volume.name for volume in used if is_claimed(pod, volume)}
        intact = {name for name, one in self.claimed(pod.uid).items() if not await self._has_lost_mount(one)}
        if pod.uid not in self._claimed or self._csi.is_due(pod.uid) or claims - intact:
            try:
                self._claimed[pod.uid] = await mount_claimed_volumes(
                    self._api, pod, self._node(), self._csi, self._disks, self._standard
                )
                if self._claimed[pod.uid]:
                    self.news.set()
            except failures() as error:  # also without an apiserver: containers can restart with what is mounted
                raise VolumeError(str(error)) from error

    def _prepare(self, pod: Pod, volume: Volume) -> str:
        security = pod.spec.securityContext
        group = security.fsGroup
        # The containers' directory tells whether the pod has started, also after a restart of the kubelet.
        begins = pod.uid not in self._paths and not (self.pod_dir(pod.uid) / "containers").exists()
        if volume.hostPath is not None:
            return self._host_path(volume.hostPath).path
        if claimed := self.claimed(pod.uid).get(volume.name):
            if claimed.device_of:
                link_block_device(self._root, pod.uid, claimed.plugin, claimed.device_of, claimed.path)
            # Only before the pod starts, since its containers may change owners, and not while others use the volume.
            if claimed.managed and begins and not self._is_shared(pod.uid, claimed):
                careful = security.fsGroupChangePolicy == "OnRootMismatch"
                apply_fs_group(Path(claimed.path), group, only_if_root_differs=careful)
            return claimed.path
        kind, medium = _storage(volume)
        if kind == "unknown":
            raise VolumeError("no volume plugin of this node supports the volume")
        own = volume.emptyDir or EmptyDir()
        medium, size = own.medium or medium, whole(own.sizeLimit or 0)
        path = self.pod_dir(pod.uid) / "volumes" / f"kubernetes.io~{kind}" / volume.name
        if kind == "empty-dir" and volume.name in self.prepared(pod.uid) and is_mount_point(path):
            return str(path)  # a container may have mounted a network filesystem here
        fresh = begins or not path.exists()
        path.mkdir(parents=True, exist_ok=True)
        if medium and str(path) not in self._mounter.mount_points(path):
            fresh = True  # also after a reboot, when only the directory is left
            if medium.startswith("HugePages"):
                self._mounter.huge_pages(str(path), _page_size(pod, medium), size)
            else:
                # It counts as the pod's memory, so it cannot become larger than that.
                node = self._node()
                most = whole(node.allocatable.get("memory", node.memory_bytes))
                self._mounter.tmpfs(str(path), min(one for one in (most, pod_cgroup(pod).memory, size) if one))
        if kind == "empty-dir":
            if fresh:
                # Like upstream, leaves the sticky bit that the kernel gives to filesystems in memory.
                path.chmod(stat.S_IMODE(path.stat().st_mode) | 0o777)
                apply_fs_group(path, group)
        elif group is not None:
            os.chown(path, -1, group)
        return str(path)

    def _is_shared(self, uid: str, claimed: ClaimedVolume) -> bool:
        """Whether other pods use the same files, through mounts of their own or as a hostPath."""
        source = claimed.disk or claimed.directory or claimed.path
        return any(source in self._sources(other) for other in list(self._paths) if other != uid)

    def _sources(self, uid: str) -> set[str]:
        return {*self.prepared(uid).values(), *(one.disk or one.directory for one in self.claimed(uid).values())}

    def local(self) -> dict[str, ClaimedVolume]:
        """Returns the `local` PersistentVolumes into which pods write here, by name."""
        found = [one for volumes in self._claimed.values() for one in volumes.values()]
        return {one.local: one for one in found if one.local and not one.read_only}

    def in_use(self, path: str) -> bool:
        """Returns whether a pod on this node uses the volume at `path`. Safe to call from other threads."""
        return any(path in self._sources(uid) for uid in [*self._paths, *self._claimed])

    def env_files(self, pod: Pod, container: Container) -> dict[tuple[str, str], bytes | None]:
        """Returns the files that the container's variables refer to, by volume and path. Blocks. Raises ConfigError."""
        found: dict[tuple[str, str], bytes | None] = {}
        for variable in container.env or ():
            ref = variable.valueFrom.fileKeyRef if variable.valueFrom is not None else None
            if ref is None:
                continue
            root = self.prepared(pod.uid).get(ref.volumeName)
            if root is None:
                raise ConfigError(f'cannot find the volume "{ref.volumeName}" referenced by FileKeyRef')
            try:
                found[ref.volumeName, ref.path] = read_file(Path(root), ref.path, MAX_BYTES)
            except (OSError, ValueError, VolumeError) as error:
                raise ConfigError(f"couldn't parse env file of volume {ref.volumeName!r}: {error}") from error
        return found

    def mounts(
        self,
        pod: Pod,
        container: Container,
        environment: Mapping[str, str],
        images: Mapping[str, str],
        recursive_read_only: bool = False,
    ) -> list[cri.Mount]:
        """Returns a container's CRI mounts. Blocks to bind-mount subPaths.

        `images` holds image IDs by volume name. `recursive_read_only` says whether the runtime supports that.
        """
        out: list[cri.Mount] = []
        paths = self.prepared(pod.uid)
        fixed = {volume.name for volume in pod.spec.volumes or () if is_payload_volume(volume)}
        fixed |= {name for name, claimed in self.claimed(pod.uid).items() if claimed.read_only}
        for index, wanted in enumerate(container.volumeMounts or ()):
            try:
                sub_path = expand(wanted.subPathExpr, environment, strict=True) or wanted.subPath
            except KeyError as error:
                raise ConfigError(f"missing value for {error.args[0]!r} in subPathExpr") from error
            mount = cri.Mount(
                container_path=wanted.mountPath if wanted.mountPath.startswith("/") else f"/{wanted.mountPath}",
                propagation=_PROPAGATION.get(wanted.mountPropagation or "", cri.PROPAGATION_PRIVATE),
                recursive_read_only=is_recursive_read_only(wanted, recursive_read_only),
            )
            out.append(mount)
            if image := images.get(wanted.name):
                mount.image.image, mount.image_sub_path, mount.readonly = image, sub_path, True
                continue
            source = paths.get(wanted.name)
            if source is None:
                raise ConfigError(f'volume "{wanted.name}" is not mounted')
            if sub_path:
                target = self.pod_dir(pod.uid) / SUBPATHS / wanted.name / container.name / str(index)
                try:
                    bind_subpath(Path(source), sub_path, target, wanted.mountPropagation == "Bidirectional")
                except (OSError, ValueError, VolumeError) as error:
                    where = f'volumeMount "{wanted.name}" of container "{container.name}"'
                    raise ConfigError(f"failed to prepare subPath for {where}: {error}") from error
                source = str(target)
            mount.host_path, mount.readonly = source, wanted.readOnly or wanted.name in fixed
        return out

    def devices(self, pod: Pod, container: Container) -> list[cri.Device]:
        """Returns the container's volumeDevices."""
        pairs = [(wanted, self.claimed(pod.uid)[wanted.name]) for wanted in container.volumeDevices or ()]
        return [
            cri.Device(
                container_path=wanted.devicePath, host_path=disk.path, permissions="r" if disk.read_only else "mrw"
            )
            for wanted, disk in pairs
        ]

    def renew_at(self, uid: str) -> float:
        """Returns when a pod's volumes next need a credential renewal or CSI republish; infinity if never."""
        return min(self._grants.renew_at(uid), self._csi.renew_at(uid))

    async def tear_down(self, uid: str) -> None:
        self._objects.release(uid)
        self._grants.forget(uid)
        self._paths.pop(uid, None)
        self._claimed.pop(uid, None)
        # First: a driver must not disconnect a disk of which a part is still mounted.
        await isolated(uid, unmount_all, self._mounter, self.pod_dir(uid) / SUBPATHS)
        await self._csi.take_back(uid)
        await isolated(uid, self._remove, uid)

    def _remove(self, uid: str) -> None:
        unmount_all(self._mounter, self.pod_dir(uid))
        unlink_block_devices(self._root, uid)
        remove_tree(self.pod_dir(uid))

    def present(self) -> list[str]:
        """Returns the uids of pods that have a directory here."""
        directory = self._root / "pods"
        return [entry.name for entry in directory.iterdir()] if directory.is_dir() else []


def _make_mount_points(pod: Pod, name: str, folder: Path) -> None:
    """Creates mount points for nested mounts in a read-only volume, where the runtime cannot create them."""
    for container in pod.all_containers():
        mounts = container.volumeMounts or ()
        places = [(one.name, Path(os.path.normpath("/" + one.mountPath.lstrip("/")))) for one in mounts]
        for outer in (place for volume, place in places if volume == name):
            for _, place in places:
                if place.is_relative_to(outer) and not (inner := folder / place.relative_to(outer)).exists():
                    inner.mkdir(parents=True)


def _setup_error(name: str, error: Exception) -> VolumeError:
    kind = VolumePendingError if isinstance(error, VolumePendingError) else VolumeError
    return kind(f'MountVolume.SetUp failed for volume "{name}" : {error}')


def plugin_name(volume: Volume, claimed: ClaimedVolume | None) -> str:
    """Returns upstream's volume plugin name, for metrics."""
    if claimed is not None:
        return claimed.plugin
    if volume.image is not None:
        return "kubernetes.io/image"
    return HOST_PATH if volume.hostPath is not None else f"kubernetes.io/{_storage(volume)[0]}"


#: The volume types that the kubelet creates itself: upstream's plugin name, and the medium ("" for disk).
_MADE = {
    "emptyDir": ("empty-dir", ""),
    "configMap": ("configmap", ""),
    "secret": ("secret", "Memory"),
    "projected": ("projected", "Memory"),
    "downwardAPI": ("downward-api", "Memory"),
}


def _storage(volume: Volume) -> tuple[str, str]:
    return next((made for field, made in _MADE.items() if getattr(volume, field) is not None), ("unknown", ""))


def _page_size(pod: Pod, medium: str) -> int:
    """Returns the page size in bytes for a `medium` such as HugePages or HugePages-2Mi.

    Raises VolumeError if the pod does not request such pages.
    """
    resources = [container.resources for container in pod.members]
    if pod.spec.resources is not None:
        resources.append(pod.spec.resources)
    names = {name for one in resources for name in one.requests or () if name.startswith("hugepages-")}
    sizes = {whole(name.removeprefix("hugepages-")) for name in names}
    if medium != "HugePages":
        sizes &= {whole(medium.removeprefix("HugePages-"))}
    if len(sizes) > 1:
        raise VolumeError(f"medium: {medium} can't be used if container requests multiple huge page sizes")
    if not sizes:
        raise VolumeError(f"medium {medium}: the pod requests no huge pages")
    return sizes.pop()
