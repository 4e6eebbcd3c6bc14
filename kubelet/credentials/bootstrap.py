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
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.request_errors import failures
from kubeclient.rest import RestClient
from kubelet import metrics
from kubelet.settings import KubeletSettings

log = logging.getLogger(__name__)
CLIENT_RETRY, SERVER_RETRY = 5.0, 30.0


async def load_or_bootstrap_kubeconfig(settings: KubeletSettings, clock: Clock) -> KubeConfig:
    """Returns the kubelet's kubeconfig, after TLS bootstrapping if it is missing or expired.

    Raises KubeConfigError.
    """
    pem_path = settings.cert_dir / certificate_files.CLIENT_CERT_FILE
    if settings.bootstrap_kubeconfig is None:
        return KubeConfig.load(settings.kubeconfig)
    if settings.kubeconfig.exists() and (
        str(pem_path) not in settings.kubeconfig.read_text()
        or certificate_files.read(pem_path, clock.now()) is not None
    ):
        return KubeConfig.load(settings.kubeconfig)
    bootstrap = KubeConfig.load(settings.bootstrap_kubeconfig)
    key_pair = await _request_with_retry(
        lambda: _request_with_bootstrap_token(settings, clock), clock, "client", CLIENT_RETRY
    )
    await asyncio.to_thread(certificate_files.write, pem_path, key_pair)
    write_args = settings.kubeconfig, bootstrap, pem_path, settings.cert_dir
    await asyncio.to_thread(certificate_files.write_kubeconfig, *write_args)
    return KubeConfig.load(settings.kubeconfig)


async def _request_with_bootstrap_token(settings: KubeletSettings, clock: Clock) -> KeyPair:
    """Requests a client certificate. Reloads the bootstrap kubeconfig each time, as its token may be replaced."""
    assert settings.bootstrap_kubeconfig is not None
    async with RestClient(KubeConfig.load(settings.bootstrap_kubeconfig), "kubelet", clock) as client:
        return await request_certificate(client, clock, client_subject(settings.hostname))


async def _request_with_retry(
    request: Callable[[], Awaitable[KeyPair]], clock: Clock, kind: str, retry_interval: float
) -> KeyPair:
    while True:
        try:
            return await request()
        except failures(CertificateRequestError, KubeConfigError) as error:
            metrics.RENEWAL_ERRORS[kind].inc()
            log.warning("failed to get a %s certificate, retrying in %.0f s: %s", kind, retry_interval, error)
            await clock.sleep(retry_interval)


async def _sleep_until(deadline: float, clock: Clock) -> None:
    while (remaining := deadline - clock.now()) > 0:
        await clock.sleep(min(remaining, 60.0))  # the clock may jump, or the host may suspend


async def rotate_client_certificate(
    settings: KubeletSettings,
    api: CSRClient,
    clock: Clock,
    rng: Rng,
    on_renewed: Callable[[KubeConfig], Awaitable[None]],
) -> None:
    """Rotates a bootstrapped client certificate before it expires, until cancelled."""
    pem_path = settings.cert_dir / certificate_files.CLIENT_CERT_FILE

    async def request_renewal() -> KeyPair:
        if await asyncio.to_thread(certificate_files.read, pem_path, clock.now()) is None:  # already expired
            return await _request_with_bootstrap_token(settings, clock)
        return await request_certificate(api, clock, client_subject(settings.hostname))

    while True:
        if (key_pair := await asyncio.to_thread(certificate_files.read, pem_path, clock.now())) is None:
            await clock.sleep(SERVER_RETRY)  # the clock may be ahead and get corrected
            key_pair = await asyncio.to_thread(certificate_files.read, pem_path, clock.now())
        if key_pair is not None:
            await _sleep_until(certificate_files.renewal_time(key_pair, rng), clock)
        new_key_pair = await _request_with_retry(request_renewal, clock, "client", CLIENT_RETRY)
        await asyncio.to_thread(certificate_files.write, pem_path, new_key_pair)
        try:
            await on_renewed(KubeConfig.load(settings.kubeconfig))
        except KubeConfigError as error:
            log.error("the renewed certificate cannot be used: %s", error)


class ServingCertificate:
    """The kubelet's serving certificate: from the flags, else signed by the cluster, else self-signed."""

    def __init__(self, settings: KubeletSettings, clock: Clock) -> None:
        self._settings = settings
        self._clock = clock
        self.certificate = settings.tls_cert_file or settings.cert_dir / "kubelet.crt"
        self.key = settings.tls_private_key_file or settings.cert_dir / "kubelet.key"

    def prepare(self, ips: Sequence[str]) -> None:
        """Ensures that the kubelet has a TLS serving certificate.

        `ips` are the node's addresses. Blocks, so run it in a thread.
        """
        if self._settings.tls_cert_file is not None:
            return
        stored = certificate_files.read(self._settings.cert_dir / certificate_files.SERVER_CERT_FILE, self._clock.now())
        # After an address change, the certificate still proves the node's name until `rotate` has replaced it.
        if self._settings.rotate_server_certificates and stored is not None:
            stored.write(self.certificate, self.key)
            return
        if self._settings.rotate_server_certificates or not (self.certificate.exists() and self.key.exists()):
            certificate_files.generate_self_signed(self._settings.hostname, ips, self._clock).write(
                self.certificate, self.key
            )

    async def rotate(self, api: CSRClient, rng: Rng, ips: Callable[[], Sequence[str]]) -> None:
        """Rotates a cluster-signed serving certificate until cancelled. The server reloads the files by itself."""
        if not self._settings.rotate_server_certificates or self._settings.tls_cert_file is not None:
            return
        path = self._settings.cert_dir / certificate_files.SERVER_CERT_FILE
        node = self._settings.hostname
        clock = self._clock
        while True:
            stored = await asyncio.to_thread(certificate_files.read, path, clock.now())
            if stored is not None and certificate_files.covers_ips(stored, ips()):
                # Behind NAT, `prepare` did not know the addresses yet.
                await asyncio.to_thread(stored.write, self.certificate, self.key)
                await _sleep_until(certificate_files.renewal_time(stored, rng), clock)
            key_pair = await _request_with_retry(
                lambda: request_certificate(api, clock, serving_subject(node, ips())), clock, "server", SERVER_RETRY
            )
            await asyncio.to_thread(key_pair.write, self.certificate, self.key)
            await asyncio.to_thread(certificate_files.write, path, key_pair)  # last: this file marks completion
