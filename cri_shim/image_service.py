"""CRI's ImageService: lists, pulls and removes images, and reports their disk usage."""

import json
import logging

from component_base.rpc import CallContext, Code, RpcError
from cri_shim.containers.users import id_of
from cri_shim.images.image_catalog import ImageInfo
from cri_shim.images.image_documents import MAX_BLOB_BYTES, MAX_USER_LENGTH
from cri_shim.images.image_refs import LOCAL_DOMAIN, parse_reference
from cri_shim.images.registry_types import Credentials, RegistryError
from cri_shim.runtime_backend import RuntimeBackend
from skiff_pb.cri import runtime_pb2 as cri

logger = logging.getLogger(__name__)
OFFICIAL = "docker.io/library/"


def image_message(info: ImageInfo) -> cri.Image:
    """Converts an image to CRI, even a malformed one: the kubelet only garbage-collects listed images."""
    size = min(max(info.size, 0), MAX_BLOB_BYTES)
    image = cri.Image(
        id=info.id, repo_tags=sorted(info.tags), repo_digests=sorted(info.digests), size=size, pinned=info.pinned
    )
    user = info.user.partition(":")[0]
    if (uid := id_of(user)) is not None:
        image.uid.value = uid
    else:
        image.username = user[:MAX_USER_LENGTH].encode(errors="replace").decode()
    return image


class ImageService:
    def __init__(self, opened: RuntimeBackend) -> None:
        self._opened, self._kept = opened, opened.images
        #: Until when each registry domain counts as unreachable, in epoch nanoseconds.
        self._unreachable: dict[str, int] = {}

    async def list_images(self, request: cri.ListImagesRequest, _: CallContext) -> cri.ListImagesResponse:
        wanted = request.filter.image.image
        found = [await self._find(wanted)] if wanted else await self._kept.list()
        return cri.ListImagesResponse(images=[image_message(info) for info in found if info is not None])

    async def _find(self, text: str) -> ImageInfo | None:
        try:
            return await self._kept.find(text)
        except ValueError as error:
            raise RpcError(Code.INVALID_ARGUMENT, str(error)) from error

    async def image_status(self, request: cri.ImageRequest, _: CallContext) -> cri.ImageStatusResponse:
        response = cri.ImageStatusResponse()
        found = await self._find(request.image.image)
        if found is not None:
            response.image.CopyFrom(image_message(found))
            if request.verbose:
                response.info["info"] = json.dumps({"chainID": found.chain, "imageSpec": dict(found.config)})
        return response

    async def pull_image(self, request: cri.PullImageRequest, _: CallContext) -> cri.PullImageResponse:
        name, auth = request.image.image, request.auth
        try:
            domain = parse_reference(name).domain
            if domain == LOCAL_DOMAIN:
                # Kubelets always pull images with the tag `:latest`.
                found = await self._loaded(name) or await self._kept.find(name)
                if found is None:
                    hint = f"images of this name are made or loaded on the node: `{self._opened.load_command}`"
                    raise RpcError(Code.NOT_FOUND, f'failed to pull image "{name}": not found; {hint}')
                return cri.PullImageResponse(image_ref=found.id)
            given = auth.username, auth.password, auth.auth, auth.identity_token, auth.registry_token
            credentials = Credentials.decode(*given) if request.HasField("auth") else None
            # A failing lookup takes seconds, and each container of a pod would wait for it.
            if self._opened.core.now_ns() < self._unreachable.get(domain, 0) and (loaded := await self._loaded(name)):
                return cri.PullImageResponse(image_ref=loaded.id)
            return cri.PullImageResponse(image_ref=await self._kept.pull(name, credentials))
        except ValueError as error:
            raise RpcError(Code.INVALID_ARGUMENT, f'failed to pull image "{name}": {error}') from error
        except RegistryError as error:
            # Official images are public, so a denial from docker.io means that the image does not exist.
            is_free = not error.denied or parse_reference(name).name.startswith(OFFICIAL)
            if is_free and (loaded := await self._loaded(name)):
                logger.info("using locally loaded image %s, as the pull failed: %s", name, error)
                if not error.not_found and not error.denied:
                    self._unreachable[domain] = self._opened.core.now_ns() + 60 * 10**9
                return cri.PullImageResponse(image_ref=loaded.id)
            code = Code.NOT_FOUND if error.not_found else Code.PERMISSION_DENIED if error.denied else Code.UNKNOWN
            raise RpcError(code, f'failed to pull and unpack image "{name}": {error}') from error

    async def _loaded(self, name: str) -> ImageInfo | None:
        """Returns the newest image built or loaded under this name, here or on a node that shares its images."""
        found, wanted = await self._kept.find(name), parse_reference(name)
        if found is not None and not found.is_loaded_as(wanted):
            return None
        if self._opened.shared is None or wanted.digest or (found is not None and found.pinned):
            return found
        since = found.loaded[str(wanted)] if found is not None else -1.0
        return await self._kept.find(name) if await self._opened.shared.copy_newer(wanted, since) else found

    async def remove_image(self, request: cri.ImageRequest, _: CallContext) -> cri.Empty:
        """Removes all names of the image; containers that use it keep running."""
        found = await self._find(request.image.image)
        if found is not None:
            await self._kept.remove(found)
        return cri.Empty()

    async def image_fs_info(self, *_: object) -> cri.ImageFsInfoResponse:
        size, inodes = await self._kept.disk_usage()
        response = cri.ImageFsInfoResponse()
        for listed in (response.image_filesystems, response.container_filesystems):
            filesystem = listed.add(timestamp=self._opened.core.now_ns())
            filesystem.fs_id.mountpoint = self._opened.image_root
            filesystem.used_bytes.value, filesystem.inodes_used.value = size, inodes
        return response
