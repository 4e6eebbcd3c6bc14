"""TLS client contexts for servers with a configured CA bundle: webhooks, APIServices, token issuers, kubeconfigs.

OpenSSL treats a certificate with the same subject as its issuer as self-signed, and rejects it. Operators create such
pairs, so the chain is verified here, by the rules of Go's crypto/x509.
"""

import ipaddress
import ssl

from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID

from component_base import certificate_chains
from component_base.clock import SystemClock
from component_base.tls_contexts import system_context

#: OpenSSL's certificate verification error codes.
EXPIRED, UNKNOWN, PURPOSE, HOSTNAME = 10, 20, 26, 62
_HANDLED_EXTENSIONS = frozenset(
    {
        ExtensionOID.AUTHORITY_INFORMATION_ACCESS,
        ExtensionOID.AUTHORITY_KEY_IDENTIFIER,
        ExtensionOID.BASIC_CONSTRAINTS,
        ExtensionOID.CERTIFICATE_POLICIES,
        ExtensionOID.CRL_DISTRIBUTION_POINTS,
        ExtensionOID.EXTENDED_KEY_USAGE,
        ExtensionOID.KEY_USAGE,
        ExtensionOID.NAME_CONSTRAINTS,
        ExtensionOID.SUBJECT_ALTERNATIVE_NAME,
        ExtensionOID.SUBJECT_KEY_IDENTIFIER,
    }
)
_SERVER_USAGES = {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}
#: DER certificates that match the name of every Service, which no wildcard can. Only test clusters add one: the
#: certificate that they offer for webhooks.
any_service_certificates: set[bytes] = set()


def client_context(ca_bundle: bytes | str | None) -> ssl.SSLContext:
    """Returns a client context that trusts a PEM CA bundle, or else the system's CAs.

    Raises ValueError if the bundle contains no certificate.
    """
    if not ca_bundle:
        return system_context()
    pem = ca_bundle.encode() if isinstance(ca_bundle, str) else ca_bundle
    return VerifyingContext(x509.load_pem_x509_certificates(pem))


class _VerifyingSSLObject(ssl.SSLObject):
    def do_handshake(self) -> None:
        super().do_handshake()
        _verify_server(self)


class _VerifyingSSLSocket(ssl.SSLSocket):
    def do_handshake(self, block: bool = False) -> None:
        super().do_handshake(block)
        _verify_server(self)


class VerifyingContext(ssl.SSLContext):
    """An SSL context that verifies the server by Go's rules before any request data is sent."""

    sslobject_class, sslsocket_class = _VerifyingSSLObject, _VerifyingSSLSocket

    def __new__(cls, trusted_cas: list[x509.Certificate]) -> "VerifyingContext":
        tls_context = super().__new__(cls, ssl.PROTOCOL_TLS_CLIENT)
        tls_context.check_hostname = False
        tls_context.verify_mode = ssl.CERT_NONE
        tls_context.options |= ssl.OP_NO_RENEGOTIATION  # a server could change its certificate
        return tls_context

    def __init__(self, trusted_cas: list[x509.Certificate]) -> None:
        self.trusted_cas = trusted_cas


def _verify_server(connection: ssl.SSLObject | ssl.SSLSocket) -> None:
    """Raises ssl.SSLCertVerificationError."""
    tls_context = connection.context
    assert isinstance(tls_context, VerifyingContext)
    now = SystemClock().now()
    try:
        code, reason = verification_error(
            certificate_chains.peer_certificates(connection),
            tls_context.trusted_cas,
            connection.server_hostname or "",
            now,
        )
    except ValueError as error:
        code = UNKNOWN
        reason = f"unreadable certificate: {error}"
    if code:
        failure = ssl.SSLCertVerificationError(
            1, f"[SSL: CERTIFICATE_VERIFY_FAILED] certificate verify failed: {reason}"
        )
        failure.verify_code = code
        failure.verify_message = reason
        raise failure


def verification_error(
    peer_chain: tuple[bytes, ...], trusted_cas: list[x509.Certificate], name: str, now: float
) -> tuple[int, str]:
    """Verifies a server's certificates for the hostname `name`.

    Returns (OpenSSL error code, reason), or (0, "") if they are valid. Raises ValueError if one is malformed.
    """
    if not peer_chain:
        return UNKNOWN, "the server has sent no certificate"
    matches_any_service = name.endswith(".svc") and peer_chain[0] in any_service_certificates
    if not matches_any_service and not _matches_hostname(x509.load_der_x509_certificate(peer_chain[0]), name):
        return HOSTNAME, f"the certificate is not valid for {name!r}"
    chain = certificate_chains.build_chain(
        peer_chain[0], peer_chain[1 : 1 + certificate_chains.MAX_INTERMEDIATES], trusted_cas, now
    )
    if chain is None:
        return UNKNOWN, "unable to get local issuer certificate"
    for certificate in chain:
        if not certificate.not_valid_before_utc.timestamp() <= now <= certificate.not_valid_after_utc.timestamp():
            return EXPIRED, "certificate has expired or is not yet valid"
        for extension in certificate.extensions:
            if extension.critical and extension.oid not in _HANDLED_EXTENSIONS:
                return UNKNOWN, f"unhandled critical extension {extension.oid.dotted_string}"
            if isinstance(extension.value, x509.ExtendedKeyUsage) and not _SERVER_USAGES.intersection(extension.value):
                return PURPOSE, "unsuitable certificate purpose"
    return 0, ""


def _matches_hostname(certificate: x509.Certificate, name: str) -> bool:
    """Matches `name` against the SANs, never the subject. A wildcard covers the whole first label (RFC 6125)."""
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return False
    try:
        return ipaddress.ip_address(name) in names.get_values_for_type(x509.IPAddress)
    except ValueError:
        host = name.lower().removesuffix(".")
    first, _, rest = host.partition(".")
    accepted = {host, f"*.{rest}"} if first and rest else {host}
    return bool(host) and any(dns_name.lower() in accepted for dns_name in names.get_values_for_type(x509.DNSName))
