"""Creates ResourceClaims from pods' templates, and releases the claims of terminated pods.

The scheduler allocates a claim and adds the pod to reservedFor. When the last consumer has terminated, this controller
deallocates the claim, and deletes it if it was generated for the pod. Upstream: pkg/controller/resourceclaim.
"""

from collections import deque
from collections.abc import Callable
from typing import Any

from msgspec import to_builtins

from controller_manager.ownership import ControllerOwner
from controller_manager.storage_protection import protect
from controller_manager.views import Pod
from kubeclient.contracts import devices
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Action, Create, Delete, Event, OutcomeEvents, Patch, Plan, merge_status
from kubeclient.runner import Controller
from kubeclient.views import Meta

_POD = "pod:"
#: A consumer that is missing from the pod cache may still appear. It keeps its devices at least this long, and until
#: the pod watch has caught up with the claim's last change.
MISSING_POD_GRACE_SECONDS = 5.0
#: The status of a claim without devices, as a patch.
FREE: dict[str, Any] = {"reservedFor": None, "allocation": None, "devices": None}
#: Names get a hyphen and five random characters more, and have at most 63.
MAX_PREFIX = 57


class ResourceClaimController(Controller):
    name = "resourceclaim-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._pods = informers.of("/api/v1/pods", Pod)
        self._claims = informers.of(devices.CLAIMS, devices.ResourceClaim)
        self._templates = informers.of(devices.TEMPLATES, devices.ClaimTemplate)
        self._pods.add_index("resource claim", claim_keys)
        self._claims.add_index("owner", _owners)
        #: When each consumer was first found missing, by UID.
        self._missing: dict[str, float] = {}
        #: The UIDs of recently deleted consumers.
        self._deleted: deque[str] = deque(maxlen=1000)
        #: Claim key -> whether the last sync deallocated it.
        self._freed: dict[str, bool] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def on_pod(old: Pod | None, new: Pod | None) -> None:
            # After a relist, a new pod of the same name may be the only sign of a deletion.
            if old is not None and _has_claims(old) and (new is None or new.metadata.uid != old.metadata.uid):
                self._deleted.append(old.metadata.uid)
                for key in claim_keys(old):
                    enqueue(key)
            if new is not None and _has_claims(new):
                for key in claim_keys(new) if _is_done(new) else [_POD + new.metadata.key]:
                    enqueue(key)

        def with_pods(claim: devices.ResourceClaim) -> list[str]:
            owner, key = claim.metadata.controller, claim.metadata.key
            pods = [pod.metadata.key for pod in self._pods.indexed("resource claim", key)]
            if owner is not None and owner.kind == "Pod":
                pods.append(f"{claim.metadata.namespace}/{owner.name}")
            return [key, *(_POD + pod for pod in pods)]

        def on_template(old: devices.ClaimTemplate | None, new: devices.ClaimTemplate | None) -> None:
            if old is None and new is not None:
                for pod in self._pods.in_namespace(new.metadata.namespace):
                    if any(one.resourceClaimTemplateName == new.metadata.name for one in pod.spec.resourceClaims):
                        enqueue(_POD + pod.metadata.key)

        self._pods.add_handler(on_pod)
        self._claims.add_key_handler(enqueue, with_pods)
        self._templates.add_handler(on_template)

    def reconcile(self, key: str, now: float) -> Plan:
        if key.startswith(_POD):
            pod = self._pods.get(key.removeprefix(_POD))
            if pod is None or pod.is_terminal or pod.metadata.deletionTimestamp is not None:
                return NOTHING
            return self._serve(pod)
        claim, was_freed = self._claims.get(key), self._freed.pop(key, False)
        return self._tidy(claim, was_freed, now) if claim is not None else NOTHING

    def _serve(self, pod: Pod) -> Plan:
        actions: list[Action] = []
        created: list[dict[str, Any]] = []
        for pod_claim in pod.spec.resourceClaims:
            if pod_claim.resourceClaimTemplateName is None or self._has(pod, pod_claim):
                continue
            own = [claim.metadata for claim in self._claims.indexed("owner", pod.metadata.uid)]
            existing = [meta for meta in own if meta.annotations.get(devices.POD_CLAIM) == pod_claim.name]
            if existing:
                created.append({"name": pod_claim.name, "resourceClaimName": existing[0].name})
            else:
                actions.append(self._creation(pod, pod_claim, pod_claim.resourceClaimTemplateName))
        if created:
            path = f"/api/v1/namespaces/{pod.metadata.namespace}/pods/{pod.metadata.name}/status"
            body = {"metadata": {"uid": pod.metadata.uid}, "status": {"resourceClaimStatuses": created}}
            actions.append(Patch(path, body))
        if pod.spec.nodeName:
            actions += self._reservations(pod)
        return Plan([actions])

    def _has(self, pod: Pod, wanted: devices.PodClaim) -> bool:
        try:
            name = devices.claim_name(wanted, pod.status.resourceClaimStatuses)
        except devices.ClaimNotCreatedError:
            return False
        claim = self._claims.get(f"{pod.metadata.namespace}/{name}") if name is not None else None
        return name is None or (claim is not None and pod.metadata.uid in _owners(claim))

    def _creation(self, pod: Pod, wanted: devices.PodClaim, template_name: str) -> Action:
        owner = ControllerOwner("v1", "Pod", pod.metadata)
        template = self._templates.get(f"{pod.metadata.namespace}/{template_name}")
        if template is None:
            missing = f'resource claim template "{template_name}": not found'
            text = f"PodResourceClaim {wanted.name}: {missing}"
            return Event(owner.event_reference(), "Warning", "FailedResourceClaimCreation", text)
        meta, reference = template.spec.metadata, owner.reference()
        del reference["blockOwnerDeletion"]  # the pod may go before its claim
        notes = {**(meta.get("annotations") or {}), devices.POD_CLAIM: wanted.name}
        own = {"namespace": pod.metadata.namespace, "generateName": _prefix(pod.metadata.name, wanted.name)}
        whole = {**own, "labels": meta.get("labels") or {}, "annotations": notes, "ownerReferences": [reference]}
        kind = {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim"}
        body = {**kind, "metadata": whole, "spec": template.spec.spec}
        failure = "FailedResourceClaimCreation", f"PodResourceClaim {wanted.name}: create ResourceClaim: {{error}}"
        path = f"/apis/resource.k8s.io/v1/namespaces/{pod.metadata.namespace}/resourceclaims"
        return Create(path, body, announce=OutcomeEvents(owner.event_reference(), failed=failure))

    def _reservations(self, pod: Pod) -> list[Action]:
        """Reserves allocated claims for a pod that was bound without the scheduler."""
        status = {"reservedFor": [to_builtins(devices.Consumer("pods", pod.metadata.name, pod.metadata.uid))]}
        return [
            Patch(f"{claim.path}/status", {"metadata": {"uid": claim.metadata.uid}, "status": status})
            for claim in map(self._claims.get, claim_keys(pod))
            if claim is not None
            and claim.status.allocation is not None
            and claim.can_be_reserved
            and not claim.is_reserved_for(pod.metadata.uid)
        ]

    def _tidy(self, claim: devices.ResourceClaim, was_freed: bool, now: float) -> Plan:
        meta, status = claim.metadata, claim.status
        users = [consumer for consumer in status.reservedFor if self._uses(consumer, meta, now)]
        is_ours = devices.FINALIZER in meta.finalizers  # otherwise another controller allocated it
        is_ending = is_ours and not users and meta.deletionTimestamp is not None
        if len(users) < len(status.reservedFor) or (is_ending and status.allocation is not None):
            self._freed[meta.key] = is_ours and not users
            body = FREE if self._freed[meta.key] else {"reservedFor": to_builtins(users) or None}
            return Plan([[merge_status(claim.path, body, meta.resourceVersion)]])
        if users:
            doubtful = any(user.uid in self._missing for user in users)
            return Plan(requeue_after=MISSING_POD_GRACE_SECONDS) if doubtful else NOTHING
        # Other claims without devices keep the finalizer: the scheduler adds it before it writes an allocation.
        is_free = is_ending or (was_freed and status.allocation is None)
        actions = protect(meta, claim.path, devices.FINALIZER, False) if is_free else []
        owner = meta.controller
        if owner is not None and owner.kind == "Pod" and meta.deletionTimestamp is None:
            pod = self._pods.get(f"{meta.namespace}/{owner.name}")
            if pod is not None and pod.metadata.uid == owner.uid and _is_done(pod):
                actions.append(Delete(claim.path, meta.uid))
        return Plan([actions])

    def _uses(self, consumer: devices.Consumer, claim: Meta, now: float) -> bool:
        if (consumer.apiGroup, consumer.resource) != ("", "pods"):
            return True  # other controllers manage other consumer kinds
        pod = self._pods.get(f"{claim.namespace}/{consumer.name}")
        if pod is not None and pod.metadata.uid == consumer.uid:
            self._missing.pop(consumer.uid, None)
            return not _is_done(pod)
        if consumer.uid in self._deleted:
            return False
        is_new = now - self._missing.setdefault(consumer.uid, now) < MISSING_POD_GRACE_SECONDS
        if is_new or self._pods.is_behind(claim.resourceVersion):
            return True
        del self._missing[consumer.uid]
        return False


def _has_claims(pod: Pod) -> bool:
    return bool(pod.spec.resourceClaims or pod.status.extendedResourceClaimStatus)


def _is_done(pod: Pod) -> bool:
    """Whether the pod has ended, or will never run."""
    return pod.is_terminal or (pod.metadata.deletionTimestamp is not None and not pod.spec.nodeName)


def claim_keys(pod: Pod) -> list[str]:
    """Returns the keys of the pod's ResourceClaims, omitting claims not yet generated."""
    known = {one.name: one.resourceClaimName for one in pod.status.resourceClaimStatuses}
    names = [one.resourceClaimName or known.get(one.name) for one in pod.spec.resourceClaims]
    if (extended := pod.status.extendedResourceClaimStatus) is not None:
        names.append(extended.resourceClaimName)
    return [f"{pod.metadata.namespace}/{name}" for name in names if name]


def _owners(claim: devices.ResourceClaim) -> list[str]:
    return [owner.uid for owner in claim.metadata.ownerReferences if owner.controller]


def _prefix(pod: str, claim: str) -> str:
    """Both names, shortened in the same proportion if they are too long together."""
    whole = f"{pod}-{claim}-"
    if len(whole) <= MAX_PREFIX:
        return whole
    return f"{pod[: len(pod) * MAX_PREFIX // len(whole)]}-{claim[: len(claim) * MAX_PREFIX // len(whole)]}"
