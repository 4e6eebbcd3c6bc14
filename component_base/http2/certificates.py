"""A server TLS context that reloads its files, so that certificate rotation needs no restart."""

import logging
import os
import ssl

from component_base.rpc import ServerTls

log = logging.getLogger(__name__)


def server_context(tls: ServerTls) -> ssl.SSLContext:
    """Builds a server TLS context. Raises OSError if certificate and key are missing or do not match."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.handshakes.limit(context)
    context.load_cert_chain(tls.certificate_file, tls.key_file)
    context.set_alpn_protocols(["h2", "http/1.1"])
    if tls.client_ca_file is not None:
        context.load_verify_locations(tls.client_ca_file)
        context.verify_mode = ssl.CERT_REQUIRED if tls.require_client_certificate else ssl.CERT_OPTIONAL
    return context


class ReloadingTlsContext:
    """Reloads changed certificate files at each handshake of `context`. Existing connections are not affected."""

    def __init__(self, tls: ServerTls) -> None:
        self._tls = tls
        self._stamp = self._look()
        self.context = self._present = server_context(tls)
        self.context.sni_callback = self._choose

    def _choose(self, connection: ssl.SSLObject, server_name: str | None, context: ssl.SSLContext) -> None:
        if (stamp := self._look()) != self._stamp:
            self._stamp = stamp
            self._read(self._tls)
        connection.context = self._present

    def _read(self, tls: ServerTls) -> None:
        try:
            # Use a new context: a context keeps one certificate per key type and could still present the old one.
            made = server_context(tls)
            for authority in self._present.get_ca_certs(binary_form=True):
                made.load_verify_locations(cadata=authority)
            self._present = made
        except OSError as problem:
            log.warning("failed to reload certificate %s: %s", tls.certificate_file, problem)
        else:
            log.info("reloaded certificate from %s", tls.certificate_file)

    def _look(self) -> list[tuple[int, int, int]]:
        files = (self._tls.certificate_file, self._tls.key_file, self._tls.client_ca_file)
        found = []
        for file in files:
            try:
                state = os.stat(file) if file is not None else None
            except OSError:
                state = None
            found.append((state.st_ino, state.st_mtime_ns, state.st_size) if state is not None else (0, 0, 0))
        return found
