"""Compares a volume's record with what the nodes report about their disks. Pure."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from contracts import local_path_volumes, stored_volumes, volume_records
from contracts.storage_operations import OUT_OF_SERVICE_TAINT
from contracts.volume_records import REPLICA, Copy, DiskReport, Hold, Repair, VolumeRecord
from contracts.volumes import PersistentVolume
from controller_manager.addons.node_requests import request_node_volume_operation
from controller_manager.views import Node
from kubeclient.reconcile_plan import Action


@dataclass(frozen=True)
class StorageNode:
    """A Node with its parsed annotations."""

    node: Node
    reports: Mapping[str, DiskReport]
    has_reported: bool
    #: The value of its out-of-service taint, if it has one.
    out_of_service: str | None

    @classmethod
    def parse(cls, node: Node) -> "StorageNode":
        annotations = node.metadata.annotations
        reports = dict.fromkeys(stored_volumes.decode(annotations), DiskReport(isLive=True))
        has_reported = annotations.get(volume_records.REPORTS_ANNOTATION) != stored_volumes.UNKNOWN
        taint = next((taint.value for taint in node.spec.taints if taint.key == OUT_OF_SERVICE_TAINT), None)
        return cls(node, reports | volume_records.parse_reports(annotations), has_reported, taint)


def with_current_hold(volume: PersistentVolume, record: VolumeRecord, nodes: Mapping[str, StorageNode]) -> VolumeRecord:
    """Puts a volume on hold if a node has a later generation, and releases it once no node can have one.

    A conflict takes the place of a `Repair`, which returns from the disk if the owner chooses that copy.
    """
    if record.copy_hold not in (Hold.NONE, Hold.UNVERIFIED):
        return record
    current = volume.node
    reports = {name: node.reports.get(volume.metadata.name, DiskReport()) for name, node in nodes.items()}
    for reporter, holder, generation in volume_records.known_generations(volume.metadata.uid, current, reports):
        if generation > record.generation or (generation == record.generation and holder != current):
            message = (
                f"its record names generation {record.generation} on node {current}, "
                f"but node {reporter} reports generation {generation}"
                + ("" if holder == reporter else f" on node {holder}")
            )
            return replace(record, hold=Hold.CONFLICT, message=message, repair=None)
    if record.replica and {current, record.replica.node} <= reports.keys():
        replicas = Copy.parse_all(reports[record.replica.node].copies)
        if any(reports[current].is_behind(copy.time) for copy in replicas):
            message = f"it was restored from a backup, but node {record.replica.node} has a newer replica"
            return replace(record, hold=Hold.CONFLICT, message=message, repair=None)
    silent = sorted(name for name, node in nodes.items() if not node.has_reported and node.out_of_service is None)
    if record.hold == Hold.UNVERIFIED and silent:
        message = (
            f"the datastore was restored, and node {', '.join(silent[:5])} may have newer data; "
            "start or upgrade it, or run `skiff node remove` if it is gone"
        )
        return replace(record, message=message)
    own = reports.get(current, DiskReport())
    # A restore on the node itself can only mark the disk.
    if own.generation == record.generation and own.repairId not in ("", record.repair_id, record.releasedId):
        return record.held_for(Repair(own.repairId))
    return record.held_for(record.repair)


def with_current_branch(
    volume: PersistentVolume, record: VolumeRecord, nodes: Mapping[str, StorageNode]
) -> VolumeRecord:
    """Records the branch that a restore on the volume's node has begun without a new generation."""
    own = nodes[volume.node].reports.get(volume.metadata.name) if volume.node in nodes else None
    if own is None or (branch := own.branch_of(record)) is None or branch == record.branch:
        return record
    # The replica has the data that were replaced. If those were lost instead, `with_current_hold` needs it.
    # The disk also remembers an earlier loss, which says nothing about a replica that was made since.
    was_lost = own.lostPeriod is not None and record.replica is not None and record.replica.time < own.lostPeriod[1]
    return replace(record, branch=branch, replica=None if branch.backup and not was_lost else record.replica)


def clean_up(volume: PersistentVolume, record: VolumeRecord, nodes: Mapping[str, StorageNode]) -> Iterator[Action]:
    """Has the nodes move obsolete copies to their trash, but only while the current one is known to exist."""
    name, current = volume.metadata.name, volume.node
    if record.hold or record.transfer or current not in nodes or not nodes[current].node.is_available:
        return
    own = nodes[current].reports.get(name, DiskReport())
    if not own.isLive or own.generation != record.generation:
        return
    for holder, node in nodes.items():
        if name not in node.reports or local_path_volumes.PREFIX + name in node.node.metadata.annotations:
            continue
        report = node.reports[name]
        if holder != current and report.isLive and report.generation < record.generation:
            request = f"{local_path_volumes.RETIRE} {record.generation} {current}"
            yield request_node_volume_operation(holder, name, request)
        elif obsolete := [str(copy) for copy in Copy.parse_all(report.copies) if _is_obsolete(copy, holder, record)]:
            yield request_node_volume_operation(holder, name, " ".join([local_path_volumes.DROP, *obsolete]))


def _is_obsolete(copy: Copy, holder: str, record: VolumeRecord) -> bool:
    if copy.generation > record.generation:
        return False
    if copy.kind != REPLICA or not record.replicationSeconds:
        return True
    if record.replica is None or record.replica.gaps:
        return False
    return record.replica.node != holder and record.replica.time > copy.time
