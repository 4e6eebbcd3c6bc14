"""Connects to a Docker Engine and builds the Docker backend."""

import asyncio
from dataclasses import replace
from urllib.parse import urlsplit

from component_base.clock import SystemClock
from cri_shim.cgroups import CgroupReader
from cri_shim.cni import CniClient
from cri_shim.docker.containers import DockerContainers, DockerSandboxes
from cri_shim.docker.docker_records import DockerRecords
from cri_shim.docker.engine_api import DockerEngineClient
from cri_shim.docker.events import DockerEvents
from cri_shim.docker.exec_attach import DockerExecBackend
from cri_shim.docker.images import DockerImages
from cri_shim.oci.oci_security import ALL_CAPABILITIES
from cri_shim.runtime_backend import RESTART_SECONDS, RuntimeBackend, retry_while_unavailable
from cri_shim.settings import ShimSettings, detect_host_features
from cri_shim.shim_context import SandboxContainerStore, ShimContext

#: Docker before version 23 rejects containers that name these.
NEW_CAPABILITIES = frozenset({"CAP_PERFMON", "CAP_BPF", "CAP_CHECKPOINT_RESTORE"})
NEW_CAPABILITIES_API_VERSION = (1, 42)


async def open_docker(settings: ShimSettings, address: str) -> RuntimeBackend:
    """Builds the Docker backend for an address like unix:///run/docker.sock. Raises RpcError if Docker does not
    respond.
    """
    docker = DockerEngineClient(urlsplit(address).path)
    info = await retry_while_unavailable(lambda: docker.call("GET", "/info"), SystemClock(), RESTART_SECONDS)
    api_version = tuple(int(part) for part in (await docker.call("GET", "/version"))["ApiVersion"].split("."))
    records = DockerRecords(docker, settings.root)
    traits = await asyncio.to_thread(detect_host_features, systemd_cgroup=info["CgroupDriver"] == "systemd")
    unsupported = NEW_CAPABILITIES if api_version < NEW_CAPABILITIES_API_VERSION else frozenset()
    shim = ShimContext(
        settings=settings,
        traits=replace(
            traits, recursive_read_only=False, user_namespaces=False, capabilities=traits.capabilities - unsupported
        ),
        store=SandboxContainerStore(records),
        cni=CniClient(settings.cni_bin_dirs),
    )
    await shim.store.load()
    images = DockerImages(docker, settings.pause_image, settings.root)
    has_all_capabilities = traits.capabilities.issuperset(ALL_CAPABILITIES)
    cgroups = CgroupReader(shim.traits, scope_prefix="docker", default_parent="/docker")
    containers = DockerContainers(shim, docker, records, cgroups, all_capabilities=has_all_capabilities)

    async def version() -> str:
        return str((await docker.call("GET", "/version"))["Version"])

    return RuntimeBackend(
        shim=shim,
        runtime_name="docker",
        version=version,
        sandboxes=DockerSandboxes(shim, docker, records, images),
        containers=containers,
        commands=DockerExecBackend(shim, docker),
        images=images,
        load_command="docker load --input=FILE",
        image_root=info["DockerRootDir"],
        cgroups=cgroups,
        events=DockerEvents(shim, docker, records, containers),
    )
