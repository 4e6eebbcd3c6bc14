"""Docker's own images: what `docker build` makes can run in pods at once."""

import base64
import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from component_base.locks import Locks
from component_base.rpc import Code, RpcError, ignore_missing
from cri_shim.docker.docker_records import OWNER_LABEL
from cri_shim.docker.engine_api import Docker
from cri_shim.images.image_build import BuiltImage, oci_archive
from cri_shim.images.image_catalog import ImageInfo, find_image
from cri_shim.images.image_refs import parse_reference
from cri_shim.images.registry_types import Credentials, RegistryError


class DockerImages:
    def __init__(self, docker: Docker, pinned: str, root: str = "") -> None:
        """The image `pinned`, and images of containers not owned by the shim at `root`, are exempt from image GC."""
        self._docker, self._pinned, self._root = docker, pinned, root
        #: By image id, which is the digest of its config.
        self._configs: dict[str, Mapping[str, Any]] = {}
        self._removals = Locks()

    async def list(self) -> Sequence[ImageInfo]:
        found = await self._list()
        containers = await self._docker.call("GET", "/containers/json", {"all": 1})
        others = {each["ImageID"] for each in containers if (each["Labels"] or {}).get(OWNER_LABEL) != self._root}
        return [replace(image, pinned=image.pinned or image.id in others) for image in found]

    async def _list(self) -> Sequence[ImageInfo]:
        found = []
        for listed in await self._docker.call("GET", "/images/json"):
            if listed["Id"] not in self._configs:
                inspected = await ignore_missing(self._docker.call("GET", f"/images/{listed['Id']}/json"))
                if inspected is None:
                    continue
                self._configs[listed["Id"]] = {"config": inspected.get("Config") or {}}
            found.append(image_info(listed, self._configs[listed["Id"]], self._pinned))
        self._configs = {info.id: info.config for info in found}
        return found

    async def find(self, text: str) -> ImageInfo | None:
        return find_image(await self._list(), text)

    async def load(self, image: BuiltImage) -> None:
        response = await self._docker.raw("POST", "/images/load", {"quiet": 1}, oci_archive(image))
        for line in response.splitlines():
            if failure := json.loads(line).get("error"):
                raise RpcError(Code.UNKNOWN, f"Docker failed to load image {image.name}: {failure}")

    async def pull(self, name: str, credentials: Credentials | None) -> str:
        reference = parse_reference(name)
        parameters = {"fromImage": reference.name, "tag": reference.wanted}
        headers = {"X-Registry-Auth": registry_auth(credentials, reference.domain)} if credentials else {}
        left = b""
        try:
            async for piece in self._docker.stream("POST", "/images/create", parameters, headers=headers):
                *lines, left = (left + piece).split(b"\n")
                for line in filter(None, (line.strip() for line in lines)):
                    if failure := json.loads(line).get("error"):
                        raise pull_failure(failure)
        except RpcError as error:
            if error.code == Code.UNAVAILABLE:
                raise
            raise pull_failure(error.message) from error
        found = await self.find(name)
        if found is None:
            raise RegistryError(f"{name} is missing after Docker has pulled it")
        return found.id

    async def remove(self, image: ImageInfo) -> None:
        # Serialized: during a removal Docker still lists the image, but a concurrent removal gets "not found".
        async with self._removals.of(image.id):
            for name in image.names or [image.id]:
                await ignore_missing(self._docker.call("DELETE", f"/images/{name}", {"force": 1}))

    async def disk_usage(self) -> tuple[int, int]:
        """Returns (bytes of all images, 0): Docker does not count inodes.

        Shared layers count once per image, since Docker is slow to deduplicate them.
        """
        return sum(image["Size"] for image in await self._docker.call("GET", "/images/json")), 0


def image_info(listed: Mapping[str, Any], config: Mapping[str, Any], pinned: str) -> ImageInfo:
    """Converts an entry of Docker's image list, expanding short names (`busybox:1`) as the kubelet expects."""
    tags = [str(parse_reference(tag)) for tag in listed.get("RepoTags") or () if "<none>" not in tag]
    digests = [str(parse_reference(name)) for name in listed.get("RepoDigests") or () if "<none>" not in name]
    return ImageInfo(
        id=listed["Id"],
        config=config,
        chain="",
        size=listed["Size"],
        tags=tags,
        digests=digests,
        names=[*tags, *digests],
        pinned=pinned in tags,
    )


def registry_auth(credentials: Credentials, domain: str) -> str:
    """Returns the value of X-Registry-Auth: https://docs.docker.com/reference/api/engine/#authentication"""
    fields = {
        "username": credentials.username,
        "password": credentials.password,
        "identitytoken": credentials.identity_token,
        "registrytoken": credentials.registry_token,
        "serveraddress": domain,
    }
    return base64.urlsafe_b64encode(json.dumps({k: v for k, v in fields.items() if v}).encode()).decode()


def pull_failure(message: str) -> RegistryError:
    """Guesses the kind of failure from Docker's message, since there is no code for it."""
    words = message.lower()
    denied = any(word in words for word in ("unauthorized", "denied", "no basic auth", "authentication required"))
    return RegistryError(message, not_found="not found" in words or "manifest unknown" in words, denied=denied)
