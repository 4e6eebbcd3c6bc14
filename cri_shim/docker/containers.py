"""Containers on Docker, and the network namespaces and pause containers of sandboxes."""

import asyncio
import io
import logging
import posixpath
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from component_base.rpc import Code, RpcError, ignore_missing
from cri_shim import linux_syscalls
from cri_shim.backend import ContainerCreateRequest
from cri_shim.cgroups import CgroupReader
from cri_shim.containers.oci_spec_inputs import container_inputs
from cri_shim.containers.users import resolve_user
from cri_shim.docker import oci_to_docker
from cri_shim.docker.docker_records import DockerRecords
from cri_shim.docker.engine_api import DockerEngineClient
from cri_shim.docker.exec_attach import SIGKILL_EXIT_CODE
from cri_shim.docker.images import DockerImages
from cri_shim.docker.oom_watch import OomWatch
from cri_shim.docker.output import DockerLogCopier, parse_timestamp_ns
from cri_shim.images.builtin_images import pause_image
from cri_shim.images.image_catalog import ImageInfo
from cri_shim.oci.oci_spec import container_spec, sandbox_spec
from cri_shim.records import ContainerRecord, SandboxRecord
from cri_shim.runtime_backend import RESTART_SECONDS, retry_while_unavailable
from cri_shim.settings import DEFAULT_PAUSE_IMAGE
from cri_shim.shim_context import ShimContext
from skiff_pb.cri import runtime_pb2 as cri

logger = logging.getLogger(__name__)

MAX_LINKS = 8
#: The number of images whose passwd and group files are cached.
MAX_CACHED_IMAGES = 100
MEMORY_CGROUP_ROOT = Path("/sys/fs/cgroup/memory")


class DockerSandboxes:
    def __init__(
        self, shim: ShimContext, docker: DockerEngineClient, records: DockerRecords, images: DockerImages
    ) -> None:
        self._shim = shim
        self._docker = docker
        self._records = records
        self._images = images

    async def create(self, record: SandboxRecord, config: cri.PodSandboxConfig) -> None:
        """Creates and starts the pause container: Docker only creates a network namespace together with a process."""
        shim = self._shim
        context = config.linux.security_context
        image = self._shim.settings.pause_image
        if await self._images.find(image) is None:
            if image != DEFAULT_PAUSE_IMAGE:
                raise RpcError(Code.FAILED_PRECONDITION, f"the pause image {image} is not in Docker: load it")
            await self._images.load(pause_image(shim.traits.architecture))
        # The path of the namespace does not matter: it is Docker's.
        spec = sandbox_spec("", config, "", shim.traits, shim.read_seccomp_profile)
        body = oci_to_docker.docker_create_request_body(spec, config.linux.cgroup_parent)
        body["HostConfig"] |= oci_to_docker.namespace_modes(context.namespace_options)
        body |= {"Image": image, "Labels": self._records.labels(record, config.labels)}
        if config.hostname and context.namespace_options.network != cri.NODE:
            body["Hostname"] = config.hostname
        name = oci_to_docker.container_name(config.metadata, "POD", config.metadata.attempt)
        await self._records.create_container(record, name, body)
        if record.network_list:
            record.netns = shim.settings.netns(record.id)
            await self._records.save(record)
        await self._docker.call("POST", f"/containers/{record.id}/start")
        record.pid = (await self._docker.call("GET", f"/containers/{record.id}/json"))["State"]["Pid"]
        if not record.pid:
            raise RpcError(Code.UNKNOWN, f"the pause container {record.id} exited immediately")
        if record.netns:
            await asyncio.to_thread(linux_syscalls.pin_netns, record.pid, record.netns)

    async def start(self, record: SandboxRecord) -> None:
        """Does nothing on Docker, where creating the pod sandbox has already started its pause container."""

    async def stop(self, sandbox_id: str) -> None:
        """Stops the pause container and waits for it to exit."""
        await ignore_missing(self._docker.call("POST", f"/containers/{sandbox_id}/stop", {"t": 0}))

    async def delete(self, sandbox_id: str) -> None:
        await self._records.delete(sandbox_id)


class DockerContainers:
    def __init__(
        self,
        shim: ShimContext,
        docker: DockerEngineClient,
        records: DockerRecords,
        cgroups: CgroupReader,
        *,
        all_capabilities: bool,
    ) -> None:
        """`all_capabilities`: see `oci_to_docker.docker_create_request_body`."""
        self._shim = shim
        self._docker = docker
        self._records = records
        self._cgroups = cgroups
        self._all_capabilities = all_capabilities
        #: An LRU cache of /etc/passwd and /etc/group by image ID.
        self._accounts: dict[str, tuple[str | None, str | None]] = {}
        self._oom_watches: dict[str, OomWatch] = {}

    async def create(self, record: ContainerRecord, request: ContainerCreateRequest) -> None:
        config = request.config
        sandbox = request.sandbox
        image = request.image
        if any(mount.image.image for mount in config.mounts):
            raise RpcError(Code.UNIMPLEMENTED, "Docker cannot mount images as volumes")
        passwd, group = await self._read_account_files(image)
        user = resolve_user(config.linux.security_context, image.user, passwd, group)
        inputs = await container_inputs(self._shim, "", request, user)
        spec = container_spec(inputs, self._shim.traits, self._shim.read_seccomp_profile)
        record.uid, record.gid = user.uid, user.gid
        record.groups = spec["process"]["user"].get("additionalGids", [])  # with those of CDI devices
        host_devices = [(device, device["path"], "rwm") for device in inputs.host_devices]
        body = oci_to_docker.docker_create_request_body(
            spec,
            inputs.sandbox_config.linux.cgroup_parent,
            [*host_devices, *inputs.devices, *oci_to_docker.cdi_devices(inputs.device_edits)],
            all_capabilities=self._all_capabilities,
            group_names={line.partition(":")[0] for line in (group or "").splitlines()},
        )
        options = config.linux.security_context.namespace_options
        body["HostConfig"] |= oci_to_docker.namespace_modes(options, sandbox, request.target)
        body |= {
            "Image": image.tags[0] if image.tags else image.id,
            "Labels": self._records.labels(record, config.labels),
            "OpenStdin": config.stdin,
            "StdinOnce": config.stdin_once,
        }
        metadata = sandbox.pod_config().metadata
        name = oci_to_docker.container_name(metadata, config.metadata.name, config.metadata.attempt)
        await self._records.create_container(record, name, body)

    async def _read_account_files(self, image: ImageInfo) -> tuple[str | None, str | None]:
        """Returns an image's /etc/passwd and /etc/group.

        They are read from a container that never starts, which works with every Docker storage driver.
        """
        files = self._accounts.pop(image.id, None)
        if files is None:
            labels = self._records.owner_labels
            host_config = {"NetworkMode": "none"}
            body = {"Image": image.id, "Entrypoint": ["-"], "Labels": labels, "HostConfig": host_config}
            temp_container = (await self._docker.call("POST", "/containers/create", body=body))["Id"]
            try:
                files = (
                    await self._read_file(temp_container, "/etc/passwd"),
                    await self._read_file(temp_container, "/etc/group"),
                )
            finally:
                await asyncio.shield(self._records.delete(temp_container))
        self._accounts[image.id] = files
        if len(self._accounts) > MAX_CACHED_IMAGES:
            del self._accounts[next(iter(self._accounts))]
        return files

    async def _read_file(self, container_id: str, path: str) -> str | None:
        for _ in range(MAX_LINKS):
            tar_bytes = await ignore_missing(
                self._docker.raw("GET", f"/containers/{container_id}/archive", {"path": path})
            )
            if tar_bytes is None:
                return None
            with tarfile.open(fileobj=io.BytesIO(tar_bytes)) as archive:
                member = archive.next()
                if member is None or not member.issym():
                    content = archive.extractfile(member) if member is not None and member.isfile() else None
                    return content.read().decode("utf-8", "replace") if content is not None else None
                path = posixpath.join(posixpath.dirname(path), member.linkname)
        return None

    async def start(self, record: ContainerRecord) -> DockerLogCopier:
        output = DockerLogCopier(self._docker, record)
        path = f"/containers/{record.id}"
        output.open()
        await self.watch_oom(record)

        async def run() -> None:
            # If Docker went down, the process may have run all the same, and must not run twice.
            if not parse_timestamp_ns((await self._docker.call("GET", f"{path}/json"))["State"]["StartedAt"]):
                await self._docker.call("POST", f"{path}/start")
            record.pid = (await self._docker.call("GET", f"{path}/json"))["State"]["Pid"]

        try:
            await retry_while_unavailable(run, self._shim.clock, RESTART_SECONDS)
        except RpcError:
            output.close()
            raise
        output.follow()
        return output

    async def watch_oom(self, record: ContainerRecord) -> None:
        """Starts watching for OOM kills. Call it before the container starts, or on adopting it after a
        shim restart.
        """
        sandbox = self._shim.store.sandboxes.get(record.sandbox_id)
        if sandbox is None or record.id in self._oom_watches:
            return
        if self._shim.traits.cgroup_version != 1 or self._shim.traits.systemd_cgroup:
            return
        cgroup = self._cgroups.path(sandbox.pod_config().linux.cgroup_parent, record.id)
        try:
            self._oom_watches[record.id] = await asyncio.to_thread(OomWatch, MEMORY_CGROUP_ROOT / cgroup.lstrip("/"))
        except OSError as error:
            logger.warning("cannot watch container %s for OOM kills, relying on Docker: %s", record.id, error)

    async def was_oom_killed(self, container_id: str, exit_code: int) -> bool:
        """Returns whether an exited container was OOM-killed; False if unknown."""
        watch = self._oom_watches.pop(container_id, None)
        if watch is None:
            return False
        try:
            return exit_code == SIGKILL_EXIT_CODE and await watch.was_killed(self._shim.clock)
        finally:
            watch.close()

    async def signal(self, container_id: str, signum: int) -> None:
        try:
            await ignore_missing(self._docker.call("POST", f"/containers/{container_id}/kill", {"signal": signum}))
        except RpcError as error:
            # It has just exited, and its event will arrive soon.
            if error.code != Code.FAILED_PRECONDITION:
                raise

    async def release(self, container_id: str) -> None:
        """Does nothing, because Docker frees an exited container's runtime resources by itself."""

    async def delete(self, record: ContainerRecord) -> None:
        await self._records.delete(record.id)
        await self.was_oom_killed(record.id, 0)

    async def update_resources(self, record: ContainerRecord, resources: Mapping[str, Any]) -> None:
        await self._docker.call(
            "POST", f"/containers/{record.id}/update", body=oci_to_docker.to_docker_resources(resources)
        )

    async def spec(self, container_id: str) -> Mapping[str, Any]:
        return await self._docker.call("GET", f"/containers/{container_id}/json")

    async def disk_usage(self, container_id: str) -> tuple[int, int]:
        """Returns the writable layer's (bytes, 0): Docker does not count inodes."""
        inspected = await ignore_missing(self._docker.call("GET", f"/containers/{container_id}/json", {"size": 1}))
        return int((inspected or {}).get("SizeRw") or 0), 0
