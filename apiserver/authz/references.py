"""Finds the Secrets, ConfigMaps, PVCs, ResourceClaims and ServiceAccounts that a pod or PV references.

The node authorizer lets the pod's node read them.
"""

from collections.abc import Iterator, Mapping
from typing import Any

MIRROR_POD_ANNOTATION = "kubernetes.io/config.mirror"

#: kind, namespace, name; kinds are plurals of resources
Reference = tuple[str, str, str]

_POD_VOLUME_SECRETS = {
    "azureFile": "secretName",
    "cephfs": "secretRef",
    "cinder": "secretRef",
    "flexVolume": "secretRef",
    "rbd": "secretRef",
    "secret": "secretName",
    "scaleIO": "secretRef",
    "iscsi": "secretRef",
    "storageos": "secretRef",
    "csi": "nodePublishSecretRef",
}
#: The secrets of a PersistentVolume, which has no source `secret`.
_VOLUME_SECRETS: dict[str, tuple[str, ...]] = {
    source: (key,) for source, key in _POD_VOLUME_SECRETS.items() if source != "secret"
}
_VOLUME_SECRETS["csi"] = ("nodePublishSecretRef", "nodeStageSecretRef", "nodeExpandSecretRef")


def pod_references(pod: Mapping[str, Any]) -> set[Reference]:
    """Returns the objects that a pod references, as (resource, namespace, name).

    Empty for mirror pods: a node must not gain permissions through a pod that it created itself.
    """
    metadata = pod["metadata"]
    spec = pod.get("spec") or {}
    if MIRROR_POD_ANNOTATION in (metadata.get("annotations") or {}):
        return set()
    namespace = metadata["namespace"]
    references = {(kind, namespace, name) for kind, name in _spec_references(metadata["name"], spec) if name}
    status = pod.get("status") or {}
    generated_claims = {
        entry["name"]: entry.get("resourceClaimName") for entry in status.get("resourceClaimStatuses") or ()
    }
    for claim in spec.get("resourceClaims") or ():
        name = claim.get("resourceClaimName") or generated_claims.get(claim["name"])
        if name:
            references.add(("resourceclaims", namespace, name))
    extended = (status.get("extendedResourceClaimStatus") or {}).get("resourceClaimName")
    if extended:
        references.add(("resourceclaims", namespace, extended))
    return references


def referenced_names(pod: Mapping[str, Any], kind: str) -> set[str]:
    """Returns the names of the objects of one resource, such as "secrets", that a pod references.

    Includes mirror pods.
    """
    return {
        name
        for resource, name in _spec_references(pod["metadata"].get("name", ""), pod["spec"])
        if resource == kind and name
    }


def _spec_references(pod_name: str, spec: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    yield "serviceaccounts", spec.get("serviceAccountName") or ""
    for pull_secret in spec.get("imagePullSecrets") or ():
        yield "secrets", pull_secret.get("name") or ""
    for key in ("initContainers", "containers", "ephemeralContainers"):
        for container in spec.get(key) or ():
            yield from container_references(container)
    for volume in spec.get("volumes") or ():
        yield from _volume_references(pod_name, volume)


def container_references(container: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    for source in container.get("envFrom") or ():
        yield "secrets", (source.get("secretRef") or {}).get("name") or ""
        yield "configmaps", (source.get("configMapRef") or {}).get("name") or ""
    for variable in container.get("env") or ():
        if source := variable.get("valueFrom"):
            yield "secrets", (source.get("secretKeyRef") or {}).get("name") or ""
            yield "configmaps", (source.get("configMapKeyRef") or {}).get("name") or ""


def _volume_references(pod_name: str, volume: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    for source, key in _POD_VOLUME_SECRETS.items():
        if volume.get(source):
            yield "secrets", _name(volume[source].get(key))
    yield "configmaps", (volume.get("configMap") or {}).get("name") or ""
    for source in (volume.get("projected") or {}).get("sources") or ():
        yield "secrets", (source.get("secret") or {}).get("name") or ""
        yield "configmaps", (source.get("configMap") or {}).get("name") or ""
    yield "persistentvolumeclaims", (volume.get("persistentVolumeClaim") or {}).get("claimName") or ""
    if volume.get("ephemeral"):
        yield "persistentvolumeclaims", f"{pod_name}-{volume['name']}"


def pv_references(volume: Mapping[str, Any]) -> tuple[tuple[str, str] | None, set[tuple[str, str]]]:
    """Returns the (namespace, name) of a PersistentVolume's PVC, and of the Secrets needed to mount it."""
    spec = volume.get("spec") or {}
    claim = spec.get("claimRef")
    if not claim:
        return None, set()
    pvc_key = (claim.get("namespace") or "", claim.get("name") or "")
    secrets = set()
    for source, keys in _VOLUME_SECRETS.items():
        for key in keys if spec.get(source) else ():
            value = spec[source].get(key)
            name = _name(value)
            namespace = value.get("namespace") if isinstance(value, Mapping) else spec[source].get("secretNamespace")
            if name:
                secrets.add((namespace or pvc_key[0], name))
    return pvc_key, secrets


def _name(value: object) -> str:
    """The name, from a plain string or a reference object."""
    if isinstance(value, Mapping):
        return str(value.get("name") or "")
    return str(value or "")
