"""Creates ResourceClaims from pods' templates, and releases the claims of terminated pods.

The scheduler allocates a claim and adds the pod to reservedFor. When the last consumer has terminated, this controller
deallocates the claim, and deletes it if it was generated for the pod. Upstream: pkg/controller/resourceclaim.
"""

from collections import deque
from collections.abc import Callable
from typing import Any

from msgspec import to_builtins

from contracts import devices
from controller_manager.ownership import ControllerOwner
from controller_manager.storage_protection import set_finalizer
from controller_manager.views import Pod
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import (
    EMPTY_PLAN,
    Action,
    Create,
    Delete,
    Event,
    OutcomeEvents,
    Patch,
    Plan,
    merge_status,
)
from kubeclient.views import Meta

_POD_KEY_PREFIX = "pod:"
#: A consumer that is missing from the pod cache may still appear. It keeps its devices at least this long, and until
#: the pod watch has caught up with the claim's last change.
MISSING_POD_GRACE_SECONDS = 5.0
#: The status of a claim without devices, as a patch.
DEALLOCATED_STATUS: dict[str, Any] = {"reservedFor": None, "allocation": None, "devices": None}
#: Names get a hyphen and five random characters more, and have at most 63.
MAX_GENERATE_NAME_LENGTH = 57


class ResourceClaimController(Controller):
    name = "resourceclaim-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._pods = informers.informer_for("/api/v1/pods", Pod)
        self._claims = informers.informer_for(devices.CLAIMS, devices.ResourceClaim)
        self._templates = informers.informer_for(devices.TEMPLATES, devices.ClaimTemplate)
        self._pods.add_index("resource claim", claim_keys)
        self._claims.add_index("owner", _owner_uids)
        #: When each consumer was first found missing, by UID.
        self._missing_since: dict[str, float] = {}
        #: The UIDs of recently deleted consumers.
        self._deleted_pods: deque[str] = deque(maxlen=1000)
        #: Claim key -> whether the last sync deallocated it.
        self._deallocated: dict[str, bool] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def on_pod(old: Pod | None, new: Pod | None) -> None:
            # After a relist, a new pod of the same name may be the only sign of a deletion.
            if old is not None and _has_claims(old) and (new is None or new.metadata.uid != old.metadata.uid):
                self._deleted_pods.append(old.metadata.uid)
                for key in claim_keys(old):
                    enqueue(key)
            if new is not None and _has_claims(new):
                for key in claim_keys(new) if _is_pod_done(new) else [_POD_KEY_PREFIX + new.metadata.key]:
                    enqueue(key)

        def claim_and_pod_keys(claim: devices.ResourceClaim) -> list[str]:
            owner = claim.metadata.controller
            key = claim.metadata.key
            pods = [pod.metadata.key for pod in self._pods.by_index("resource claim", key)]
            if owner is not None and owner.kind == "Pod":
                pods.append(f"{claim.metadata.namespace}/{owner.name}")
            return [key, *(_POD_KEY_PREFIX + pod for pod in pods)]

        def on_template(old: devices.ClaimTemplate | None, new: devices.ClaimTemplate | None) -> None:
            if old is None and new is not None:
                for pod in self._pods.in_namespace(new.metadata.namespace):
                    if any(
                        pod_claim.resourceClaimTemplateName == new.metadata.name
                        for pod_claim in pod.spec.resourceClaims
                    ):
                        enqueue(_POD_KEY_PREFIX + pod.metadata.key)

        self._pods.add_handler(on_pod)
        self._claims.add_key_handler(enqueue, claim_and_pod_keys)
        self._templates.add_handler(on_template)

    def reconcile(self, key: str, now: float) -> Plan:
        if key.startswith(_POD_KEY_PREFIX):
            pod = self._pods.get(key.removeprefix(_POD_KEY_PREFIX))
            if pod is None or pod.is_terminal or pod.metadata.deletionTimestamp is not None:
                return EMPTY_PLAN
            return self._sync_pod(pod)
        claim = self._claims.get(key)
        was_deallocated = self._deallocated.pop(key, False)
        return self._sync_claim(claim, was_deallocated, now) if claim is not None else EMPTY_PLAN

    def _sync_pod(self, pod: Pod) -> Plan:
        actions: list[Action] = []
        created: list[dict[str, Any]] = []
        for pod_claim in pod.spec.resourceClaims:
            if pod_claim.resourceClaimTemplateName is None or self._claim_exists(pod, pod_claim):
                continue
            owned = [claim.metadata for claim in self._claims.by_index("owner", pod.metadata.uid)]
            existing = [meta for meta in owned if meta.annotations.get(devices.POD_CLAIM_ANNOTATION) == pod_claim.name]
            if existing:
                created.append({"name": pod_claim.name, "resourceClaimName": existing[0].name})
            else:
                actions.append(self._create_claim(pod, pod_claim, pod_claim.resourceClaimTemplateName))
        if created:
            path = f"/api/v1/namespaces/{pod.metadata.namespace}/pods/{pod.metadata.name}/status"
            body = {"metadata": {"uid": pod.metadata.uid}, "status": {"resourceClaimStatuses": created}}
            actions.append(Patch(path, body))
        if pod.spec.nodeName:
            actions += self._reserve_for_pod(pod)
        return Plan([actions])

    def _claim_exists(self, pod: Pod, pod_claim: devices.PodClaim) -> bool:
        try:
            name = devices.claim_name(pod_claim, pod.status.resourceClaimStatuses)
        except devices.ClaimNotCreatedError:
            return False
        claim = self._claims.get(f"{pod.metadata.namespace}/{name}") if name is not None else None
        return name is None or (claim is not None and pod.metadata.uid in _owner_uids(claim))

    def _create_claim(self, pod: Pod, pod_claim: devices.PodClaim, template_name: str) -> Action:
        owner = ControllerOwner("v1", "Pod", pod.metadata)
        template = self._templates.get(f"{pod.metadata.namespace}/{template_name}")
        if template is None:
            missing = f'resource claim template "{template_name}": not found'
            message = f"PodResourceClaim {pod_claim.name}: {missing}"
            return Event(owner.event_reference(), "Warning", "FailedResourceClaimCreation", message)
        meta = template.spec.metadata
        reference = owner.controller_ref()
        del reference["blockOwnerDeletion"]  # the pod may go before its claim
        claim_annotations = {**(meta.get("annotations") or {}), devices.POD_CLAIM_ANNOTATION: pod_claim.name}
        identity = {
            "namespace": pod.metadata.namespace,
            "generateName": _generate_name(pod.metadata.name, pod_claim.name),
        }
        metadata = {
            **identity,
            "labels": meta.get("labels") or {},
            "annotations": claim_annotations,
            "ownerReferences": [reference],
        }
        type_meta = {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim"}
        body = {**type_meta, "metadata": metadata, "spec": template.spec.spec}
        failure = "FailedResourceClaimCreation", f"PodResourceClaim {pod_claim.name}: create ResourceClaim: {{error}}"
        path = f"/apis/resource.k8s.io/v1/namespaces/{pod.metadata.namespace}/resourceclaims"
        return Create(path, body, events=OutcomeEvents(owner.event_reference(), failed=failure))

    def _reserve_for_pod(self, pod: Pod) -> list[Action]:
        """Reserves allocated claims for a pod that was bound without the scheduler."""
        status = {
            "reservedFor": [to_builtins(devices.ResourceClaimConsumer("pods", pod.metadata.name, pod.metadata.uid))]
        }
        return [
            Patch(f"{claim.path}/status", {"metadata": {"uid": claim.metadata.uid}, "status": status})
            for claim in map(self._claims.get, claim_keys(pod))
            if claim is not None
            and claim.status.allocation is not None
            and claim.can_be_reserved
            and not claim.is_reserved_for(pod.metadata.uid)
        ]

    def _sync_claim(self, claim: devices.ResourceClaim, was_deallocated: bool, now: float) -> Plan:
        meta = claim.metadata
        status = claim.status
        consumers = [consumer for consumer in status.reservedFor if self._is_still_consumer(consumer, meta, now)]
        has_finalizer = devices.FINALIZER in meta.finalizers  # otherwise another controller allocated it
        is_terminating = has_finalizer and not consumers and meta.deletionTimestamp is not None
        if len(consumers) < len(status.reservedFor) or (is_terminating and status.allocation is not None):
            self._deallocated[meta.key] = has_finalizer and not consumers
            body = (
                DEALLOCATED_STATUS if self._deallocated[meta.key] else {"reservedFor": to_builtins(consumers) or None}
            )
            return Plan([[merge_status(claim.path, body, meta.resourceVersion)]])
        if consumers:
            has_missing = any(c.uid in self._missing_since for c in consumers)
            return Plan(requeue_after=MISSING_POD_GRACE_SECONDS) if has_missing else EMPTY_PLAN
        # Other claims without devices keep the finalizer: the scheduler adds it before it writes an allocation.
        is_released = is_terminating or (was_deallocated and status.allocation is None)
        actions = set_finalizer(meta, claim.path, devices.FINALIZER, False) if is_released else []
        owner = meta.controller
        if owner is not None and owner.kind == "Pod" and meta.deletionTimestamp is None:
            pod = self._pods.get(f"{meta.namespace}/{owner.name}")
            if pod is not None and pod.metadata.uid == owner.uid and _is_pod_done(pod):
                actions.append(Delete(claim.path, meta.uid))
        return Plan([actions])

    def _is_still_consumer(self, consumer: devices.ResourceClaimConsumer, claim: Meta, now: float) -> bool:
        if (consumer.apiGroup, consumer.resource) != ("", "pods"):
            return True  # other controllers manage other consumer kinds
        pod = self._pods.get(f"{claim.namespace}/{consumer.name}")
        if pod is not None and pod.metadata.uid == consumer.uid:
            self._missing_since.pop(consumer.uid, None)
            return not _is_pod_done(pod)
        if consumer.uid in self._deleted_pods:
            return False
        in_grace_period = now - self._missing_since.setdefault(consumer.uid, now) < MISSING_POD_GRACE_SECONDS
        if in_grace_period or self._pods.is_behind(claim.resourceVersion):
            return True
        del self._missing_since[consumer.uid]
        return False


def _has_claims(pod: Pod) -> bool:
    return bool(pod.spec.resourceClaims or pod.status.extendedResourceClaimStatus)


def _is_pod_done(pod: Pod) -> bool:
    """Whether the pod has ended, or will never run."""
    return pod.is_terminal or (pod.metadata.deletionTimestamp is not None and not pod.spec.nodeName)


def claim_keys(pod: Pod) -> list[str]:
    """Returns the keys of the pod's ResourceClaims, omitting claims not yet generated."""
    generated = {pod_claim.name: pod_claim.resourceClaimName for pod_claim in pod.status.resourceClaimStatuses}
    names = [pod_claim.resourceClaimName or generated.get(pod_claim.name) for pod_claim in pod.spec.resourceClaims]
    if (extended := pod.status.extendedResourceClaimStatus) is not None:
        names.append(extended.resourceClaimName)
    return [f"{pod.metadata.namespace}/{name}" for name in names if name]


def _owner_uids(claim: devices.ResourceClaim) -> list[str]:
    return [owner.uid for owner in claim.metadata.ownerReferences if owner.controller]


def _generate_name(pod: str, claim: str) -> str:
    """Both names, shortened in the same proportion if they are too long together."""
    prefix = f"{pod}-{claim}-"
    if len(prefix) <= MAX_GENERATE_NAME_LENGTH:
        return prefix
    pod_length = len(pod) * MAX_GENERATE_NAME_LENGTH // len(prefix)
    claim_length = len(claim) * MAX_GENERATE_NAME_LENGTH // len(prefix)
    return f"{pod[:pod_length]}-{claim[:claim_length]}"
