"""Creates the cluster's keys, certificates and kubeconfigs, as `kubeadm init phase certs` does.

Authorities and the token key are created once. A certificate is issued again if it is missing, expires soon, or lacks a
name that is needed now; services notice new files by themselves.
"""

import base64
from dataclasses import dataclass
from pathlib import Path

import yaml
from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from apimachinery import timestamps
from component_base.clock import Clock
from component_base.pki import (
    LEAF_DAYS,
    CertificateAuthority,
    KeyPair,
    Usage,
    alternative_names,
    common_name,
    days_left,
    organizations,
    signing_key_pair,
    write_file,
    write_private,
)
from kubeclient.kubeconfig import document
from skiff.cluster.addons.manifests import KUBELET_CLIENT, NODE_AGENT_PREFIX, NODE_AGENTS
from skiff.cluster.config.settings import ClusterSettings, Layout, SettingsError
from skiff.cluster.pki import encryption

#: The first day of 2026, before which there was no cluster. Boards without a battery start in 1970 until NTP answers.
FIRST_DAY = 1_767_225_600.0
#: `up` renews certificates with less than this left of their year.
RENEW_DAYS = 60.0


@dataclass(frozen=True, slots=True)
class PlannedCertificate:
    """One signed certificate: its path below `pki`, or the kubeconfig that contains it; and its contents."""

    path: str
    authority: str
    common_name: str
    organizations: tuple[str, ...] = ()
    dns: tuple[str, ...] = ()
    ips: tuple[str, ...] = ()
    usages: Usage = Usage.CLIENT


#: Kubelets' serving certificates have an authority of their own: nodes report their own addresses, so only clients of
#: kubelets may trust it.
KUBELET_CA = "kubelet-ca"
AUTHORITIES = {"ca": "kubernetes", KUBELET_CA: "kubelet-ca", "front-proxy-ca": "front-proxy-ca", "etcd/ca": "etcd-ca"}
#: Kubeconfigs of a node's services other than the kubelet.
AGENT_FILES = ("kube-proxy.conf", "cluster-dns.conf")


def server_names(settings: ClusterSettings) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """The DNS names and addresses that clients use for the apiserver."""
    domain = settings.cluster_domain
    service = ("kubernetes", "kubernetes.default", "kubernetes.default.svc", f"kubernetes.default.svc.{domain}")
    extra_ips = [name for name in settings.extra_names if _is_address(name)]
    extra_dns = [name for name in settings.extra_names if not _is_address(name)]
    dns = ("localhost", settings.node_name, *service, *extra_dns)
    return dns, ("127.0.0.1", *settings.node_ips, settings.kubernetes_ip, *extra_ips)


def _is_address(name: str) -> bool:
    return all(c in "0123456789abcdefABCDEF.:" for c in name) and (name.count(".") == 3 or ":" in name)


def wanted(settings: ClusterSettings) -> list[PlannedCertificate]:
    dns, ips = server_names(settings)
    node = f"system:node:{settings.node_name}", ("system:nodes",)
    both = Usage.SERVER | Usage.CLIENT
    local_dns, local_ips = ("localhost", settings.node_name), ("127.0.0.1", *settings.node_ips)
    return [
        PlannedCertificate("apiserver", "ca", "kube-apiserver", (), dns, ips, Usage.SERVER),
        PlannedCertificate("apiserver-kubelet-client", "ca", KUBELET_CLIENT),
        PlannedCertificate("apiserver-etcd-client", "etcd/ca", "kube-apiserver-etcd-client"),
        PlannedCertificate("front-proxy-client", "front-proxy-ca", "front-proxy-client"),
        PlannedCertificate("kubelet-server", KUBELET_CA, *node, (settings.node_name,), settings.node_ips, Usage.SERVER),
        PlannedCertificate("etcd/server", "etcd/ca", settings.node_name, (), local_dns, local_ips, both),
        PlannedCertificate("etcd/peer", "etcd/ca", settings.node_name, (), local_dns, local_ips, both),
    ]


def wanted_kubeconfigs(settings: ClusterSettings) -> list[PlannedCertificate]:
    return [
        PlannedCertificate("admin.conf", "ca", "kubernetes-admin", ("system:masters",)),
        PlannedCertificate("controller-manager.conf", "ca", "system:kube-controller-manager"),
        PlannedCertificate("scheduler.conf", "ca", "system:kube-scheduler"),
        PlannedCertificate("kubelet.conf", "ca", f"system:node:{settings.node_name}", ("system:nodes",)),
        *agent_kubeconfigs(settings.node_name),
    ]


def agent_kubeconfigs(node_name: str) -> list[PlannedCertificate]:
    return [PlannedCertificate(file, "ca", NODE_AGENT_PREFIX + node_name, (NODE_AGENTS,)) for file in AGENT_FILES]


def ensure(settings: ClusterSettings, layout: Layout, clock: Clock, renew: bool = False) -> list[str]:
    """Creates missing and outdated files; returns the names of those written. `renew` issues all certificates again.

    Raises SettingsError, also if the clock has not been set: what is made now would have ended long ago.
    """
    if clock.now() < FIRST_DAY:
        today = timestamps.format(clock.now())[:10]
        raise SettingsError(f"the clock says {today}: set it first, for example with `timedatectl set-ntp true`")
    written: list[str] = []
    authorities = {name: ensure_authority(layout.pki, name, AUTHORITIES[name], clock, written) for name in AUTHORITIES}
    if not (layout.pki / "sa.key").exists():  # a new one would end all tokens
        private, public = signing_key_pair()
        write_file(layout.pki / "sa.pub", public, 0o644)
        write_private(layout.pki / "sa.key", private)
        written.append("sa")
    if encryption.ensure(layout.pki):
        written.append(encryption.FILE)
    for item in wanted(settings):
        if ensure_pair(layout.pki, item, authorities[item.authority], clock, renew=renew):
            written.append(item.path)
    for entry in wanted_kubeconfigs(settings):
        path = layout.kubeconfigs / entry.path
        if renew or not is_good_kubeconfig(path, entry, settings.server, authorities["ca"].certificate_pem, clock):
            pair = authorities["ca"].issue(entry.common_name, entry.organizations)
            write_private(path, kubeconfig(settings.server, authorities["ca"].certificate_pem, pair))
            written.append(entry.path)
    return written


def ensure_authority(folder: Path, name: str, title: str, clock: Clock, written: list[str]) -> CertificateAuthority:
    """Adds `name` to `written` if the authority is new. Raises SettingsError that names a damaged or missing file."""
    certificate, key = folder / f"{name}.crt", folder / f"{name}.key"
    if not certificate.exists():  # never for a missing key: nobody would trust what a new authority signs
        CertificateAuthority.create(title, clock=clock).pair().write(certificate, key)
        written.append(name)
    try:
        return CertificateAuthority.load(certificate, key, clock)
    except (ValueError, FileNotFoundError) as error:
        raise SettingsError(f"{error}; put back a copy, for example from a backup") from error


def ensure_pair(
    folder: Path,
    item: PlannedCertificate,
    authority: CertificateAuthority,
    clock: Clock,
    days: int = LEAF_DAYS,
    renew: bool = False,
) -> bool:
    """Issues the certificate below `folder` if it is missing or outdated, or with `renew`. Returns whether it did."""
    certificate, key = folder / f"{item.path}.crt", folder / f"{item.path}.key"
    if not renew and _is_good(certificate, key, item, authority, clock):
        return False
    pair = authority.issue(item.common_name, item.organizations, item.dns, item.ips, item.usages, days)
    pair.write(certificate, key)
    return True


def _is_good(
    certificate: Path, key: Path, item: PlannedCertificate, authority: CertificateAuthority, clock: Clock
) -> bool:
    try:
        pem, private = certificate.read_bytes(), load_pem_private_key(key.read_bytes(), None)
    except (FileNotFoundError, ValueError):
        return False
    if not is_issued_by(pem, authority.certificate_pem) or not _is_timely(pem, clock):
        return False
    found = x509.load_pem_x509_certificate(pem)  # an interrupted renewal may have written only the key
    return found.public_key() == private.public_key() and alternative_names(found) >= {*item.dns, *item.ips}


def _is_timely(pem: bytes, clock: Clock) -> bool:
    """Valid now, which it is not if the clock was ahead when it was issued; and for a while longer."""
    begin = x509.load_pem_x509_certificate(pem).not_valid_before_utc.timestamp()
    return begin <= clock.now() and days_left(pem, clock.now()) > RENEW_DAYS


def is_issued_by(pem: bytes, authority: bytes) -> bool:
    """Also False if `pem` is not a certificate."""
    try:
        found = x509.load_pem_x509_certificate(pem)
        found.verify_directly_issued_by(x509.load_pem_x509_certificate(authority))
    except (ValueError, TypeError, x509.InvalidVersion, InvalidSignature):
        return False
    return True


def is_good_kubeconfig(path: Path, wanted: PlannedCertificate, server: str, authority: bytes, clock: Clock) -> bool:
    """Whether the file exists, is for this user and cluster, and does not expire soon."""
    try:
        content = yaml.safe_load(path.read_text())
        cluster = content["clusters"][0]["cluster"]
        pem = base64.b64decode(content["users"][0]["user"]["client-certificate-data"])
        ca = base64.b64decode(cluster["certificate-authority-data"])
        is_timely = _is_timely(pem, clock)
        subject = x509.load_pem_x509_certificate(pem).subject
    except (OSError, ValueError, KeyError, IndexError, TypeError, yaml.YAMLError):
        return False
    is_theirs = (common_name(subject), organizations(subject)) == (wanted.common_name, wanted.organizations)
    return is_theirs and ca == authority and cluster["server"] == server and is_timely


def kubeconfig(server: str, ca: bytes, pair: KeyPair | None = None, token: str = "", name: str = "skiff") -> bytes:
    """One cluster and one user, with all data inline, so that the file can be copied elsewhere."""

    def text(data: bytes) -> str:
        return base64.b64encode(data).decode()

    user: dict[str, str] = {"token": token} if token else {}
    if pair is not None:
        user = {"client-certificate-data": text(pair.certificate), "client-key-data": text(pair.key)}
    cluster = {"server": server, "certificate-authority-data": text(ca)}
    return yaml.safe_dump(document(cluster, user, name), sort_keys=False).encode()


@dataclass(frozen=True, slots=True)
class Expiry:
    name: str
    subject: str
    days: float
    begin: float


def expiries(layout: Layout, clock: Clock) -> list[Expiry]:
    """All certificates of the cluster on this host, the earliest expiry first. Raises SettingsError."""
    found: list[Expiry] = []
    for path in (*sorted(layout.pki.rglob("*.crt")), *sorted(layout.kubeconfigs.glob("*.conf"))):
        name, pem = str(path).removeprefix(f"{layout.pki}/").removesuffix(".crt"), path.read_bytes()
        try:
            if path.suffix == ".conf":
                user = yaml.safe_load(pem)["users"][0]["user"]
                if "client-certificate-data" not in user:
                    continue
                name, pem = path.name, base64.b64decode(user["client-certificate-data"])
            one = x509.load_pem_x509_certificate(pem)
        except (ValueError, LookupError, TypeError, yaml.YAMLError) as error:
            raise SettingsError(f"{path} is damaged") from error
        begin = one.not_valid_before_utc.timestamp()
        found.append(Expiry(name, one.subject.rfc4514_string(), days_left(pem, clock.now()), begin))
    return sorted(found, key=lambda e: e.days)
