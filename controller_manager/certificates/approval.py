"""Auto-approves the CertificateSigningRequests (CSRs) of nodes if the requester has RBAC permission.

As in upstream, that is `create` on certificatesigningrequests/nodeclient for a first certificate (bootstrap tokens),
and on /selfnodeclient for a renewal (nodes). skiff adds /selfnodeserving, and /nodeagent and /selfnodeagent for the
users of a node's proxy and DNS server.
"""

import logging
from ipaddress import ip_address

import msgspec

from apimachinery import Obj, timestamps
from apimachinery.errors import tolerate
from apimachinery.names import dns1123_subdomain
from contracts.backup_manifests import MANIFESTS, ManifestNode
from contracts.bootstrap_tokens import node_group
from controller_manager.certificates import subjects
from controller_manager.views import CertificateSigningRequest, ConfigMap, Endpoints, Node, ObjectList, Service
from kubeclient.certificate_request import WAIT_SECONDS
from kubeclient.controller_runner import ImperativeController
from kubeclient.informer import InformerFactory
from kubeclient.paths import path_segment
from kubeclient.rest import RestClient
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
BOOTSTRAP_SUBRESOURCES, RENEWAL_SUBRESOURCES = ("nodeclient", "nodeagent"), ("selfnodeclient", "selfnodeagent")
SETTINGS_CONFIG_MAP = "skiff-settings"
NODE_EXISTS_MESSAGE = (
    "node {name} already exists; choose another name, or run `skiff token create --node-name {name}` on a "
    "control-plane node for a token that may replace it"
)
HAS_BACKUPS_MESSAGE = (
    "an earlier worker {name} has backups, which a node of that name can read; choose another name, or run "
    "`skiff token create --node-name {name}` on a control-plane node for a token that may take its place"
)
DECISION_CONDITIONS = ("Approved", "Denied")


class _BackupSpec(msgspec.Struct, frozen=True):
    nodes: tuple[ManifestNode, ...] = ()


class _BackupManifest(msgspec.Struct, frozen=True):
    """A BackupManifest without its volumes, which can take a megabyte."""

    spec: _BackupSpec = _BackupSpec()


def approval_subresources(csr: CertificateSigningRequest) -> list[tuple[str, str]]:
    """Returns the (subresource, approval message) pairs to authorize for a CSR; the first allowed pair approves it."""
    subject = subjects.parse_subject(csr.spec.request)
    spec = csr.spec
    # An invalid node name never counts as in use and cannot be revoked, and in a URL it could refer to another Node.
    if subject is None or dns1123_subdomain(subject.node_name):
        return []
    candidates = []
    template = "Auto approving {} certificate after SubjectAccessReview."
    is_self_request = spec.username == subject.name
    if spec.signerName == KUBELET_CLIENT_SIGNER and subjects.is_node_client_csr(spec.usages, subject):
        if is_self_request:
            candidates.append(("selfnodeclient", template.format("self kubelet client")))
        candidates.append(("nodeclient", template.format("kubelet client")))
    elif spec.signerName == CLIENT_SIGNER and subjects.is_node_agent_csr(spec.usages, subject):
        if spec.username == subjects.NODE_PREFIX + subject.node_name:
            candidates.append(("selfnodeagent", template.format("self node agent")))
        candidates.append(("nodeagent", template.format("node agent")))
    elif (
        spec.signerName == KUBELET_SERVING_SIGNER
        and is_self_request
        and subjects.is_node_serving_csr(spec.usages, subject)
    ):
        candidates.append((SELF_SERVING, template.format("self kubelet serving")))
    return candidates


async def add_condition(client: RestClient, meta: Meta, subresource: str, fields: Obj, now: float) -> None:
    """Adds a condition to a CSR. Fails if the CSR changed after evaluation: it may be another of the same name."""
    current = await client.get(path := meta.path(COLLECTION))
    current["metadata"]["resourceVersion"] = meta.resourceVersion
    condition = {**fields, "status": "True", "lastUpdateTime": timestamps.format(now)}
    current.setdefault("status", {}).setdefault("conditions", []).append(condition)
    await client.replace(f"{path}/{subresource}", current)


def _denial(reason: str, message: str) -> dict[str, str]:
    return {"type": "Denied", "reason": reason, "message": message}


class ApprovalController(ImperativeController):
    """Approves node CSRs after a SubjectAccessReview."""

    name = "csrapproving"

    def __init__(self, informers: InformerFactory, client: RestClient) -> None:
        self.primary_informer = self._csrs = informers.informer_for(COLLECTION, CertificateSigningRequest)
        self._san_validator = ServingSanValidator(informers)
        self._nodes = informers.informer_for("/api/v1/nodes", Node)
        self._settings = informers.informer_for(
            "/api/v1/namespaces/kube-system/configmaps", ConfigMap, SETTINGS_CONFIG_MAP
        )
        self._client = client

    async def sync(self, key: str, now: float) -> float | None:
        csr = self._csrs.get(key)
        if csr is None or csr.status.certificate or any(c.type in DECISION_CONDITIONS for c in csr.status.conditions):
            return None
        if (subject := subjects.parse_subject(csr.spec.request)) is None:
            return None
        name = subject.node_name
        for subresource, message in approval_subresources(csr):
            if subresource == SELF_SERVING and (denial := await self._validate_serving_sans(subject, name)):
                # A new node may send its request a moment before its addresses are known here.
                age = now - timestamps.parse_or(csr.metadata.creationTimestamp, 0.0)
                if age < SERVING_TIMEOUT_SECONDS:
                    return SERVING_TIMEOUT_SECONDS / 20
                log.warning("CSR %s needs manual approval: %s", key, denial)
                # The address's previous owner may still move or be removed while the kubelet waits.
                is_awaited = age < WAIT_SECONDS and self._nodes.get(name) is not None
                return SERVING_TIMEOUT_SECONDS / 2 if is_awaited else None
            if not await self._is_authorized(csr, subresource):
                continue
            if subresource in RENEWAL_SUBRESOURCES and self._nodes.get(name) is None:
                return RECHECK_SECONDS  # credentials are renewed only while the Node exists
            condition = {"type": "Approved", "reason": "AutoApproved", "message": message}
            if subresource in BOOTSTRAP_SUBRESOURCES and node_group(name) not in csr.spec.groups:
                if self._node_name_in_use(name):
                    if subresource == "nodeclient":
                        return RECHECK_SECONDS  # wait for the Node's deletion or manual approval
                    condition = _denial("NodeExists", NODE_EXISTS_MESSAGE.format(name=name))
                elif await self._has_worker_backups(name):
                    condition = _denial("NodeHasBackups", HAS_BACKUPS_MESSAGE.format(name=name))
            await add_condition(self._client, csr.metadata, "approval", condition, now)
            return None
        return None

    def _node_name_in_use(self, name: str) -> bool:
        """Returns whether a node has this name. Control-plane nodes without pods have no Node, only a version."""
        settings = self._settings.get(f"kube-system/{SETTINGS_CONFIG_MAP}")
        return self._nodes.get(name) is not None or (settings is not None and f"version.{name}" in settings.data)

    async def _has_worker_backups(self, name: str) -> bool:
        """Returns whether a backup has data in the repository of this worker, to which the name alone gives access."""
        with tolerate(404):  # without the CRD, there are no such backups
            listed = msgspec.json.decode(await self._client.get_bytes(MANIFESTS), type=ObjectList[_BackupManifest])
            for backup in listed.items or ():
                if any(node.repository == name and node.snapshot for node in backup.spec.nodes):
                    return True
        return False

    async def _is_authorized(self, csr: CertificateSigningRequest, subresource: str) -> bool:
        """Returns whether a SubjectAccessReview allows auto-approval of this kind of certificate for the requester."""
        resource = {"group": "certificates.k8s.io", "version": "*", "resource": "certificatesigningrequests"}
        attributes = {"verb": "create", **resource, "subresource": subresource}
        user = {"user": csr.spec.username, "uid": csr.spec.uid, "groups": csr.spec.groups, "extra": csr.spec.extra}
        spec = {**user, "resourceAttributes": attributes}
        body = {"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec}
        review = await self._client.create("/apis/authorization.k8s.io/v1/subjectaccessreviews", body)
        return bool((review.get("status") or {}).get("allowed"))

    async def _validate_serving_sans(self, subject: subjects.CsrSubject, name: str) -> str:
        """Returns why a serving CSR cannot be auto-approved, or "" if the node requests only its own SANs."""
        node = await self._client.find(f"/api/v1/nodes/{path_segment(name)}")
        return self._san_validator.denial_reason(subject, node) if node is not None else f"node {name} not found"


#: Nodes cannot set this label themselves.
CONTROL_PLANE_LABEL = "node-role.kubernetes.io/control-plane"
APISERVER_ENDPOINTS_KEY = "default/kubernetes"


class ServingSanValidator:
    """Checks that a kubelet serving CSR requests only the node's own DNS name and IP addresses."""

    def __init__(self, informers: InformerFactory) -> None:
        self._nodes = informers.informer_for("/api/v1/nodes", Node)
        self._services = informers.informer_for("/api/v1/services", Service)
        self._endpoints = informers.informer_for("/api/v1/endpoints", Endpoints)

    def denial_reason(self, subject: subjects.CsrSubject, node: Obj) -> str:
        """Returns why the node may not have this certificate, or "". `node` is the live object from the apiserver."""
        name = str(node["metadata"]["name"])
        node_ips = {
            canonical_address(str(entry.get("address"))) for entry in (node.get("status") or {}).get("addresses") or ()
        }
        requested_ips = {canonical_address(address) for address in subject.ips}
        if unknown_sans := [*({*subject.dns} - {name}), *(requested_ips - node_ips)]:
            return f"{sorted(unknown_sans)[0]} is not a name or address of node {name}"
        if name == "localhost" or name.partition(".")[0] == "kubernetes" or "svc" in name.split("."):
            return f"{name} is a name of the apiserver or of a Service"
        owners: dict[str, str] = {}
        apiserver = self._endpoints.get(APISERVER_ENDPOINTS_KEY)
        is_worker = CONTROL_PLANE_LABEL not in (node["metadata"].get("labels") or {})
        if apiserver is not None and is_worker:
            owners |= {
                entry.ip: "the apiserver" for subset in apiserver.subsets or () for entry in subset.addresses or ()
            }
        for key, service in self._services.items():
            owners[service.spec.clusterIP] = f"Service {key}"
        for other_name, other_node in self._nodes.items():
            # A worker can report any address, which must not keep a control-plane node from its certificate.
            if other_name != name and (is_worker or CONTROL_PLANE_LABEL in other_node.metadata.labels):
                owners |= {entry.address: f"node {other_name}" for entry in other_node.status.addresses}
        ip_owners = {canonical_address(address): owner for address, owner in owners.items()}
        return next(
            (f"{address} belongs to {ip_owners[address]}" for address in sorted(requested_ips) if address in ip_owners),
            "",
        )


def canonical_address(address: str) -> str:
    """Returns the canonical form of an IP address, such as 10.0.0.1 for ::ffff:10.0.0.1. Hostnames are unchanged."""
    try:
        ip = ip_address(address)
    except ValueError:
        return address
    return str(getattr(ip, "ipv4_mapped", None) or ip)
