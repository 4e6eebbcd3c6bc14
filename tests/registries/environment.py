"""What a case works with: a runtime, a real registry, a new image in it, and front servers."""

import json
import os
import ssl
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from cri_shim.images.builtin_images import GO_ARCHITECTURES
from cri_shim.images.image_build import INDEX_TYPE, BuiltImage, LayerFileEntry, build_image, encode_json, sha256_digest
from skiff_pb.cri import runtime_pb2 as cri
from tests.integration.cri_shim.node import Node
from tests.integration.cri_shim.registry import Registry, push_manifest
from tests.registries.reverse_proxy import Front, Handler, Request, serve

ARCHITECTURE = GO_ARCHITECTURES[os.uname().machine]
#: Names for an address of the test's network namespace. Runtimes do not verify certificates on loopback.
HOST, SUBDOMAIN, OTHER_HOST = "registry.test", "cdn.registry.test", "other.test"
ADDRESS = "192.0.2.1"


def new_image(layers: Sequence[Sequence[LayerFileEntry]] = (), config: Mapping[str, Any] = {}) -> BuiltImage:
    """Returns an image with a last layer of 600 kB that no runtime has yet."""
    return build_image("app:1", [*layers, [LayerFileEntry("/data", os.urandom(600_000))]], config, ARCHITECTURE)


def descriptor(document: bytes, architecture: str = "") -> dict[str, Any]:
    entry = {"mediaType": json.loads(document)["mediaType"], "digest": sha256_digest(document), "size": len(document)}
    return entry | ({"platform": {"os": "linux", "architecture": architecture}} if architecture else {})


def index_of(*entries: Mapping[str, Any]) -> bytes:
    return encode_json({"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": entries})


class PullEnvironment(ExitStack):
    def __init__(self, node: Node, registry: Registry, pki: Path) -> None:
        super().__init__()
        self.node = node
        self.registry = registry
        self.pki = pki

    async def publish(self, image: BuiltImage) -> None:
        """Makes this image `app:1`."""
        self.image = image
        manifest = json.loads(image.manifest)
        self.image_id: str = manifest["config"]["digest"]
        self.layer: str = manifest["layers"][-1]["digest"]
        await self.registry.push(image, "app", "1")

    async def tag(self, document: bytes) -> None:
        """Points `app:1` at this index."""
        async with self.registry.client() as client:
            await push_manifest(client, "app", "1", document, INDEX_TYPE)

    def front(
        self, handler: Handler = Request.forward, host: str = HOST, ca: str = "trusted", mutual: bool = False
    ) -> Front:
        """Starts a server with a certificate of the CA "trusted" (by the host) or "private"; "" means plain HTTP."""
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        if ca:
            tls.load_cert_chain(self.pki / f"{ca}.crt", self.pki / f"{ca}.key")
        if mutual:
            tls.verify_mode = ssl.CERT_REQUIRED
            tls.load_verify_locations(self.pki / f"{ca}-ca.crt")
        return self.enter_context(serve(self.registry.address, handler, host, tls if ca else None))

    def configure(self, registry: str, text: str, file: str = "hosts.toml") -> None:
        directory = self.node.registry_hosts / registry
        directory.mkdir(parents=True)
        self.callback(directory.rmdir)
        (directory / file).write_text(text)
        self.callback((directory / file).unlink)

    async def pull(self, registry: str, version: str = ":1", **auth: str) -> None:
        """Pulls the image and checks its ID. Raises RpcError."""
        image = cri.ImageSpec(image=f"{registry}/app{version}")
        request = cri.PullImageRequest(image=image, auth=cri.AuthConfig(**auth) if auth else None)
        assert (await self.node.image("PullImage", request)).image_ref == self.image_id

    async def run(self, *command: str, mounts: Sequence[cri.Mount] = ()) -> str:
        """Runs the image, which must be on the node, and returns the container's log."""
        pod = self.node.pod_config(network=cri.NODE)
        pod.hostname = ""
        sandbox = await self.node.sandbox(pod)
        config = self.node.container_config(command)
        config.image.image = self.image_id
        config.mounts.extend(mounts)
        status = await self.node.exited(await self.node.run(sandbox, pod, config))
        log = self.node.log(pod)
        await self.node.remove(sandbox)
        assert status.exit_code == 0, log
        return log
