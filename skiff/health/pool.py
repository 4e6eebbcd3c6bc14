"""Checks the pool of `sized` volumes, and how full the volumes in it are."""

import shutil
from collections.abc import Iterator

import msgspec

from component_base.clock import Clock
from component_base.suggested_commands import shell_command
from contracts.problems import PVC, ObjectReference
from contracts.sized_volumes import format_size
from kubelet.volumes.local_path_store import ClaimRecord, pod_mount_points
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import idle_disks
from skiff.node.host.preflight import Finding
from skiff.sized_volumes import pool_file
from skiff.sized_volumes.pool import Pool

SUBJECT = "pool"
NEARLY_FULL, FULL = 0.9, 0.99
HOW_TO_EXPAND = "raise spec.resources.requests.storage of that PVC"


class _Contents(msgspec.Struct):
    available: int
    size: int
    #: By `sized` volume.
    claims: dict[str, ClaimRecord]
    #: The volumes without an image.
    missing: list[str]


def _read(pool: Pool) -> _Contents | None:
    """Returns None if the pool is not mounted."""
    store = pool.store
    if not store.has_pool():
        return None
    claims = {name: store.claim(name) for name in store.names() if store.image_of(store.directory / name)}
    missing = [name for name in claims if not store.has_data(store.directory / name)]
    return _Contents(pool.available(), pool.size(), claims, missing)


def check(node: ClusterSettings, layout: Layout, clock: Clock) -> Iterator[Finding]:
    if not node.pool_bytes:
        return
    pool, file = pool_file.pool_of(layout), node.pool_path(layout)
    store = pool.store
    contents = idle_disks.cached(layout, "pool", store.directory, lambda: _read(pool), _Contents | None)
    if contents is None:
        if pool_file.has_failed(pool.directory):
            yield Finding(
                SUBJECT,
                False,
                f"the kernel has shut down {file} after an error",
                pool_file.HOW_TO_REMOUNT,
                reason="PoolUnavailable",
            )
        else:
            yield Finding(
                SUBJECT, False, f"{file} is not mounted", "see `skiff logs csi_driver`", reason="PoolUnavailable"
            )
        return
    if idle_disks.cached(layout, "pool-file", file, lambda: pool_file.is_sparse(file), bool):
        detail = f"{file} is no longer preallocated, so writes to its volumes fail if its disk fills up"
        yield Finding(
            SUBJECT,
            False,
            detail,
            "free some space on that disk, and run `skiff up`",
            False,
            reason="PoolNotPreallocated",
        )
    yield Finding(
        SUBJECT, True, f"{format_size(contents.available)} of {format_size(contents.size)} can still be reserved"
    )
    for name, claim in contents.claims.items():
        owner = ObjectReference(PVC, claim.name, claim.namespace) if claim.name else None
        subject = f"sized volumes in {claim.namespace or 'no namespace'}"
        if name in contents.missing:
            command = shell_command("skiff restore pvc", claim, "--repository", "...")
            hint = f"restore it with `{command}`"
            yield Finding(
                subject,
                False,
                f"the image of PVC {claim} is missing from the pool",
                hint,
                owner=owner,
                reason="VolumeDataMissing",
            )
        for point in pod_mount_points(name, layout.kubelet_root)[:1]:
            if pool_file.has_failed(point):
                detail = f"the kernel has shut down the filesystem of PVC {claim} after an error"
                yield Finding(
                    subject,
                    False,
                    detail,
                    "see `dmesg`, and then stop all its pods once",
                    owner=owner,
                    reason="VolumeFilesystemFailed",
                )
            try:
                usage = shutil.disk_usage(point)
            except OSError:  # the pod has just ended
                continue
            if usage.free < (1 - NEARLY_FULL) * usage.total:
                detail = f"PVC {claim} is {1 - usage.free / usage.total:.0%} full"
                reason = "VolumeFull" if usage.free < (1 - FULL) * usage.total else "VolumeNearlyFull"
                yield Finding(subject, False, detail, HOW_TO_EXPAND, False, owner=owner, reason=reason)
