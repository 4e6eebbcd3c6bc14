"""Tracks the client CAs that the apiserver trusts, for components that must accept the same clients.

The apiserver publishes the client CA and the front-proxy (requestheader) CA in the ConfigMap
kube-system/extension-apiserver-authentication.
"""

import json
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from cryptography import x509

from apimachinery.user import User
from component_base.clock import Clock
from component_base.linux import memory_file
from component_base.pki import CertificateAuthority
from kubeclient.failures import failures
from kubeclient.rest import RestClient
from serving.client_certificates import ClientCaPool, ClientCertificateError, RequestHeaderConfig, user_of

log = logging.getLogger(__name__)

CONFIG_MAP = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"
REFRESH_SECONDS, RETRY_SECONDS = 60.0, 5.0


class ClientCertAuthenticator:
    """Authenticates client certificates against a CA file, which may change at any time."""

    def __init__(self, file: Path, clock: Clock) -> None:
        """Raises FileNotFoundError, or ValueError naming the file."""
        self.file = file
        self.pool = ClientCaPool(file, clock)

    def user(self, der: bytes, others: Sequence[bytes], headers: Mapping[str, str]) -> User | None:
        return user_of(self.pool.verify(der, others), der)


def memory_file_path(content: bytes) -> Path:
    """Returns the path of an in-memory file, for libraries that only read files. It disappears with the process."""
    return Path(f"/proc/self/fd/{memory_file(content)}")


class ClusterClientCas:
    """Authenticates client and front-proxy certificates with the apiserver's CAs; `files` has these CAs for TLS."""

    def __init__(self, client: RestClient, clock: Clock, clients: Path | None = None) -> None:
        """With `client_ca_file`, only the front-proxy CA is read from the apiserver."""
        self._client = client
        self._clock = clock
        # TLS requests client certificates only if a CA is configured. The key of this placeholder is discarded.
        nobody = CertificateAuthority.create("nobody yet", clock=clock).certificate_pem
        self._looks_for_clients = clients is None
        self._names = RequestHeaderConfig()
        self._proxies = ClientCertAuthenticator(memory_file_path(nobody), clock)
        self._clients = ClientCertAuthenticator(clients or memory_file_path(nobody), clock)

    @property
    def files(self) -> tuple[Path, ...]:
        return self._clients.file, self._proxies.file

    def user(self, der: bytes, others: Sequence[bytes], headers: Mapping[str, str]) -> User | None:
        if self._names.named(headers):
            with suppress(ClientCertificateError):  # not a front proxy: ignore the headers
                return self._names.user(self._proxies.pool.verify(der, others), headers)
        return self._clients.user(der, others, headers)

    async def follow(self) -> None:
        """Refreshes the CAs forever. While the apiserver is unavailable, the last known CAs stay in use."""
        while True:
            try:
                await self.look()
                await self._clock.sleep(REFRESH_SECONDS)
            except failures(ValueError) as error:
                log.info("cannot load client CAs from the apiserver: %s", str(error) or type(error).__name__)
                await self._clock.sleep(RETRY_SECONDS)

    async def look(self) -> None:
        """Loads the CAs from the ConfigMap. Raises StatusError, a transport error, or ValueError for malformed data."""
        data = (await self._client.get(CONFIG_MAP)).get("data") or {}
        keys = (
            "requestheader-username-headers",
            "requestheader-uid-headers",
            "requestheader-group-headers",
            "requestheader-extra-headers-prefix",
        )
        headers = ([name.lower() for name in _words(data, key)] for key in keys)
        names = replace(RequestHeaderConfig(*headers), proxies=_words(data, "requestheader-allowed-names"))
        if pem := data.get("requestheader-client-ca-file", ""):
            self._proxies = self._known(self._proxies, pem.encode())
            self._names = names
        if self._looks_for_clients and (pem := data.get("client-ca-file", "")):
            self._clients = self._known(self._clients, pem.encode())

    def _known(self, before: ClientCertAuthenticator, pem: bytes) -> ClientCertAuthenticator:
        """Returns an authenticator for `pem`, or `current` if it is unchanged. Raises ValueError for invalid PEM."""
        if before.file.read_bytes() == pem:
            return before
        x509.load_pem_x509_certificates(pem)
        before.file.write_bytes(pem)
        return ClientCertAuthenticator(before.file, self._clock)


def _words(data: Mapping[str, str], key: str) -> tuple[str, ...]:
    found = json.loads(data.get(key) or "[]")
    if not isinstance(found, list):
        raise ValueError(f"{key} is not a list")
    return tuple(map(str, found))
