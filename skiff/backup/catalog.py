"""The backups in a restic repository, and the choice among them. Pure.

Each node writes its own backups. One consists of two restic snapshots. The first has the node's volumes. The second has
cluster.tar and an OCI layout of images, and describes both in its tags; the backup exists once that one does.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec

from contracts.local_path_volumes import VOLUME_NAME
from skiff.errors import CommandError

NODE_TAG, VOLUMES_TAG = "skiff-node", "skiff-volumes"
CLUSTER_FILE, IMAGES = "cluster.tar", "images"
#: Another node's backup counts as current for 1.5 times its interval, or for this many seconds if it has no schedule.
CURRENT_SECONDS = 86_400.0
_SECONDS = r"[0-9]{1,11}(\.[0-9]+)?"
#: The required tags and their values. Other hosts write them too, and `volumes` becomes an argument of restic.
_TAGS = {NODE_TAG: "", "cluster": ".*", "time": _SECONDS, "interval": _SECONDS, "volumes": "[0-9a-f]*"}


class NodeBackup(msgspec.Struct, frozen=True, kw_only=True):
    id: str = ""
    node: str
    cluster_id: str
    #: Seconds since the epoch.
    time: float
    has_datastore: bool = False
    #: Seconds between scheduled backups; 0 for a manual one, which never expires.
    interval: float = 0.0
    volumes_snapshot: str = ""
    #: Volume name -> NAMESPACE/PVC.
    volumes: Mapping[str, str] = {}
    #: See `retention.Backup`.
    defects: frozenset[str] = frozenset()

    def tags(self) -> list[str]:
        return [
            NODE_TAG,
            f"cluster={self.cluster_id}",
            f"time={self.time}",
            f"interval={self.interval}",
            f"volumes={self.volumes_snapshot}",
            *(["datastore"] if self.has_datastore else []),
            *(f"{volume}={claim}" for volume, claim in self.volumes.items()),
            *(f"defect={defect}" for defect in sorted(self.defects)),
        ]

    def volumes_in(self, namespace: str) -> list[str]:
        return [volume for volume, claim in self.volumes.items() if claim.startswith(f"{namespace}/")]


def parse(snapshots: Iterable[Mapping[str, Any]]) -> list[NodeBackup]:
    """Returns skiff's backups among restic's snapshots, oldest first."""
    backups = []
    for snapshot in snapshots:
        pairs = [tag.partition("=")[::2] for tag in snapshot.get("tags") or ()]
        tags = dict(pairs)
        if all(name in tags and re.fullmatch(pattern, tags[name]) for name, pattern in _TAGS.items()):
            backup = NodeBackup(
                id=snapshot["id"],
                node=snapshot.get("hostname", ""),
                cluster_id=tags["cluster"],
                time=float(tags["time"]),
                has_datastore="datastore" in tags,
                interval=float(tags["interval"]),
                volumes_snapshot=tags["volumes"],
                volumes={name: value for name, value in pairs if VOLUME_NAME.fullmatch(name)},
                defects=frozenset(value for name, value in pairs if name == "defect"),
            )
            backups.append(backup)
    return sorted(backups, key=lambda backup: backup.time)


def find_backup_by_id(backups: Sequence[NodeBackup], prefix: str) -> NodeBackup:
    """Returns the backup that --snapshot names. Raises CommandError."""
    found = [backup for backup in backups if backup.id.startswith(prefix)]
    if len(found) != 1:
        raise CommandError(f"--snapshot: {len(found)} backups match {prefix!r}; `skiff backup --list` shows them")
    return found[0]


def newest(backups: Sequence[NodeBackup], node: str) -> NodeBackup:
    """Returns the newest backup, preferring those made by `node`.

    Raises CommandError if there is none or the choice is ambiguous.
    """
    candidates = [backup for backup in backups if backup.node == node] or backups
    hint = "choose one with --snapshot; `skiff backup --list --repository ...` shows them"
    if not candidates:
        raise CommandError(f"the repository has no backup for node {node}; {hint}")
    if len({(backup.cluster_id, backup.node) for backup in candidates}) > 1:
        raise CommandError(f"the repository has backups of several clusters or nodes; {hint}")
    last = candidates[-1]
    if any(backup.defects < last.defects for backup in candidates):
        defects = ", ".join(sorted(last.defects))
        raise CommandError(f"the newest backup, {last.id[:8]}, is worse than an older one ({defects}); {hint}")
    return last


def find_recent_volume_backup(volume: str, backups: Sequence[NodeBackup], now: float) -> NodeBackup | None:
    """Returns the newest backup that contains `volume`, or None if there is none or it is too old.

    A scheduled backup is too old after 1.5 schedule intervals, and any other after `CURRENT_SECONDS`.
    """
    last = next((backup for backup in reversed(backups) if volume in backup.volumes), None)
    return last if last and now - last.time <= (1.5 * last.interval or CURRENT_SECONDS) else None
