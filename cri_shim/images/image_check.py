"""Checks the layers of stored images, which earlier versions and containerd's own tools accept without verification.

They trust any blob for a diff ID whose snapshot exists. Each blob is read once, since the content store records the
result.
"""

import logging

from component_base.rpc import RpcError
from cri_shim.images.content_store import ContentStore
from cri_shim.images.image_catalog import ImageCatalog, ImageInfo, is_outage
from cri_shim.images.layer_digests import DamagedBlobError, Layer

logger = logging.getLogger(__name__)


async def find_wrong_layer(catalog: ImageCatalog, content: ContentStore, image: ImageInfo, name: str) -> Layer | None:
    """Returns the first layer under a name that does not match its diff ID.

    Layers that cannot be read are logged and skipped, since that proves nothing. Raises RpcError and ValueError.
    """
    for layer in await catalog.layers(image, name):
        try:
            if not await content.verify(layer):
                return layer
        except (DamagedBlobError, OSError) as error:
            logger.warning("cannot verify image %s: %s", name, error)
    return None


async def remove_forged_images(catalog: ImageCatalog, content: ContentStore) -> None:
    """Removes the names of pulled images whose layers do not match their config. Raises RpcError in an outage.

    Built and loaded images are only logged: their snapshots are right, and may be the only copy.
    """
    for image in await catalog.list():
        forged = []
        for name in image.names:
            try:
                layer = await find_wrong_layer(catalog, content, image, name)
            except (RpcError, ValueError) as error:
                if is_outage(error):
                    raise
                logger.warning("cannot verify image %s: %s", name, error)
                continue
            if layer is None:
                continue
            if name == image.id:
                forged.append(name)
            elif image.is_pulled(name):
                logger.warning("removing image %s: %s", name, layer.mismatch)
                forged.append(name)
            else:
                logger.warning("image %s must be built or loaded again: %s", name, layer.mismatch)
        if forged:
            await catalog.remove_names(image, forged)
