"""TLS to backends whose certificate may have one of several SANs, or a URI SAN such as a SPIFFE ID.

HAProxy can only verify a certificate against the single name that it sends as SNI. For these backends it connects to
this process instead, which chooses an endpoint, verifies its certificate, and relays the bytes.
"""

from __future__ import annotations

import asyncio
import logging
import shutil
import ssl
from collections.abc import Iterable
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

from component_base.error_isolation import ErrorIsolator
from component_base.linux import bind_private_socket
from contracts.routes import BackendTls, RouteBackend
from kube_proxy.ingress.haproxy import BACKEND_CIPHERS, CHROOT_DIR, EndpointsGetter, HaproxySetup
from kube_proxy.ingress.routing_tables import BackendSection, short_sha256
from serving.byte_streams import ClientStream, dial
from serving.splice import splice

log = logging.getLogger(__name__)
CONNECT_SECONDS = 5.0


class BackendTlsProxy:
    def __init__(self, setup: HaproxySetup, get_endpoints: EndpointsGetter) -> None:
        self._setup = setup
        self._get_endpoints = get_endpoints
        self._servers: dict[str, asyncio.Server] = {}
        self._errors = ErrorIsolator("backend TLS")

    async def serve(self, sections: Iterable[BackendSection]) -> None:
        """Opens and closes Unix listeners to match these backends. HAProxy's files must already be written."""
        desired = {s.socket: (s.backend, tls) for s in sections if (tls := s.backend.tls) is not None and tls.names}
        for name in self._servers.keys() - desired.keys():
            self._servers.pop(name).close()
        for name in desired.keys() - self._servers.keys():
            backend, tls = desired[name]
            with self._errors.isolate(f"Service {backend.namespace}/{backend.service}"):
                context = ssl.create_default_context(cadata=tls.authorities or None)
                context.set_ciphers(BACKEND_CIPHERS)
                context.check_hostname = False
                context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # HAProxy is not strict either
                if tls.client:
                    context.load_cert_chain(Path(self._setup.directory, f"{short_sha256(tls.client)}.pem"))
                if backend.protocol != "tcp":
                    context.set_alpn_protocols(["h2" if backend.protocol == "h2c" else "http/1.1"])
                path = Path(self._setup.directory, CHROOT_DIR, f"{name}.sock")
                listener = bind_private_socket(path)
                if self._setup.user:
                    shutil.chown(path, self._setup.user)
                handler = partial(self._relay, backend, tls, context, count())
                self._servers[name] = await asyncio.start_unix_server(handler, sock=listener)

    async def _relay(
        self, backend: RouteBackend, tls: BackendTls, context: ssl.SSLContext, round_robin: count[int], *downstream: Any
    ) -> None:
        if endpoints := self._get_endpoints(backend):
            host, _, port = endpoints[next(round_robin) % len(endpoints)].rpartition(":")
            try:
                async with asyncio.timeout(CONNECT_SECONDS):
                    upstream = await dial(host.strip("[]"), int(port), context, tls.host)
                if matches_san(tls.names, upstream.peer_certificate().get("subjectAltName", ())):
                    return await splice(ClientStream(downstream), upstream)  # HAProxy parses HTTP; this only adds TLS
                upstream.close()
                log.debug("the certificate of %s:%s has none of the names %s", host, port, ", ".join(tls.names))
            except OSError as error:
                log.debug("connection to backend %s:%s failed: %r", host, port, error)
        downstream[1].close()


def matches_san(names: Iterable[str], sans: Iterable[tuple[str, str]]) -> bool:
    """Returns whether any of `names` matches a certificate's SANs, given as (type, value). A wildcard such as
    `*.example.com` matches one label.
    """
    presented = {(kind, value.lower() if kind == "DNS" else value) for kind, value in sans}
    accepted = {("URI", name) for name in names if ":" in name}
    accepted |= {("DNS", form) for name in names for form in (name, f"*.{name.partition('.')[2]}") if ":" not in name}
    return not accepted.isdisjoint(presented)
