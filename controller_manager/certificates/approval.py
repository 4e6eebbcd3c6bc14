"""Auto-approves the CertificateSigningRequests (CSRs) of nodes if the requester has RBAC permission.

As in upstream, that is `create` on certificatesigningrequests/nodeclient for a first certificate (bootstrap tokens),
and on /selfnodeclient for a renewal (nodes). skiff adds /selfnodeserving, and /nodeagent and /selfnodeagent for the
user of a node's proxy and DNS server.
"""

import logging
from ipaddress import ip_address

from apimachinery import Obj, timestamps
from apimachinery.names import dns1123_subdomain
from controller_manager.certificates import subjects
from controller_manager.views import CertificateSigningRequest, ConfigMap, Endpoints, Node, Service
from kubeclient.contracts.bootstrap_tokens import node_group
from kubeclient.informer import InformerFactory
from kubeclient.rest import RestClient
from kubeclient.runner import ImperativeController
from kubeclient.views import Meta

log = logging.getLogger(__name__)

CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"
KUBELET_CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client-kubelet"
KUBELET_SERVING_SIGNER = "kubernetes.io/kubelet-serving"
#: Signers, by their names in upstream's flags.
SIGNERS = {
    "kubelet-serving": KUBELET_SERVING_SIGNER,
    "kubelet-client": KUBELET_CLIENT_SIGNER,
    "kube-apiserver-client": CLIENT_SIGNER,
    "legacy-unknown": "kubernetes.io/legacy-unknown",
}
COLLECTION = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
#: A skiff extension: upstream requires manual approval of serving certificates, since it does not validate their SANs.
SELF_SERVING = "selfnodeserving"
SERVING_TIMEOUT_SECONDS = 60.0
RECHECK_SECONDS = 10.0
#: The subresources for a node's first certificates, and for later ones.
JOINS, RENEWALS = ("nodeclient", "nodeagent"), ("selfnodeclient", "selfnodeagent")
SETTINGS = "skiff-settings"
NAME_TAKEN = (
    "node {name} already exists; choose another name, or run `skiff token create --node-name {name}` on a "
    "control-plane node for a token that may replace it"
)
DECIDED = ("Approved", "Denied")


def approval_subresources(csr: CertificateSigningRequest) -> list[tuple[str, str]]:
    """Returns the (subresource, approval message) pairs to authorize for a CSR; the first allowed pair approves it."""
    subject, spec = subjects.subject_of(csr.spec.request), csr.spec
    # An invalid node name never counts as in use and cannot be revoked, and in a URL it could refer to another Node.
    if subject is None or dns1123_subdomain(subject.node_name):
        return []
    found, template = [], "Auto approving {} certificate after SubjectAccessReview."
    is_own = spec.username == subject.name
    if spec.signerName == KUBELET_CLIENT_SIGNER and subjects.is_node_client(spec.usages, subject):
        if is_own:
            found.append(("selfnodeclient", template.format("self kubelet client")))
        found.append(("nodeclient", template.format("kubelet client")))
    elif spec.signerName == CLIENT_SIGNER and subjects.is_node_agent(spec.usages, subject):
        if spec.username == subjects.NODE_PREFIX + subject.name.removeprefix(subjects.AGENT_PREFIX):
            found.append(("selfnodeagent", template.format("self node agent")))
        found.append(("nodeagent", template.format("node agent")))
    elif spec.signerName == KUBELET_SERVING_SIGNER and is_own and subjects.is_node_serving(spec.usages, subject):
        found.append((SELF_SERVING, template.format("self kubelet serving")))
    return found


async def add_condition(client: RestClient, meta: Meta, subresource: str, fields: Obj, now: float) -> None:
    """Adds a condition to a CSR. Fails if the CSR changed after evaluation: it may be another of the same name."""
    current = await client.get(path := meta.path(COLLECTION))
    current["metadata"]["resourceVersion"] = meta.resourceVersion
    condition = {**fields, "status": "True", "lastUpdateTime": timestamps.format(now)}
    current.setdefault("status", {}).setdefault("conditions", []).append(condition)
    await client.replace(f"{path}/{subresource}", current)


class ApprovalController(ImperativeController):
    """Approves node CSRs after a SubjectAccessReview."""

    name = "csrapproving"

    def __init__(self, informers: InformerFactory, client: RestClient) -> None:
        self.followed = self._requests = informers.of(COLLECTION, CertificateSigningRequest)
        self._names = ServingSanValidator(informers)
        self._nodes = informers.of("/api/v1/nodes", Node)
        self._settings = informers.of("/api/v1/namespaces/kube-system/configmaps", ConfigMap, SETTINGS)
        self._client = client

    async def sync(self, key: str, now: float) -> float | None:
        csr = self._requests.get(key)
        if csr is None or csr.status.certificate or any(one.type in DECIDED for one in csr.status.conditions):
            return None
        if (subject := subjects.subject_of(csr.spec.request)) is None:
            return None
        name = subject.node_name
        for subresource, message in approval_subresources(csr):
            if subresource == SELF_SERVING and (denial := await self._serving_denial(subject, name)):
                # A new node may send its request a moment before its addresses are known here.
                age = now - timestamps.parse_or(csr.metadata.creationTimestamp, 0.0)
                if age < SERVING_TIMEOUT_SECONDS:
                    return SERVING_TIMEOUT_SECONDS / 20
                log.warning("CSR %s needs manual approval: %s", key, denial)
                return None
            if not await self._is_allowed(csr, subresource):
                continue
            if subresource in RENEWALS and self._nodes.get(name) is None:
                return RECHECK_SECONDS  # credentials are renewed only while the Node exists
            condition = {"type": "Approved", "reason": "AutoApproved", "message": message}
            if subresource in JOINS and self._is_taken(name) and node_group(name) not in csr.spec.groups:
                if subresource == "nodeclient":
                    return RECHECK_SECONDS  # wait for the Node's deletion or manual approval
                condition = {"type": "Denied", "reason": "NodeExists", "message": NAME_TAKEN.format(name=name)}
            await add_condition(self._client, csr.metadata, "approval", condition, now)
            return None
        return None

    def _is_taken(self, name: str) -> bool:
        """Returns whether a node has this name. Control-plane nodes without pods have no Node, only a version."""
        settings = self._settings.get(f"kube-system/{SETTINGS}")
        return self._nodes.get(name) is not None or (settings is not None and f"version.{name}" in settings.data)

    async def _is_allowed(self, csr: CertificateSigningRequest, subresource: str) -> bool:
        """Returns whether a SubjectAccessReview allows auto-approval of this kind of certificate for the requester."""
        what = {"group": "certificates.k8s.io", "version": "*", "resource": "certificatesigningrequests"}
        attributes = {"verb": "create", **what, "subresource": subresource}
        user = {"user": csr.spec.username, "uid": csr.spec.uid, "groups": csr.spec.groups, "extra": csr.spec.extra}
        spec = {**user, "resourceAttributes": attributes}
        body = {"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec}
        review = await self._client.create("/apis/authorization.k8s.io/v1/subjectaccessreviews", body)
        return bool((review.get("status") or {}).get("allowed"))

    async def _serving_denial(self, subject: subjects.Subject, name: str) -> str:
        """Returns why a serving CSR cannot be auto-approved, or "" if the node requests only its own SANs."""
        node = await self._client.find(f"/api/v1/nodes/{name}")
        return self._names.refusal(subject, node) if node is not None else f"node {name} not found"


#: Nodes cannot set this label themselves.
CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
APISERVER = "default/kubernetes"


class ServingSanValidator:
    """Checks that a kubelet serving CSR requests only the node's own DNS name and IP addresses."""

    def __init__(self, informers: InformerFactory) -> None:
        self._nodes = informers.of("/api/v1/nodes", Node)
        self._services = informers.of("/api/v1/services", Service)
        self._endpoints = informers.of("/api/v1/endpoints", Endpoints)

    def refusal(self, subject: subjects.Subject, node: Obj) -> str:
        """Returns why the node may not have this certificate, or "". `node` is the live object from the apiserver."""
        name = str(node["metadata"]["name"])
        own = {
            canonical_address(str(each.get("address"))) for each in (node.get("status") or {}).get("addresses") or ()
        }
        wanted = {canonical_address(address) for address in subject.ips}
        if foreign := [*({*subject.dns} - {name}), *(wanted - own)]:
            return f"{sorted(foreign)[0]} is not a name or address of node {name}"
        if name == "localhost" or name.partition(".")[0] == "kubernetes" or "svc" in name.split("."):
            return f"{name} is a name of the apiserver or of a Service"
        owners: dict[str, str] = {}
        apiserver = self._endpoints.get(APISERVER)
        if apiserver is not None and CONTROL_PLANE not in (node["metadata"].get("labels") or {}):
            owners |= {each.ip: "the apiserver" for part in apiserver.subsets or () for each in part.addresses or ()}
        for key, service in self._services.items():
            owners[service.spec.clusterIP] = f"Service {key}"
        for other, known in self._nodes.items():
            if other != name:
                owners |= {each.address: f"node {other}" for each in known.status.addresses}
        taken = {canonical_address(address): owner for address, owner in owners.items()}
        return next((f"{address} belongs to {taken[address]}" for address in sorted(wanted) if address in taken), "")


def canonical_address(address: str) -> str:
    """Returns the canonical form of an IP address, such as 10.0.0.1 for ::ffff:10.0.0.1. Hostnames are unchanged."""
    try:
        found = ip_address(address)
    except ValueError:
        return address
    return str(getattr(found, "ipv4_mapped", None) or found)
