"""Namespaces and pause containers of sandboxes, on containerd.

Most pods have no pause container: their namespaces are pinned to files, which costs a fraction of one. The kernel keeps
a namespace as long as a process is in it or a file is mounted from it. Only a shared process namespace ends with its
first process, so pods with `shareProcessNamespace` need the pause container.
"""

import asyncio
import os
import signal
from collections.abc import Mapping

from component_base.rpc import Code, RpcError, ignore_missing
from cri_shim import linux_syscalls, records
from cri_shim.containerd.containerd_records import ContainerdRecords, kubernetes_labels
from cri_shim.containerd.image_mounts import idmapped_layers, volatile_mounts
from cri_shim.containerd_client import GC_ROOT_LABELS, ContainerdClient
from cri_shim.images.builtin_images import pause_image
from cri_shim.images.image_catalog import ImageCatalog, ImageInfo
from cri_shim.images.image_load import ImageLoader
from cri_shim.oci.oci_security import user_namespace_mappings
from cri_shim.oci.oci_spec import sandbox_spec, sandbox_sysctls
from cri_shim.records import SandboxRecord
from cri_shim.settings import DEFAULT_PAUSE_IMAGE, ShimSettings
from cri_shim.shim_context import ShimContext
from skiff_pb.cri import runtime_pb2 as cri

KILL_TIMEOUT = 30.0

#: The sysctls that belong to the IPC namespace, besides fs.mqueue.*.
_IPC_SYSCTLS = frozenset(
    {
        "kernel.msgmax",
        "kernel.msgmnb",
        "kernel.msgmni",
        "kernel.sem",
        "kernel.shmall",
        "kernel.shmmax",
        "kernel.shmmni",
        "kernel.shm_rmid_forced",
    }
)


def namespaces_to_pin(config: cri.PodSandboxConfig) -> tuple[str, ...]:
    """Returns the namespaces to create and pin for a pod, named as in /proc/PID/ns; empty if it needs a pause
    container.
    """
    options = config.linux.security_context.namespace_options
    if options.pid == cri.POD:
        return ()
    kinds = () if options.network == cri.NODE else ("net", "uts")
    kinds = kinds if options.ipc == cri.NODE else (*kinds, "ipc")
    return (*kinds, "user") if options.userns_options.uids else kinds


def pinned_namespace_paths(settings: ShimSettings, sandbox_id: str, kinds: tuple[str, ...]) -> dict[str, str]:
    state = settings.sandbox_state(sandbox_id)
    return {kind: settings.netns(sandbox_id) if kind == "net" else os.path.join(state, kind) for kind in kinds}


def sysctl_files(sysctls: Mapping[str, str], kinds: tuple[str, ...]) -> dict[str, str]:
    """Maps a pod's sysctls to their files below /proc/sys and the values to write.

    Raises ValueError for a sysctl that would affect the whole host.
    """
    files = {}
    for name, value in sysctls.items():
        # As in sysctl.d(5), the first separator decides: net.ipv4.conf.eth0/1.x is net/ipv4/conf/eth0.1/x.
        swapped = name.translate(str.maketrans("./", "/."))
        dotted, path = (swapped, name) if "/" in name.partition(".")[0] else (name, swapped)
        if {"", ".", ".."} & set(path.split("/")):
            raise ValueError(f"sysctl {name!r} has an invalid name")
        is_namespaced = (
            ("net" in kinds and dotted.startswith("net."))
            or ("ipc" in kinds and (dotted in _IPC_SYSCTLS or dotted.startswith("fs.mqueue.")))
            or ("uts" in kinds and dotted == "kernel.domainname")
        )
        if not is_namespaced:
            raise ValueError(f"sysctl {name!r} is not in a separate kernel namespace")
        files[path] = value
    return files


class ContainerdSandboxes:
    def __init__(
        self,
        shim: ShimContext,
        containerd: ContainerdClient,
        records: ContainerdRecords,
        catalog: ImageCatalog,
        loader: ImageLoader,
    ) -> None:
        self._shim = shim
        self._containerd = containerd
        self._records = records
        self._catalog = catalog
        self._loader = loader

    async def create(self, record: SandboxRecord, config: cri.PodSandboxConfig) -> None:
        shim = self._shim
        record.id = shim.new_id()
        if record.network_list:
            record.netns = shim.settings.netns(record.id)
        kinds = namespaces_to_pin(config)
        options = config.linux.security_context.namespace_options
        user_namespace_mappings(options, shim.traits)  # validate before creating anything
        id_map = "".join(
            f"{mapping.container_id} {mapping.host_id} {mapping.length}\n" for mapping in options.userns_options.uids
        )
        if not kinds:
            image = await self._pause_image()
            userns = pinned_namespace_paths(shim.settings, record.id, ("user",)) if id_map else {}
            spec = sandbox_spec(
                record.id, config, record.netns, shim.traits, shim.read_seccomp_profile, userns.get("user", "")
            )
            labels = {records.KIND_LABEL: "sandbox"}
            await self._containerd.prepare_snapshot(record.id, image.chain_id, GC_ROOT_LABELS | labels)
            await self._containerd.create_container(
                record.id,
                image=shim.settings.pause_image,
                labels=labels | kubernetes_labels(config.labels),
                spec=spec,
                systemd_cgroup=shim.traits.systemd_cgroup,
                runtime_binary=shim.settings.runtime_binary(record.runtime_handler),
            )
            await self._records.save(record)
            if record.netns:
                await linux_syscalls.create_namespaces({"net": record.netns, **userns}, id_map=id_map)
            return
        sysctls = sysctl_files(sandbox_sysctls(config, shim.traits), kinds)
        await self._records.save(record)
        hostname = config.hostname if "uts" in kinds else ""
        await linux_syscalls.create_namespaces(
            pinned_namespace_paths(shim.settings, record.id, kinds), hostname, sysctls, id_map
        )

    async def _pause_image(self) -> ImageInfo:
        settings = self._shim.settings
        image = await self._catalog.find(settings.pause_image)
        if image is None and settings.pause_image == DEFAULT_PAUSE_IMAGE:
            await self._loader.load_built(pause_image(self._shim.traits.architecture))
            image = await self._catalog.find(settings.pause_image)
        if image is None:
            raise RpcError(
                Code.FAILED_PRECONDITION, f"the pause image {settings.pause_image} is not on this node: load it"
            )
        return image

    async def start(self, record: SandboxRecord) -> None:
        if kinds := namespaces_to_pin(record.pod_config()):
            record.pinned = pinned_namespace_paths(self._shim.settings, record.id, kinds)
            return
        mounts = await self._containerd.snapshot_mounts(record.id)
        mounts = await asyncio.to_thread(volatile_mounts, mounts, self._shim.traits)
        user_namespace = record.pod_config().linux.security_context.namespace_options.userns_options
        userns_path = pinned_namespace_paths(self._shim.settings, record.id, ("user",))["user"]
        directory = f"{self._shim.settings.state}/layers/{record.id}"
        with idmapped_layers(user_namespace, userns_path, mounts, directory) as mapped:
            record.pid = await self._containerd.create_task(record.id, mapped)
        await self._containerd.start(record.id)

    async def stop(self, sandbox_id: str) -> None:
        containerd = self._containerd
        if self._is_pinned(sandbox_id) or await containerd.task(sandbox_id) is None:
            return
        await containerd.kill(sandbox_id, signal.SIGKILL, all_processes=True)
        try:
            async with asyncio.timeout(KILL_TIMEOUT):
                await ignore_missing(containerd.wait(sandbox_id))  # also works without events
        except TimeoutError:
            raise RpcError(Code.DEADLINE_EXCEEDED, f"sandbox {sandbox_id} did not exit after SIGKILL") from None
        await containerd.delete_task(sandbox_id)

    async def delete(self, sandbox_id: str) -> None:
        if not self._is_pinned(sandbox_id):
            await self._containerd.delete_container(sandbox_id)
            await self._containerd.remove_snapshot(sandbox_id)
        self._records.remove(sandbox_id)

    def _is_pinned(self, sandbox_id: str) -> bool:
        record = self._shim.store.sandboxes.get(sandbox_id)
        return record is not None and bool(record.pinned)
