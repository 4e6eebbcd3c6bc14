"""The images of this node: converts the names in containerd's metadata to the images that a kubelet sees.

An image's id is the digest of its config. Three kinds of names point to its manifest, as containerd's own plugin keeps
them: `repo:tag`, `repo@digest`, and the config digest itself.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from component_base.rpc import Code, RpcError
from cri_shim.images.content_store import ContentStore, chain_ids
from cri_shim.images.image_documents import ImageIndex, decode_untrusted_json
from cri_shim.images.image_refs import ImageReference, parse_reference
from cri_shim.images.registry_types import INDEX_TYPES, MANIFEST_TYPES, Manifest

MANAGED_LABELS = {"io.cri-containerd.image": "managed"}
PINNED_LABEL = "io.cri-containerd.pinned"
#: When an image was built or loaded under this name, as `time.time()`; a copy has the time of its origin.
LOADED_LABEL = "skiff.dev/loaded"
MAX_INDEX_DEPTH = 8
_ARCHITECTURE_ALIASES = {"x86_64": "amd64", "x86-64": "amd64", "aarch64": "arm64", "armhf": "arm", "i386": "386"}


@dataclass(slots=True)
class ImageInfo:
    """A container image on this node, with its ID, names and config.

    `size` is the compressed size, as in other runtimes.
    """

    id: str
    config: Mapping[str, Any]
    chain_id: str
    size: int
    tags: list[str] = field(default_factory=list)
    digests: list[str] = field(default_factory=list)
    names: list[str] = field(default_factory=list)
    pinned: bool = False
    #: When each tag or digest name was built or loaded on a node; 0 if unknown.
    loaded_at: dict[str, float] = field(default_factory=dict)

    @property
    def user(self) -> str:
        return str(self.process.get("User") or "")

    @property
    def process(self) -> Mapping[str, Any]:
        """The config's section with Entrypoint, Cmd, Env, User, WorkingDir and StopSignal."""
        section = self.config.get("config")
        return section if isinstance(section, dict) else {}

    @property
    def reference(self) -> str:
        """The image name in a container's status: with the digest if it is known."""
        return self.digests[0] if self.digests else self.id

    def is_loaded_as(self, name: ImageReference) -> bool:
        """Returns whether this image was built or loaded locally under the tag `name`, rather than pulled from a
        registry.

        A pulled image is recognized by its repository digest. Only tags match: with image IDs, any pod could use an
        image that was pulled with someone else's credentials.
        """
        return str(name) in self.tags and not any(
            repo_digest.startswith(f"{name.name}@") for repo_digest in self.digests
        )


def choose_platform(index: Mapping[str, Any], architecture: str) -> Mapping[str, Any]:
    """Returns the entry of a multi-platform OCI image index that suits Linux on `architecture`. Raises ValueError.

    Among CPU variants, the unnamed or lowest one is preferred. Entries without a platform are a fallback, and artifacts
    come last.
    """
    if "layers" in index or "config" in index:  # a scanner and this node could see different images under one digest
        raise ValueError("the image's document is both a manifest and an index")
    candidates = []
    for entry in index.get("manifests", []):
        platform = entry.get("platform") or {}
        name = str(platform.get("architecture")).lower()
        matches = str(platform.get("os")).lower() == "linux" and _ARCHITECTURE_ALIASES.get(name, name) == architecture
        if matches or not platform:
            rank = not platform, bool(entry.get("artifactType")), str(platform.get("variant") or "")
            candidates.append((rank, entry))
    if not candidates:
        raise ValueError(f"the image has no variant for linux/{architecture}")
    return min(candidates, key=lambda candidate: candidate[0])[1]


async def manifest_chain(digest: str, read: Callable[[str], Awaitable[Manifest]], architecture: str) -> list[Manifest]:
    """Follows OCI image indexes from `digest` to the manifest for `architecture`.

    Returns the indexes visited, followed by the manifest. `read` fetches one of them by digest. Raises ValueError.
    """
    chain = []
    for _ in range(MAX_INDEX_DEPTH):
        chain.append(manifest := await read(digest))
        document = manifest.document()
        if manifest.media_type not in INDEX_TYPES and "manifests" not in document:
            return chain
        decode_untrusted_json(manifest.body, ImageIndex, "the image index")
        digest = choose_platform(document, architecture)["digest"]
    raise ValueError("the image's indexes are nested too deeply")


def find_image(images: Sequence[ImageInfo], text: str) -> ImageInfo | None:
    """Finds an image by ID, ID prefix, or any form of its name. Raises ValueError for an invalid name."""
    hex_id = text.removeprefix("sha256:")
    if len(hex_id) >= 7 and all(character in "0123456789abcdef" for character in hex_id):
        matches = [image for image in images if image.id.removeprefix("sha256:").startswith(hex_id)]
        if len(matches) == 1:
            return matches[0]
    if text.startswith("sha256:"):
        return None
    reference = parse_reference(text)
    names = {str(reference), f"{reference.name}@{reference.digest}" if reference.digest else reference.tagged}
    return next((image for image in images if names & set(image.names)), None)


class ImageCatalog:
    """Lists and finds containerd's images. Names are read on each call; immutable content is cached by digest."""

    def __init__(self, content: ContentStore, architecture: str) -> None:
        self._content = content
        self._architecture = architecture
        #: Id, config, chain and size of images, by the digest that their names point to.
        self._resolved: dict[str, tuple[str, Mapping[str, Any], str, int]] = {}

    async def list(self) -> list[ImageInfo]:
        images: dict[str, ImageInfo] = {}
        live: set[str] = set()
        for record in await self._content.names():
            live.add(record.target.digest)
            try:
                resolved = await self._resolve(record.target.media_type, record.target.digest)
            except (RpcError, ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
                if isinstance(error, RpcError) and error.code in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED):
                    raise  # that says nothing about the image
                # Skip names without local content, for another architecture, or in an unknown format.
                continue
            info = images.setdefault(resolved[0], ImageInfo(*resolved))
            info.names.append(record.name)
            info.pinned = info.pinned or record.labels.get(PINNED_LABEL) == "pinned"
            if "@" in record.name and LOADED_LABEL in record.labels and PINNED_LABEL not in record.labels:
                # The digest from an archive is only an alias: a repo digest would mark the image as pulled.
                info.loaded_at[record.name] = float(record.labels[LOADED_LABEL])
            elif "@" in record.name:
                info.digests.append(record.name)
            elif not record.name.startswith("sha256:"):
                info.tags.append(record.name)
                info.loaded_at[record.name] = float(record.labels.get(LOADED_LABEL, 0))
        self._resolved = {digest: cached for digest, cached in self._resolved.items() if digest in live}
        return list(images.values())

    async def find(self, text: str) -> ImageInfo | None:
        """Finds an image by ID, ID prefix, or any form of its name."""
        return find_image(await self.list(), text)

    async def remove(self, info: ImageInfo) -> None:
        """Removes all names of the image; containers that use it keep their snapshots."""
        for index, name in enumerate(info.names):
            # The last removal waits for the garbage collector, so that the space is free when we respond.
            await self._content.remove_name(name, sync=index == len(info.names) - 1)

    async def descriptor(self, info: ImageInfo) -> dict[str, Any]:
        """Returns the OCI descriptor of an image's manifest, as listed in the index of an OCI layout."""
        for record in await self._content.names():
            if record.name in info.names:
                digest, manifest = await self._manifest(record.target.media_type, record.target.digest)
                size = await self._content.size(digest)
                return {"mediaType": manifest.get("mediaType") or MANIFEST_TYPES[1], "digest": digest, "size": size}
        raise ValueError(f"the image {info.id} is gone")

    async def _manifest(self, media_type: str, digest: str) -> tuple[str, dict[str, Any]]:
        """Returns (digest, manifest) for this machine's architecture, resolving an index if needed."""
        for _ in range(MAX_INDEX_DEPTH):
            document = await self._content.read_json(digest)
            if media_type not in INDEX_TYPES and "manifests" not in document:
                return digest, document
            entry = choose_platform(document, self._architecture)
            media_type, digest = entry.get("mediaType", ""), entry["digest"]
        raise ValueError("the image's indexes are nested too deeply")

    async def _resolve(self, media_type: str, digest: str) -> tuple[str, Mapping[str, Any], str, int]:
        if digest in self._resolved:
            return self._resolved[digest]
        manifest_digest, manifest = await self._manifest(media_type, digest)
        config_digest = manifest["config"]["digest"]
        try:
            config = await self._content.read_json(config_digest)
            chain = chain_ids((config.get("rootfs") or {}).get("diff_ids") or [])
        except (ValueError, TypeError, AttributeError, RecursionError):
            config, chain = {}, []  # it cannot run, but only what is listed is ever garbage collected
        sizes = (blob.get("size") for blob in (manifest["config"], *(manifest.get("layers") or ())))
        size = sum(blob_size for blob_size in sizes if isinstance(blob_size, int)) + (
            await self._content.size(manifest_digest) or 0
        )
        resolved = config_digest, config, chain[-1] if chain else "", size
        self._resolved[digest] = resolved
        return resolved
