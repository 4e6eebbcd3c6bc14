"""Lists and loads images for the command line, directly with containerd, without a running shim."""

import asyncio
import platform
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Any

from component_base.clock import SystemClock
from component_base.http2.channel import Http2Channel
from component_base.rng import system_rng
from component_base.rpc import RUNTIME_MESSAGE_BYTES
from cri_shim.containerd_client import ContainerdClient
from cri_shim.images.builtin_images import GO_ARCHITECTURES, pause_image, toolbox_image
from cri_shim.images.content_store import ContentStore
from cri_shim.images.image_build import LAYER_TYPE
from cri_shim.images.image_catalog import ImageCatalog, ImageInfo
from cri_shim.images.image_check import find_wrong_layer
from cri_shim.images.image_load import ImageLoader, PeerTime
from cri_shim.images.image_pull import ImagePuller
from cri_shim.images.layer_digests import DamagedBlobError, Layer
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
        self.tag_loaded = self._catalog.tag_loaded
        self.descriptor = self._catalog.descriptor
        self.load_entry = loader.load_layout_entry
        self.load_and_repair = loader.load_incrementally
        self._content = ContentStore(containerd, SystemClock(), system_rng())
        self.load_new_layers = ImageLoader(self._content, self.architecture, peer_time).load_incrementally
        puller = ImagePuller(content, self.architecture, RegistryHosts(mirrors or {}))
        self.pull = puller.pull
        self.pull_progress = puller.progress

    async def find_wrong_layer(self, image: ImageInfo, name: str) -> Layer | None:
        """Returns the first layer under a name that does not match its diff ID."""
        return await find_wrong_layer(self._catalog, self._content, image, name)

    async def verified_layers(self, name: str) -> dict[str, dict[str, Any]]:
        """Returns OCI descriptors of those layers under a name that match their diff ID, by that ID."""
        image = await self._catalog.find(name)
        if image is None or not image.chain_id:
            return {}
        layers = {}
        for layer in await self._catalog.layers(image, name):
            # Docker's media types are not valid in an OCI manifest.
            suffix = "" if layer.digest == layer.diff_id else "+zstd" if "zstd" in layer.media_type else "+gzip"
            descriptor = {"mediaType": LAYER_TYPE + suffix, "digest": layer.digest, "size": layer.size}
            with suppress(DamagedBlobError, OSError):
                if await self._content.verify(layer) and await self._content.size(layer.digest) == layer.size:
                    layers[layer.diff_id] = descriptor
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
        """Removes the image and all its names. False if there is none.

        A pulled name takes only the other pulled ones with it: its registry can claim any image's ID.
        """
        image = await self._catalog.find(name)
        if image is None:
            return False
        pulled = {each for each in image.names if image.is_pulled(each)}
        if image.stored_name(name) in pulled and pulled != set(image.names):
            await self._catalog.remove_names(image, pulled)
        else:
            await self._catalog.remove(image)
        return True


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
