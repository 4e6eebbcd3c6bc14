"""Reads what the plan of `skiff restore cluster` or `volumes` depends on. It writes only to the staging directory.

Functions raise CommandError or OSError.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import msgspec

from apimachinery import Obj, timestamps
from component_base.suggested_commands import shell_command
from contracts.backup_manifests import Manifest, ManifestVolume
from contracts.storage_operations import HostPath, ScheduleSpec
from etcd_raft.entry import is_snapshot
from kubelet.volumes.local_path_store import LocalPathVolumeStore, is_local_path_volume
from skiff.backup import config_files, host_paths, unpacking
from skiff.backup.unpacking import UnpackedBackup
from skiff.errors import CommandError
from skiff.node.config import node_state, settings
from skiff.node.config.settings import Layout
from skiff.node.host import storage_checks
from skiff.operations.cluster import Volume
from skiff.repository import credentials, repository_check
from skiff.repository.catalog import CLUSTER_FILE
from skiff.repository.disk_reserve import DiskReserve
from skiff.repository.restic import Restic, ResticError
from skiff.restore import restore_source
from skiff.restore.files import host_directories, host_path_restore
from skiff.restore.files.host_path_restore import Content
from skiff.restore.node import directory_plan, etcd_snapshot, node_restore, snapshot_rewrite, takeover, volume_plan
from skiff.restore.node.directory_plan import Target
from skiff.restore.node.local_volumes import LocalVolumes
from skiff.restore.node.node_plan import Survey
from skiff.restore.node.node_restore import DatastorePlan
from skiff.restore.node.outcome import Row
from skiff.restore.node.volume_plan import Facts
from skiff.restore.request import RestoreOptions, RestoreRequest
from skiff.volumes import volume_data


class RestoredDirectories(msgspec.Struct, frozen=True):
    """The host directories that a restore has filled, so that its repetition does not take them for foreign ones."""

    cluster_id: str = ""
    #: By path.
    rows: dict[str, Row] = {}

    @classmethod
    def load(cls, layout: Layout, cluster_id: str) -> "RestoredDirectories":
        try:
            found = msgspec.json.decode(layout.filled_directories.read_bytes(), type=cls)
        except (FileNotFoundError, msgspec.MsgspecError):
            return cls(cluster_id)
        return found if found.cluster_id == cluster_id else cls(cluster_id)


def open_restic(request: RestoreRequest, manifest: Manifest, node: str) -> Restic:
    """Returns the repository with a node's part of a backup. That of another worker is read within limits."""
    access, is_foreign = request.backups.access(manifest, node), bool(_other_worker(request.layout, manifest, node))
    # A node's own volumes may have taken the reserve before, and must be able to come back.
    return Restic(
        access,
        request.layout.restore_staging / f"cache-{access.digest}",
        request.report,
        may_rebuild_index=not request.options.dry_run,
        reserve=DiskReserve() if is_foreign else None,
        is_own=not is_foreign,
    )


def _other_worker(layout: Layout, manifest: Manifest, node: str) -> str:
    owner, current = manifest.node(node).repository, node_restore.current_settings(layout)
    return "" if current and (current.role, current.node_name) == ("worker", owner) else owner


def survey(request: RestoreRequest) -> Survey:
    """Selects the backup, and downloads its datastore. The staging directory must exist."""
    layout, options = request.layout, request.options
    facts, source, problems = Facts(options=options, manifest=None, node=""), "", list[str]()
    if not options.file:
        manifest, source = restore_source.select(request)
        facts = describe_backup(request, manifest, source)
        problems = describe_unreadable(request, manifest)
    datastore, objects = None, dict[str, Obj]()
    if options.volumes_only:
        config, directory = settings.require(layout), storage_checks.volumes_directory(layout)
    else:
        datastore = _prepare_datastore(request, _fetch_datastore(request, facts, source))
        objects = node_restore.read_objects(datastore, (*takeover.PREFIXES, snapshot_rewrite.REVOCATIONS_KEY))
        facts = _add_datastore(facts, datastore, objects)
        config, directory = datastore.config, Path(datastore.config.volumes_dir or layout.default_volumes)
    disk = LocalVolumes(LocalPathVolumeStore(directory), config.pool_path(layout).exists())
    facts = replace(
        facts,
        local=disk.inspect(volume_plan.volume_names(facts), facts.node),
        spare_bytes=disk.spare_bytes() - (0 if disk.has_pool else config.pool_bytes),
        pool_bytes=config.pool_bytes,
        runs_pods=config.pods,
        may_overwrite=options.overwrite is not False,
    )
    return Survey(
        facts=facts,
        source=source,
        volumes_directory=directory,
        has_pool=disk.has_pool,
        configured_pool=config_files.configured_pool(node_restore.current_settings(layout), layout),
        datastore=datastore,
        objects=objects,
        targets=inspect_directories(request, facts),
        replaces_data=node_restore.replaces_data(layout),
        has_run=node_state.has_run(layout),
        problems=problems,
    )


def describe_unreadable(request: RestoreRequest, manifest: Manifest) -> list[str]:
    """Returns what may have been a newer backup than the default one."""
    return [] if request.options.backup_id else request.backups.repositories[manifest.repository].describe_unreadable()


def describe_backup(request: RestoreRequest, manifest: Manifest, source: str) -> Facts:
    """Reports the selected backup, and returns the facts that need neither its datastore nor this node's disk."""
    layout, backups, report = request.layout, request.backups, request.report
    report(f"backup {manifest.short_id} of {timestamps.format(manifest.time)}, in {manifest.repository}")
    for warning in backups.describe_missed(manifest.clusterId)[-3:]:
        report(f"warning: {warning}")
    if defects := manifest.node(source).defects:
        report(f"warning: this backup is marked {', '.join(sorted(defects))}")
    own = [backup for backup in backups.list() if backup.clusterId == manifest.clusterId]
    sequences = [backup.sequence for backup in backups.seen(manifest.clusterId)]
    sequences += [found.catalog.last(manifest.clusterId).sequence for found in backups.repositories.values()]
    known = credentials.repositories(layout)
    inherits = not (known or request.options.volumes_only) and had_schedule(own)
    flags = f"--repository={manifest.repository}", "--password-file=FILE"
    is_own_cluster = manifest.clusterId == node_state.load(layout).cluster_id
    schedules = [entry.spec for entry in credentials.load(layout).values()] if is_own_cluster else []
    return Facts(
        options=request.options,
        manifest=manifest,
        backups=own,
        node=source,
        scheduled_directories=_scheduled_directories(schedules),
        is_own_cluster=is_own_cluster,
        other_worker=_other_worker(layout, manifest, source),
        last_sequence=max(repository_check.last_sequence(layout), *sequences),
        repository_flags=() if inherits or manifest.repository in known else flags,
    )


def _scheduled_directories(schedules: Iterable[ScheduleSpec]) -> list[host_paths.Directory]:
    directories = []
    for spec in (spec for spec in schedules if not spec.suspend):
        try:
            directories += host_paths.included(spec.hostPaths)
        except CommandError:  # one schedule's invalid exclusions must not prevent a restore
            directories += [host_paths.Directory(entry) for entry in spec.hostPaths if not entry.exclude]
    return directories


def had_schedule(backups: Sequence[Manifest]) -> bool:
    """Returns whether a cluster has made scheduled backups, so that its restore needs their credentials."""
    return any(backup.schedule or backup.is_legacy for backup in backups)


def _fetch_datastore(request: RestoreRequest, facts: Facts, source: str) -> UnpackedBackup:
    file, staging, manifest = request.options.file, request.layout.restore_staging, facts.manifest
    if file and is_snapshot(file):
        backup = etcd_snapshot.as_backup(file, request.layout, staging / "backup")
        request.report("the etcd snapshot is undamaged, and of this cluster")
        return backup
    if manifest:
        try:
            open_restic(request, manifest, source).restore(manifest.node(source).snapshot, [CLUSTER_FILE], staging)
        except ResticError as error:
            earlier = volume_plan.earlier_backup(facts.earlier_backups)
            choice = f"--backup {earlier.short_id}" if earlier else "another backup"
            volumes = shell_command("skiff restore volumes --backup", manifest.short_id)
            raise CommandError(
                f"{error}\nRestore {choice} instead. `{volumes}` then restores this one's volumes"
            ) from error
    backup = unpacking.unpack(file or staging / CLUSTER_FILE, staging / "backup")
    request.report("the backup's datastore and keys are undamaged")
    return backup


def _prepare_datastore(request: RestoreRequest, backup: UnpackedBackup) -> DatastorePlan:
    layout, options = request.layout, request.options
    plan = node_restore.prepare(backup, layout, options.node_ip, options.restore_keys)
    if options.volumes_dir is not None:
        if layout.settings.exists() and options.volumes_dir != storage_checks.volumes_directory(layout):
            raise CommandError(
                "--volumes-dir is for a new host; `skiff volumes set-directory` relocates existing volumes"
            )
        volume_data.check_dedicated_volumes_dir(options.volumes_dir)
        return replace(plan, config=msgspec.structs.replace(plan.config, volumes_dir=str(options.volumes_dir)))
    if plan.config.volumes_dir and not layout.settings.exists():
        # On this host, the directory that the backup names may be somebody else's.
        directory = Path(plan.config.volumes_dir)
        if not (directory / storage_checks.VOLUMES_MARKER).exists():
            volume_data.check_dedicated_volumes_dir(directory)
        storage_checks.check_not_shared(directory)  # as on a NAS, where the copy would use the original's data
    return plan


def _add_datastore(facts: Facts, datastore: DatastorePlan, objects: Mapping[str, Obj]) -> Facts:
    own = datastore.config.node_name
    nodes = {body["metadata"]["name"] for key, body in objects.items() if key.startswith(takeover.NODES)}
    bodies = [body for key, body in objects.items() if key.startswith(takeover.VOLUMES)]
    volumes = {volume.name: volume for volume in map(Volume, filter(is_local_path_volume, bodies))}
    specs = [body["spec"] for key, body in objects.items() if key.startswith(takeover.SCHEDULES)]
    scheduled = _scheduled_directories(msgspec.convert(specs, list[ScheduleSpec]))
    # A node that was removed before the backup may have left volumes behind.
    known = {own, *nodes, *(volume.node for volume in volumes.values())}
    known |= {entry.node for entry in facts.manifest.volumes if entry.is_expected} if facts.manifest else set()
    known |= {directory.location.node for directory in scheduled}
    lost = _lost_nodes(facts.options, known, datastore) - {own}
    saved_revocations = objects.get(snapshot_rewrite.REVOCATIONS_KEY, {})
    remaining = nodes - lost - {own} - snapshot_rewrite.nodes_removed_since(saved_revocations, datastore.revoked)
    removed = known - lost - {own} - remaining if nodes else set()  # an external datastore's nodes are unknown
    return replace(
        facts,
        node=own,
        lost_nodes=frozenset(lost),
        remaining_nodes=frozenset(remaining),
        removed_nodes=frozenset(removed),
        recorded=volumes,
        scheduled_directories=scheduled,
    )


def _lost_nodes(options: RestoreOptions, known: set[str], datastore: DatastorePlan) -> set[str]:
    if datastore.config.etcd_servers and (options.lost_nodes or options.all_nodes_lost):
        raise CommandError(
            "this cluster has an external datastore, which a restore does not change; leave out the lost nodes, "
            "and run `skiff node remove` and `skiff volumes failover` for each after the start"
        )
    if unknown := set(options.lost_nodes) - known:
        raise CommandError(f"--lost-node: this backup has no node {min(unknown)}, only {', '.join(sorted(known))}")
    return known if options.all_nodes_lost else set(options.lost_nodes)


def directory_request(facts: Facts, manifest: Manifest, entry: ManifestVolume) -> host_path_restore.Request:
    """Returns the request that restores a directory to the same path on this host."""
    assert entry.hostPath is not None
    target = HostPath(node=facts.node, path=entry.hostPath.path)
    return host_directories.request_for(manifest, entry, target, facts.options.accept_other_disk)


def inspect_directories(request: RestoreRequest, facts: Facts) -> dict[str, Target]:
    """Returns what is at the path of each host directory that the plan may restore, by the name of its entry."""
    if facts.manifest is None:
        return {}
    restored, targets = RestoredDirectories.load(request.layout, facts.manifest.clusterId), {}
    for entry in directory_plan.entries(facts):
        if not facts.replaces_datastore:
            content = host_directories.inspect(request, *directory_plan.last_whole(facts, entry))
            targets[entry.name] = Target(
                has_files=content in (Content.FILES, Content.SHRUNK), has_shrunk=content == Content.SHRUNK
            )
        elif entry.node in (facts.node, *facts.lost_nodes) and entry.label not in facts.options.skip_volumes:
            wanted = directory_request(facts, facts.manifest, entry)
            earlier = restored.rows.get(wanted.target.path)
            targets[entry.name] = replace(
                _inspect_directory(request.layout, wanted),
                earlier_result=earlier if earlier and earlier.label == entry.label else None,
            )
    return targets


def _inspect_directory(layout: Layout, wanted: host_path_restore.Request) -> Target:
    try:
        if host_path_restore.check(layout, wanted) == Content.FILES:
            return Target(has_files=True)
        host_path_restore.check(layout, msgspec.structs.replace(wanted, checks_space=True))
    except (CommandError, OSError) as error:
        return Target(obstacle=str(error))
    return Target()
