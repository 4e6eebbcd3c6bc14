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
from cri_shim.containerd.containerd_records import ContainerdRecords
from cri_shim.containerd.image_mounts import idmapped_layers, volatile_mounts
from cri_shim.containerd_client import GC_ROOT_LABELS, Containerd
from cri_shim.core import ShimContext
from cri_shim.images.built_in import pause_image
from cri_shim.images.image_catalog import ImageCatalog, ImageInfo
from cri_shim.images.image_load import ImageLoader
from cri_shim.oci.oci_security import user_namespace_mappings
from cri_shim.oci.oci_spec import sandbox_spec, sandbox_sysctls
from cri_shim.records import SandboxRecord
from cri_shim.settings import DEFAULT_PAUSE_IMAGE, ShimSettings
from skiff_pb.cri import runtime_pb2 as cri

KILL_WAIT = 30.0

#: The sysctls that belong to the IPC namespace, besides fs.mqueue.*.
_IPC_SETTINGS = frozenset(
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
    found = () if options.network == cri.NODE else ("net", "uts")
    found = found if options.ipc == cri.NODE else (*found, "ipc")
    return (*found, "user") if options.userns_options.uids else found


def pin_paths(settings: ShimSettings, sandbox_id: str, kinds: tuple[str, ...]) -> dict[str, str]:
    state = settings.sandbox_state(sandbox_id)
    return {kind: settings.netns(sandbox_id) if kind == "net" else os.path.join(state, kind) for kind in kinds}


def sysctl_files(sysctls: Mapping[str, str], kinds: tuple[str, ...]) -> dict[str, str]:
    """Returns the files below /proc/sys for a pod's sysctls. Raises ValueError for one that would change the whole
    host.
    """
    found = {}
    for name, value in sysctls.items():
        plain = name.replace("/", ".")
        own = (
            ("net" in kinds and plain.startswith("net."))
            or ("ipc" in kinds and (plain in _IPC_SETTINGS or plain.startswith("fs.mqueue.")))
            or ("uts" in kinds and plain == "kernel.domainname")
        )
        if not own:
            raise ValueError(f"sysctl {name!r} is not in a separate kernel namespace")
        found[plain.replace(".", "/")] = value
    return found


class ContainerdSandboxes:
    def __init__(
        self,
        core: ShimContext,
        containerd: Containerd,
        records: ContainerdRecords,
        catalog: ImageCatalog,
        loader: ImageLoader,
    ) -> None:
        self._core, self._containerd, self._records = core, containerd, records
        self._catalog, self._loader = catalog, loader

    async def create(self, record: SandboxRecord, config: cri.PodSandboxConfig) -> None:
        core = self._core
        record.id = core.new_id()
        if record.network_list:
            record.netns = core.settings.netns(record.id)
        kinds = namespaces_to_pin(config)
        options = config.linux.security_context.namespace_options
        user_namespace_mappings(options, core.traits)  # validate before creating anything
        users = "".join(f"{one.container_id} {one.host_id} {one.length}\n" for one in options.userns_options.uids)
        if not kinds:
            image = await self._pause_image()
            userns = pin_paths(core.settings, record.id, ("user",)) if users else {}
            spec = sandbox_spec(record.id, config, record.netns, core.traits, core.read_profile, userns.get("user", ""))
            labels = {records.KIND_LABEL: "sandbox"}
            await self._containerd.prepare_snapshot(record.id, image.chain, GC_ROOT_LABELS | labels)
            await self._containerd.create_container(
                record.id,
                image=core.settings.pause_image,
                labels=labels,
                spec=spec,
                systemd_cgroup=core.traits.systemd_cgroup,
                program=core.settings.runtimes.get(record.runtime_handler, ""),
            )
            await self._records.save(record)
            if record.netns:
                await linux_syscalls.create_namespaces({"net": record.netns, **userns}, users=users)
            return
        settings = sysctl_files(sandbox_sysctls(config), kinds)
        await self._records.save(record)
        hostname = config.hostname if "uts" in kinds else ""
        await linux_syscalls.create_namespaces(pin_paths(core.settings, record.id, kinds), hostname, settings, users)

    async def _pause_image(self) -> ImageInfo:
        settings = self._core.settings
        image = await self._catalog.find(settings.pause_image)
        if image is None and settings.pause_image == DEFAULT_PAUSE_IMAGE:
            await self._loader.load_built(pause_image(self._core.traits.architecture))
            image = await self._catalog.find(settings.pause_image)
        if image is None:
            raise RpcError(
                Code.FAILED_PRECONDITION, f"the pause image {settings.pause_image} is not on this node: load it"
            )
        return image

    async def start(self, record: SandboxRecord) -> None:
        if kinds := namespaces_to_pin(record.pod_config()):
            record.pinned = pin_paths(self._core.settings, record.id, kinds)
            return
        mounts = await self._containerd.snapshot_mounts(record.id)
        mounts = await asyncio.to_thread(volatile_mounts, mounts, self._core.traits)
        users = record.pod_config().linux.security_context.namespace_options.userns_options
        own = pin_paths(self._core.settings, record.id, ("user",))["user"]
        directory = f"{self._core.settings.state}/layers/{record.id}"
        with idmapped_layers(users, own, mounts, directory) as mapped:
            record.pid = await self._containerd.create_task(record.id, mapped)
        await self._containerd.start(record.id)

    async def end(self, sandbox_id: str) -> None:
        containerd = self._containerd
        if self._is_pinned(sandbox_id) or await containerd.task(sandbox_id) is None:
            return
        await containerd.kill(sandbox_id, signal.SIGKILL, everyone=True)
        try:
            async with asyncio.timeout(KILL_WAIT):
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
        record = self._core.store.sandboxes.get(sandbox_id)
        return record is not None and bool(record.pinned)
