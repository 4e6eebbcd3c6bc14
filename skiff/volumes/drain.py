"""A migration's part in the drain of a node; see `contracts.volume_drain`."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import TypeVar

import httpx

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from component_base.polling import poll
from component_base.tasks import wait_for_first
from contracts.storage_operations import VolumeTransfer
from contracts.volume_drain import POD_FINALIZER, REQUEST_ANNOTATION, release_patch
from kubeclient.rest import STRATEGIC_MERGE_PATCH
from skiff.errors import CommandError
from skiff.operations.claimed_operation import ClaimedOperation
from skiff.operations.cluster import NODES, Cluster, Volume, pods_using
from skiff.volumes import volume_pods

CORDON_POLL_SECONDS = 2.0
#: kubectl repeats an eviction every five seconds.
EVICTION_WAIT_SECONDS = 15.0
T = TypeVar("T")


async def _is_cordoned(cluster: Cluster, name: str) -> bool:
    node = await cluster.find(f"{NODES}/{name}")
    return bool(node and node["spec"].get("unschedulable"))


async def unless_uncordoned(operation: ClaimedOperation[VolumeTransfer], work: Callable[[], Awaitable[T]]) -> T:
    """Runs `work`. Cancels an automatic migration, and raises CommandError, if its node is uncordoned by the end."""
    cluster, transfer = operation.cluster, operation.object
    if not transfer.is_automatic:
        return await work()

    async def wait_for_uncordon() -> None:
        async for _ in poll(cluster.clock, CORDON_POLL_SECONDS):
            if not await _is_cordoned(cluster, transfer.spec.source):
                return

    async def run() -> list[T]:
        return [await work()]

    results = await wait_for_first(wait_for_uncordon(), run())
    if results and await _is_cordoned(cluster, transfer.spec.source):
        return results[0]
    with tolerate(404, 409):  # a failed transfer that stayed would be reported as a problem
        await cluster.client.delete(transfer.path, {"preconditions": {"uid": transfer.metadata.uid}})
    raise CommandError(f"it was cancelled, since node {transfer.spec.source} was uncordoned")


async def hold_pods(cluster: Cluster, volumes: Sequence[Volume]) -> None:
    """On a cordoned node, keeps the objects of the volumes' pods until `release_pods`. Raises StatusError."""
    if not await _is_cordoned(cluster, volumes[0].node):
        return
    for pod in await volume_pods.list_bound(cluster, volumes):
        if not pod["metadata"].get("deletionTimestamp"):
            await _patch(cluster, pod, {"metadata": {"uid": pod["metadata"]["uid"], "finalizers": [POD_FINALIZER]}})


async def release_pods(operation: ClaimedOperation[VolumeTransfer]) -> None:
    """Lets the drain return. If this fails, the controller does it once the transfer has ended.

    kubectl evicts by name. So it must find the pod terminating first, or its next attempt would stop a StatefulSet's
    replacement on the new node.
    """
    if operation.object.spec.type != "Migrate":
        return
    cluster = operation.cluster
    attempts = poll(cluster.clock, volume_pods.POLL_SECONDS, EVICTION_WAIT_SECONDS)
    with suppress(StatusError, httpx.TransportError):
        found = [await cluster.find_volume(request.name) for request in operation.object.spec.volumes]
        # A transfer that never got the locks must leave the pods to the one that has them.
        volumes = [volume for volume in found if volume and operation.object.metadata.uid in volume.record.transfer]
        async for _ in attempts:
            pods = await _list_held(cluster, volumes)
            if not any(map(_awaits_eviction, pods)):
                break
        for pod in pods:
            await _patch(cluster, pod, release_patch(pod["metadata"]["uid"]))


async def _list_held(cluster: Cluster, volumes: Sequence[Volume]) -> list[Obj]:
    pods = [
        pod for namespace in {volume.claim.namespace for volume in volumes} for pod in await cluster.pods(namespace)
    ]
    return [pod for pod in pods_using(volumes, pods) if POD_FINALIZER in (pod["metadata"].get("finalizers") or ())]


def _awaits_eviction(pod: Obj) -> bool:
    metadata = pod["metadata"]
    return bool(metadata.get("deletionTimestamp")) and REQUEST_ANNOTATION in (metadata.get("annotations") or {})


async def _patch(cluster: Cluster, pod: Obj, patch: Obj) -> None:
    path = f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}"
    with tolerate(404):
        await cluster.retry(partial(cluster.client.patch, path, patch, STRATEGIC_MERGE_PATCH))
