"""Volumes without a backup or a verification, and what a lost node explains."""

import msgspec
import pytest

from apimachinery import Obj, timestamps
from contracts.local_path_volumes import PROVISIONER, node_affinity_for
from contracts.storage_operations import ClusterBackupSchedule
from contracts.volume_records import LastBackup, Replica, VolumeRecord
from contracts.volumes import PROVISIONED_BY
from skiff.alerts import aggregation, causes
from skiff.health import backup_coverage, cluster_storage

DAY = 86_400
SPEC = {"repository": "/nas/backups", "intervalSeconds": DAY, "keep": 7}
SCHEDULE = msgspec.convert(
    {"metadata": {"name": "default", "creationTimestamp": timestamps.format(0)}, "spec": SPEC}, ClusterBackupSchedule
)


def volume(claim: str, record: VolumeRecord | None) -> Obj:
    """Returns a PersistentVolume on node-1. Without `record`, it was made by hand."""
    annotations = {PROVISIONED_BY: PROVISIONER, **record.annotations()} if record else {}
    return {
        "metadata": {"name": f"pvc-{claim}", "annotations": annotations, "creationTimestamp": timestamps.format(0)},
        "spec": {
            "local": {"path": "/data"},
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "10Gi"},
            "claimRef": {"namespace": "shop", "name": claim},
            "nodeAffinity": node_affinity_for("node-1"),
        },
    }


@pytest.mark.parametrize("schedule", [None, SCHEDULE])
def test_a_volume_without_a_backup_is_a_note_until_there_is_a_repository(
    schedule: ClusterBackupSchedule | None,
) -> None:
    volumes = [volume("new", VolumeRecord()), volume("nas", None) | {"status": {"phase": "Bound"}}]
    unscheduled = backup_coverage.evaluate(volumes, [schedule] if schedule else [], DAY)
    [finding] = backup_coverage.evaluate_left_out([], [], volumes, [schedule] if schedule else [])
    assert [note.detail for note in unscheduled] == ([] if schedule else ["not scheduled"])
    assert finding.detail == "node-1:/data (PVC shop/nas) is not backed up"
    assert finding.is_note == (schedule is None)


@pytest.mark.parametrize(
    ("verified", "today", "is_due"), [(0, 5, False), (0, 91, True), (50, 91, False), (50, 141, True)]
)
def test_verification(verified: int, today: int, is_due: bool) -> None:
    record = VolumeRecord(backup=LastBackup(today * DAY, "", verifiedTime=verified * DAY))
    assert len(list(backup_coverage.evaluate([volume("db", record)], [SCHEDULE], today * DAY))) == is_due


@pytest.mark.parametrize("replica", [None, Replica("node-2", 1)])
def test_a_lost_node_explains_its_stranded_volumes_and_stale_replicas(replica: Replica | None) -> None:
    volumes = [volume("db", VolumeRecord(replicationSeconds=300, replica=replica))]
    nodes: dict[str, Obj] = {"node-1": {"metadata": {}}, "node-2": {"metadata": {}}}
    findings = [
        *cluster_storage.evaluate_volumes(volumes, nodes, [], DAY),
        *cluster_storage.evaluate_replicas(volumes, nodes, DAY),
    ]
    problems = causes.attribute_to_nodes(aggregation.from_findings(findings, "", DAY), {"node-1": "lost"}, {})
    assert [problem.causedBy for problem in problems] == ["lost", "lost"]
