"""Lists and loads images for the command line, directly with containerd, without a running shim."""

import asyncio
import platform
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any

from component_base.clock import SystemClock
from component_base.http2.channel import Http2Channel
from component_base.rng import system_rng
from component_base.rpc import RUNTIME_MESSAGE_BYTES
from cri_shim.containerd_client import ContainerdClient
from cri_shim.images.builtin_images import GO_ARCHITECTURES, pause_image, toolbox_image
from cri_shim.images.content_store import ContentStore
from cri_shim.images.image_build import LAYER_TYPE
from cri_shim.images.image_catalog import ImageCatalog
from cri_shim.images.image_load import ImageLoader, PeerTime
from cri_shim.images.image_pull import ImagePuller
from cri_shim.images.registry_hosts import RegistryHosts
from cri_shim.settings import NAMESPACE


class ImageStore:
    """The images of one containerd. Raises ArchiveError, ValueError, RegistryError and RpcError."""

    def __init__(
        self, containerd: ContainerdClient, mirrors: Mapping[str, str] | None = None, peer_time: PeerTime | None = None
    ) -> None:
        self._containerd = containerd
        self.machine = platform.machine()
        self.architecture = GO_ARCHITECTURES.get(self.machine, self.machine)
        content = ContentStore(containerd, SystemClock(), system_rng(), repair=True)
        self._catalog = ImageCatalog(content, self.architecture)
        loader = ImageLoader(content, self.architecture, peer_time)
        self.load, self.load_built, self.all = loader.load_archive, loader.load_built, self._catalog.list
        self.find = self._catalog.find
        self.load_and_repair = loader.load_incrementally
        self._content = ContentStore(containerd, SystemClock(), system_rng())
        self.load_new_layers = ImageLoader(self._content, self.architecture, peer_time).load_incrementally
        puller = ImagePuller(content, self.architecture, RegistryHosts(mirrors or {}))
        self.pull = puller.pull
        self.pull_progress = puller.progress

    async def descriptor(self, name: str) -> dict[str, Any] | None:
        """Returns the OCI descriptor of an image's manifest; None if the image is not on this node."""
        image = await self._catalog.find(name)
        return await self._catalog.descriptor(image) if image is not None else None

    async def layers(self, name: str) -> dict[str, dict[str, Any]]:
        """Returns OCI descriptors of an image's layers by diff ID; empty if the image is not on this node."""
        image = await self._catalog.find(name)
        if image is None or not image.chain_id:
            return {}
        manifest = await self._content.read_json((await self._catalog.descriptor(image))["digest"])
        layers = {}
        for diff_id, layer in zip(image.config["rootfs"]["diff_ids"], manifest["layers"], strict=False):
            # Docker's media types are not valid in an OCI manifest.
            suffix = "" if layer["digest"] == diff_id else "+zstd" if "zstd" in layer.get("mediaType", "") else "+gzip"
            layers[diff_id] = {"mediaType": LAYER_TYPE + suffix, "digest": layer["digest"], "size": layer["size"]}
        return layers

    async def container_images(self) -> set[str]:
        """Returns the image names of all containers, including stopped ones."""
        return {container.image for container in await self._containerd.containers()}

    async def load_toolbox(self) -> str:
        return await self.load_built(await asyncio.to_thread(toolbox_image, self.architecture))

    async def load_pause(self) -> str:
        """Loads the built-in pause image for containerd's own CRI plugin, which would otherwise pull one."""
        return await self.load_built(pause_image(self.machine))

    async def remove(self, name: str) -> bool:
        """Removes the image and all its names. False if there is none."""
        image = await self._catalog.find(name)
        if image is not None:
            await self._catalog.remove(image)
        return image is not None


@asynccontextmanager
async def open_images(
    containerd: str, mirrors: Mapping[str, str] | None = None, peer_time: PeerTime | None = None
) -> AsyncIterator[ImageStore]:
    """Connects to containerd's image store. `mirrors` maps registry hosts to mirror URLs."""
    channel = Http2Channel(containerd, max_message_bytes=RUNTIME_MESSAGE_BYTES)
    try:
        yield ImageStore(ContainerdClient(channel, NAMESPACE), mirrors, peer_time)
    finally:
        await channel.close()
