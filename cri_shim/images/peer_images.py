"""Copies images that no registry has from other nodes, through their kubelets.

Only control-plane nodes and nodes with the role `image-source` are queried; a node cannot give itself these roles.
Otherwise one compromised node could run its code on all others.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from msgspec import convert

from apimachinery import Obj
from component_base.rpc import RpcError
from component_base.size_limits import read_limited
from cri_shim.images.image_build import sha256_digest
from cri_shim.images.image_documents import MAX_DOCUMENT_BYTES, BlobDescriptor
from cri_shim.images.image_pull import ImagePuller
from cri_shim.images.image_refs import ImageReference
from cri_shim.images.registry_types import Manifest, RegistryError
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.request_errors import failures
from kubeclient.rest import RestClient
from kubeclient.views import NodeWithKubelet

logger = logging.getLogger(__name__)
SOURCE_NODE_LABELS = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/image-source")
MAX_SOURCES = "10"
#: Seconds for the apiserver, then for all nodes together: unreachable nodes are skipped.
TIMEOUT_SECONDS = 3.0


@dataclass(frozen=True, slots=True)
class PeerImage:
    """An image on another node, read like an image in a registry. `descriptor` is that node's description of it."""

    kubelet: RestClient
    path: str
    descriptor: Obj

    async def resolve(self) -> str:
        return str(self.descriptor["digest"])

    async def manifest(self, digest: str) -> Manifest:
        async with self.blob(BlobDescriptor(digest, MAX_DOCUMENT_BYTES)) as chunks:
            body = await read_limited(chunks, MAX_DOCUMENT_BYTES)
        if sha256_digest(body) != digest:
            raise RegistryError(f"{self.kubelet.config.server} returned a manifest that does not match {digest}")
        return Manifest(self.descriptor["mediaType"], digest, body)

    @asynccontextmanager
    async def blob(self, blob: BlobDescriptor, offset: int = 0) -> AsyncIterator[AsyncIterator[bytes]]:
        digest = blob.digest
        try:
            yield self.kubelet.stream(self.path, {"digest": digest, "offset": str(offset)}, 10 * TIMEOUT_SECONDS)
        except failures() as error:
            raise RegistryError(f"{self.kubelet.config.server} failed to serve {digest}: {error}") from error


async def copy_newer_image_from_peers(
    flags: Mapping[str, Any], puller: ImagePuller, image: ImageReference, newer_than: float
) -> bool:
    """Copies the newest version of `image` from another node, if it was loaded there after the time `newer_than`.

    Returns whether an image was copied.
    """
    path = f"/images/{image}"
    clients = list[RestClient]()

    async def query_peer(kubelet: RestClient) -> PeerImage | None:
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                return PeerImage(kubelet, path, await kubelet.get(path, max_bytes=MAX_DOCUMENT_BYTES))
        except failures() as error:
            logger.debug("%s has no %s: %s", kubelet.config.server, image, error)
            return None

    try:
        config = await asyncio.to_thread(KubeConfig.load, flags["kubeconfig"])
        ca_bundle = await asyncio.to_thread(Path(flags["kubelet-certificate-authority"]).read_bytes)
        query = {"fieldSelector": f"metadata.name!={flags['hostname-override']}", "limit": MAX_SOURCES}
        async with asyncio.timeout(TIMEOUT_SECONDS), RestClient(config) as api:
            node_lists = [
                await api.get("/api/v1/nodes", {"labelSelector": label, **query}) for label in SOURCE_NODE_LABELS
            ]
        peer_config = replace(config, ca=ca_bundle, others=None, tls_server_name=None)
        servers = {
            convert(node, NodeWithKubelet).kubelet_url for node_list in node_lists for node in node_list["items"]
        }
        clients += [RestClient(replace(peer_config, server=server)) for server in servers if server]
        candidates = [
            candidate for candidate in await asyncio.gather(*map(query_peer, clients)) if candidate is not None
        ]
        compatible = [peer for peer in candidates if peer.descriptor["architecture"] == puller.architecture]
        newest = max(compatible, key=lambda peer: peer.descriptor["loaded"], default=None)
        if newest is None or newest.descriptor["loaded"] <= newer_than:
            return False
        await puller.copy(newest, image, newest.descriptor["loaded"])
        logger.info("copied image %s from %s", image, newest.kubelet.config.server)
        return True
    except failures(KubeConfigError, RegistryError, RpcError) as error:
        logger.warning("cannot pull image %s from other nodes: %s", image, str(error) or "timed out")
        return False
    finally:
        for client in clients:
            await client.close()
