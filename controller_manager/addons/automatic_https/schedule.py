"""Decides when to order a certificate. Pure; times are seconds since the epoch.

The numbers keep a cluster below the limits of Let's Encrypt: 5 failed validations per host and hour, and 300 orders per
account in 3 hours.
"""

import base64
import hashlib
from collections.abc import Iterable
from urllib.parse import urlsplit

import msgspec
from cryptography import x509

from component_base.backoff import exponential_delay
from contracts.ingress_settings import AcmeSettings
from controller_manager.views import Secret

#: Annotations of a certificate's Secret: its `OrderStatus` in JSON, and the directory that issued it.
STATUS_ANNOTATION, SERVER_ANNOTATION = "skiff.dev/acme-status", "skiff.dev/acme-server"
HOUR = 3600.0
FIRST_BACKOFF, BACKOFF_FACTOR, MAX_BACKOFF = 60.0, 4, 12 * HOUR
#: Renewals are retried more often, since certificates of private CAs may last only a day.
MAX_RENEWAL_BACKOFF = HOUR
MAX_RETRY_AFTER = 7 * 24 * HOUR
BUDGET_SECONDS, CLUSTER_BUDGET, NAMESPACE_BUDGET = 3 * HOUR, 200, 50
_PRIVATE_DOMAINS = (".local", ".localhost", ".localdomain", ".lan", ".home", ".internal", ".arpa")
_RESERVED_DOMAINS = (".test", ".invalid", ".example", ".example.com", ".example.net", ".example.org")


class OrderStatus(msgspec.Struct, frozen=True, omit_defaults=True):
    """The persistent back-off for one host."""

    #: The namespace whose budget the orders count against, and when the recent ones began.
    namespace: str = ""
    attempts: tuple[float, ...] = ()
    failures: int = 0
    retry_at: float = 0.0
    error: str = ""
    #: A change of the settings ends the back-off, since it may be the fix.
    settings_hash: str = ""


class Validity(msgspec.Struct, frozen=True):
    """The validity period of a certificate; both times are 0 if there is none."""

    not_before: float = 0.0
    not_after: float = 0.0

    @property
    def renew_at(self) -> float:
        return self.not_after - (self.not_after - self.not_before) / 3


def read_validity(data: dict[str, str]) -> Validity:
    """Returns the validity of the certificate in a Secret's data."""
    try:
        certificate = x509.load_pem_x509_certificate(base64.b64decode(data.get("tls.crt", "")))
    except ValueError:
        return Validity()
    return Validity(certificate.not_valid_before_utc.timestamp(), certificate.not_valid_after_utc.timestamp())


def read_status(secret: Secret, settings: AcmeSettings, zone_version: str = "") -> OrderStatus:
    """Returns the stored status, without its back-off if that was caused under other settings."""
    digest = hashlib.sha256(msgspec.json.encode(settings) + zone_version.encode()).hexdigest()[:16]
    try:
        status = msgspec.json.decode(secret.metadata.annotations.get(STATUS_ANNOTATION, "{}"), type=OrderStatus)
    except msgspec.MsgspecError:
        status = OrderStatus()
    if status.settings_hash == digest:
        return status
    return OrderStatus(status.namespace, status.attempts, settings_hash=digest)


def begin_attempt(status: OrderStatus, namespace: str, now: float, is_renewal: bool) -> OrderStatus:
    """Returns the status to store before an order. It assumes a failure, so that crashes back off too."""
    maximum = MAX_RENEWAL_BACKOFF if is_renewal else MAX_BACKOFF
    return msgspec.structs.replace(
        status,
        namespace=namespace,
        attempts=(*(time for time in status.attempts if time > now - BUDGET_SECONDS), now),
        failures=status.failures + 1,
        retry_at=now + exponential_delay(status.failures, FIRST_BACKOFF, maximum, BACKOFF_FACTOR),
        error="",
    )


def budget_available_at(statuses: Iterable[OrderStatus], namespace: str) -> float:
    """Returns when `namespace` may order a new certificate, so that one tenant cannot use up the account's limit."""
    attempts = sorted((time, status.namespace) for status in statuses for time in status.attempts)
    own = [attempt for attempt in attempts if attempt[1] == namespace]
    budgets = (attempts, CLUSTER_BUDGET), (own, NAMESPACE_BUDGET)
    return max((used[-limit][0] + BUDGET_SECONDS for used, limit in budgets if len(used) >= limit), default=0.0)


def is_refused_by_ca(host: str, server: str) -> bool:
    """Returns whether the CA is known never to issue for a host. Such internal names are not even sent to it."""
    is_public_ca = (urlsplit(server).hostname or "").endswith(".letsencrypt.org")
    return is_public_ca and ("." not in host or f".{host}".endswith(_PRIVATE_DOMAINS + _RESERVED_DOMAINS))
