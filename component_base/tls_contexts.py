"""TLS client contexts that need only OpenSSL. `server_trust` verifies against a CA bundle by Go's rules."""

import ssl

from component_base.portability import private_file


def system_context() -> ssl.SSLContext:
    """Returns a client context that trusts the host's CAs, or those of SSL_CERT_FILE and SSL_CERT_DIR. Blocks."""
    context = ssl.create_default_context()
    # Python 3.13's strict mode rejects CAs made by a plain `openssl req -x509`, which Go and curl accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


def openssl_context(ca_bundle: bytes) -> ssl.SSLContext:
    """Returns a client context that trusts only a PEM CA bundle. Raises SSLError or ValueError for an invalid one."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.hostname_checks_common_name = False
    context.load_verify_locations(cadata=ca_bundle.decode("ascii"))
    return context


def insecure_context() -> ssl.SSLContext:
    """Returns a client context that skips certificate verification."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def load_key_pair(context: ssl.SSLContext, pem: bytes) -> None:
    """Loads a PEM certificate and key into the context, on Linux without writing them to disk. Raises SSLError."""
    with private_file(pem) as path:
        context.load_cert_chain(path)
