"""Credentials for projected volumes: ServiceAccount tokens, pod certificates and ClusterTrustBundles.

For each `podCertificate` source (KEP-4317), the kubelet creates a key and a PodCertificateRequest, waits for the
signer, and renews at the time that the signer sets. Keys exist only in memory and in the pod's volume. After a kubelet
restart, every source gets a new certificate.
"""

import asyncio
import base64
import logging
import math
from dataclasses import dataclass, field, replace

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from apimachinery import Obj, timestamps
from apimachinery.selectors import from_label_selector
from component_base.clock import Clock
from component_base.pki import private_pem
from component_base.rng import system_rng
from kubeclient.failures import failures
from kubeclient.views import Condition, TrustBundle
from kubelet.api import Api, node_path
from kubelet.config_object_cache import LazyInformer, Wake
from kubelet.events import WARNING, Events, pod_reference
from kubelet.pod import CertificateSource, Metadata, Pod, TokenSource, TrustBundleSource, View, Volume
from kubelet.volumes.payload import VolumeError, VolumePendingError

log = logging.getLogger(__name__)
REQUESTS = "/apis/certificates.k8s.io/v1/podcertificaterequests"
#: Seconds until a certificate or token that could not be renewed is requested again.
RETRY = 30.0
#: The maximum random delay after beginRefreshAt, so that the pods of a rollout do not all renew at once.
MAX_JITTER = 300.0
_CURVES: dict[str, ec.EllipticCurve] = {
    "ECDSAP256": ec.SECP256R1(),
    "ECDSAP384": ec.SECP384R1(),
    "ECDSAP521": ec.SECP521R1(),
}
_OVERDUE, _EXPIRED = "CertificateOverdueForRefresh", "CertificateExpired"
_TEXTS = {_OVERDUE: "PodCertificate refresh overdue", _EXPIRED: "PodCertificate expired"}


class _PodCertificateSpec(View, frozen=True):
    podUID: str = ""


class _Status(View, frozen=True):
    conditions: list[Condition] | None = None
    certificateChain: str = ""
    beginRefreshAt: str | None = None
    notAfter: str | None = None


class _Request(View, frozen=True):
    metadata: Metadata
    spec: _PodCertificateSpec = _PodCertificateSpec()
    status: _Status = _Status()


@dataclass(slots=True)
class _Credentials:
    """The current key and certificate of one podCertificate source, and its pending request."""

    key: bytes = b""
    chain: bytes = b""
    #: When to request the next certificate.
    due: float = 0.0
    #: The name of the pending PodCertificateRequest; "" if there is none.
    asked: str = ""
    revision: int = 0
    #: The next key and its stub CSR. Reused across failed requests, since key generation may take a second.
    made: tuple[bytes, bytes] | None = None
    #: The signer's denial, which is final.
    refusal: str = ""
    #: Reason of an event -> when it is to be sent.
    warnings: dict[str, float] = field(default_factory=dict)


class PodCertificates:
    def __init__(self, api: Api, clock: Clock, node: str, events: Events, changed: Wake) -> None:
        self._api, self._clock, self._node, self._events = api, clock, node, events
        self._requests = LazyInformer(api, REQUESTS, _Request, clock, {"fieldSelector": f"spec.nodeName={node}"})
        self._requests.add_handler(
            lambda old, new: changed(str(getattr(new or old, "spec", _PodCertificateSpec()).podUID))
        )
        self._known: dict[tuple[str, str, int], _Credentials] = {}

    async def get(self, pod: Pod, volume: str, place: int, source: CertificateSource) -> tuple[bytes, bytes]:
        """Returns the PEM key and chain for the source at `index` of a projected volume. Raises VolumeError."""
        known = self._known.setdefault((pod.uid, volume, place), _Credentials())
        await self._requests.ready()
        if known.asked:
            found = self._requests.get(f"{pod.metadata.namespace}/{known.asked}")
            if found is not None:
                self._take_answer(pod, found, known)
            elif self._requests.revision >= known.revision:
                known.asked = ""  # the request was deleted
        now = self._clock.now()
        if not known.asked and not known.refusal and now >= known.due:
            try:
                await self._ask(pod, source, known)
            except failures() as error:
                if not known.chain:
                    raise
                log.warning("cannot renew the certificate of pod %s, will retry: %s", pod.full_name, error)
                known.due = now + RETRY
        for reason in [reason for reason, at in known.warnings.items() if at <= now]:
            del known.warnings[reason]
            self._events.event(pod_reference(pod), WARNING, reason, _TEXTS[reason])
        if known.refusal:
            raise VolumeError(known.refusal)
        if not known.chain:
            raise VolumePendingError("credential bundle is not issued yet")
        return known.key, known.chain

    async def _ask(self, pod: Pod, source: CertificateSource, known: _Credentials) -> None:
        account, namespace = pod.spec.serviceAccountName or "default", pod.metadata.namespace
        accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
        about, node = await self._api.get(f"{accounts}/{account}"), await self._api.get(node_path(self._node))
        if known.made is None:
            known.made = await asyncio.to_thread(_new_key, source.keyType)
        owner = {"apiVersion": "v1", "kind": "Pod", "name": pod.metadata.name, "uid": pod.uid}
        spec = {
            "signerName": source.signerName,
            "podName": pod.metadata.name,
            "podUID": pod.uid,
            "serviceAccountName": account,
            "serviceAccountUID": about["metadata"]["uid"],
            "nodeName": self._node,
            "nodeUID": node["metadata"]["uid"],
            "maxExpirationSeconds": source.maxExpirationSeconds,
            "stubPKCS10Request": base64.b64encode(known.made[1]).decode(),
            "unverifiedUserAnnotations": source.userAnnotations,
        }
        body = {
            "apiVersion": "certificates.k8s.io/v1",
            "kind": "PodCertificateRequest",
            "metadata": {"generateName": "req-", "namespace": namespace, "ownerReferences": [owner]},
            "spec": {name: value for name, value in spec.items() if value is not None},
        }
        path = f"/apis/certificates.k8s.io/v1/namespaces/{namespace}/podcertificaterequests"
        created = (await self._api.create(path, body))["metadata"]
        known.asked, known.revision = created["name"], int(created["resourceVersion"])

    def _take_answer(self, pod: Pod, request: _Request, known: _Credentials) -> None:
        status = request.status
        for condition in status.conditions or ():
            known.asked = ""
            if condition.type == "Issued" and known.made is not None:
                refresh = timestamps.parse(status.beginRefreshAt or "")
                known.key, known.chain = known.made[0], b"".join(certificates(status.certificateChain))
                known.made = None
                known.due = refresh + system_rng().uniform(0, MAX_JITTER)
                known.warnings = {_OVERDUE: refresh + 600, _EXPIRED: timestamps.parse(status.notAfter or "")}
                return
            name = f"{request.metadata.namespace}/{request.metadata.name}"
            why = f'reason="{condition.reason}", message="{condition.message}"'
            known.refusal = f"PodCertificateRequest {name} was {condition.type.lower()}: {why}"
            self._events.event(pod_reference(pod), WARNING, condition.type, known.refusal)

    def renew_at(self, uid: str) -> float:
        mine = [one for (owner, *_), one in self._known.items() if owner == uid and one.chain]
        times = [one.due for one in mine if not one.asked and not one.refusal]
        return min((*times, *(at for one in mine for at in one.warnings.values())), default=math.inf)

    def forget(self, uid: str) -> None:
        self._known = {key: known for key, known in self._known.items() if key[0] != uid}


def certificates(pem: str) -> list[bytes]:
    """Splits a PEM bundle into certificates, dropping headers and surrounding text. Raises VolumeError."""
    try:
        return [one.public_bytes(serialization.Encoding.PEM) for one in x509.load_pem_x509_certificates(pem.encode())]
    except ValueError as error:
        raise VolumeError(f"cannot parse certificates: {error}") from error


def _new_key(kind: str) -> tuple[bytes, bytes]:
    """Returns a new PEM private key and a DER CSR with an empty subject. Blocks: large RSA keys take a second."""
    key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey
    if kind == "ED25519":
        key = ed25519.Ed25519PrivateKey.generate()
    elif kind in _CURVES:
        key = ec.generate_private_key(_CURVES[kind])
    else:
        key = rsa.generate_private_key(65537, int(kind.removeprefix("RSA")))
    digest = None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
    request = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).sign(key, digest)
    return private_pem(key), request.public_bytes(serialization.Encoding.DER)


DAY = 86400.0


@dataclass(frozen=True, slots=True)
class _Token:
    text: str
    issued: float
    renew_at: float


async def new_token(api: Api, pod: Pod, audience: str, seconds: int) -> Obj:
    """Requests a pod-bound ServiceAccount token, and returns `token` and `expirationTimestamp`.

    An empty audience means the apiserver.
    """
    account = pod.spec.serviceAccountName or "default"
    path = f"/api/v1/namespaces/{pod.metadata.namespace}/serviceaccounts/{account}/token"
    spec = {
        "audiences": [audience] if audience else [],
        "expirationSeconds": seconds,
        "boundObjectRef": {"kind": "Pod", "apiVersion": "v1", "name": pod.metadata.name, "uid": pod.uid},
    }
    response = await api.create(path, {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec})
    return response["status"]


class TokenManager:
    """Caches ServiceAccount tokens, and renews them after 80% of their lifetime or a day.

    If renewal fails, pods keep their current token.
    """

    def __init__(self, api: Api, clock: Clock) -> None:
        self._api, self._clock = api, clock
        #: By the pod's uid, and the audience and expiration seconds of a source.
        self._tokens: dict[tuple[str, str, int], _Token] = {}

    async def get(self, pod: Pod, source: TokenSource) -> str:
        key = (pod.uid, source.audience, source.expirationSeconds)
        known = self._tokens.get(key)
        now = self._clock.now()
        if known is not None and known.issued <= now < known.renew_at:  # not valid yet if the clock was set back
            return known.text
        try:
            status = await new_token(self._api, pod, source.audience, source.expirationSeconds)
        except failures() as error:
            if known is None:
                raise
            log.warning("cannot renew the ServiceAccount token of pod %s, will retry: %s", pod.full_name, error)
            self._tokens[key] = replace(known, renew_at=now + RETRY)
            return known.text
        lifetime = timestamps.parse(status["expirationTimestamp"]) - now
        self._tokens[key] = _Token(status["token"], now, now + min(0.8 * lifetime, DAY))
        return str(status["token"])

    def renew_at(self, uid: str) -> float:
        return min((t.renew_at for (owner, _, _), t in self._tokens.items() if owner == uid), default=math.inf)

    def forget(self, uid: str) -> None:
        self._tokens = {key: token for key, token in self._tokens.items() if key[0] != uid}


BUNDLES = "/apis/certificates.k8s.io/v1/clustertrustbundles"


class ProjectedCredentials:
    """Provides the tokens, pod certificates and trust bundles of projected volumes."""

    def __init__(self, api: Api, clock: Clock, node: str, events: Events, changed: Wake) -> None:
        """`wake_pod` is called with the uid of a pod whose certificate or trust bundles may have changed."""
        self._tokens = TokenManager(api, clock)
        self._certificates = PodCertificates(api, clock, node, events, changed)
        self._bundles = LazyInformer(api, BUNDLES, TrustBundle, clock)
        #: The pods that use bundles.
        self._users: set[str] = set()

        def on_change(old: TrustBundle | None, new: TrustBundle | None) -> None:
            for uid in list(self._users) if self._bundles.synced.is_set() else ():
                changed(uid)

        self._bundles.add_handler(on_change)

    async def of(self, pod: Pod, volume: Volume) -> dict[int, dict[str, bytes]]:
        """Returns a projected volume's credential files as {source index: {path: content}}.

        Raises VolumeError or StatusError.
        """
        found: dict[int, dict[str, bytes]] = {}
        for place, source in enumerate((volume.projected and volume.projected.sources) or ()):
            if (token := source.serviceAccountToken) is not None:
                found[place] = {token.path: (await self._tokens.get(pod, token)).encode()}
            elif (bundle := source.clusterTrustBundle) is not None:
                found[place] = {bundle.path: await self._authorities(pod, bundle)}
            elif (wanted := source.podCertificate) is not None:
                key, chain = await self._certificates.get(pod, volume.name, place, wanted)
                files = {
                    wanted.credentialBundlePath: key + chain,
                    wanted.keyPath: key,
                    wanted.certificateChainPath: chain,
                }
                found[place] = {path: content for path, content in files.items() if path}
        return found

    async def _authorities(self, pod: Pod, source: TrustBundleSource) -> bytes:
        """Returns the deduplicated, sorted PEM certificates of the selected ClusterTrustBundles."""
        self._users.add(pod.uid)
        await self._bundles.ready()
        if source.name is not None:
            bundle = self._bundles.get(source.name)
            chosen, error_message = (
                [bundle] if bundle is not None else [],
                f'clustertrustbundle "{source.name}" not found',
            )
        else:
            selector = from_label_selector(source.labelSelector)
            mine = [one for one in self._bundles.values() if one.spec.signerName == source.signerName]
            chosen = [one for one in mine if selector.matches(one.metadata.labels)]
            error_message = "combination of signerName and labelSelector matched zero ClusterTrustBundles"
        if not chosen and not source.optional:
            raise VolumeError(error_message)
        return b"".join(sorted({one for bundle in chosen for one in certificates(bundle.spec.trustBundle)}))

    def renew_at(self, uid: str) -> float:
        return min(self._tokens.renew_at(uid), self._certificates.renew_at(uid))

    def forget(self, uid: str) -> None:
        self._tokens.forget(uid)
        self._certificates.forget(uid)
        self._users.discard(uid)
