"""Lets only cluster administrators write a managed release's revisions, which tell helm what to delete and patch."""

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from component_base.clock import Clock
from kubeclient.rest import APPLY_PATCH, RestClient
from skiff.manifests.files import ManifestError
from skiff.manifests.objects import FIELD_MANAGER

NAME = "skiff-helm"
API_VERSION = "admissionregistration.k8s.io/v1"
POLICIES = f"/apis/{API_VERSION}/validatingadmissionpolicies"
BINDINGS = f"/apis/{API_VERSION}/validatingadmissionpolicybindings"
#: The policy denies this Secret to everybody, which shows that it is enforced. The release's namespace may not exist.
PROBE_NAMESPACE, PROBE_NAME = "kube-node-lease", "skiff-helm-probe"
PROBE_ATTEMPTS = 30
PROBE_INTERVAL_SECONDS = 1.0
#: For the apiservers that the probe does not reach.
PROPAGATION_SECONDS = 2.0

_MESSAGE = "this Helm release belongs to skiff's manifests directory; only cluster administrators can change it"
#: Permission for all Secrets is not enough: operators that have it write Secrets on behalf of any user.
_IS_ADMIN = "authorizer.group('*').resource('*').check('*').allowed()"
#: For finalizers and storage migration.
_IS_UNCHANGED = (
    "oldObject != null && object.?data == oldObject.?data && object.metadata.?labels == oldObject.metadata.?labels"
)
#: Deletion is allowed, for the namespace controller. It is safe because every remaining revision is checked.
_RULE = {
    "apiGroups": [""],
    "apiVersions": ["v1"],
    "resources": ["secrets", "configmaps"],
    "operations": ["CREATE", "UPDATE"],
}
_POLICY = {
    "failurePolicy": "Fail",
    "matchConstraints": {"resourceRules": [_RULE], "objectSelector": {"matchLabels": {"owner": "helm"}}},
    "validations": [
        {"expression": expression, "message": _MESSAGE, "reason": "Forbidden"}
        for expression in (f"{_IS_ADMIN} || ({_IS_UNCHANGED})", f"object.metadata.name != '{PROBE_NAME}'")
    ],
}


def _binding_name(namespace: str, release: str) -> str:
    return f"{NAME}.{namespace}.{release}"


async def enforce(client: RestClient, namespace: str, release: str, clock: Clock, driver: str = "secret") -> None:
    """Binds the policy to a release, and waits until it is enforced. Raises ManifestError and API errors."""
    name = _binding_name(namespace, release)
    labels = {"owner": "helm", "name": release}  # helm finds revisions by these, whatever their name and type
    namespaces = {"key": "kubernetes.io/metadata.name", "operator": "In", "values": [namespace, PROBE_NAMESPACE]}
    resources = {"namespaceSelector": {"matchExpressions": [namespaces]}, "objectSelector": {"matchLabels": labels}}
    binding = {"policyName": NAME, "validationActions": ["Deny"], "matchResources": resources}
    is_new = await client.find(f"{BINDINGS}/{name}") is None
    await _apply(client, POLICIES, "ValidatingAdmissionPolicy", NAME, _POLICY)
    await _apply(client, BINDINGS, "ValidatingAdmissionPolicyBinding", name, binding)
    if is_new:
        await clock.sleep(PROPAGATION_SECONDS)
    probe = {"metadata": {"name": PROBE_NAME, "labels": labels}}
    for _ in range(PROBE_ATTEMPTS):
        try:
            await client.create(f"/api/v1/namespaces/{PROBE_NAMESPACE}/{driver}s", probe, {"dryRun": "All"})
        except StatusError as error:
            if _MESSAGE in str(error):
                return
            raise
        await clock.sleep(PROBE_INTERVAL_SECONDS)
    raise ManifestError(f"ValidatingAdmissionPolicy {NAME} is not enforced; charts need that admission plugin enabled")


async def remove(client: RestClient, namespace: str, release: str) -> None:
    """Unbinds the policy from a release that is no longer managed."""
    with tolerate(404):
        await client.delete(f"{BINDINGS}/{_binding_name(namespace, release)}")


async def _apply(client: RestClient, collection: str, kind: str, name: str, spec: Obj) -> None:
    body = {"apiVersion": API_VERSION, "kind": kind, "metadata": {"name": name}, "spec": spec}
    await client.patch(f"{collection}/{name}", body, APPLY_PATCH, {"fieldManager": FIELD_MANAGER, "force": "true"})
