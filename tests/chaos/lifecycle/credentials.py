"""Kubeconfigs and join tokens, and the check that an apiserver rejects them once they are revoked."""

import contextlib
import http.client
import ssl
from dataclasses import dataclass

from tests.chaos.lifecycle.hosts import LifecycleHost
from tests.chaos.lifecycle.workload import ApiWriter, after_recovery, tls_context

#: Every authenticated client may read it, so a missing role binding is not taken for a revocation.
PATH = "/api"


@dataclass(frozen=True)
class Credential:
    """Has either `kubeconfig` or `token`."""

    identifier: str
    kubeconfig: str = ""
    token: str = ""

    def __str__(self) -> str:
        return f"{'join token' if self.token else 'kubeconfig'} {self.identifier}"

    def is_accepted(self, host: LifecycleHost, api: ApiWriter) -> bool:
        """Raises ViolationError if the host's apiserver does not respond."""
        # An attacker does not mind that the server has another CA.
        tls = tls_context(self.kubeconfig) if self.kubeconfig else ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        headers = {"Authorization": f"Bearer {self.token}"} if self.token else {}

        def attempt() -> bool:
            with contextlib.closing(http.client.HTTPSConnection(host.address, 6443, timeout=20, context=tls)) as client:
                try:
                    client.request("GET", PATH, headers=headers)
                    status = client.getresponse().status
                except (ssl.SSLError, ConnectionResetError, BrokenPipeError):
                    api.request(host, PATH)  # a failed handshake counts only if the server works for others
                    return False
            if status not in (200, 401, 403):
                raise http.client.HTTPException(f"status {status}")
            return status == 200

        return after_recovery(f"a response from {host.name} to {self}", attempt)
