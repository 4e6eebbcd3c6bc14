"""Docker operations for `skiff up`, `skiff down` and tests, which run without a shim. All raise RpcError."""

import asyncio

from component_base.rpc import Code, RpcError, ignore_missing
from cri_shim.docker.docker_records import DockerRecords
from cri_shim.docker.engine_api import DockerEngineClient
from cri_shim.docker.images import DockerImages
from cri_shim.images.image_build import BuiltImage

CGROUPFS_SETTING = '"exec-opts": ["native.cgroupdriver=cgroupfs"] in /etc/docker/daemon.json'


async def check_docker(socket: str) -> None:
    """Checks that Docker responds and uses the cgroupfs driver, as the kubelet requires. Raises RpcError."""
    try:
        info = await DockerEngineClient(socket).call("GET", "/info")
    except RpcError as error:
        raise RpcError(error.code, f"{error.message}; start Docker, or set its socket in DOCKER_HOST") from error
    if info["CgroupDriver"] != "cgroupfs":
        problem = f"Docker uses cgroup driver {info['CgroupDriver']}, but the kubelet requires cgroupfs"
        raise RpcError(Code.FAILED_PRECONDITION, f"{problem}; put {CGROUPFS_SETTING} and restart Docker")


async def load_into_docker(socket: str, image: BuiltImage) -> bool:
    """Loads an image into Docker. Returns False if it was already there."""
    images = DockerImages(DockerEngineClient(socket), "")
    if await images.find(image.name) is not None:
        return False
    await images.load(image)
    return True


async def stop_docker_containers(socket: str, root: str, grace_period: float, *, remove: bool) -> None:
    """Stops all containers of the shim whose root directory is `root`. `grace_period` is in seconds."""
    records = DockerRecords(docker := DockerEngineClient(socket), root)
    container_ids = await records.list_container_ids()
    stop_calls = (
        docker.call("POST", f"/containers/{container_id}/stop", {"t": int(grace_period)})
        for container_id in container_ids
    )
    await asyncio.gather(*map(ignore_missing, stop_calls))
    if remove:
        await asyncio.gather(*map(records.delete, container_ids))
