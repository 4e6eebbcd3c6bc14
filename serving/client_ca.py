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
from component_base.linux import create_memfd
from component_base.pki import CertificateAuthority
from kubeclient.request_errors import failures
from kubeclient.rest import RestClient
from serving.client_certificates import ClientCaPool, ClientCertificateError, RequestHeaderConfig, user_from_certificate

log = logging.getLogger(__name__)

CONFIG_MAP = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"
REFRESH_SECONDS, RETRY_SECONDS = 60.0, 5.0


class ClientCertAuthenticator:
    """Authenticates client certificates against a CA file, which may change at any time."""

    def __init__(self, file: Path, clock: Clock) -> None:
        """Loads the client CA bundle from `file`.

        Raises FileNotFoundError if it is missing, or ValueError if it is invalid.
        """
        self.file = file
        self.pool = ClientCaPool(file, clock)

    def authenticate(self, der: bytes, intermediates: Sequence[bytes], headers: Mapping[str, str]) -> User | None:
        return user_from_certificate(self.pool.verify(der, intermediates), der)


def memory_file_path(content: bytes) -> Path:
    """Returns the path of an in-memory file, for libraries that only read files. It disappears with the process."""
    return Path(f"/proc/self/fd/{create_memfd(content)}")


class ClusterClientCas:
    """Authenticates client and front-proxy certificates with the apiserver's CAs; `files` has these CAs for TLS."""

    def __init__(self, client: RestClient, clock: Clock, client_ca_file: Path | None = None) -> None:
        """With `client_ca_file`, only the front-proxy CA is read from the apiserver."""
        self._client = client
        self._clock = clock
        # TLS requests client certificates only if a CA is configured. The key of this placeholder is discarded.
        placeholder_ca = CertificateAuthority.create("nobody yet", clock=clock).certificate_pem
        self._fetch_client_ca = client_ca_file is None
        self._request_header = RequestHeaderConfig()
        self._front_proxy_auth = ClientCertAuthenticator(memory_file_path(placeholder_ca), clock)
        self._client_auth = ClientCertAuthenticator(client_ca_file or memory_file_path(placeholder_ca), clock)

    @property
    def files(self) -> tuple[Path, ...]:
        return self._client_auth.file, self._front_proxy_auth.file

    def authenticate(self, der: bytes, intermediates: Sequence[bytes], headers: Mapping[str, str]) -> User | None:
        if self._request_header.user_name(headers):
            with suppress(ClientCertificateError):  # not a front proxy: ignore the headers
                return self._request_header.user(self._front_proxy_auth.pool.verify(der, intermediates), headers)
        return self._client_auth.authenticate(der, intermediates, headers)

    async def run(self) -> None:
        """Refreshes the CAs forever. While the apiserver is unavailable, the last known CAs stay in use."""
        while True:
            try:
                await self.refresh()
                await self._clock.sleep(REFRESH_SECONDS)
            except failures(ValueError) as error:
                log.info("cannot load client CAs from the apiserver: %s", str(error) or type(error).__name__)
                await self._clock.sleep(RETRY_SECONDS)

    async def refresh(self) -> None:
        """Loads the client and front-proxy CAs from the ConfigMap kube-system/extension-apiserver-authentication.

        Raises StatusError, a transport error, or ValueError for malformed data.
        """
        data = (await self._client.get(CONFIG_MAP)).get("data") or {}
        keys = (
            "requestheader-username-headers",
            "requestheader-uid-headers",
            "requestheader-group-headers",
            "requestheader-extra-headers-prefix",
        )
        headers = ([name.lower() for name in _json_string_list(data, key)] for key in keys)
        config = replace(
            RequestHeaderConfig(*headers), allowed_names=_json_string_list(data, "requestheader-allowed-names")
        )
        if pem := data.get("requestheader-client-ca-file", ""):
            self._front_proxy_auth = self._with_ca(self._front_proxy_auth, pem.encode())
            self._request_header = config
        if self._fetch_client_ca and (pem := data.get("client-ca-file", "")):
            self._client_auth = self._with_ca(self._client_auth, pem.encode())

    def _with_ca(self, current: ClientCertAuthenticator, pem: bytes) -> ClientCertAuthenticator:
        """Returns an authenticator for `pem`, or `current` if it is unchanged. Raises ValueError for invalid PEM."""
        if current.file.read_bytes() == pem:
            return current
        x509.load_pem_x509_certificates(pem)
        current.file.write_bytes(pem)
        return ClientCertAuthenticator(current.file, self._clock)


def _json_string_list(data: Mapping[str, str], key: str) -> tuple[str, ...]:
    values = json.loads(data.get(key) or "[]")
    if not isinstance(values, list):
        raise ValueError(f"{key} is not a list")
    return tuple(map(str, values))
