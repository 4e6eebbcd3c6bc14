"""Container log rotation and image garbage collection."""

import asyncio
import gzip
import json
import logging
import os
import shutil
from pathlib import Path

from component_base.safe_paths import open_no_symlinks
from kubelet import metrics
from kubelet.agent import Agent
from kubelet.containers.config import OWN_PARTS, VOLUME_IMAGES
from kubelet.cri.client import CriError
from kubelet.events import WARNING
from kubelet.images.pull import LOCAL_IMAGES
from kubelet.machine import other_disk, read_disk
from kubelet.runtime_state import State
from skiff_pb.cri import runtime_pb2 as cri

log = logging.getLogger(__name__)
LOG_PERIOD = 10.0
IMAGE_PERIOD = 300.0
COMPRESSED = ".gz"


class DiskCleaner:
    """Rotates container logs and garbage-collects unused images."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._clock = agent.clock
        self._images: dict[str, tuple[float, float]] = {}

    async def rotate_logs(self) -> None:
        while True:
            await self._clock.sleep(LOG_PERIOD)
            for worker in list(self._agent.fleet.workers.values()):
                for seen in worker.seen.containers:
                    if seen.state is State.RUNNING and seen.log_path:
                        await self._rotate(seen.id, Path(seen.log_path))

    async def _rotate(self, container_id: str, path: Path) -> None:
        settings = self._agent.settings
        stamp = int(self._clock.now() * 1000)
        try:
            rotated = await asyncio.to_thread(rename_large, path, settings.container_log_max_size, stamp)
            if rotated is None:
                return
            try:
                await self._agent.runtime.reopen_log(container_id)
            except CriError:
                await asyncio.to_thread(undo_rotation, path, rotated)
                raise
            await asyncio.to_thread(prune_rotated_logs, path, settings.container_log_max_files)
        except (OSError, CriError) as error:
            log.warning("cannot rotate %s: %s", path, error)

    async def collect_images(self) -> None:
        settings = self._agent.settings
        warning = ""
        while True:
            await self._clock.sleep(IMAGE_PERIOD)
            before, warning = warning, ""
            try:
                warning = await self._collect(settings.image_gc_high_threshold, settings.image_gc_low_threshold)
                if warning:
                    self._agent.event(WARNING, "FreeDiskSpaceFailed", warning)
            except (OSError, CriError) as error:
                warning = str(error)
                log.warning("image garbage collection failed: %s", error)
            if before and warning:
                self._agent.event(WARNING, "ImageGCFailed", warning)

    async def tidy(self) -> None:
        """Reclaims space under disk pressure: removes the containers of terminated pods and all unused images."""
        ended = (worker.forget_containers() for worker in self._agent.fleet.workers.values())
        await asyncio.gather(*ended, return_exceptions=True)  # one failure must not stop the others
        try:
            await self._collect(0, 0)
        except (OSError, CriError) as error:
            log.warning("cannot free disk space: %s", error)

    async def _collect(self, high: int, low: int) -> str:
        """Runs one pass of image garbage collection.

        `high` and `low` are percentages of the image filesystem. If usage has reached `high`, deletes unused images,
        least recently used first, down to `low`. Images unused for longer than imageMaximumGCAge are deleted at any
        usage.

        Returns a warning if too little was freed, otherwise "". Upstream: pkg/kubelet/images/image_gc_manager.go.
        """
        settings, runtime, now = self._agent.settings, self._agent.runtime, self._clock.now()
        images = await runtime.list_images()
        await self._agent.image_access.prune({image.id for image in images}, now)
        busy = await self._in_use(images)
        known = {image.id: self._images.get(image.id, (now, 0.0)) for image in images}
        # Only `times` is used below: another collection may replace the attribute meanwhile.
        self._images = times = {key: (first, now if key in busy else last) for key, (first, last) in known.items()}
        places = [Path(one.fs_id.mountpoint) for one in await runtime.filesystem()]
        disk = await asyncio.to_thread(lambda: read_disk(other_disk(settings.root, places) or settings.root))
        taken, freed = disk.total - disk.free, 0
        wanted = taken - disk.total * low // 100 if taken * 100 >= high * disk.total else 0
        for image in sorted(images, key=lambda one: times[one.id][::-1]):
            # An image loaded into this node under a name without a registry cannot be pulled again.
            only_here = any(name.startswith(LOCAL_IMAGES) for name in (*image.repo_tags, *image.repo_digests))
            is_old = 0 < settings.image_maximum_gc_age < now - max(times[image.id])
            is_new = now - times[image.id][0] < settings.minimum_image_ttl_duration
            is_due = is_old or (freed < wanted and not is_new)
            # Check again: a pod may have started using it while other images were removed.
            if is_due and not (image.id in busy or image.pinned or only_here or await self._in_use([image])):
                log.info("removing unused image %s", image.id)
                try:
                    await runtime.remove_image(image.id)
                except CriError as failure:  # try the next image
                    log.warning("cannot remove image %s: %s", image.id, failure)
                    continue
                metrics.IMAGES_COLLECTED.add("age" if is_old else "space")
                freed += image.size
        if freed >= wanted:
            return ""
        share, size = taken * 100 // disk.total, disk.total / (1 << 30)
        return (
            f"Insufficient free disk space on the node's image filesystem ({share}% of {size:.1f} GiB used). "
            f"Failed to free sufficient space by deleting unused images (freed {freed} bytes). "
            "Investigate disk usage, as it could be used by active images, logs, volumes, or other data."
        )

    async def _in_use(self, images: list[cri.Image]) -> set[str]:
        """Returns the IDs of the images that containers use, including as image volumes."""
        containers = await self._agent.runtime.list_containers()
        used = {name for c in containers for name in (c.image_ref, c.image.image)}
        used.update(*(json.loads(c.annotations.get(VOLUME_IMAGES, "{}")).values() for c in containers))
        return {i.id for i in images if used & {i.id, *i.repo_tags, *i.repo_digests}}


def rename_large(path: Path, limit: int, stamp: int) -> Path | None:
    """Renames a log that has reached `limit` bytes. Returns the new path, or None if no rotation is due.

    The path is also returned if the log was deleted: in both cases the runtime must reopen it.
    """
    rotated = path.with_name(f"{path.name}.{stamp}")
    try:
        if 0 <= limit <= path.stat().st_size:  # a negative limit means unlimited
            return path.rename(rotated)
    except FileNotFoundError:
        return rotated
    return None


def undo_rotation(path: Path, rotated: Path) -> None:
    """Reverts `rotate_if_too_large`, for when the runtime still writes to the old file."""
    try:
        # Unlike a rename, this never replaces a new file: the runtime may have reopened the log, its response lost.
        path.hardlink_to(rotated)
    except (FileExistsError, FileNotFoundError):
        return
    rotated.unlink()


def prune_rotated_logs(path: Path, keep: int) -> None:
    """Compresses rotated files except the newest, and removes the oldest so that `keep` are left with the live one."""
    # Sort by timestamp (fixed width). Files of upstream's kubelet, whose dates contain a dash, come first.
    rotated = sorted(path.parent.glob(f"{path.name}.*"), key=lambda p: ("-" not in p.name[len(path.name) :], p.name))
    for old in rotated[: max(0, len(rotated) - (keep - 1))]:
        old.unlink()
    for file in rotated[-(keep - 1) : -1] if keep > 1 else ():
        if file.suffix == COMPRESSED or not file.exists():
            continue
        part = file.with_name(f".{file.name}.part")
        with (
            os.fdopen(open_no_symlinks(file, OWN_PARTS, os.O_RDONLY), "rb") as source,
            os.fdopen(open_no_symlinks(part, OWN_PARTS, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o640), "wb") as target,
            gzip.open(target, "wb") as packed,
        ):
            shutil.copyfileobj(source, packed)
        os.replace(part, file.with_name(file.name + COMPRESSED))
        file.unlink()
