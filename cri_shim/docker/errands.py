"""What `skiff up`, `skiff down` and tests do with Docker while no shim runs. Raises RpcError."""

import asyncio

from component_base.rpc import Code, RpcError, ignore_missing
from cri_shim.docker.docker_records import DockerRecords
from cri_shim.docker.engine_api import Docker
from cri_shim.docker.images import DockerImages
from cri_shim.images.image_build import BuiltImage

GUIDE = '"exec-opts": ["native.cgroupdriver=cgroupfs"] in /etc/docker/daemon.json'


async def check_docker(socket: str) -> None:
    """Raises RpcError if Docker does not answer, or cannot run the pods of our kubelet."""
    try:
        about = await Docker(socket).call("GET", "/info")
    except RpcError as error:
        raise RpcError(error.code, f"{error.message}; start Docker, or name its socket in DOCKER_HOST") from error
    if about["CgroupDriver"] != "cgroupfs":
        wrong = f"Docker makes cgroups by {about['CgroupDriver']}, and our kubelet itself"
        raise RpcError(Code.FAILED_PRECONDITION, f"{wrong}; put {GUIDE} and restart Docker")


async def load_into_docker(socket: str, image: BuiltImage) -> bool:
    """False if Docker has the image already."""
    images = DockerImages(Docker(socket), "")
    if await images.find(image.name) is not None:
        return False
    await images.load(image)
    return True


async def end_docker_containers(socket: str, root: str, seconds: float, *, remove: bool) -> None:
    """Ends all containers of the shim whose root folder is `root`. They have `seconds` to end by themselves."""
    records = DockerRecords(docker := Docker(socket), root)
    ours = await records.listed()
    stopping = (docker.call("POST", f"/containers/{each}/stop", {"t": int(seconds)}) for each in ours)
    await asyncio.gather(*map(ignore_missing, stopping))
    if remove:
        await asyncio.gather(*map(records.delete, ours))
