"""Selects the images that `skiff image prune` removes."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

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


def unused_images(images: Sequence[ImageInfo], references: Iterable[str], *, include_named: bool) -> list[ImageInfo]:
    """Returns the images that are neither pinned nor referenced; without `include_named`, only dangling ones."""
    used = set()
    for reference in set(references):
        with suppress(ValueError):  # the API accepts invalid image names
            if image := find_image(images, reference):
                used.add(image.id)
    unused = [image for image in images if image.id not in used and not image.pinned]
    return [image for image in unused if include_named or image.names == [image.id]]
