"""Backs up this node to a restic repository, and reports everything that the repository then lacks."""

import asyncio
import hashlib
import os
from collections.abc import Callable, Sequence
from functools import cache, partial
from pathlib import Path

from apimachinery import Obj
from component_base.clock import SystemClock
from component_base.rpc import RpcError
from component_base.safe_paths import walk_bottom_up
from kinds.parts import ages
from kubelet.volumes.local_path_store import ClaimRecord, LocalPathVolumeStore, is_local_path_volume
from skiff.backup import (
    catalog,
    datastore,
    file_move_journal,
    hooks,
    images,
    inventory,
    retention,
    worker_passwords,
)
from skiff.backup.catalog import CLUSTER_FILE, IMAGES, VOLUMES_TAG, NodeBackup
from skiff.backup.restic import Restic
from skiff.errors import CommandError
from skiff.node.config import node_state
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import storage_checks

#: A volume that changed is read again. That pass is incremental, so it is short and more likely to see no change.
PASSES = 2


class BackupRun:
    """One run of backing up this node to a restic repository.

    A failure with one pod, volume or image does not stop the run, but is added to `problems`.
    """

    def __init__(self, config: ClusterSettings, layout: Layout, restic: Restic, report: Callable[[str], None]) -> None:
        worker_passwords.check_owner(restic.access.password, config.role, config.node_name)
        self._config = config
        self._layout = layout
        self._restic = restic
        self._progress = report
        self._volumes = LocalPathVolumeStore(storage_checks.volumes_directory(layout))
        self._cluster_id = (
            node_state.load(layout).cluster_id or hashlib.sha256((layout.pki / "ca.crt").read_bytes()).hexdigest()
        )
        self._defects: set[str] = set()
        self.problems: list[str] = []

    def run(self, interval: float = 0.0) -> str:
        """Writes the backup and returns its ID. `interval` is that of its schedule. Raises CommandError, OSError."""
        staging = self._layout.backup_cache / "staging"
        file_move_journal.remove(staging)
        self._layout.backup_cache.mkdir(mode=0o700, exist_ok=True)
        staging.mkdir()
        try:
            return self._run(staging, interval)
        finally:
            file_move_journal.remove(staging)

    def _run(self, staging: Path, interval: float) -> str:
        config = self._config
        layout = self._layout
        # A schedule never creates a repository: it would do so on the root disk while the backup disk is unmounted.
        snapshots = self._restic.snapshots(create=not interval)
        worker_passwords.check_contents(self._restic.access.password, catalog.parse(snapshots))
        has_datastore = config.role == "control-plane"
        if has_datastore:
            summary = datastore.save(config, layout, staging / CLUSTER_FILE, self._progress)
            self._cluster_id = summary.cluster_id
            self._defects |= summary.defects
        pods = inventory.call_api(config, layout, partial(inventory.list_active_node_pods, config.node_name))
        bound = inventory.call_api(config, layout, partial(inventory.bound_volumes, config, pods))
        claims = self._local_volumes(bound)
        self._check_coverage([pv for pv in bound if pv["metadata"]["name"] not in claims], catalog.parse(snapshots))
        parent = next(reversed(self._volume_snapshots(snapshots)), "")
        try:
            self._record_problems(
                "hook-failed", hooks.run_backup_hooks(hooks.PRE, pods, config, layout, self._progress)
            )
            volumes_snapshot = self._store_volumes(claims, pods, parent)
        finally:
            self.problems += hooks.run_backup_hooks(hooks.POST, pods, config, layout, self._progress)
        self._export_images(staging / IMAGES)
        backup = NodeBackup(
            node=config.node_name,
            cluster_id=self._cluster_id,
            time=SystemClock().now(),
            has_datastore=has_datastore,
            interval=interval,
            volumes_snapshot=volumes_snapshot,
            volumes=claims,
            defects=frozenset(self._defects),
        )
        identifier, error = self._restic.backup(staging, sorted(os.listdir(staging)), backup.node, backup.tags())
        if error:
            self._restic.forget([identifier])
            raise CommandError(f"the backup failed: {error}")
        return identifier

    def rotate(self, keep: int) -> None:
        """Removes this node's expired scheduled backups, and its volume snapshots that no backup refers to."""
        snapshots = self._restic.snapshots()
        now = SystemClock().now()
        own = self._config.node_name, self._cluster_id
        backups = [backup for backup in catalog.parse(snapshots) if (backup.node, backup.cluster_id) == own]
        expired = retention.expired([backup for backup in backups if backup.interval and backup.time <= now], keep)
        used = tuple(backup.volumes_snapshot for backup in backups if backup.volumes and backup not in expired)
        unused = [identifier for identifier in self._volume_snapshots(snapshots) if not identifier.startswith(used)]
        if expired or unused:
            self._restic.forget([*(backup.id for backup in expired), *unused])

    def _volume_tags(self) -> list[str]:
        return [VOLUMES_TAG, f"cluster={self._cluster_id}"]

    def _volume_snapshots(self, snapshots: Sequence[Obj]) -> list[str]:
        own = [snapshot for snapshot in snapshots if snapshot.get("hostname") == self._config.node_name]
        return [snapshot["id"] for snapshot in own if {*self._volume_tags()} <= {*(snapshot.get("tags") or ())}]

    def _record_problems(self, defect: str, problems: Sequence[str]) -> None:
        if problems:
            self._defects.add(defect)
            self.problems += problems

    def _local_volumes(self, bound: Sequence[Obj]) -> dict[str, str]:
        """Returns NAMESPACE/PVC by volume name, also for directories that have no PersistentVolume."""
        known = {volume["metadata"]["name"]: ClaimRecord.from_pv(volume) for volume in bound}
        claims = {}
        for name in self._volumes.names():
            if (path := self._volumes.directory / name).is_symlink():
                self._record_problems(
                    f"lacks-{name}", [f"{path} is a symbolic link; use a bind mount to have it backed up"]
                )
            else:
                claims[name] = str(known.get(name) or self._volumes.claim(name))
        return claims

    def _check_coverage(self, others: Sequence[Obj], backups: Sequence[NodeBackup]) -> None:
        """Accounts for each PersistentVolume that this backup does not contain."""
        now = SystemClock().now()
        worker_backups = cache(self._worker_backups)
        for volume in others:
            name = volume["metadata"]["name"]
            title = f"PVC {ClaimRecord.from_pv(volume)}"
            if not is_local_path_volume(volume):
                self._progress(f"warning: {title} is not backed up: it is not a `standard` volume")
            elif (node := inventory.volume_node_name(volume)) == self._config.node_name:
                self._record_problems(f"lacks-{name}", [f"{title} has no directory {self._volumes.directory / name}"])
            elif (
                backup := catalog.find_recent_volume_backup(name, backups, now)
                or catalog.find_recent_volume_backup(name, worker_backups(node), now)
            ) is None:
                self.problems.append(
                    f"{title} on node {node} has no current backup in this repository; run `skiff backup` there, "
                    f"on a worker with the password that `skiff backup --worker-password {node}` prints here"
                )
            elif backup.defects & {"hook-failed", "unreadable-files"}:
                self.problems.append(f"{title}: the last backup of node {node} is incomplete; repeat it there")
            else:
                self._progress(
                    f"{title} was backed up by node {node} {ages.human_duration(max(0, now - backup.time))} ago"
                )

    def _worker_backups(self, node: str) -> list[NodeBackup]:
        """Returns the backups in a worker's repository; none if it is missing or unreadable."""
        try:
            # Without a cache: the worker chooses its repository's ID, which names the cache directory.
            return catalog.parse(Restic(self._restic.access.for_worker(node), None, self._progress).snapshots())
        except (CommandError, ValueError) as error:
            self._progress(f"node {node} has no readable repository of its own: {error}")
            return []

    def _store_volumes(self, claims: dict[str, str], pods: Sequence[Obj], parent: str) -> str:
        if not claims:
            self._defects.add("no-volumes")
            return ""
        directory = self._volumes.directory
        names = list(claims)
        self._progress(f"volumes: {', '.join(claims.values())}")
        after = {name: directory_fingerprint(directory / name) for name in names}
        for _ in range(PASSES):
            parent, error = self._restic.backup(directory, names, self._config.node_name, self._volume_tags(), parent)
            before = after
            after = {name: directory_fingerprint(directory / name) for name in names}
            if before == after:
                break
        self._record_problems("unreadable-files", [f"some files could not be read: {error}"] if error else [])
        with_hook = {claim for pod in pods if hooks.annotation(pod, hooks.PRE) for claim in inventory.pod_pvc_keys(pod)}
        for name in names:
            if not (directory / name).exists():
                self._progress(f"PVC {claims.pop(name)} was deleted during the backup")
            elif before[name] != after[name] and claims[name] not in with_hook:
                self._progress(
                    f"warning: PVC {claims[name]} changed while it was read, so a database in it may be inconsistent; "
                    f"let its pod write a dump with the annotation {hooks.PREFIX}{hooks.PRE}"
                )
        return parent

    def _export_images(self, target: Path) -> None:
        entries = []
        if self._config.container_runtime == "docker":
            self._progress("warning: Docker's images are not backed up; use `docker save`")
        elif self._config.pods:
            try:
                entries = asyncio.run(images.local_images(self._layout))
            except (RpcError, ValueError) as error:
                self._record_problems("lacks-images", [f"cannot list the images: {error}"])
        self._progress(f"local images: {len(entries)}")
        self._record_problems("lacks-images", images.export(entries, self._layout, target))


def directory_fingerprint(directory: Path) -> bytes:
    """Returns a value that changes whenever a file in the tree is written, created, renamed or removed."""
    digest = hashlib.sha256()
    try:
        root = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            for parent, name in walk_bottom_up(root, through_mounts=True):
                file_stat = os.lstat(name, dir_fd=parent)
                digest.update(b"%d %d %d," % (file_stat.st_ino, file_stat.st_size, file_stat.st_ctime_ns))
        finally:
            os.close(root)
    except OSError:  # it is changing right now
        return os.urandom(digest.digest_size)
    return digest.digest()
