"""Checks that a node is lost, and finds the newest copies of its volumes on other nodes and in backups."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from apimachinery import timestamps
from apimachinery.conditions import find_condition
from component_base.suggested_commands import shell_command
from contracts import volume_records
from contracts.storage_operations import FAILOVER_TAINT_VALUE, OUT_OF_SERVICE_TAINT, TransferSpec, TransferVolume
from contracts.volume_records import REPLICA, Copy, Hold
from kinds.parts import ages
from kubeclient.rest import MERGE_PATCH
from skiff.errors import CommandError
from skiff.storage.agent.volumes import Inventory, NodeVolumes
from skiff.storage.cluster import NODES, Cluster, Volume, describe_claims, is_declared_off
from skiff.storage.placement import Placement
from skiff.storage.volume_backups import FoundBackup, Repositories, describe_newer_backup

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
#: The node lifecycle controller marks a silent node within a minute, unless it has to be elected first.
DETECTION_SECONDS = 180.0
RELEASE_SECONDS = 10


@dataclass(frozen=True)
class Recovery:
    """How a group of volumes comes back."""

    volumes: Sequence[Volume]
    spec: TransferSpec
    description: str


async def check_not_renewing(cluster: Cluster, name: str) -> None:
    """Waits until a node's Lease has expired. Raises CommandError if it is renewed."""
    deadline = cluster.clock.monotonic() + DETECTION_SECONDS
    renewals = set[float]()
    while True:
        node, lease = await cluster.find(f"{NODES}/{name}"), await cluster.find(f"{LEASES}/{name}")
        spec = lease["spec"] if lease else {}
        renewed = timestamps.parse_or(spec.get("renewTime"), 0.0)
        # The node's clock may be wrong, so the controller's verdict is needed too.
        is_silent = node is None or find_condition(node, "Ready").get("status") == "Unknown"
        is_over = cluster.clock.monotonic() > deadline
        if (renewed and renewals - {renewed}) or (is_over and not is_silent):
            raise CommandError(
                f"node {name} still renews its Lease; `{shell_command('skiff volumes migrate --from', name)}` "
                "moves its volumes without losing anything"
            )
        if is_silent and (is_over or abs(cluster.clock.now() - renewed) > spec.get("leaseDurationSeconds", 0) / 2):
            return
        if not renewals:
            cluster.report(f"waiting for the Lease of node {name} to expire")
        renewals.add(renewed)
        await cluster.clock.sleep(1)


async def declare_off(cluster: Cluster, name: str) -> None:
    """Taints a node as out of service, so that its pods are deleted and get no more traffic (KEP-2268)."""

    async def attempt() -> None:
        node = await cluster.find(f"{NODES}/{name}")
        if node is not None and not is_declared_off(node):
            taint = {"key": OUT_OF_SERVICE_TAINT, "value": FAILOVER_TAINT_VALUE, "effect": "NoExecute"}
            spec = {"taints": [*(node["spec"].get("taints") or ()), taint]}
            patch = {"metadata": {"resourceVersion": node["metadata"]["resourceVersion"]}, "spec": spec}
            await cluster.client.patch(f"{NODES}/{name}", patch, MERGE_PATCH)

    await check_not_renewing(cluster, name)
    await cluster.retry(attempt, 409)
    for _ in range(RELEASE_SECONDS):  # after a restore, the controller now stops waiting for this node
        if not any(v.node == name and v.record.hold == Hold.UNVERIFIED for v in await cluster.volumes()):
            break
        await cluster.clock.sleep(1)


def choose_replicas(volumes: Sequence[Volume], inventories: Mapping[str, Inventory]) -> dict[str, Copy]:
    """Returns a node's newest replicas of a group, of one moment if it has such; none unless it has all volumes."""
    replicas = {
        volume.name: {
            copy.milliseconds: copy
            for copy in Copy.parse_all(inventories[volume.name].report.copies)
            if (copy.kind, copy.generation) == (REPLICA, volume.record.generation)
        }
        for volume in volumes
    }
    if not all(replicas.values()):
        return {}
    common = set.intersection(*map(set, replicas.values()))
    return {name: by_time[max(common or by_time)] for name, by_time in replicas.items()}


async def plan_recovery(
    cluster: Cluster,
    volumes: Sequence[Volume],
    repositories: Repositories,
    requested: str,
    earlier: Sequence[Recovery] = (),
) -> Recovery:
    """Chooses the newer of a group's replica and its last good backup. Raises CommandError if it has neither.

    `requested` is the destination for a backup, or "". The `earlier` recoveries take their room in the pools first.
    """
    title, first = describe_claims(volumes), volumes[0]
    choice = volume_records.how_to_choose(str(first.claim))
    for volume in volumes:
        if volume.record.copy_hold not in (Hold.NONE, Hold.UNVERIFIED):
            raise CommandError(f"{title} is on hold: {volume_records.describe_hold(volume.record, str(volume.claim))}")
    planned: dict[str, list[Volume]] = {}
    for other in earlier:
        planned.setdefault(other.spec.destination, []).extend(other.volumes)
    placement = await Placement.read(cluster, volumes, planned)

    def recovery(sources: Sequence[TransferVolume], node: str, kind: str, time: float, note: str = "") -> Recovery:
        age = ages.human_duration(max(0, cluster.clock.now() - time))
        if newer := describe_newer_backup(volumes, time):
            note += f" ({newer})"
        description = f"{title}: on node {node}, from its {kind} of {timestamps.format(time)}, {age} old{note}"
        return Recovery(volumes, TransferSpec("Failover", tuple(sources), node, first.node), description)

    replica = next(filter(None, (volume.record.replica for volume in volumes)), None)
    backups: Sequence[FoundBackup] = []
    if not replica or all(v.record.backup and v.record.backup.goodTime > replica.time for v in volumes):
        try:
            backups = await repositories.find(volumes) if repositories.is_configured else []
        except CommandError as error:
            if not replica:
                raise
            cluster.report(f"warning: {title} may have a backup that is newer than its replica, but {error}")
    flaws = [max(entry.backup.volume(volume.name).flaw for volume in volumes) for entry in backups]
    good = [entry for entry, flaw in zip(backups, flaws, strict=True) if not flaw]
    # The record does not decide: its backup may be in another repository, and a restored one has old times.
    goodTime = good[-1].backup.time if good else 0.0
    if replica:
        try:
            [node] = placement.candidates(replica.node)
            async with cluster.agent(node, placement.nodes[node]) as agent:
                found = {volume.name: await agent.call(NodeVolumes.inspect, volume.name) for volume in volumes}
            if not (copies := choose_replicas(volumes, found)):
                raise CommandError(f"node {node} lacks a replica of {title}")
            if (time := min(copy.time for copy in copies.values())) >= goodTime:
                sources = [volume.request(copy=str(copies[volume.name])) for volume in volumes]
                gaps = filter(None, (found[name].describe_gaps(copy) for name, copy in copies.items()))
                return recovery(sources, node, "replica", time, "".join(f" ({text})" for text in gaps))
        except CommandError as error:
            if replica.time >= goodTime:
                older = f"`{shell_command('skiff restore --pvc', first.claim)}` takes an older backup"
                raise CommandError(f"the replica cannot be used: {error}. {choice}; {older}") from error
    if not backups:
        where = "in the repository" if repositories.is_configured else "that this node knows of; pass --repository"
        raise CommandError(f"{title} has no current replica, and no backup {where}. {choice}")
    chosen = (good or backups)[-1]
    note = flaws[-1] and f" (the newest, {backups[-1]}, is marked {flaws[-1]})"
    if chosen.backup.volume(first.name).generation < first.record.generation:
        note += f" (from before it came to this node, so another may have a newer copy: {choice})"
    sources = [chosen.source_for(volume) for volume in volumes]
    return recovery(sources, placement.candidates(requested)[0], "backup", chosen.backup.time, note)
