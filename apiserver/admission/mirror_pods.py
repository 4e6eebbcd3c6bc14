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
#: What the other volume types and projections refer to, as upstream's messages name it.
_REFERRING_VOLUMES = {
    "configMap": "configmaps (via configmap volumes)",
    "secret": "secrets (via secret volumes)",
    "csi": "csidrivers (via CSI volumes)",
    "glusterfs": "endpoints (via glusterFS volumes)",
    "persistentVolumeClaim": "persistentvolumeclaims",
    "ephemeral": "persistentvolumeclaims (via ephemeral volumes)",
    "azureFile": "secrets (via azureFile volumes)",
}
_REFERRING_PROJECTIONS = {
    "configMap": "configmaps (via projected volumes)",
    "secret": "secrets (via projected volumes)",
    "serviceAccountToken": "serviceaccounts (via projected volumes)",
    "clusterTrustBundle": "clustertrustbundles",
    "podCertificate": "podcertificates",
}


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
    _check_owner(node, request, stored_node)
    if reference := _referenced_resource(pod):
        raise admission_denied(request, f"{subject} can not create pods that reference {reference}")


def _check_owner(node: str, request: AdmissionRequest, stored_node: Obj | None) -> None:
    subject = f"node {quote(node)}"
    owner, *others = request.new["metadata"].get("ownerReferences") or [{}]
    if others:
        raise admission_denied(request, f"{subject} can only create pods with a single owner reference set to itself")
    if (owner.get("apiVersion"), owner.get("kind"), owner.get("name")) != ("v1", "Node", node):
        raise admission_denied(request, f"{subject} can only create pods with an owner reference set to itself")
    if not owner.get("controller"):
        raise admission_denied(
            request, f"{subject} can only create pods with a controller owner reference set to itself"
        )
    if owner.get("blockOwnerDeletion"):
        raise admission_denied(request, f"{subject} must not set blockOwnerDeletion on an owner reference")
    if stored_node is None:
        raise errors.not_found("nodes", "", node)
    uid = stored_node["metadata"]["uid"]
    if owner.get("uid") != uid:
        raise admission_denied(request, f"node {node} UID mismatch: expected {owner.get('uid', '')} got {uid}")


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
            source = min(referring)
            descriptions = _REFERRING_VOLUMES if source in volume else _REFERRING_PROJECTIONS
            return descriptions.get(source, f"an unknown volume type {quote(source)}")
    return ""
