"""Certificates on disk, in upstream's places: <cert-dir>/kubelet-client-current.pem and kubelet-server-current.pem.

Each has the certificate and its key, and is replaced atomically, before the certificate expires.
"""

from collections.abc import Sequence
from ipaddress import ip_address
from pathlib import Path

import yaml
from cryptography import x509

from component_base.clock import Clock
from component_base.pki import CertificateAuthority, KeyPair, Usage, alternative_names, write_file, write_private
from component_base.rng import Rng
from kubeclient.kubeconfig import KubeConfig, document

CLIENT = "kubelet-client-current.pem"
SERVER = "kubelet-server-current.pem"


def read(path: Path, now: float) -> KeyPair | None:
    """Loads a certificate and key from a PEM file. Returns None if it is missing, invalid or expired."""
    try:
        content = path.read_bytes()
        until = end(content)
    except (OSError, ValueError):
        return None
    marker = content.find(b"-----BEGIN PRIVATE KEY-----")
    if marker < 0 or until <= now:
        return None
    return KeyPair(content[:marker], content[marker:])


def write(path: Path, pair: KeyPair) -> None:
    write_private(path, pair.certificate.rstrip() + b"\n" + pair.key)


def end(certificate: bytes) -> float:
    return x509.load_pem_x509_certificate(certificate).not_valid_after_utc.timestamp()


def renewal_time(pair: KeyPair, rng: Rng) -> float:
    """Returns when to rotate a certificate: at a random 70 to 90 % of its lifetime, so that nodes do not all renew at
    once.
    """
    certificate = x509.load_pem_x509_certificate(pair.certificate)
    begin, end = certificate.not_valid_before_utc.timestamp(), certificate.not_valid_after_utc.timestamp()
    return begin + (end - begin) * (0.7 + 0.2 * rng.random())


def serves(pair: KeyPair, ips: Sequence[str]) -> bool:
    """Whether a serving certificate names all addresses of the node."""
    names = alternative_names(x509.load_pem_x509_certificate(pair.certificate))
    return {str(ip_address(ip)) for ip in ips} <= names


def write_kubeconfig(path: Path, bootstrap: KubeConfig, pem: Path, cert_dir: Path) -> None:
    """Writes the node's own kubeconfig. It names the certificate's file, so a renewal need not change it."""
    cluster: dict[str, object] = {"server": bootstrap.server}
    if bootstrap.ca is not None:
        authority = cert_dir / "ca.crt"
        write_file(authority, bootstrap.ca, 0o644)
        cluster["certificate-authority"] = str(authority)
    if bootstrap.insecure:
        cluster["insecure-skip-tls-verify"] = True
    user = {"client-certificate": str(pem), "client-key": str(pem)}
    written = document(cluster, user, "default")
    write_private(path, yaml.safe_dump(written, sort_keys=False).encode())


def self_signed(node: str, ips: Sequence[str], clock: Clock) -> KeyPair:
    """Generates a fallback serving certificate for the kubelet. As upstream, clients cannot verify it."""
    stamp = int(clock.now())
    authority = CertificateAuthority.create(f"{node}-ca@{stamp}", days=365, clock=clock)
    pair = authority.issue(f"{node}@{stamp}", dns=[node], ips=list(ips), usages=Usage.SERVER, days=365)
    return KeyPair(pair.certificate + authority.certificate_pem, pair.key)
