"""NodeRestriction: a kubelet writes only its own node, lease and CSINode, and only pods that run on it.

Completes the node authorizer, which does not see the content of what is written.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from apimachinery import Obj
from apimachinery.fields import quote
from apiserver.admission import mirror_pods
from apiserver.admission.certificates import csr_subject
from apiserver.admission.chain import CORE, WITH_DELETIONS, Plugin, PluginDependencies, admission_denied
from apiserver.authz import references
from apiserver.authz.node import LEASE_NAMESPACE, NODE_PREFIX, node_of
from apiserver.interfaces import AdmissionRequest, Attributes, Operation
from component_base.pki import common_name
from kinds.resources import require

NODE_SIGNERS = ("kubernetes.io/kubelet-serving", "kubernetes.io/kube-apiserver-client-kubelet")
Check = Callable[[str, AdmissionRequest], Awaitable[None]]
RESTRICTED = "node-restriction.kubernetes.io"
_KUBELET_LABELS = """\
kubernetes.io/hostname topology.kubernetes.io/zone topology.kubernetes.io/region
failure-domain.beta.kubernetes.io/zone failure-domain.beta.kubernetes.io/region beta.kubernetes.io/instance-type
node.kubernetes.io/instance-type kubernetes.io/os kubernetes.io/arch beta.kubernetes.io/os beta.kubernetes.io/arch"""
KUBELET_LABELS = frozenset(_KUBELET_LABELS.split())
OWN_NAMESPACES = ("kubelet.kubernetes.io", "node.kubernetes.io")
KUBERNETES = ("kubernetes.io", "k8s.io")


class NodeRestriction(Plugin):
    operations = WITH_DELETIONS
    subresources = None

    def __init__(self, parts: PluginDependencies) -> None:
        super().__init__(parts)
        self._checks: dict[tuple[str, str], Check] = {
            (CORE, "pods"): self._pod,
            (CORE, "nodes"): self._node,
            (CORE, "persistentvolumeclaims"): self._claim,
            (CORE, "serviceaccounts"): self._service_account,
            ("coordination.k8s.io", "leases"): self._lease,
            ("storage.k8s.io", "csinodes"): self._csi_node,
            ("resource.k8s.io", "resourceslices"): self._slice,
            ("certificates.k8s.io", "certificatesigningrequests"): self._signing_request,
            ("certificates.k8s.io", "podcertificaterequests"): self._pod_certificate,
        }

    async def mutate(self, request: AdmissionRequest) -> None:
        """Checks a kubelet's request. Runs in the mutating phase, as upstream does, but changes nothing."""
        node, is_node = node_of(request.user)
        if not is_node:
            return
        if not node:
            raise admission_denied(request, f"could not determine node from user {quote(request.user.name)}")
        check = self._checks.get((request.info.group, request.info.plural))
        if check is not None:
            await check(node, request)

    # -- Pods

    async def _pod(self, node: str, request: AdmissionRequest) -> None:
        if request.subresource == "status":
            mirror_pods.check_status(node, request)
        elif request.subresource == "eviction":
            if request.operation is not Operation.CREATE:
                raise admission_denied(request, f"unexpected operation {request.operation.value}")
            pod = await self._existing("pods", request.namespace, request.name)
            if pod["spec"].get("nodeName") != node:
                raise admission_denied(request, f"node {node} can only evict pods with spec.nodeName set to itself")
        elif request.subresource:
            subresource = quote(request.subresource)
            raise admission_denied(
                request, f"unexpected pod subresource {subresource}, only 'status' and 'eviction' are allowed"
            )
        elif request.operation is Operation.CREATE:
            stored = self._objects.get(require("v1", "nodes"), "", node)
            mirror_pods.check_create(node, request, stored)
        elif request.operation is Operation.DELETE:
            pod = request.old or await self._existing("pods", request.namespace, request.name)
            if pod["spec"].get("nodeName") != node:
                raise admission_denied(
                    request, f"node {quote(node)} can only delete pods with spec.nodeName set to itself"
                )
        else:
            why = f"node {quote(node)} can only create and delete mirror pods"
            raise admission_denied(request, f"unexpected operation {quote(request.operation.value)}, {why}")

    async def _existing(self, plural: str, namespace: str, name: str) -> Obj:
        return await self._objects.needed(require("v1", plural), namespace, name)

    # -- The kubelet's own node

    async def _node(self, node: str, request: AdmissionRequest) -> None:
        if (name := _written_name(request)) != node:
            raise admission_denied(request, f"node {quote(node)} is not allowed to modify node {quote(name)}")
        if request.obj is not None:
            check_node(node, request)

    async def _lease(self, node: str, request: AdmissionRequest) -> None:
        if request.namespace != LEASE_NAMESPACE:
            raise admission_denied(request, f"can only access leases in the {quote(LEASE_NAMESPACE)} system namespace")
        if _written_name(request) != node:
            raise admission_denied(request, "can only access node lease with the same name as the requesting node")

    async def _csi_node(self, node: str, request: AdmissionRequest) -> None:
        if _written_name(request) != node:
            raise admission_denied(request, "can only access CSINode with the same name as the requesting node")

    async def _slice(self, node: str, request: AdmissionRequest) -> None:
        if request.operation is Operation.UPDATE:
            return
        subject = request.obj if request.operation is Operation.CREATE else request.old
        if ((subject or {}).get("spec") or {}).get("nodeName") != node:
            verb = request.operation.value.lower()
            raise admission_denied(
                request, f"can only {verb} ResourceSlice with the same NodeName as the requesting node"
            )

    async def _signing_request(self, node: str, request: AdmissionRequest) -> None:
        spec = (request.obj or {}).get("spec") or {}
        if request.operation is not Operation.CREATE or spec.get("signerName") not in NODE_SIGNERS:
            return
        if common_name(csr_subject(request)) != NODE_PREFIX + node:
            raise admission_denied(request, f"can only create a node CSR with CN=system:node:{node}")

    # -- Objects used by the node's pods

    async def _claim(self, node: str, request: AdmissionRequest) -> None:
        if request.subresource != "status":
            raise admission_denied(request, "may only update PVC status")
        if request.operation is not Operation.UPDATE:
            raise admission_denied(request, f"unexpected operation {quote(request.operation.value)}")
        if _fixed_part_of_claim(request.obj) != _fixed_part_of_claim(request.old):
            why = "is not allowed to update fields other than status.quantity and status.conditions"
            raise admission_denied(request, f"node {quote(node)} {why}")

    async def _service_account(self, node: str, request: AdmissionRequest) -> None:
        if request.operation is not Operation.CREATE or request.subresource != "token":
            return
        spec = (request.obj or {}).get("spec") or {}
        bound = spec.get("boundObjectRef") or {}
        if bound.get("apiVersion") != "v1" or bound.get("kind") != "Pod" or not bound.get("name"):
            raise admission_denied(request, "node requested token not bound to a pod")
        if not bound.get("uid"):
            raise admission_denied(request, "node requested token with a pod binding without a uid")
        pod = await self._existing("pods", request.namespace, bound["name"])
        if pod["metadata"].get("uid") != bound["uid"]:
            raise admission_denied(
                request,
                f"the UID in the bound object reference ({bound['uid']}) does not match the UID in record. "
                "The object might have been deleted and then recreated",
            )
        if pod["spec"].get("nodeName") != node:
            raise admission_denied(request, "node requested token bound to a pod scheduled on a different node")
        await self._check_audience(request, pod, spec.get("audiences") or [])

    async def _check_audience(self, request: AdmissionRequest, pod: Obj, audiences: list[str]) -> None:
        if len(audiences) > 1:
            raise admission_denied(request, "node may only request 0 or 1 audiences")
        audience = audiences[0] if audiences else ""
        if self._pod_names_audience(pod, audience):
            return
        about = f"audience {quote(audience)}", "tokens for this audience"
        await self._require_permission(request, "request-serviceaccounts-token-audience", audience, *about)

    async def _require_permission(
        self, request: AdmissionRequest, verb: str, what: str, named: str, wanted: str
    ) -> None:
        """Requires permission for an audience or signer that the pod spec does not name; RBAC lists it as
        a resource.
        """
        place = {"namespace": request.namespace, "name": request.name}
        if not await self._allowed(Attributes(request.user, verb, version="v1", resource=what, **place)):
            lack = f"{request.user.name} is not authorized to request {wanted}"
            raise admission_denied(request, f"{named} not found in pod spec volume, {lack}")

    async def _pod_certificate(self, node: str, request: AdmissionRequest) -> None:
        if request.operation is not Operation.CREATE or request.subresource:
            raise admission_denied(request, f"unexpected operation {request.operation.value}")
        spec = (request.obj or {}).get("spec") or {}
        pod = await self._existing("pods", request.namespace, spec.get("podName") or "")
        if pod["spec"].get("nodeName") != node or references.MIRROR in (pod["metadata"].get("annotations") or {}):
            raise admission_denied(
                request, f"node {quote(node)} can only request certificates for the API's pods that run on it"
            )
        account = await self._existing(
            "serviceaccounts", request.namespace, pod["spec"].get("serviceAccountName") or ""
        )
        for kind, obj in (("node", await self._existing("nodes", "", node)), ("pod", pod), ("serviceAccount", account)):
            for field, part in ((f"{kind}Name", "name"), (f"{kind}UID", "uid")):
                given, known_as = spec.get(field) or "", obj["metadata"][part]
                if given != known_as:
                    raise admission_denied(
                        request, f"spec.{field} is {quote(given)}, but {quote(known_as)} for the running pod"
                    )
        signer = spec.get("signerName") or ""
        for volume in pod["spec"].get("volumes") or ():
            for source in (volume.get("projected") or {}).get("sources") or ():
                if (source.get("podCertificate") or {}).get("signerName") == signer:
                    return
        about = f"signer {quote(signer)}", "certificates from this signer"
        await self._require_permission(request, "request-podcertificate-signer", signer, *about)

    def _pod_names_audience(self, pod: Obj, audience: str) -> bool:
        for volume in pod["spec"].get("volumes") or ():
            for source in (volume.get("projected") or {}).get("sources") or ():
                token = source.get("serviceAccountToken")
                if token is not None and (token.get("audience") or "") == audience:
                    return True
            driver = self._csi_driver(pod, volume)
            if driver and self._driver_asks_for(driver, audience):
                return True
        return False

    def _csi_driver(self, pod: Obj, volume: Obj) -> str:
        """The CSI driver of a volume, which the pod names directly or through a claim."""
        if volume.get("csi"):
            return str(volume["csi"].get("driver") or "")
        claim = (volume.get("persistentVolumeClaim") or {}).get("claimName")
        if volume.get("ephemeral"):
            claim = f"{pod['metadata']['name']}-{volume['name']}"
        if not claim:
            return ""
        stored = self._objects.get(require("v1", "persistentvolumeclaims"), pod["metadata"]["namespace"], claim)
        name = ((stored or {}).get("spec") or {}).get("volumeName")
        bound = self._objects.get(require("v1", "persistentvolumes"), "", name) if name else None
        return str((((bound or {}).get("spec") or {}).get("csi") or {}).get("driver") or "")

    def _driver_asks_for(self, driver: str, audience: str) -> bool:
        stored = self._objects.get(require("storage.k8s.io/v1", "csidrivers"), "", driver)
        requests = ((stored or {}).get("spec") or {}).get("tokenRequests") or ()
        return any((one.get("audience") or "") == audience for one in requests)


def _written_name(request: AdmissionRequest) -> str:
    if request.operation is Operation.CREATE:
        return str((request.obj or {}).get("metadata", {}).get("name", ""))
    return request.name


def _fixed_part_of_claim(claim: Obj | None) -> dict[str, Any]:
    """The fields of a claim that a node must not change."""
    claim = claim or {}
    mutable = ("capacity", "conditions", "allocatedResourceStatuses", "allocatedResources")
    metadata = {k: v for k, v in (claim.get("metadata") or {}).items() if k not in ("resourceVersion", "managedFields")}
    status = {key: value for key, value in (claim.get("status") or {}).items() if key not in mutable}
    return {**claim, "metadata": metadata, "status": status}


def check_node(node: str, request: AdmissionRequest) -> None:
    """Validates a kubelet's write to its own Node.

    It may set descriptive labels, but not reserved labels that steer scheduling. It may not change taints or
    ownerReferences, nor set a pod CIDR, which every other node would route to it.
    """
    new, old, me = request.new, request.old or {"metadata": {}}, f"node {quote(node)}"
    after, before = (one.get("spec") or {} for one in (new, old))
    # Upstream lets nodes set their pod CIDRs, although its kubelet never does.
    if any((after.get(field) or None) != (before.get(field) or None) for field in ("podCIDR", "podCIDRs")):
        raise admission_denied(request, f"{me} is not allowed to set podCIDR, which the controller manager assigns")
    if request.old is not None:
        fixed = {"taints": (after, before), "ownerReferences": (new["metadata"], old["metadata"])}
        for field, (now, then) in fixed.items():
            if (now.get(field) or None) != (then.get(field) or None):
                raise admission_denied(request, f"{me} is not allowed to modify {field}")
    labels, labels_before = (one["metadata"].get("labels") or {} for one in (new, old))
    changed = {key for key in {*labels, *labels_before} if labels.get(key) != labels_before.get(key)}
    others = {key for key in changed if key not in KUBELET_LABELS and not _within(key, *OWN_NAMESPACES)}
    forbidden_labels = [
        key for key in changed if _within(key, RESTRICTED) or (key in others and _within(key, *KUBERNETES))
    ]
    if forbidden_labels:
        raise admission_denied(
            request, f"{me} is not allowed to set the following labels: {', '.join(sorted(forbidden_labels))}"
        )


def _within(key: str, *domains: str) -> bool:
    namespace, slash, _ = key.partition("/")
    return bool(slash) and any(f".{namespace}".endswith(f".{domain}") for domain in domains)
