"""Parses signing requests, and recognises those for nodes and their agents."""

import base64
from dataclasses import dataclass

from cryptography import x509
from cryptography.x509.oid import NameOID

from component_base.pki import PublicKey, common_name, organizations

CLIENT_USAGES = ({"key encipherment", "digital signature", "client auth"}, {"digital signature", "client auth"})
SERVING_USAGES = ({"key encipherment", "digital signature", "server auth"}, {"digital signature", "server auth"})
NODE_PREFIX, NODES_GROUP = "system:node:", "system:nodes"
#: The user name prefixes of a node's agents, kube-proxy and the DNS server, by the certificate's groups.
AGENT_PREFIXES: dict[tuple[str, ...], str] = {
    ("system:node-agents",): "system:node-agent:",
    ("system:node-dns",): "system:node-dns:",
}
INVALID_CSR_MESSAGE = (
    "the request must be PEM, signed by its own ECDSA, RSA or Ed25519 key, with well-formed extensions and at most "
    "one common name"
)


@dataclass(frozen=True, slots=True)
class CsrSubject:
    """The subject and SANs of a CSR.

    `name` is the only common name: CSRs with several are rejected, so that every reader sees the same name.
    """

    name: str
    organizations: tuple[str, ...]
    dns: tuple[str, ...] = ()
    ips: tuple[str, ...] = ()
    #: Alternative names of other kinds.
    other_sans: tuple[x509.GeneralName, ...] = ()

    @property
    def has_sans(self) -> bool:
        return bool(self.dns or self.ips or self.other_sans)

    @property
    def node_name(self) -> str:
        """The node name in the common name of a kubelet or node agent. It is not validated."""
        return self.name.removeprefix(NODE_PREFIX if self.is_node else AGENT_PREFIXES.get(self.organizations, ""))

    @property
    def is_node(self) -> bool:
        return self.organizations == (NODES_GROUP,) and self.name.startswith(NODE_PREFIX)


def parse_subject(request: str) -> CsrSubject | None:
    """Parses the subject of a base64-encoded PEM CSR. Returns None if the CSR is invalid."""
    try:
        parsed = x509.load_pem_x509_csr(base64.b64decode(request))
    except ValueError:
        return None
    if not parsed.is_signature_valid or not isinstance(parsed.public_key(), PublicKey):
        return None
    if len(parsed.subject.get_attributes_for_oid(NameOID.COMMON_NAME)) > 1:
        return None
    name = common_name(parsed.subject)
    groups = organizations(parsed.subject)
    try:
        sans = parsed.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return CsrSubject(name, groups)
    except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType):
        return None
    dns = tuple(sans.get_values_for_type(x509.DNSName))
    ips = tuple(str(ip) for ip in sans.get_values_for_type(x509.IPAddress))
    other_sans = tuple(san for san in sans if not isinstance(san, x509.DNSName | x509.IPAddress))
    return CsrSubject(name, groups, dns, ips, other_sans) if "".join(dns).isascii() else None


def is_node_client_csr(usages: list[str], subject: CsrSubject) -> bool:
    return subject.is_node and not subject.has_sans and set(usages) in CLIENT_USAGES


def is_node_serving_csr(usages: list[str], subject: CsrSubject) -> bool:
    has_valid_sans = bool(subject.dns or subject.ips) and not subject.other_sans
    return subject.is_node and has_valid_sans and set(usages) in SERVING_USAGES


def is_node_agent_csr(usages: list[str], subject: CsrSubject) -> bool:
    has_name = subject.node_name not in ("", subject.name) and not subject.has_sans
    return subject.organizations in AGENT_PREFIXES and has_name and set(usages) in CLIENT_USAGES
