"""Prints manifests for `skiff backup list`, `show` and `delete`."""

from collections.abc import Sequence

import click

from apimachinery import timestamps
from contracts.backup_manifests import Manifest
from skiff.ctl.printing.columns import print_table
from skiff.repository import manifests
from skiff.repository.catalog import Consistency, describe_excluded

CLOCK_TOLERANCE_SECONDS = 300.0
#: For each row of the list. `skiff backup show` has all.
MAX_LISTED_VOLUMES = 3


def print_list(backups: Sequence[Manifest], now: float) -> None:
    """Prints one row for each backup. It has the repository only if there are several."""
    rows = [("ID", "SEQUENCE", "TIME", "CLUSTER", "SCHEDULE", "NODES", "NOTES", "VOLUMES", "REPOSITORY")]
    for backup in backups:
        rows.append(
            (
                backup.short_id,
                str(backup.sequence or "-"),
                timestamps.format(backup.time),
                backup.clusterId[:8],
                _schedule(backup),
                ",".join(node.name for node in backup.nodes if node.snapshot),
                ",".join(_notes(backup, now)) or "-",
                _summarize_volumes(backup),
                backup.repository,
            )
        )
    has_several = len({backup.repository for backup in backups}) > 1
    print_table(rows if has_several else [row[:-1] for row in rows])


def _summarize_volumes(backup: Manifest) -> str:
    """Names all volumes that are not consistent or have exclusions, and the others while the row has room."""
    saved = [(volume.label, manifests.saved_data(volume)) for volume in backup.volumes]
    doubtful = [
        (label, data)
        for label, data in saved
        if data.flaw or data.excluded or data.consistency != Consistency.CONSISTENT
    ]
    good = [entry for entry in saved if entry not in doubtful]
    shown = [*doubtful, *good[: max(0, MAX_LISTED_VOLUMES - len(doubtful))]]
    names = [f"{label}({data})" for label, data in saved if (label, data) in shown]
    if hidden := len(saved) - len(names):
        names.append(f"+{hidden}(consistent)")
    return ",".join(names) or "-"


def print_manifest(backup: Manifest, now: float) -> None:
    print_table(
        [
            ("ID:", backup.short_id),
            ("Sequence:", str(backup.sequence or "-")),
            ("Time:", timestamps.format(backup.time)),
            ("Cluster:", backup.clusterId),
            ("Repository:", backup.repository),
            ("Schedule:", _schedule(backup)),
            ("Notes:", ", ".join(_notes(backup, now)) or "-"),
        ]
    )
    nodes = [
        (n.name, n.snapshot[:12] or "-", "yes" if n.datastore else "no", n.missing or ",".join(n.defects) or "-")
        for n in backup.nodes
    ]
    click.echo()
    print_table([("NODE", "SNAPSHOT", "DATASTORE", "NOTES"), *nodes])
    volumes = [
        (
            volume.label if volume.claimUid or volume.hostPath or backup.is_legacy else f"({volume.claim})",
            volume.name,
            volume.node,
            str(volume.generation),
            f"{volume.allocatedBytes / 1e6:.1f}MB" if volume.snapshot else "-",
            f"missing: {volume.missing}" if volume.missing else str(manifests.saved_data(volume)),
            describe_excluded(volume.excluded) or "-",
        )
        for volume in backup.volumes
    ]
    if volumes:
        click.echo()
        print_table([("PVC", "VOLUME", "NODE", "GENERATION", "SIZE", "STATE", "EXCLUDED"), *volumes])


def _schedule(backup: Manifest) -> str:
    return "-" if backup.is_legacy else backup.schedule or "(manual)"


def _notes(backup: Manifest, now: float) -> list[str]:
    notes = {*backup.defects, *(defect for node in backup.nodes for defect in node.defects)}
    notes |= {f"lacks-node-{node.name}" for node in backup.nodes if not node.snapshot}
    if backup.namespace:
        notes.add(f"before-rollback-of-{backup.namespace}")
    if backup.is_legacy:
        notes.add("no-manifest")
    if backup.time > now + CLOCK_TOLERANCE_SECONDS:
        notes.add("dated-in-future")
    return sorted(notes)
