"""Measures how much each `standard` or `sized` volume holds. Results are cached, since that visits every file."""

import shutil
from collections.abc import Iterator
from contextlib import suppress

import msgspec

from component_base.clock import Clock
from component_base.durability import atomic_write
from component_base.safe_paths import disk_usage
from contracts.problems import VolumeUsage
from kubelet.volumes.local_path_store import LocalPathVolumeStore, pod_mount_points
from skiff.node.config.settings import Layout
from skiff.node.health import isolation
from skiff.node.host import storage_checks

#: A volume with too many files to count is not tried again for this long.
RETRY_SECONDS = 3600.0


def measure(layout: Layout, clock: Clock, max_age: float, timeout: float) -> dict[str, VolumeUsage]:
    """Returns the usage by volume. For up to `timeout` seconds, refreshes the results older than `max_age` seconds."""
    path = layout.run / "volume-usage.json"
    known: dict[str, VolumeUsage] = {}
    with suppress(OSError, msgspec.DecodeError):
        known = msgspec.json.decode(path.read_bytes(), type=dict[str, VolumeUsage])

    def walk() -> Iterator[tuple[str, VolumeUsage]]:
        store = LocalPathVolumeStore(storage_checks.volumes_directory(layout))
        entries = [(name, known.get(name, VolumeUsage(None, 0.0))) for name in store.names()]
        yield from entries
        start = clock.monotonic()
        for name, old in sorted(entries, key=lambda entry: entry[1].measuredAt):
            is_due = abs(clock.now() - old.measuredAt) >= (RETRY_SECONDS if old.usedBytes is None else max_age)
            if is_due and clock.monotonic() - start < timeout / 4:
                yield name, VolumeUsage(None, clock.now())  # stays if the time runs out
                yield name, VolumeUsage(_used_bytes(store, name, layout, old), clock.now())

    (outcome,) = isolation.run_jobs([("volume usage", walk)], timeout)
    usages = dict(outcome.items)
    if usages != known:
        with suppress(OSError), atomic_write(path, 0o600, durable=False) as file:
            file.write(msgspec.json.encode(usages))
    return usages


def _used_bytes(store: LocalPathVolumeStore, name: str, layout: Layout, old: VolumeUsage) -> int:
    if not (image := store.image_of(store.directory / name)):
        return disk_usage(store.directory / name)[0]
    with suppress(OSError):
        for point in pod_mount_points(name, layout.kubelet_root):
            return shutil.disk_usage(point).used
        return image.stat().st_size if old.usedBytes is None else old.usedBytes  # it does not change while unmounted
    return 0
