"""The scheduler's API writes: bindings, the PodScheduled condition of unschedulable pods, and events."""

from collections.abc import Mapping, Sequence

from msgspec import convert, to_builtins

from apimachinery import Obj, timestamps
from kubeclient.contracts.devices import EXTENDED, FINALIZER, Consumer, ResourceClaim
from kubeclient.contracts.volumes import BOUND_BY_CONTROLLER, SELECTED_NODE
from kubeclient.event_series import SeriesRecorder
from kubeclient.events import reference_to
from kubeclient.rest import MERGE, STRATEGIC, RestClient
from kubeclient.views import disruption
from scheduler.devices.state import Reservation
from scheduler.storage import ClaimBinding
from scheduler.views import Pod

#: The `action` of each event reason, as in upstream.
ACTIONS = {
    "BindingConditionsPending": "Scheduling",
    "FailedScheduling": "Scheduling",
    "Preempted": "Preempting",
    "Scheduled": "Binding",
}


class SchedulerClient:
    """The scheduler's API calls. They raise StatusError, or httpx.HTTPError if the apiserver is unreachable."""

    def __init__(self, client: RestClient, recorders: Mapping[str, SeriesRecorder]) -> None:
        """`recorders` are keyed by `spec.schedulerName`."""
        self._client = client
        self._recorders = recorders

    async def read(self, path: str) -> Obj:
        """Fetches a full object or list; the informers keep only the fields that the scheduler uses."""
        found = await self._client.get(path)
        for one in found.get("items", [found]):
            one["metadata"].pop("managedFields", None)
        return found

    async def bind(self, pod: Pod, node: str) -> None:
        meta = {"name": pod.metadata.name, "namespace": pod.metadata.namespace, "uid": pod.metadata.uid}
        body = {"apiVersion": "v1", "kind": "Binding", "metadata": meta, "target": {"kind": "Node", "name": node}}
        await self._client.create(f"{pod.path}/binding", body)

    async def bind_volumes(self, bindings: Sequence[ClaimBinding], node: str) -> Sequence[ClaimBinding]:
        """Pre-binds PVs, or sets the selected node on PVCs, before `bind`. Returns the written bindings.

        StatusError 409 means a conflict: schedule the pod again.
        """
        written: list[ClaimBinding] = []
        for binding in bindings:
            claim, volume = binding.claim.metadata, binding.volume
            if volume is None:
                body: Obj = {"metadata": {"uid": claim.uid, "annotations": {SELECTED_NODE: node}}}
                response = await self._client.patch(binding.claim.path, body, MERGE)
                written.append(ClaimBinding(binding.claim, None, int(response["metadata"]["resourceVersion"])))
                continue
            written.append(binding)
            if volume.spec.claimRef is not None and volume.spec.claimRef.uid == claim.uid:
                continue
            head: Obj = {"resourceVersion": volume.metadata.resourceVersion}
            if volume.spec.claimRef is None:
                head["annotations"] = {BOUND_BY_CONTROLLER: "yes"}
            body = {"metadata": head, "spec": {"claimRef": reference_to("v1", "PersistentVolumeClaim", claim)}}
            await self._client.patch(volume.path, body, MERGE)
        return written

    async def reserve_devices(self, reservations: Sequence[Reservation], pod: Pod, now: float) -> list[ResourceClaim]:
        """Writes allocation and reservedFor to ResourceClaims before `bind`. Returns the updated claims.

        StatusError 409 means a conflict: schedule the pod again.
        """
        claims = []
        for reservation in reservations:
            claim = reservation.claim
            if reservation.extended is not None:
                own_path = f"/apis/resource.k8s.io/v1/namespaces/{pod.metadata.namespace}/resourceclaims"
                claim = convert(await self._client.create(own_path, reservation.extended.body), ResourceClaim)
            meta, path = claim.metadata, claim.path
            head: Obj = {"uid": meta.uid}
            status: Obj = {"reservedFor": [to_builtins(Consumer("pods", pod.metadata.name, pod.metadata.uid))]}
            if reservation.allocation is not None:
                head["resourceVersion"] = meta.resourceVersion
                if FINALIZER not in meta.finalizers:
                    body = {"metadata": {**head, "finalizers": [FINALIZER]}}
                    response = await self._client.patch(path, body, STRATEGIC)
                    head["resourceVersion"] = response["metadata"]["resourceVersion"]
                status["allocation"] = {**reservation.allocation, "allocationTimestamp": timestamps.format(now)}
            response = await self._client.patch(f"{path}/status", {"metadata": head, "status": status}, STRATEGIC)
            if reservation.extended is not None:  # last: on a node with a device plugin, the pod needs no claim
                own = {"requestMappings": reservation.extended.mappings, "resourceClaimName": meta.name}
                await self._patch_status(pod, {"extendedResourceClaimStatus": own})
            claims.append(convert(response, ResourceClaim))
        return claims

    async def release_devices(self, claim: ResourceClaim) -> None:
        """Deallocates an unused ResourceClaim so that it can be reallocated. Deletes an extended-resource claim."""
        if EXTENDED in claim.metadata.annotations:
            body = {"metadata": {"uid": claim.metadata.uid, "$deleteFromPrimitiveList/finalizers": [FINALIZER]}}
            await self._client.patch(claim.path, body, STRATEGIC)
            await self._client.delete(claim.path, {"preconditions": {"uid": claim.metadata.uid}})
            return
        head = {"uid": claim.metadata.uid, "resourceVersion": claim.metadata.resourceVersion}
        status = {"allocation": None, "reservedFor": None, "devices": None}
        await self._client.patch(f"{claim.path}/status", {"metadata": head, "status": status}, MERGE)

    async def mark_unschedulable(self, pod: Pod, message: str, now: float, reason: str = "Unschedulable") -> None:
        """Sets PodScheduled=False, unless it is up to date: each write wakes all pod watchers.

        `reason`: Unschedulable, or SchedulerError if there was a node and something went wrong.
        """
        shown = next((c for c in pod.status.conditions if c.type == "PodScheduled"), None)
        if shown is not None and (shown.status, shown.reason, shown.message) == ("False", reason, message):
            return
        condition: Obj = {"type": "PodScheduled", "status": "False", "reason": reason, "message": message}
        condition |= {"lastProbeTime": None, "observedGeneration": pod.metadata.generation}
        if shown is None or shown.status != "False":
            condition["lastTransitionTime"] = timestamps.format(now)
        await self._patch_status(pod, {"conditions": [condition]})

    async def nominate(self, pod: Pod, node: str) -> None:
        await self._patch_status(pod, {"nominatedNodeName": node or None})

    async def evict(self, victim: Pod, by: Pod, now: float) -> None:
        """Sets the DisruptionTarget condition on a preemption victim and deletes it."""
        message = f"{by.spec.schedulerName}: preempting to accommodate a higher priority pod"
        meta, reason = victim.metadata, "PreemptionByScheduler"
        status = disruption(victim.status.conditions, meta.generation, reason, message, now)
        await self._patch_status(victim, status)
        await self._client.delete(victim.path, {"preconditions": {"uid": victim.metadata.uid}})

    async def _patch_status(self, pod: Pod, status: dict[str, object]) -> None:
        body = {"metadata": {"uid": pod.metadata.uid}, "status": status}
        await self._client.patch(f"{pod.path}/status", body, STRATEGIC)

    def event(self, pod: Pod, type: str, reason: str, message: str, by: Pod | None = None) -> None:
        """Records an Event about `pod`. `by` is the pod that caused it, such as a preemptor."""
        related = reference_to("v1", "Pod", by.metadata) if by is not None else None
        about = reference_to("v1", "Pod", pod.metadata)
        recorder = self._recorders[(by or pod).spec.schedulerName]
        recorder.event(about, type, reason, message, ACTIONS.get(reason, reason), related)
