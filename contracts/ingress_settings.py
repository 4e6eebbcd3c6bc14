"""The cluster-wide settings for Ingresses and Gateways, which `skiff up` publishes in ConfigMap skiff-settings.

They are no component flags, so that they do not depend on which control-plane node is the leader.
"""

import re
from collections.abc import Mapping

import msgspec

from contracts.incarnation import SUSPENDED_KEY

CONFIG_MAPS, CONFIG_MAP = "/api/v1/namespaces/kube-system/configmaps", "skiff-settings"
CONFIG_MAP_KEY = f"kube-system/{CONFIG_MAP}"
LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"
#: Holds the ACME account keys and certificates. Neither nodes nor tenants may read it.
ACME_NAMESPACE = "skiff-acme"
#: The type of the Secrets there that hold a certificate. They are named HOST-HASH.
ACME_CERTIFICATE_TYPE = "skiff.dev/acme-certificate"
#: The ConfigMap's key with the comma-separated CIDRs whose X-Forwarded-For and X-Forwarded-Proto are believed.
TRUSTED_PROXIES_KEY = "ingressTrustedProxies"
#: The comma-separated CIDRs of clients that all routes deny.
DENY_FROM_KEY = "ingressDenyFrom"
#: With the value `TO_FILE`, each node also writes its access log to a file.
ACCESS_LOG_KEY, TO_FILE = "ingressAccessLog", "file"
#: The value of the header Strict-Transport-Security.
HSTS_KEY = "ingressHSTS"
ACME_EMAIL_KEY, ACME_SERVER_KEY, ACME_CA_KEY = "acmeEmail", "acmeServer", "acmeCA"
#: With the value "false", an Ingress, Gateway or ListenerSet gets no automatic certificates.
ACME_ANNOTATION = "skiff.dev/acme"
#: It shows that cert-manager is installed.
CERT_MANAGER_CRD = "certificates.cert-manager.io"


class AcmeSettings(msgspec.Struct, frozen=True, omit_defaults=True):
    email: str
    #: The URL of the ACME directory, and the PEM CA bundle that verifies it; "" for the host's trust store.
    server: str
    ca: str
    #: A restored copy serves its certificates, but its orders would count against the original's rate limits.
    is_suspended: bool = False


def is_valid_hsts(value: str) -> bool:
    """Returns whether a value is a Strict-Transport-Security header (RFC 6797) in its usual spelling."""
    return bool(re.fullmatch(r"max-age=[0-9]{1,10}(; ?includeSubDomains)?(; ?preload)?", value))


def secret_prefix(host: str) -> str:
    """Returns the name of the Secret with the certificate for a host or wildcard, without its hash."""
    return host.replace("*", "any--name")[:200].rstrip(".-")


def acme_settings(data: Mapping[str, str]) -> AcmeSettings | None:
    """Returns the ACME settings in the ConfigMap's data, or None if automatic HTTPS is off."""
    if not data.get(ACME_EMAIL_KEY):
        return None
    server = data.get(ACME_SERVER_KEY) or LETS_ENCRYPT
    return AcmeSettings(data[ACME_EMAIL_KEY], server, data.get(ACME_CA_KEY, ""), SUSPENDED_KEY in data)


def names_issuer(annotations: Mapping[str, str]) -> bool:
    """Returns whether an object asks cert-manager for its certificates."""
    return "cert-manager.io/issuer" in annotations or "cert-manager.io/cluster-issuer" in annotations


def is_opted_out(annotations: Mapping[str, str], has_cert_manager: bool) -> bool:
    """Returns whether an object declines automatic certificates, or gets its certificates from cert-manager."""
    if has_cert_manager and names_issuer(annotations):
        return True
    return annotations.get(ACME_ANNOTATION, "true").lower() != "true"
