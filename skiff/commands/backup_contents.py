"""The part of `skiff volumes status` about what backups have in addition to the volumes, and what they leave out."""

import click

from contracts.volumes import CLAIMS, VOLUMES
from kinds.parts import ages
from skiff.backup import coverage, host_paths, schedule
from skiff.ctl.printing.columns import print_table
from skiff.operations.cluster import Cluster
from skiff.repository import manifests, repository_lease
from skiff.repository.catalog import describe_excluded


async def print_backup_contents(cluster: Cluster) -> None:
    """Prints the exclusions and the host directories, and warns of what is in neither."""
    pods, claims, volumes = await cluster.pods(), await cluster.items(CLAIMS), await cluster.items(VOLUMES)
    active = {name: found.spec for name, found in (await schedule.read_all(cluster)).items() if not found.spec.suspend}
    excluded = coverage.excluded_by_volume(claims, volumes)
    references = {volume["metadata"]["name"]: volume["spec"].get("claimRef") for volume in volumes}
    rows = [("{namespace}/{name}".format_map(references[v]), describe_excluded(excluded[v])) for v in excluded]
    if rows:
        click.echo()
        print_table([("PVC", "EXCLUDED-FROM-BACKUPS"), *sorted(rows)])
    if any(spec.hostPaths for spec in active.values()):
        backups = [obj.spec for obj in await repository_lease.published(cluster) if not obj.has_vanished]
        good_times = {
            (backup.repository, volume.name): backup.time_of(volume.name)
            for backup in backups
            for volume in backup.volumes
            if volume.hostPath and not backup.namespace and not manifests.saved_data(volume).flaw
        }
        directories = []
        for name, spec in active.items():
            for entry in spec.hostPaths:
                time = good_times.get((spec.repository, host_paths.volume_name(entry)))
                age = ages.human_duration(max(0, cluster.clock.now() - time)) if time else "-"
                directories.append((str(entry), name, "excluded" if entry.exclude else age))
        click.echo()
        print_table([("HOST-PATH", "SCHEDULE", "BACKED-UP"), *sorted(directories)])
    unsaved = coverage.unsaved(pods, claims, volumes, active)
    for remark in (*unsaved, *coverage.ignored_annotations(pods, claims)):
        click.echo(remark, err=True)
