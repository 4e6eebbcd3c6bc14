"""Signs approved CertificateSigningRequests with each signer's CA and limits, and deletes old requests.

Upstream: pkg/controller/certificates, signer and cleaner.
"""

import base64
from collections.abc import Mapping

from cryptography import x509

from apimachinery import timestamps
from apimachinery.user import User
from component_base.pki import CertificateAuthority, PublicKey, subject_alt_names, subject_name
from controller_manager.certificates import approval
from controller_manager.certificates.approval import COLLECTION, add_condition
from controller_manager.certificates.subjects import INVALID, Subject, is_node_client, is_node_serving, subject_of
from controller_manager.views import CertificateSigningRequest, ConfigMap
from kubeclient.contracts import revocations
from kubeclient.contracts.revocations import RevocationList
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Delete, Plan
from kubeclient.rest import MERGE, RestClient
from kubeclient.runner import Controller, ImperativeController

POD_REQUESTS = "/apis/certificates.k8s.io/v1/podcertificaterequests"
MIN_SECONDS = 600
DECISIONS = frozenset({"Approved", "Denied", "Failed"})
#: Retention of issued or denied CSRs, of pending CSRs (upstream's csrcleaner), and of PodCertificateRequests. By then a
#: kubelet has fetched the pod's certificate, or requests a new one.
DECIDED_SECONDS, PENDING_SECONDS, POD_SECONDS = 3600.0, 24 * 3600.0, 900.0
#: Subject attributes copied to a certificate: common name, serial number, location, organization. Not the UID, which a
#: requester could forge.
ALLOWED_SUBJECT_OIDS = frozenset(f"2.5.4.{number}" for number in (3, 5, 6, 7, 8, 9, 10, 11, 17))
#: OIDs of the extended key usages, by their names in `spec.usages`.
PURPOSES = {
    "server auth": "1.3.6.1.5.5.7.3.1",
    "client auth": "1.3.6.1.5.5.7.3.2",
    "code signing": "1.3.6.1.5.5.7.3.3",
    "email protection": "1.3.6.1.5.5.7.3.4",
    "ipsec end system": "1.3.6.1.5.5.7.3.5",
    "ipsec tunnel": "1.3.6.1.5.5.7.3.6",
    "ipsec user": "1.3.6.1.5.5.7.3.7",
    "timestamping": "1.3.6.1.5.5.7.3.8",
    "ocsp signing": "1.3.6.1.5.5.7.3.9",
    "any": "2.5.29.37.0",
    "s/mime": "1.3.6.1.5.5.7.3.4",
    "microsoft sgc": "1.3.6.1.4.1.311.10.3.3",
    "netscape sgc": "2.16.840.1.113730.4.1",
}
#: Key usages whose names differ between CSRs and `cryptography`.
KEY_USAGES = {"signing": "digital_signature", "cert sign": "key_cert_sign"}


def rejection_reason(csr: CertificateSigningRequest, subject: Subject) -> str:
    """Returns why the signer must reject the CSR, or "" if it is valid."""
    signer, usages = csr.spec.signerName, csr.spec.usages
    if signer == approval.KUBELET_CLIENT_SIGNER and not is_node_client(usages, subject):
        return "the request is not for a node's client certificate"
    if signer == approval.KUBELET_SERVING_SIGNER and not is_node_serving(usages, subject):
        return "the request is not for a node's serving certificate"
    if signer == approval.CLIENT_SIGNER and set(usages) - {"key encipherment", "digital signature"} != {"client auth"}:
        return "invalid usages: only client auth is allowed"
    if any(map(revocations.is_generation, subject.organizations)):
        return "the signer sets the organization skiff:generation:N; leave it out of the request"
    return ""


class SigningController(ImperativeController):
    """Issues certificates for approved CertificateSigningRequests."""

    name = "csrsigning"

    def __init__(
        self,
        informers: InformerFactory,
        client: RestClient,
        authorities: Mapping[str, CertificateAuthority],
        longest: float,
    ) -> None:
        """`signer_cas` maps signer names to CAs; CSRs for other signers are ignored. `max_duration` is in seconds."""
        self.followed = self._requests = informers.of(COLLECTION, CertificateSigningRequest)
        config_maps = f"/api/v1/namespaces/{revocations.NAMESPACE}/configmaps"
        self._revocations = informers.of(config_maps, ConfigMap, revocations.NAME)
        self._client = client
        self.authorities = authorities
        self._longest = longest

    async def sync(self, key: str, now: float) -> float | None:
        csr = self._requests.get(key)
        if csr is None or csr.status.certificate or csr.spec.signerName not in self.authorities:
            return None
        if {one.type for one in csr.status.conditions} & DECISIONS != {"Approved"}:
            return None
        subject = subject_of(csr.spec.request)
        problem = INVALID if subject is None else rejection_reason(csr, subject)
        found = self._revocations.get(f"{revocations.NAMESPACE}/{revocations.NAME}")
        revoked = RevocationList.parse(found.data if found is not None else None)
        extra = {name: tuple(values) for name, values in csr.spec.extra.items()}
        if revoked.revokes(User(csr.spec.username, tuple(csr.spec.groups), csr.spec.uid, extra)):
            problem = "the requester's credential was revoked"
        if subject is None or problem:
            failure = {"type": "Failed", "reason": "SignerValidationFailure", "message": problem}
            await add_condition(self._client, csr.metadata, "status", failure, now)
            return None
        status = {"certificate": base64.b64encode(self._sign(csr, subject, revoked)).decode()}
        body = {"metadata": {"resourceVersion": csr.metadata.resourceVersion}, "status": status}
        await self._client.patch(f"{COLLECTION}/{key}/status", body, MERGE)
        return None

    def _sign(self, csr: CertificateSigningRequest, subject: Subject, revoked: RevocationList) -> bytes:
        parsed = x509.load_pem_x509_csr(base64.b64decode(csr.spec.request))
        key = parsed.public_key()
        assert isinstance(key, PublicKey), type(key)  # guaranteed, since the request has a subject
        requested = csr.spec.expirationSeconds
        seconds = self._longest if requested is None else min(self._longest, max(MIN_SECONDS, requested))
        others = (one for one in subject.others if isinstance(one, x509.RFC822Name | x509.UniformResourceIdentifier))
        generation = subject_name("", revoked.groups_for(subject.name))
        return self.authorities[csr.spec.signerName].sign(
            key,
            x509.Name([one for one in (*generation, *parsed.subject) if one.oid.dotted_string in ALLOWED_SUBJECT_OIDS]),
            [*subject_alt_names(subject.dns, subject.ips), *others],
            [x509.ObjectIdentifier(PURPOSES[one]) for one in csr.spec.usages if one in PURPOSES],
            [KEY_USAGES.get(one, one.replace(" ", "_")) for one in csr.spec.usages if one not in PURPOSES],
            seconds / 86400,
        )


class CsrCleaner(Controller):
    """Deletes old CertificateSigningRequests or PodCertificateRequests."""

    def __init__(self, informers: InformerFactory, collection: str = COLLECTION) -> None:
        self.name = "csrcleaner" if collection == COLLECTION else "podcertificaterequest-cleaner"
        #: When each certificate was seen first.
        self._issued: dict[str, float] = {}
        self.followed = self._requests = informers.of(collection, CertificateSigningRequest)

    def reconcile(self, key: str, now: float) -> Plan:
        found = self._requests.get(key)
        if found is None:
            self._issued.pop(key, None)
            return NOTHING
        decided = next((one for one in reversed(found.status.conditions) if one.type in DECISIONS), None)
        since, kept = timestamps.parse_or(found.metadata.creationTimestamp, now), PENDING_SECONDS
        if self._requests.path == POD_REQUESTS:
            kept = POD_SECONDS
        elif found.status.certificate:  # the requester still has to fetch it
            since, kept = self._issued.setdefault(key, now), DECIDED_SECONDS
        elif decided is not None:  # an approved CSR may still be signed manually
            since = timestamps.parse_or(decided.lastUpdateTime, now)
            kept = PENDING_SECONDS if decided.type == "Approved" else DECIDED_SECONDS
        left = since + kept - now
        if left > 0:
            return Plan(requeue_after=left + 1)
        return Plan([[Delete(found.metadata.path(self._requests.path), found.metadata.uid)]])
