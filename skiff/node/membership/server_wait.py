"""Waits for the server that a host is to join, and authenticates it by a preset token."""

import asyncio
import ssl
from collections.abc import Awaitable, Callable
from typing import TypeVar
from urllib.parse import urlsplit

from cryptography import x509

from apimachinery.errors import StatusError
from component_base.clock import Clock
from component_base.durations import format_duration
from component_base.pki import uri_names
from component_base.polling import poll
from kubeclient.kubeconfig import KubeConfig
from kubeclient.request_errors import failures
from kubeclient.rest import RestClient
from skiff.errors import CommandError
from skiff.node.addons.bootstrap_manifests import CLUSTER_SETTINGS
from skiff.node.membership.token_discovery import JoinTarget, transport_error_message
from skiff.node.workflow import Reporter
from skiff.pki import config_maps
from skiff.pki.preset_tokens import WorkerToken

T = TypeVar("T")
ATTEMPT_SECONDS = 10.0
RETRY_SECONDS = 2.0
REPORT_SECONDS = 30.0
#: How often a token must be denied to count as invalid: the apiserver's cache may not have a new one yet.
DENIALS = 5


class NotReadyError(CommandError):
    """The server cannot be joined now, but may be later."""


async def retry(attempt: Callable[[], Awaitable[T]], timeout: float, clock: Clock, report: Reporter) -> T:
    """Repeats `attempt` while it raises NotReadyError, for `timeout` seconds. Raises CommandError."""
    deadline = clock.monotonic() + timeout
    next_report = clock.monotonic()
    async for current in poll(clock, RETRY_SECONDS, timeout):
        try:
            return await attempt()
        except NotReadyError as error:
            failure = error
        now = clock.monotonic()
        if now >= next_report and not current.is_last:
            report(f"waiting up to {format_duration(round(deadline - now))}: {failure}")
            next_report = now + REPORT_SECONDS
    raise CommandError(f"{failure}; gave up after --wait-for-server={format_duration(timeout)}") from failure


async def check_ready(server: str) -> None:
    """Raises NotReadyError unless an apiserver is ready at this URL. Sends no credentials."""
    try:
        async with RestClient(KubeConfig(server, insecure=True), "skiff") as client, asyncio.timeout(ATTEMPT_SECONDS):
            await client.request("GET", "/readyz", max_bytes=1 << 16)
    except failures(ValueError) as error:
        if not isinstance(error, StatusError) or error.code not in (401, 403):  # it may deny anonymous requests
            raise NotReadyError(f"no apiserver is ready at {server}") from error


async def fetch_endorsed_ca(server: str, token: WorkerToken) -> bytes:
    """Returns the cluster's CA (PEM), from a TLS handshake in which nothing is sent. Raises NotReadyError.

    Anybody can copy the endorsement, so only a later connection that verifies this CA authenticates the server.
    """
    url = urlsplit(server)
    context = KubeConfig(server, insecure=True).ssl_context()
    try:
        async with asyncio.timeout(ATTEMPT_SECONDS):
            _, writer = await asyncio.open_connection(url.hostname, url.port, ssl=context)
    except OSError as error:
        raise NotReadyError(f"no apiserver responds at {server} ({str(error) or 'timed out'})") from error
    connection: ssl.SSLObject | None = writer.get_extra_info("ssl_object")
    certificate = connection.getpeercert(binary_form=True) if connection else None
    writer.transport.abort()
    try:
        names = uri_names(x509.load_der_x509_certificate(certificate or b""))
    except (ValueError, x509.InvalidVersion, x509.DuplicateExtension, x509.UnsupportedGeneralNameType):
        names = set()
    if (ca := token.endorsed_ca(names)) is None:
        raise NotReadyError(
            f"{server} has not proved that it has the matching server token, so no credentials were sent: it is still "
            "starting, has another token, or is another cluster"
        )
    return ca


async def check_token(target: JoinTarget, for_control_plane: bool, clock: Clock) -> None:
    """Tries a preset token over a connection that verifies `target.ca`.

    Raises NotReadyError if the request fails, and CommandError if the token is denied.
    """
    for _ in range(DENIALS):
        try:
            config = KubeConfig(target.server, target.ca, token=target.token)
            async with RestClient(config, "skiff") as client, asyncio.timeout(ATTEMPT_SECONDS):
                await config_maps.read(client, CLUSTER_SETTINGS)
            return
        except StatusError as error:
            if error.code != 401:
                raise NotReadyError(f"{target.server} rejected the request: {error.message}") from error
        except failures() as error:
            raise NotReadyError(transport_error_message(error, target)) from error
        await clock.sleep(RETRY_SECONDS)
    other_cause = ", or the first node lacks `accept-control-plane: true`" if for_control_plane else ""
    raise CommandError(f"--token: it has expired or was deleted{other_cause}; `skiff token create` creates another")
