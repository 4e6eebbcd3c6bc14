"""NodeRestriction's pod rules: a kubelet may create only mirror pods, and update only its own pods' status."""

from apimachinery import Obj, errors
from apimachinery.fields import quote
from apiserver.admission.chain import admission_denied
from apiserver.authz import references
from apiserver.interfaces import AdmissionRequest, Operation

#: Volumes that refer to no API object. All others are rejected, also types that are newer than this list.
_ALLOWED_VOLUME_NAMES = """\
awsElasticBlockStore azureDisk cephfs cinder downwardAPI emptyDir fc flexVolume flocker gcePersistentDisk gitRepo
hostPath image iscsi nfs photonPersistentDisk portworxVolume quobyte rbd scaleIO storageos vsphereVolume"""
_ALLOWED_VOLUME_TYPES = frozenset(_ALLOWED_VOLUME_NAMES.split())


def check_create(node: str, request: AdmissionRequest, stored_node: Obj | None) -> None:
    """Denies a pod unless it is a mirror pod, bound to and owned by the node, that references no API objects."""
    pod = request.new
    metadata = pod["metadata"]
    subject = f"node {quote(node)}"
    if references.MIRROR_POD_ANNOTATION not in (metadata.get("annotations") or {}):
        annotation = quote(references.MIRROR_POD_ANNOTATION)
        raise admission_denied(
            request, f"pod does not have {annotation} annotation, {subject} can only create mirror pods"
        )
    if (pod.get("spec") or {}).get("nodeName") != node:
        raise admission_denied(request, f"{subject} can only create pods with spec.nodeName set to itself")
    if stored_node is None:
        raise errors.not_found("nodes", "", node)
    expected_owner = {"apiVersion": "v1", "kind": "Node", "name": node, "uid": stored_node["metadata"]["uid"]}
    owners = [{key: value for key, value in owner.items() if value} for owner in metadata.get("ownerReferences") or ()]
    if owners != [{**expected_owner, "controller": True}]:
        raise admission_denied(request, f"{subject} can only create pods whose one owner is itself, as the controller")
    if reference := _referenced_resource(pod):
        raise admission_denied(request, f"{subject} can not create pods that reference {reference}")


def check_status(node: str, request: AdmissionRequest) -> None:
    """Denies a status update of another node's pod, or one that changes labels or ResourceClaim statuses."""
    if request.operation is not Operation.UPDATE or request.obj is None or request.old is None:
        raise admission_denied(request, f"unexpected operation {quote(request.operation.value)}")
    subject = f"node {quote(node)}"
    new = request.obj
    old = request.old
    if (old.get("spec") or {}).get("nodeName") != node:
        raise admission_denied(
            request, f"{subject} can only update pod status for pods with spec.nodeName set to itself"
        )
    if (old["metadata"].get("labels") or {}) != (new["metadata"].get("labels") or {}):
        raise admission_denied(request, f"{subject} cannot update labels through pod status")
    old_status = old.get("status") or {}
    new_status = new.get("status") or {}
    for field in ("resourceClaimStatuses", "extendedResourceClaimStatus"):
        if (old_status.get(field) or None) != (new_status.get(field) or None):
            raise admission_denied(request, f"{subject} cannot update {field}")


def _referenced_resource(pod: Obj) -> str:
    """Which kind of API object the pod refers to, "" for none."""
    spec = pod.get("spec") or {}
    if spec.get("serviceAccountName"):
        return "serviceaccounts"
    for kind in ("secrets", "configmaps"):
        if references.referenced_names(pod, kind):
            return kind
    if spec.get("resourceClaims"):
        return "resourceclaims"
    for volume in spec.get("volumes") or ():
        sources = {key for key, value in volume.items() if value is not None and key not in ("name", "projected")}
        for projection in (volume.get("projected") or {}).get("sources") or ():
            sources |= {key for key, value in projection.items() if value is not None}
        if referring := sources - _ALLOWED_VOLUME_TYPES:
            return f"something in a volume of type {min(referring)}"
    return ""
