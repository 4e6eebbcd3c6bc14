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
from kubeclient.request_errors import failures
from kubeclient.views import Condition, TrustBundle
from kubelet.api import ApiServerClient, node_path
from kubelet.config_object_cache import LazyInformer, PodSyncCallback
from kubelet.events import WARNING, KubeletEventRecorder, pod_reference
from kubelet.pod import (
    Metadata,
    PartialApiStruct,
    Pod,
    PodCertificateProjection,
    ServiceAccountTokenProjection,
    TrustBundleSource,
    Volume,
)
from kubelet.volumes.projected_files import VolumeError, VolumePendingError

log = logging.getLogger(__name__)
CERTIFICATE_REQUESTS_PATH = "/apis/certificates.k8s.io/v1/podcertificaterequests"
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
_EVENT_MESSAGES = {_OVERDUE: "PodCertificate refresh overdue", _EXPIRED: "PodCertificate expired"}


class _PodCertificateSpec(PartialApiStruct, frozen=True):
    podUID: str = ""


class _Status(PartialApiStruct, frozen=True):
    conditions: list[Condition] | None = None
    certificateChain: str = ""
    beginRefreshAt: str | None = None
    notAfter: str | None = None


class _Request(PartialApiStruct, frozen=True):
    metadata: Metadata
    spec: _PodCertificateSpec = _PodCertificateSpec()
    status: _Status = _Status()


@dataclass(slots=True)
class _CertificateState:
    """The current key and certificate of one podCertificate source, and its pending request."""

    key: bytes = b""
    chain: bytes = b""
    #: When to request the next certificate.
    refresh_at: float = 0.0
    #: The name of the pending PodCertificateRequest; "" if there is none.
    pending_request: str = ""
    revision: int = 0
    #: The next key and its stub CSR. Reused across failed requests, since key generation may take a second.
    next_key_and_csr: tuple[bytes, bytes] | None = None
    #: The signer's denial, which is final.
    denial: str = ""
    #: Reason of an event -> when it is to be sent.
    warnings: dict[str, float] = field(default_factory=dict)


class PodCertificates:
    def __init__(
        self, api: ApiServerClient, clock: Clock, node: str, events: KubeletEventRecorder, wake_pod: PodSyncCallback
    ) -> None:
        self._api = api
        self._clock = clock
        self._node = node
        self._events = events
        self._requests = LazyInformer(
            api, CERTIFICATE_REQUESTS_PATH, _Request, clock, {"fieldSelector": f"spec.nodeName={node}"}
        )
        self._requests.add_handler(
            lambda old, new: wake_pod(str(getattr(new or old, "spec", _PodCertificateSpec()).podUID))
        )
        self._states: dict[tuple[str, str, int], _CertificateState] = {}

    async def get(self, pod: Pod, volume: str, index: int, source: PodCertificateProjection) -> tuple[bytes, bytes]:
        """Returns the PEM key and chain for the source at `index` of a projected volume. Raises VolumeError."""
        state = self._states.setdefault((pod.uid, volume, index), _CertificateState())
        await self._requests.ensure_synced()
        if state.pending_request:
            request = self._requests.get(f"{pod.metadata.namespace}/{state.pending_request}")
            if request is not None:
                self._apply_request_status(pod, request, state)
            elif self._requests.revision >= state.revision:
                state.pending_request = ""  # the request was deleted
        now = self._clock.now()
        if not state.pending_request and not state.denial and now >= state.refresh_at:
            try:
                await self._create_request(pod, source, state)
            except failures() as error:
                if not state.chain:
                    raise
                log.warning("cannot renew the certificate of pod %s, will retry: %s", pod.full_name, error)
                state.refresh_at = now + RETRY
        for reason in [reason for reason, emit_at in state.warnings.items() if emit_at <= now]:
            del state.warnings[reason]
            self._events.event(pod_reference(pod), WARNING, reason, _EVENT_MESSAGES[reason])
        if state.denial:
            raise VolumeError(state.denial)
        if not state.chain:
            raise VolumePendingError("credential bundle is not issued yet")
        return state.key, state.chain

    async def _create_request(self, pod: Pod, source: PodCertificateProjection, state: _CertificateState) -> None:
        account = pod.spec.serviceAccountName or "default"
        namespace = pod.metadata.namespace
        accounts_path = f"/api/v1/namespaces/{namespace}/serviceaccounts"
        service_account, node = (
            await self._api.get(f"{accounts_path}/{account}"),
            await self._api.get(node_path(self._node)),
        )
        if state.next_key_and_csr is None:
            state.next_key_and_csr = await asyncio.to_thread(_generate_key_and_csr, source.keyType)
        owner = {"apiVersion": "v1", "kind": "Pod", "name": pod.metadata.name, "uid": pod.uid}
        spec = {
            "signerName": source.signerName,
            "podName": pod.metadata.name,
            "podUID": pod.uid,
            "serviceAccountName": account,
            "serviceAccountUID": service_account["metadata"]["uid"],
            "nodeName": self._node,
            "nodeUID": node["metadata"]["uid"],
            "maxExpirationSeconds": source.maxExpirationSeconds,
            "stubPKCS10Request": base64.b64encode(state.next_key_and_csr[1]).decode(),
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
        state.pending_request, state.revision = created["name"], int(created["resourceVersion"])

    def _apply_request_status(self, pod: Pod, request: _Request, state: _CertificateState) -> None:
        status = request.status
        for condition in status.conditions or ():
            state.pending_request = ""
            if condition.type == "Issued" and state.next_key_and_csr is not None:
                refresh = timestamps.parse(status.beginRefreshAt or "")
                state.key, state.chain = (
                    state.next_key_and_csr[0],
                    b"".join(split_certificates(status.certificateChain)),
                )
                state.next_key_and_csr = None
                state.refresh_at = refresh + system_rng().uniform(0, MAX_JITTER)
                state.warnings = {_OVERDUE: refresh + 600, _EXPIRED: timestamps.parse(status.notAfter or "")}
                return
            name = f"{request.metadata.namespace}/{request.metadata.name}"
            detail = f'reason="{condition.reason}", message="{condition.message}"'
            state.denial = f"PodCertificateRequest {name} was {condition.type.lower()}: {detail}"
            self._events.event(pod_reference(pod), WARNING, condition.type, state.denial)

    def renew_at(self, uid: str) -> float:
        states = [state for (owner, *_), state in self._states.items() if owner == uid and state.chain]
        times = [state.refresh_at for state in states if not state.pending_request and not state.denial]
        return min((*times, *(emit_at for state in states for emit_at in state.warnings.values())), default=math.inf)

    def forget(self, uid: str) -> None:
        self._states = {key: state for key, state in self._states.items() if key[0] != uid}


def split_certificates(pem: str) -> list[bytes]:
    """Splits a PEM bundle into certificates, dropping headers and surrounding text. Raises VolumeError."""
    try:
        return [
            certificate.public_bytes(serialization.Encoding.PEM)
            for certificate in x509.load_pem_x509_certificates(pem.encode())
        ]
    except ValueError as error:
        raise VolumeError(f"cannot parse certificates: {error}") from error


def _generate_key_and_csr(key_type: str) -> tuple[bytes, bytes]:
    """Returns a new PEM private key and a DER CSR with an empty subject. Blocks: large RSA keys take a second."""
    key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey
    if key_type == "ED25519":
        key = ed25519.Ed25519PrivateKey.generate()
    elif key_type in _CURVES:
        key = ec.generate_private_key(_CURVES[key_type])
    else:
        key = rsa.generate_private_key(65537, int(key_type.removeprefix("RSA")))
    digest = None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
    request = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).sign(key, digest)
    return private_pem(key), request.public_bytes(serialization.Encoding.DER)


DAY = 86400.0


@dataclass(frozen=True, slots=True)
class _Token:
    value: str
    issued: float
    renew_at: float


async def request_token(api: ApiServerClient, pod: Pod, audience: str, expiration_seconds: int) -> Obj:
    """Requests a pod-bound ServiceAccount token, and returns `token` and `expirationTimestamp`.

    An empty audience means the apiserver.
    """
    account = pod.spec.serviceAccountName or "default"
    path = f"/api/v1/namespaces/{pod.metadata.namespace}/serviceaccounts/{account}/token"
    spec = {
        "audiences": [audience] if audience else [],
        "expirationSeconds": expiration_seconds,
        "boundObjectRef": {"kind": "Pod", "apiVersion": "v1", "name": pod.metadata.name, "uid": pod.uid},
    }
    response = await api.create(path, {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec})
    return response["status"]


class TokenManager:
    """Caches ServiceAccount tokens, and renews them after 80% of their lifetime or a day.

    If renewal fails, pods keep their current token.
    """

    def __init__(self, api: ApiServerClient, clock: Clock) -> None:
        self._api = api
        self._clock = clock
        #: By the pod's uid, and the audience and expiration seconds of a source.
        self._tokens: dict[tuple[str, str, int], _Token] = {}

    async def get(self, pod: Pod, source: ServiceAccountTokenProjection) -> str:
        key = (pod.uid, source.audience, source.expirationSeconds)
        cached = self._tokens.get(key)
        now = self._clock.now()
        if cached is not None and cached.issued <= now < cached.renew_at:  # not valid yet if the clock was set back
            return cached.value
        try:
            status = await request_token(self._api, pod, source.audience, source.expirationSeconds)
        except failures() as error:
            if cached is None:
                raise
            log.warning("cannot renew the ServiceAccount token of pod %s, will retry: %s", pod.full_name, error)
            self._tokens[key] = replace(cached, renew_at=now + RETRY)
            return cached.value
        lifetime = timestamps.parse(status["expirationTimestamp"]) - now
        self._tokens[key] = _Token(status["token"], now, now + min(0.8 * lifetime, DAY))
        return str(status["token"])

    def renew_at(self, uid: str) -> float:
        return min((t.renew_at for (owner, _, _), t in self._tokens.items() if owner == uid), default=math.inf)

    def forget(self, uid: str) -> None:
        self._tokens = {key: token for key, token in self._tokens.items() if key[0] != uid}


TRUST_BUNDLES_PATH = "/apis/certificates.k8s.io/v1/clustertrustbundles"


class ProjectedCredentials:
    """Provides the tokens, pod certificates and trust bundles of projected volumes."""

    def __init__(
        self, api: ApiServerClient, clock: Clock, node: str, events: KubeletEventRecorder, wake_pod: PodSyncCallback
    ) -> None:
        """`wake_pod` is called with the uid of a pod whose certificate or trust bundles may have changed."""
        self._tokens = TokenManager(api, clock)
        self._certificates = PodCertificates(api, clock, node, events, wake_pod)
        self._bundles = LazyInformer(api, TRUST_BUNDLES_PATH, TrustBundle, clock)
        #: The pods that use bundles.
        self._bundle_pod_uids: set[str] = set()

        def on_change(old: TrustBundle | None, new: TrustBundle | None) -> None:
            for uid in list(self._bundle_pod_uids) if self._bundles.synced.is_set() else ():
                wake_pod(uid)

        self._bundles.add_handler(on_change)

    async def files_for_volume(self, pod: Pod, volume: Volume) -> dict[int, dict[str, bytes]]:
        """Returns a projected volume's credential files as {source index: {path: content}}.

        Raises VolumeError or StatusError.
        """
        by_source: dict[int, dict[str, bytes]] = {}
        for index, source in enumerate((volume.projected and volume.projected.sources) or ()):
            if (token := source.serviceAccountToken) is not None:
                by_source[index] = {token.path: (await self._tokens.get(pod, token)).encode()}
            elif (bundle := source.clusterTrustBundle) is not None:
                by_source[index] = {bundle.path: await self._trust_anchors(pod, bundle)}
            elif (certificate := source.podCertificate) is not None:
                key, chain = await self._certificates.get(pod, volume.name, index, certificate)
                files = {
                    certificate.credentialBundlePath: key + chain,
                    certificate.keyPath: key,
                    certificate.certificateChainPath: chain,
                }
                by_source[index] = {path: content for path, content in files.items() if path}
        return by_source

    async def _trust_anchors(self, pod: Pod, source: TrustBundleSource) -> bytes:
        """Returns the deduplicated, sorted PEM certificates of the selected ClusterTrustBundles."""
        self._bundle_pod_uids.add(pod.uid)
        await self._bundles.ensure_synced()
        if source.name is not None:
            bundle = self._bundles.get(source.name)
            selected = [bundle] if bundle is not None else []
            error_message = f'clustertrustbundle "{source.name}" not found'
        else:
            selector = from_label_selector(source.labelSelector)
            from_signer = [
                candidate for candidate in self._bundles.values() if candidate.spec.signerName == source.signerName
            ]
            selected = [candidate for candidate in from_signer if selector.matches(candidate.metadata.labels)]
            error_message = "combination of signerName and labelSelector matched zero ClusterTrustBundles"
        if not selected and not source.optional:
            raise VolumeError(error_message)
        return b"".join(sorted({pem for bundle in selected for pem in split_certificates(bundle.spec.trustBundle)}))

    def renew_at(self, uid: str) -> float:
        return min(self._tokens.renew_at(uid), self._certificates.renew_at(uid))

    def forget(self, uid: str) -> None:
        self._tokens.forget(uid)
        self._certificates.forget(uid)
        self._bundle_pod_uids.discard(uid)
