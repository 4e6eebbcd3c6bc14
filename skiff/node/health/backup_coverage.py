"""Finds the volumes that the cluster's backups leave out, and those whose backups nobody has tried to restore."""

from collections.abc import Iterator, Sequence

from apimachinery import Obj, timestamps
from contracts.storage_operations import ClusterBackupSchedule
from contracts.volume_records import VolumeRecord
from diagnostics.why.text import join
from kubelet.volumes.local_path_store import ClaimRecord, is_local_path_volume
from skiff.node.host.preflight import Finding

VERIFY_DAYS = 90


def evaluate(volumes: Sequence[Obj], schedules: Sequence[ClusterBackupSchedule], now: float) -> Iterator[Finding]:
    """Yields warnings about bound volumes. A failed backup of a `standard` one is reported with its attempt."""
    active = [schedule for schedule in schedules if not schedule.spec.suspend]
    if not schedules and any(map(is_local_path_volume, volumes)):
        hint = "schedule them: `skiff backup schedule set --repository DIRECTORY --password-file FILE`"
        yield Finding("volume backups", False, "not scheduled", hint, fatal=False, is_note=True)
    if foreign := [ClaimRecord.from_pv(volume) for volume in volumes if not is_local_path_volume(volume)]:
        detail = f"skiff backs up only the volumes of its own provisioner, and not PVC {join(foreign)}"
        hint = "back them up by other means, and silence this"
        yield Finding("volumes without a backup", False, detail, hint, fatal=False, is_note=not active)
    if not active:
        return
    overdue = []
    for volume in filter(is_local_path_volume, volumes):
        backup = VolumeRecord.parse(volume["metadata"].get("annotations")).backup
        created = (
            min(schedule.metadata.creationTimestamp or "" for schedule in active),
            volume["metadata"].get("creationTimestamp"),
        )
        since = max(timestamps.parse_or(time, now) for time in created)
        if backup and now - (backup.verifiedTime or since) > VERIFY_DAYS * 86_400:
            overdue.append(ClaimRecord.from_pv(volume))
    if overdue:
        detail = f"no backup of PVC {join(overdue)} was restored for a test in {VERIFY_DAYS} days"
        yield Finding(
            "unverified backups",
            False,
            detail,
            "run `skiff backup verify`, or `skiff backup schedule set --verify-every 720h`",
            fatal=False,
        )
