"""Finds the cluster-scoped objects of a backup that a namespace's objects need. Pure.

Classes only take effect where they are named, so a restore creates them. The others grant access or act on all
namespaces, and may have been removed on purpose; they are created only on request.
"""

from collections.abc import Iterator, Sequence

from apimachinery import Obj
from diagnostics.why.objects import field
from skiff.repository.saved_objects import CLAIMS, CRDS, INGRESSES, VOLUMES, SavedObject
from skiff.restore.namespace.copy_ownership import HELM_NAMESPACE

_RBAC = "rbac.authorization.k8s.io"
_CLUSTER_ROLES, _CLUSTER_BINDINGS = f"clusterroles.{_RBAC}", f"clusterrolebindings.{_RBAC}"
_POD_CLASSES = {
    "priorityClassName": "priorityclasses.scheduling.k8s.io",
    "runtimeClassName": "runtimeclasses.node.k8s.io",
}
_CLAIM_CLASSES = {
    "storageClassName": "storageclasses.storage.k8s.io",
    "volumeAttributesClassName": "volumeattributesclasses.storage.k8s.io",
}
_INGRESS_CLASSES = "ingressclasses.networking.k8s.io"
CLASSES = *_POD_CLASSES.values(), *_CLAIM_CLASSES.values(), _INGRESS_CLASSES
#: A worker can give these any annotation, and a restore would create them in the administrator's name.
_WRITTEN_BY_NODES = (
    "nodes", "csinodes.storage.k8s.io", "resourceslices.resource.k8s.io",
    "certificatesigningrequests.certificates.k8s.io",
)  # fmt: skip


def classes(objects: Sequence[SavedObject], stored: Sequence[SavedObject]) -> list[SavedObject]:
    """Returns the classes among `stored` that `objects` name. None of them becomes the cluster's default."""
    named = {reference for saved in objects for reference in _references(saved)}
    found = []
    for saved in (saved for saved in stored if saved.resource in CLASSES and (saved.resource, saved.name) in named):
        body = saved.copy().body
        body.pop("globalDefault", None)
        annotations = field(body, "metadata.annotations", {})
        for key in [key for key in annotations if key.endswith("/is-default-class")]:
            del annotations[key]
        found.append(SavedObject(saved.resource, body))
    return found


def others(objects: Sequence[SavedObject], stored: Sequence[SavedObject], namespace: str) -> list[SavedObject]:
    """Returns the other cluster-scoped objects that belong to the namespace's applications, CRDs first."""
    selected = {str(saved) for saved in objects}
    candidates = [
        saved for saved in stored if not saved.namespace and not field(saved.body, "metadata.deletionTimestamp")
    ]
    candidates = [saved for saved in candidates if saved.resource not in ("namespaces", VOLUMES, *_WRITTEN_BY_NODES)]
    found = [saved for saved in candidates if _belongs_to(saved, namespace)]
    for _ in range(2):  # a binding leads to a role, and that to CRDs
        named = {reference for saved in (*objects, *found) for reference in _references(saved)}
        found += [saved for saved in candidates if (saved.resource, saved.name) in named and saved not in found]
    return sorted((saved for saved in found if str(saved) not in selected), key=lambda saved: saved.resource != CRDS)


def _belongs_to(saved: SavedObject, namespace: str) -> bool:
    body, services = saved.body, []
    if saved.resource == _CLUSTER_BINDINGS:
        services = field(body, "subjects", [])
    elif saved.resource.endswith("webhookconfigurations.admissionregistration.k8s.io"):
        services = [field(webhook, "clientConfig.service") for webhook in field(body, "webhooks", ())]
    elif saved.resource == "apiservices.apiregistration.k8s.io":
        services = [field(body, "spec.service")]
    is_in_release = field(body, "metadata.annotations", {}).get(HELM_NAMESPACE) == namespace
    return is_in_release or any(field(service, "namespace") == namespace for service in services)


def _references(saved: SavedObject) -> Iterator[tuple[str, str]]:
    """Yields the resource and name of each cluster-scoped object that this one names."""
    body, pod = saved.body, saved.pod_spec or {}
    yield from ((resource, pod.get(key, "")) for key, resource in _POD_CLASSES.items())
    claims: list[Obj] = [field(volume, "ephemeral.volumeClaimTemplate", {}) for volume in field(pod, "volumes", ())]
    claims += [body] if saved.resource == CLAIMS else field(body, "spec.volumeClaimTemplates", []) if pod else []
    yield from ((resource, field(c, f"spec.{key}", "")) for c in claims for key, resource in _CLAIM_CLASSES.items())
    if saved.resource == INGRESSES:
        yield _INGRESS_CLASSES, field(body, "spec.ingressClassName", "")
        issuer = field(body, "metadata.annotations", {}).get("cert-manager.io/cluster-issuer", "")
        yield "clusterissuers.cert-manager.io", issuer
    elif saved.resource == "gateways.gateway.networking.k8s.io":
        yield "gatewayclasses.gateway.networking.k8s.io", str(field(body, "spec.gatewayClassName"))
    elif saved.resource == "resourceclaimtemplates.resource.k8s.io":
        for request in field(body, "spec.spec.devices.requests", ()):
            yield "deviceclasses.resource.k8s.io", field(request, "exactly.deviceClassName", "")
    elif saved.resource.endswith(f"rolebindings.{_RBAC}") and field(body, "roleRef.kind") == "ClusterRole":
        yield _CLUSTER_ROLES, body["roleRef"]["name"]
    elif saved.resource.endswith(f"roles.{_RBAC}") and not body.get("aggregationRule"):
        for rule in field(body, "rules", ()):  # an operator does not start without the resources that it watches
            groups, resources = field(rule, "apiGroups", [])[:100], field(rule, "resources", [])[:100]
            yield from ((CRDS, f"{resource}.{group}") for group in groups for resource in resources)
