"""Certificates on disk, in upstream's places: <cert-dir>/kubelet-client-current.pem and kubelet-server-current.pem.

Each has the certificate and its key, and is replaced atomically, before the certificate expires.
"""

from collections.abc import Sequence
from ipaddress import ip_address
from pathlib import Path

import yaml
from cryptography import x509

from component_base.clock import Clock
from component_base.durability import write_file, write_private
from component_base.pki import CertificateAuthority, CertificateUsage, KeyPair, alternative_names
from component_base.rng import Rng
from kubeclient.kubeconfig import KubeConfig, build_kubeconfig

CLIENT_CERT_FILE = "kubelet-client-current.pem"
SERVER_CERT_FILE = "kubelet-server-current.pem"


def read(path: Path, now: float) -> KeyPair | None:
    """Loads a certificate and key from a PEM file. Returns None if it is missing, invalid or expired."""
    try:
        content = path.read_bytes()
        expires_at = expiry_time(content)
    except (OSError, ValueError):
        return None
    marker = content.find(b"-----BEGIN PRIVATE KEY-----")
    if marker < 0 or expires_at <= now:
        return None
    return KeyPair(content[:marker], content[marker:])


def write(path: Path, pair: KeyPair) -> None:
    write_private(path, pair.certificate.rstrip() + b"\n" + pair.key)


def expiry_time(certificate: bytes) -> float:
    return x509.load_pem_x509_certificate(certificate).not_valid_after_utc.timestamp()


def renewal_time(pair: KeyPair, rng: Rng) -> float:
    """Returns when to rotate a certificate: at a random 70 to 90 % of its lifetime, so that nodes do not all renew at
    once.
    """
    certificate = x509.load_pem_x509_certificate(pair.certificate)
    not_before = certificate.not_valid_before_utc.timestamp()
    not_after = certificate.not_valid_after_utc.timestamp()
    return not_before + (not_after - not_before) * (0.7 + 0.2 * rng.random())


def covers_ips(pair: KeyPair, ips: Sequence[str]) -> bool:
    """Whether a serving certificate names all addresses of the node."""
    names = alternative_names(x509.load_pem_x509_certificate(pair.certificate))
    return {str(ip_address(ip)) for ip in ips} <= names


def write_kubeconfig(path: Path, bootstrap: KubeConfig, pem: Path, cert_dir: Path) -> None:
    """Writes the node's own kubeconfig. It names the certificate's file, so a renewal need not change it."""
    cluster: dict[str, object] = {"server": bootstrap.server}
    if bootstrap.ca is not None:
        ca_path = cert_dir / "ca.crt"
        write_file(ca_path, bootstrap.ca, 0o644)
        cluster["certificate-authority"] = str(ca_path)
    if bootstrap.insecure:
        cluster["insecure-skip-tls-verify"] = True
    user = {"client-certificate": str(pem), "client-key": str(pem)}
    kubeconfig = build_kubeconfig(cluster, user, "default")
    write_private(path, yaml.safe_dump(kubeconfig, sort_keys=False).encode())


def generate_self_signed(node: str, ips: Sequence[str], clock: Clock) -> KeyPair:
    """Generates a fallback serving certificate for the kubelet. As upstream, clients cannot verify it."""
    timestamp = int(clock.now())
    ca = CertificateAuthority.create(f"{node}-ca@{timestamp}", days=365, clock=clock)
    pair = ca.issue(f"{node}@{timestamp}", dns=[node], ips=list(ips), usages=CertificateUsage.SERVER, days=365)
    return KeyPair(pair.certificate + ca.certificate_pem, pair.key)
