"""Lets a repair pod mount a volume that is held after a restore, and releases it; see `volume_records.Repair`.

All functions raise CommandError, StatusError or TransportError, and can be repeated.
"""

from collections.abc import Callable, Sequence

from msgspec.structs import replace

from apimachinery import Obj
from component_base.suggested_commands import shell_command
from contracts import volume_records
from contracts.volume_records import Repair, VolumeRecord
from skiff.errors import CommandError
from skiff.operations.cluster import Cluster, Volume
from skiff.volumes import volume_pods
from skiff.volumes.agent.volumes import NodeVolumes


async def allow_pod(cluster: Cluster, claim: str, pod_name: str) -> None:
    """Makes an existing pod the only one that may mount a held volume."""
    volume = await _read(cluster, claim)
    if volume.record.repair is None:
        raise CommandError(f"PVC {volume.claim} is not held, so any pod may mount it")
    pods = {pod["metadata"]["name"]: pod for pod in await volume_pods.list_active(cluster, [volume])}
    if pod_name not in pods:
        raise CommandError(f"--pod: no pod {pod_name!r} uses PVC {volume.claim}; create it first, in that namespace")
    repair = replace(volume.record.repair, podName=pod_name, podUID=pods[pod_name]["metadata"]["uid"])
    if repair != volume.record.repair:
        await _check_repair_has_ended(cluster, volume)
    await _mark_disk(cluster, volume, is_held=True)  # fails on a node whose kubelet knows no repair pods
    await _update(cluster, volume, lambda record: replace(record, repair=repair))
    cluster.report(f"pod {pod_name} may now mount PVC {volume.claim}")


async def release(cluster: Cluster, claims: Sequence[str]) -> None:
    """Ends the holds of volumes, after checking all of them."""
    volumes = {volume.name: volume for volume in [await _read(cluster, claim) for claim in claims]}
    for volume in volumes.values():
        await _check_repair_has_ended(cluster, volume)
    for volume in volumes.values():
        if volume.record.repair is None:
            cluster.report(f"PVC {volume.claim} is not held")
            continue
        await _mark_disk(cluster, volume, is_held=False)
        await _update(cluster, volume, _released)
        cluster.report(f"PVC {volume.claim} is released; its pods can start")


def _released(record: VolumeRecord) -> VolumeRecord:
    return replace(record.held_for(None), releasedId=record.repair_id)


async def _read(cluster: Cluster, claim: str) -> Volume:
    """Returns a volume, after recording a hold that its node has not reported yet."""
    volume = await cluster.volume_of(claim)
    _check_is_settled(volume)
    async with cluster.agent(volume.node, (await cluster.nodes()).get(volume.node)) as agent:
        report = (await agent.call(NodeVolumes.inspect, volume.name)).report
    if report.generation != volume.record.generation or report.repairId in ("", volume.record.repair_id):
        return volume
    return await _update(cluster, volume, lambda record: record.held_for(Repair(report.repairId)))


def _check_is_settled(volume: Volume) -> None:
    if volume.record.copy_hold:
        reason = volume_records.describe_hold(volume.record, str(volume.claim))
        raise CommandError(f"PVC {volume.claim} is on hold for another reason: {reason}")
    if volume.record.transfer:
        raise CommandError(f"PVC {volume.claim} is busy; see `kubectl get volumetransfers`, and try again later")


async def _check_repair_has_ended(cluster: Cluster, volume: Volume) -> None:
    """Keeps two pods from opening one database."""
    for pod in await volume_pods.list_active(cluster, [volume]):
        if volume.record.is_repair_pod(pod["metadata"]["uid"]):
            command = shell_command("kubectl delete pod", "-n", volume.claim.namespace, pod["metadata"]["name"])
            raise CommandError(f"the repair pod still has PVC {volume.claim}; let it finish, or run `{command}`")


async def _mark_disk(cluster: Cluster, volume: Volume, is_held: bool) -> None:
    proof = volume_records.generation_proof(volume.uid, volume.node, volume.record.generation)
    async with cluster.agent(volume.node, (await cluster.nodes()).get(volume.node)) as agent:
        await agent.call(NodeVolumes.promote, volume.name, volume.record, proof, volume.claim)
        await agent.call(NodeVolumes.mark_held, volume.name, volume.record, is_held)


async def _update(cluster: Cluster, seen: Volume, change: Callable[[VolumeRecord], VolumeRecord]) -> Volume:
    """Changes the record, unless the volume has got other data or another repair pod since it was read."""

    def make_patch(volume: Volume) -> Obj | None:
        if volume.record == change(seen.record):  # the response to an earlier attempt was lost
            return None
        _check_is_settled(volume)
        if (volume.request(), volume.record.repair) != (seen.request(), seen.record.repair):
            raise CommandError(f"PVC {seen.claim} has changed meanwhile; see `skiff volumes status`")
        return volume.patch(change(volume.record))

    if (updated := await cluster.update(seen.name, make_patch)) is None:
        raise CommandError(f"the volume of PVC {seen.claim} was deleted meanwhile")
    return updated
