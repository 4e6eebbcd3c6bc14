"""TLS bootstrapping and rotation of the kubelet's client and serving certificates."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence

from component_base.clock import Clock
from component_base.pki import KeyPair
from component_base.rng import Rng
from kubeclient import certificate_files
from kubeclient.certificate_request import (
    CertificateRequestError,
    CSRClient,
    client_subject,
    request_certificate,
    serving_subject,
)
from kubeclient.failures import failures
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.rest import RestClient
from kubelet import metrics
from kubelet.settings import KubeletSettings

log = logging.getLogger(__name__)
CLIENT_RETRY, SERVER_RETRY = 5.0, 30.0


async def ensure_identity(settings: KubeletSettings, clock: Clock) -> KubeConfig:
    """Returns the kubelet's kubeconfig, after TLS bootstrapping if it is missing or expired.

    Raises KubeConfigError.
    """
    pem = settings.cert_dir / certificate_files.CLIENT
    if settings.bootstrap_kubeconfig is None:
        return KubeConfig.load(settings.kubeconfig)
    if settings.kubeconfig.exists() and (
        str(pem) not in settings.kubeconfig.read_text() or certificate_files.read(pem, clock.now()) is not None
    ):
        return KubeConfig.load(settings.kubeconfig)
    bootstrap = KubeConfig.load(settings.bootstrap_kubeconfig)
    pair = await _until_obtained(lambda: _with_token(settings, clock), clock, "client", CLIENT_RETRY)
    await asyncio.to_thread(certificate_files.write, pem, pair)
    own = settings.kubeconfig, bootstrap, pem, settings.cert_dir
    await asyncio.to_thread(certificate_files.write_kubeconfig, *own)
    return KubeConfig.load(settings.kubeconfig)


async def _with_token(settings: KubeletSettings, clock: Clock) -> KeyPair:
    """Requests a client certificate. Reloads the bootstrap kubeconfig each time, as its token may be replaced."""
    assert settings.bootstrap_kubeconfig is not None
    async with RestClient(KubeConfig.load(settings.bootstrap_kubeconfig), "kubelet", clock) as client:
        return await request_certificate(client, clock, client_subject(settings.hostname))


async def _until_obtained(ask: Callable[[], Awaitable[KeyPair]], clock: Clock, kind: str, retry: float) -> KeyPair:
    while True:
        try:
            return await ask()
        except failures(CertificateRequestError, KubeConfigError) as error:
            metrics.RENEWAL_ERRORS[kind].add()
            log.warning("failed to get a %s certificate, retrying in %.0f s: %s", kind, retry, error)
            await clock.sleep(retry)


async def _until(moment: float, clock: Clock) -> None:
    while (left := moment - clock.now()) > 0:
        await clock.sleep(min(left, 60.0))  # the clock may jump, or the host may suspend


async def rotate_client(
    settings: KubeletSettings, api: CSRClient, clock: Clock, rng: Rng, renewed: Callable[[KubeConfig], Awaitable[None]]
) -> None:
    """Rotates a bootstrapped client certificate before it expires, until cancelled."""
    pem = settings.cert_dir / certificate_files.CLIENT

    async def ask() -> KeyPair:
        if await asyncio.to_thread(certificate_files.read, pem, clock.now()) is None:  # already expired
            return await _with_token(settings, clock)
        return await request_certificate(api, clock, client_subject(settings.hostname))

    while True:
        if (pair := await asyncio.to_thread(certificate_files.read, pem, clock.now())) is None:
            await clock.sleep(SERVER_RETRY)  # the clock may be ahead and get corrected
            pair = await asyncio.to_thread(certificate_files.read, pem, clock.now())
        if pair is not None:
            await _until(certificate_files.renewal_time(pair, rng), clock)
        fresh = await _until_obtained(ask, clock, "client", CLIENT_RETRY)
        await asyncio.to_thread(certificate_files.write, pem, fresh)
        try:
            await renewed(KubeConfig.load(settings.kubeconfig))
        except KubeConfigError as error:
            log.error("the renewed certificate cannot be used: %s", error)


class ServingCertificate:
    """The kubelet's serving certificate: from the flags, else signed by the cluster, else self-signed."""

    def __init__(self, settings: KubeletSettings, clock: Clock) -> None:
        self._settings, self._clock = settings, clock
        self.certificate = settings.tls_cert_file or settings.cert_dir / "kubelet.crt"
        self.key = settings.tls_private_key_file or settings.cert_dir / "kubelet.key"

    def prepare(self, ips: Sequence[str]) -> None:
        """Ensures that a serving certificate exists. Blocking: run it in a thread."""
        if self._settings.tls_cert_file is not None:
            return
        kept = certificate_files.read(self._settings.cert_dir / certificate_files.SERVER, self._clock.now())
        if self._settings.rotate_server_certificates and kept is not None and certificate_files.serves(kept, ips):
            kept.write(self.certificate, self.key)
            return
        if self._settings.rotate_server_certificates or not (self.certificate.exists() and self.key.exists()):
            certificate_files.self_signed(self._settings.hostname, ips, self._clock).write(self.certificate, self.key)

    async def rotate(self, api: CSRClient, rng: Rng, ips: Callable[[], Sequence[str]]) -> None:
        """Rotates a cluster-signed serving certificate until cancelled. The server reloads the files by itself."""
        if not self._settings.rotate_server_certificates or self._settings.tls_cert_file is not None:
            return
        path, node, clock = self._settings.cert_dir / certificate_files.SERVER, self._settings.hostname, self._clock
        while True:
            kept = await asyncio.to_thread(certificate_files.read, path, clock.now())
            if kept is not None and certificate_files.serves(kept, ips()):
                await _until(certificate_files.renewal_time(kept, rng), clock)
            pair = await _until_obtained(
                lambda: request_certificate(api, clock, serving_subject(node, ips())), clock, "server", SERVER_RETRY
            )
            await asyncio.to_thread(pair.write, self.certificate, self.key)
            await asyncio.to_thread(certificate_files.write, path, pair)  # last: this file marks completion
