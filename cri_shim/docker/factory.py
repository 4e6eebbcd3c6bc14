"""Connects to a Docker Engine and builds the Docker backend."""

import asyncio
from dataclasses import replace
from urllib.parse import urlsplit

from component_base.clock import SystemClock
from cri_shim.cgroups import CgroupReader
from cri_shim.cni import CniClient
from cri_shim.core import ShimContext, Store
from cri_shim.docker.containers import DockerContainers, DockerSandboxes
from cri_shim.docker.docker_records import DockerRecords
from cri_shim.docker.engine_api import Docker
from cri_shim.docker.events import DockerEvents
from cri_shim.docker.exec_attach import DockerCommands
from cri_shim.docker.images import DockerImages
from cri_shim.oci.oci_security import ALL_CAPABILITIES
from cri_shim.runtime_backend import RESTART_SECONDS, RuntimeBackend, retry_while_unavailable
from cri_shim.settings import ShimSettings, detect_traits

#: Docker before version 23 rejects containers that name these.
NEW_CAPABILITIES = frozenset({"CAP_PERFMON", "CAP_BPF", "CAP_CHECKPOINT_RESTORE"})
KNOWS_NEW_CAPABILITIES = (1, 42)


async def open_docker(settings: ShimSettings, address: str) -> RuntimeBackend:
    """Builds the Docker backend for an address like unix:///run/docker.sock. Raises RpcError if Docker does not
    respond.
    """
    docker = Docker(urlsplit(address).path)
    about = await retry_while_unavailable(lambda: docker.call("GET", "/info"), SystemClock(), RESTART_SECONDS)
    version_of_api = tuple(int(part) for part in (await docker.call("GET", "/version"))["ApiVersion"].split("."))
    records = DockerRecords(docker, settings.root)
    traits = await asyncio.to_thread(detect_traits, systemd_cgroup=about["CgroupDriver"] == "systemd")
    unknown = NEW_CAPABILITIES if version_of_api < KNOWS_NEW_CAPABILITIES else frozenset()
    core = ShimContext(
        settings=settings,
        traits=replace(
            traits, recursive_read_only=False, user_namespaces=False, capabilities=traits.capabilities - unknown
        ),
        store=Store(records),
        cni=CniClient(settings.cni_bin_dirs),
    )
    await core.store.load()
    images = DockerImages(docker, settings.pause_image, settings.root)
    able = traits.capabilities.issuperset(ALL_CAPABILITIES)
    cgroups = CgroupReader(core.traits, scope="docker", orphans="/docker")
    containers = DockerContainers(core, docker, records, cgroups, all_capabilities=able)

    async def version() -> str:
        return str((await docker.call("GET", "/version"))["Version"])

    return RuntimeBackend(
        core=core,
        runtime_name="docker",
        version=version,
        sandboxes=DockerSandboxes(core, docker, records, images),
        containers=containers,
        commands=DockerCommands(core, docker),
        images=images,
        load_command="docker load --input=FILE",
        image_root=about["DockerRootDir"],
        cgroups=cgroups,
        events=DockerEvents(core, docker, records, containers),
    )
