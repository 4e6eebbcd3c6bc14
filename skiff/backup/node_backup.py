"""Backs up this node to a restic repository, and reports everything that the repository then lacks."""

import asyncio
import hashlib
import os
from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from pathlib import Path

from msgspec.structs import replace

from apimachinery import Obj
from component_base.clock import SystemClock
from component_base.rpc import RpcError
from component_base.suggested_commands import shell_command
from contracts.incarnation import RESUME_COMMAND
from kinds.parts import ages
from kubelet.volumes.local_path_store import ClaimRecord, LocalPathVolumeStore, is_local_path_volume
from kubelet.volumes.volume_copies import VolumeCopies
from skiff.backup import (
    catalog,
    datastore,
    file_move_journal,
    hooks,
    images,
    inventory,
    repository_check,
    retention,
    suspension,
    worker_passwords,
)
from skiff.backup.archive import CONFIG_FILE, DROP_INS, MANIFESTS
from skiff.backup.catalog import CLUSTER_FILE, IMAGES, UNCHECKED, VOLUME_TAG, VOLUMES_TAG, NodeBackup, VolumeBackup
from skiff.backup.restic import QUARANTINE, Restic
from skiff.backup.volume_backup import VolumeUploader
from skiff.errors import CommandError
from skiff.node.config import node_state
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import storage_checks


def cluster_id_of(layout: Layout) -> str:
    """Returns the ID under which this node's backups are stored. Raises OSError."""
    return node_state.load(layout).cluster_id or hashlib.sha256((layout.pki / "ca.crt").read_bytes()).hexdigest()


class BackupRun:
    """One run of backing up this node to a restic repository.

    A failure with one pod, volume or image does not stop the run, but is added to `problems`.
    """

    #: What `run` has written.
    backup: NodeBackup
    #: A ClusterBackup accounts for the other nodes' volumes itself.
    checks_other_nodes = True

    def __init__(self, config: ClusterSettings, layout: Layout, restic: Restic, report: Callable[[str], None]) -> None:
        worker_passwords.check_owner(restic.access.password, config.role, config.node_name)
        self._config = config
        self._layout = layout
        self._restic = restic
        self._progress = report
        self._volumes = LocalPathVolumeStore(storage_checks.volumes_directory(layout))
        self._cluster_id = cluster_id_of(layout)
        self._defects: set[str] = set()
        self._pods: list[Obj] | None = None
        self._check = repository_check.load(layout, restic.access)
        self.problems: list[str] = []
        #: Flaws that a volume's owner has accepted.
        self.warnings: list[str] = []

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
        started = SystemClock().now()
        # A schedule never creates a repository: it would do so on the root disk while the backup disk is unmounted.
        snapshots = repository_check.open_repository(layout, self._restic, create=not interval)
        self._check = repository_check.load(layout, self._restic.access)
        worker_passwords.check_contents(self._restic.access.password, catalog.parse(snapshots))
        self._check_not_rehearsal(catalog.parse(snapshots))
        is_intact = not snapshots or self._check_repository(catalog.parse(snapshots), interval)
        has_datastore = config.role == "control-plane"
        if has_datastore:
            summary = datastore.save(config, layout, staging / CLUSTER_FILE, self._progress)
            self._cluster_id = summary.cluster_id
            self._defects |= summary.defects
            omitted = [part for part in (CONFIG_FILE, DROP_INS, MANIFESTS) if f"no-{part}" in summary.defects]
            self.warnings += [f"the backup lacks {part}; `skiff backup create` says why" for part in omitted]
        pods = self._list_pods()
        bound = inventory.call_api(config, layout, partial(inventory.bound_volumes, config, pods))
        claims = self._local_volumes(bound)
        self._check_coverage([pv for pv in bound if pv["metadata"]["name"] not in claims], catalog.parse(snapshots))
        generations = {name: self._generation(name) for name in claims}
        stored = self._store_volumes(claims, pods, [snapshot["id"] for snapshot in snapshots] if is_intact else [])
        for name, volume in stored.items():
            stored[name] = replace(volume, generation=generations[name])
            if self._generation(name) != generations[name]:
                stored[name] = VolumeBackup()
                self.problems.append(f"PVC {claims[name]} was replaced by another copy during the backup")
        # A node whose volumes have all migrated has lost nothing, and a ClusterBackup keeps their last backups.
        if not stored and (self.checks_other_nodes or not any(map(is_local_path_volume, bound))):
            self._defects.add("no-volumes")
        self._export_images(staging / IMAGES)
        backup = NodeBackup(
            node=config.node_name,
            cluster_id=self._cluster_id,
            incarnation=node_state.load(layout).incarnation,
            time=started,
            has_datastore=has_datastore,
            interval=interval,
            volumes={name: claims[name] for name in stored},
            stored=stored,
            defects=frozenset(self._defects),
        )
        identifier, error = self._restic.backup(staging, sorted(os.listdir(staging)), backup.node, backup.tags())
        if error:
            self._restic.forget([identifier])
            raise CommandError(f"the backup failed: {error}")
        self.backup = replace(backup, id=identifier)
        self._find_damaged_backups(identifier, is_intact and self._has_all_snapshots(snapshots))
        return identifier

    def rotate(self, policy: retention.RetentionPolicy, good_times: Mapping[str, float] | None = None) -> None:
        """Removes this node's expired scheduled backups, and its volume snapshots that no backup refers to.

        For `good_times`, see `retention.last_good`.
        """
        snapshots = self._restic.snapshots()
        if UNCHECKED in self._defects or self._restic.unreadable_snapshots:
            self._progress("no backup expires until the repository has passed a check")
            return
        now = SystemClock().now()
        backups = [
            replace(backup, defects=backup.defects | {retention.DAMAGED})
            if backup.id in self._check.damaged_backups
            else backup
            for backup in self._own_backups(snapshots)
        ]
        scheduled = [backup for backup in backups if backup.interval and backup.time <= now]
        expired = {backup.id for backup in retention.expired_in_repository(scheduled, policy)}
        expired -= retention.last_good(scheduled, good_times or {})
        # From the raw tags, so that a backup which this version cannot parse keeps its data too.
        tags = [tag for snapshot in snapshots if snapshot["id"] not in expired for tag in snapshot.get("tags") or ()]
        used = {value[:8] for name, _, value in (tag.partition("=") for tag in tags) if name != "cluster"}
        unused = [identifier for identifier in self._volume_snapshots(snapshots) if identifier[:8] not in used]
        if self._restic.has_quarantined_snapshots():  # one may describe a backup whose volumes are intact
            released = {part[:8] for backup in backups if backup.id in expired for part in backup.snapshots()}
            unused = [identifier for identifier in unused if identifier[:8] in released]
            self.warnings.append(
                f"volume snapshots without a backup stay until you remove {self._restic.access}/{QUARANTINE}/snapshots"
            )
        if expired or unused:
            self._restic.forget([*expired, *unused], prune=not self._check.has_missing_data)  # which restic refuses
            self._check.damaged_backups -= expired
            repository_check.save(self._layout, self._restic.access, self._check)

    def _check_not_rehearsal(self, backups: Sequence[NodeBackup]) -> None:
        """Raises CommandError in a restored copy, whose backup a later restore would take for the original's."""
        incarnation = node_state.load(self._layout).incarnation
        is_shared = any(b.cluster_id == self._cluster_id and b.incarnation != incarnation for b in backups)
        if is_shared and suspension.is_suspended(self._config, self._layout):
            raise CommandError(
                f"{self._restic.access} has the backups of the cluster that this one is a copy of; "
                f"use another repository, or run {RESUME_COMMAND} if the original is gone"
            )

    def _check_repository(self, backups: Sequence[NodeBackup], interval: float) -> bool:
        """Returns False if the repository had to be repaired, so that all files must be read again."""
        now = SystemClock().now()
        sizes = {name: backup.volume(name).allocated_bytes for backup in backups for name in backup.volumes}
        is_size_known = not any(backup.volumes_snapshot for backup in backups)
        self._check.plan(sum(sizes.values()) if is_size_known else catalog.MAX_BYTES, interval, now)
        try:
            if repaired := repository_check.check_and_repair(self._restic, self._check, now, self._progress):
                self.problems.append(
                    f"the repository was damaged and has been repaired; check its storage ({repaired})"
                )
            return not repaired
        except (CommandError, OSError) as error:
            self._record_problems(UNCHECKED, [f"the repository failed its check, so backups may not restore: {error}"])
            return True
        finally:
            repository_check.save(self._layout, self._restic.access, self._check)

    def _find_damaged_backups(self, newest: str, is_intact: bool) -> None:
        """Runs after the backup, which also completes older ones if the files that they lost are unchanged."""
        known = self._check.damaged_backups
        if UNCHECKED in self._defects or (is_intact and not known and not self._check.has_missing_data):
            return
        damaged = repository_check.damaged_backups(self._restic, self._own_backups(self._restic.snapshots()))
        self._check.damaged_backups = damaged
        self._check.has_missing_data = self._restic.check(lock=False).has_missing_data
        repository_check.save(self._layout, self._restic.access, self._check)
        for identifier in sorted(damaged - known):
            age = "this backup" if identifier.startswith(newest) else "the earlier backup"
            self.problems.append(f"{age}, {identifier[:8]}, has lost data; a restore brings back the rest")

    def _has_all_snapshots(self, snapshots: Sequence[Obj]) -> bool:
        present = {snapshot["id"][:8] for snapshot in snapshots}
        return all(part[:8] in present for backup in self._own_backups(snapshots) for part in backup.snapshots())

    def _own_backups(self, snapshots: Sequence[Obj]) -> list[NodeBackup]:
        own = self._config.node_name, self._cluster_id
        return [backup for backup in catalog.parse(snapshots) if (backup.node, backup.cluster_id) == own]

    def _volume_snapshots(self, snapshots: Sequence[Obj]) -> list[str]:
        return [
            snapshot["id"]
            for snapshot in snapshots
            if snapshot.get("hostname") == self._config.node_name
            and f"cluster={self._cluster_id}" in (snapshot.get("tags") or ())
            and {VOLUME_TAG, VOLUMES_TAG}.intersection(snapshot["tags"])
        ]

    def _record_problems(self, defect: str, problems: Sequence[str]) -> None:
        if problems:
            self._defects.add(defect)
            self.problems += problems

    def _local_volumes(self, bound: Sequence[Obj]) -> dict[str, str]:
        """Returns NAMESPACE/PVC by volume name, also for directories that have no PersistentVolume."""
        claims = {name: str(self._volumes.claim(name)) for name in self._volumes.names()}
        for volume in filter(is_local_path_volume, bound):
            name, claim, node = (
                volume["metadata"]["name"],
                ClaimRecord.from_pv(volume),
                inventory.volume_node_name(volume),
            )
            if node == self._config.node_name:
                claims[name] = str(claim)
            elif claims.pop(name, None):
                self._progress(f"this node's copy of PVC {claim} is not backed up: the volume is on node {node}")
        return claims

    def _generation(self, name: str) -> int:
        try:
            return VolumeCopies(self._volumes, name).state().generation
        except OSError:  # its data are still worth saving
            return 0

    def _check_coverage(self, others: Sequence[Obj], backups: Sequence[NodeBackup]) -> None:
        """Accounts for each PersistentVolume that this backup does not contain."""
        now = SystemClock().now()
        worker_backups = cache(self._worker_backups)
        for volume in others:
            name = volume["metadata"]["name"]
            title = f"PVC {ClaimRecord.from_pv(volume)}"
            if not is_local_path_volume(volume):
                self._progress(f"warning: {title} is not backed up: it is not a `standard` or `sized` volume")
                continue
            if not self.checks_other_nodes:
                continue
            node = inventory.volume_node_name(volume)
            if (
                backup := catalog.find_recent_volume_backup(name, node, backups, now)
                or catalog.find_recent_volume_backup(name, node, worker_backups(node), now)
            ) is None:
                self.problems.append(
                    f"{title} on node {node} has no current backup in this repository; "
                    "run `skiff backup create` there, on a worker with the password that "
                    f"`{shell_command('skiff backup worker-password', node)}` prints here"
                )
            elif backup.defects & {"hook-failed", "unreadable-files"} or not backup.volume(name).is_complete:
                self.problems.append(f"{title}: the last backup of node {node} is incomplete; repeat it there")
            else:
                self._progress(
                    f"{title} was backed up by node {node} {ages.human_duration(max(0, now - backup.time))} ago"
                    + (f", marked {flaw}" if (flaw := backup.volume(name).flaw) else "")
                )

    def _worker_backups(self, node: str) -> list[NodeBackup]:
        """Returns the backups in a worker's repository; none if it is missing or unreadable."""
        try:
            # Without a cache: the worker chooses its repository's ID, which names the cache directory.
            return catalog.parse(Restic(self._restic.access.for_worker(node), None, self._progress).snapshots())
        except (CommandError, ValueError) as error:
            self._progress(f"node {node} has no readable repository of its own: {error}")
            return []

    def _store_volumes(
        self, claims: Mapping[str, str], pods: Sequence[Obj], trusted_snapshots: list[str]
    ) -> dict[str, VolumeBackup]:
        """Stores the volumes by namespace, so that no tenant's hooks or files affect another's backup."""
        config, layout = self._config, self._layout
        uploader = VolumeUploader(
            restic=self._restic,
            layout=layout,
            directory=self._volumes.directory,
            claims=claims,
            host=config.node_name,
            tags=[VOLUME_TAG, f"cluster={self._cluster_id}"],
            trusted_snapshots=trusted_snapshots,
            list_pods=self._list_pods,
            report=self._progress,
            problems=self.problems,
            warnings=self.warnings,
        )
        stored = {name: VolumeBackup() for name, claim in claims.items() if not self._has_directory(name, claim)}
        by_namespace = {name: claim.partition("/")[0] for name, claim in claims.items() if name not in stored}
        for namespace in sorted({*by_namespace.values(), *(pod["metadata"]["namespace"] for pod in pods)}):
            own_pods = [pod for pod in self._list_pods() if pod["metadata"]["namespace"] == namespace]
            hook_pods = uploader.without_repair_pods(own_pods)
            try:
                failures = hooks.run_backup_hooks(hooks.PRE, hook_pods, config, layout, self._progress)
                self.problems += failures
                names = [name for name in by_namespace if by_namespace[name] == namespace]
                for name, volume in uploader.store(names, own_pods).items():
                    stored[name] = replace(volume, defect="hook-failed") if failures else volume
            finally:
                self.problems += hooks.run_backup_hooks(hooks.POST, hook_pods, config, layout, self._progress)
        for warning in self.warnings:
            self._progress(f"warning: {warning}")
        return stored

    def _has_directory(self, name: str, claim: str) -> bool:
        path = self._volumes.directory / name
        if image := self._volumes.image_of(path):
            if not (is_there := os.path.exists(image)):
                self.problems.append(f"PVC {claim} has no readable image {image}; see `skiff status`")
            return is_there
        if path.is_symlink():
            self.problems.append(f"{path} is a symbolic link; use a bind mount to have it backed up")
        elif not path.is_dir():
            command = shell_command("skiff restore --pvc", claim)
            self.problems.append(f"PVC {claim} has no directory {path}; mount its disk, or run `{command}`")
        return path.is_dir() and not path.is_symlink()

    def _list_pods(self) -> list[Obj]:
        """Returns the node's active pods; the previous list if the apiserver restarts during a long backup."""
        request = partial(inventory.list_active_node_pods, self._config.node_name)
        try:
            self._pods = inventory.call_api(self._config, self._layout, request)
        except CommandError:
            if self._pods is None:
                raise
        return self._pods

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
