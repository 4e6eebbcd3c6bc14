"""Selects the images that `skiff image prune` removes."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

from cri_shim.images.builtin_images import BUILTIN_IMAGES
from cri_shim.images.image_catalog import ImageInfo, find_image


def image_references(value: object) -> Iterator[str]:
    """Yields the images of all containers and image volumes at any depth of an API object."""
    pending = [value]
    while pending:
        value = pending.pop()
        if isinstance(value, list):
            pending += reversed(value)
        elif isinstance(value, dict):
            yield from (value[key] for key in ("image", "imageID", "reference") if isinstance(value.get(key), str))
            pending += reversed(value.values())


def unused_images(
    images: Sequence[ImageInfo], references: Iterable[str], *, include_named: bool, include_loaded: bool = False
) -> list[ImageInfo]:
    """Returns the images that are neither built in nor referenced; without `include_named`, only dangling ones.

    Pinned images stay, except, with `include_loaded`, those that a build or load has pinned.
    """
    used = set()
    for reference in {*references, *BUILTIN_IMAGES}:
        with suppress(ValueError):  # the API accepts invalid image names
            if image := find_image(images, reference):
                used.add(image.id)
    for image in images:
        is_loaded = any(image.loaded_at.values())
        if image.pinned and not (include_loaded and is_loaded):
            used.add(image.id)
    unused = [image for image in images if image.id not in used]
    return [image for image in unused if include_named or image.names == [image.id]]
