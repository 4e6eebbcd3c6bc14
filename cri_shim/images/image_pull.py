"""Pulls images. An interrupted layer continues where it stopped, and pulls of the same image share the work."""

import asyncio
import logging
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Protocol

from component_base.locks import KeyedLocks
from component_base.rpc import Code, RpcError
from component_base.task_groups import background_tasks
from cri_shim.images.content_store import ContentStore
from cri_shim.images.image_catalog import LOADED_LABEL, MANAGED_LABELS, choose_platform
from cri_shim.images.image_documents import ImageManifest, parse
from cri_shim.images.image_refs import Reference, parse_reference
from cri_shim.images.registry_types import INDEX_TYPES, Credentials, Manifest, RegistryError

logger = logging.getLogger(__name__)

PARALLEL_LAYERS = 3
ATTEMPTS = 4


class ImageSource(Protocol):
    """A registry's repository, or an image on another node. Both raise RegistryError."""

    async def manifest(self, tag_or_digest: str) -> Manifest: ...

    def blob(self, digest: str, offset: int = 0) -> AbstractAsyncContextManager[AsyncIterator[bytes]]: ...


class ImagePuller:
    def __init__(
        self, content: ContentStore, architecture: str, insecure: Sequence[str], mirrors: Mapping[str, str]
    ) -> None:
        self._content = content
        self.architecture = architecture
        self._insecure = insecure
        self._mirrors = mirrors
        #: One lock for each image, and for each blob.
        self._locks = KeyedLocks()

    async def pull(self, text: str, credentials: Credentials | None = None) -> str:
        """Pulls an image and returns its ID (config digest). Raises ValueError, RegistryError or RpcError."""
        # Imported late, with its HTTP client: many nodes never pull.
        from cri_shim.images.registry_client import RegistryClient

        reference = parse_reference(text)
        async with self._locks.for_key(str(reference)):
            client = RegistryClient(reference, credentials, self._insecure, self._mirrors)
            try:
                async with self._content.lease() as lease:
                    return await self._pull(client, reference, lease)
            finally:
                await client.close()

    async def copy(self, source: ImageSource, reference: Reference, loaded_at: float) -> None:
        """Copies an image from another node, keeping its `loaded_at` time. Raises RegistryError or RpcError."""
        async with self._locks.for_key(str(reference)), self._content.lease() as lease:
            await self._pull(source, reference, lease, {LOADED_LABEL: str(loaded_at)})

    async def _pull(
        self, client: ImageSource, reference: Reference, lease: str, load_labels: Mapping[str, str] = {}
    ) -> str:
        manifest = top = await client.manifest(reference.tag_or_digest)
        index = top.document()
        if top.media_type in INDEX_TYPES or "manifests" in index:
            manifest = await client.manifest(choose_platform(index, self.architecture)["digest"])
        document = manifest.document()
        if "config" not in document or "layers" not in document:
            raise RegistryError(f"{reference}: manifests of type {manifest.media_type} are not supported")
        limit = asyncio.Semaphore(PARALLEL_LAYERS)
        parsed = parse(manifest.body, ImageManifest, "the manifest")
        blobs = {parsed.config.digest: parsed.config.size} | {layer.digest: layer.size for layer in parsed.layers}
        async with background_tasks() as start:
            downloads = [start(self._fetch_blob(client, digest, size, lease, limit)) for digest, size in blobs.items()]
            await asyncio.wait(downloads)
        config_digest = await self._content.unpack(manifest.body, lease)
        if top is not manifest:
            await self._content.write_bytes(top.body, lease)
            await self._content.label_children(top.digest, [manifest.digest])
        # Only images from a registry get a repo digest.
        names = [config_digest] if load_labels else [f"{reference.name}@{top.digest}", config_digest]
        if reference.tag and not reference.digest:
            names.insert(0, reference.tagged)
        for name in names:
            await self._content.set_name(
                name, top.media_type, top.digest, len(top.body), {**MANAGED_LABELS, **load_labels}, lease
            )
        logger.info("pulled %s as %s", reference, config_digest)
        return config_digest

    async def _fetch_blob(
        self, client: ImageSource, digest: str, size: int, lease: str, limit: asyncio.Semaphore
    ) -> None:
        # containerd allows only one writer per blob, and images often share their largest layers.
        async with limit, self._locks.for_key(digest):
            if await self._content.lease_if_present(digest, lease):
                return
            ref = f"layer-{digest}"
            for attempt in range(ATTEMPTS):
                try:
                    offset = await self._content.offset(ref)
                    async with client.blob(digest, offset) as chunks:
                        await self._content.write(ref, chunks, digest=digest, size=size, lease=lease, offset=offset)
                    return
                except (RegistryError, RpcError) as error:
                    if isinstance(error, RegistryError) and (error.not_found or error.denied):
                        raise
                    if isinstance(error, RpcError) and error.code in (Code.FAILED_PRECONDITION, Code.INVALID_ARGUMENT):
                        # The bytes were wrong, so do not continue from them.
                        await self._content.abort(ref)
                        message = f"blob {digest} does not match its digest or size: {error.message}"
                        raise RegistryError(message) from error
                    if attempt == ATTEMPTS - 1:
                        raise
                    await self._content.clock.sleep(0.5 * 2**attempt)
