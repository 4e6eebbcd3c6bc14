"""The part of automatic HTTPS that the Ingress and Gateway controllers share.

They list the hosts that need a certificate in their published routes, after checking host ownership. The controller in
`automatic_https` stores challenges and certificates in its own namespace, from where they are copied into the routes.
"""

import hashlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from contracts import ingress_settings
from contracts.ingress_settings import ACME_NAMESPACE, AcmeSettings
from contracts.routes import AcmeHost, SiteCertificate
from controller_manager.views import ConfigMap, Secret
from kubeclient.informer import InformerFactory

#: On a certificate's Secret: the key authorization of its pending HTTP-01 challenge.
CHALLENGE_ANNOTATION = "skiff.dev/acme-challenge"
#: The scope of all Ingresses, and of the Gateways at their addresses. Any other Gateway is a scope, named by its key.
#: Host ownership does not hold between scopes, so they share neither certificates nor accounts: a CA does not validate
#: a host again for the same account.
SHARED_SCOPE = ""
#: Per Ingress or Gateway, so that the certificates fit into its published routes.
MAX_HOSTS = 100
TOO_MANY_HOSTS = "TooManyHosts", f"only {MAX_HOSTS} hosts get automatic certificates; divide it into several objects"


def secret_name(scope: str, host: str) -> str:
    """Returns the name of the Secret in `ACME_NAMESPACE` with the certificate for a host."""
    digest = hashlib.sha256(f"{scope} {host}".encode()).hexdigest()[:20]
    return f"{host[:200].rstrip('.-')}-{digest}"


class AcmeSettingsWatch:
    """Follows the cluster's ACME settings. Other controllers already watch the same ConfigMap."""

    def __init__(self, informers: InformerFactory) -> None:
        self._informer = informers.informer_for(ingress_settings.CONFIG_MAPS, ConfigMap, ingress_settings.CONFIG_MAP)

    def get(self) -> AcmeSettings | None:
        """Returns the settings, or None if automatic HTTPS is off."""
        return _settings_in(self._informer.get(ingress_settings.CONFIG_MAP_KEY))

    def on_change(self, callback: Callable[[], None]) -> None:
        def handle(old: ConfigMap | None, new: ConfigMap | None) -> None:
            if _settings_in(old) != _settings_in(new):
                callback()

        self._informer.add_handler(handle)


def _settings_in(config_map: ConfigMap | None) -> AcmeSettings | None:
    return ingress_settings.acme_settings(config_map.data) if config_map is not None else None


@dataclass(frozen=True, slots=True)
class AutomaticCertificates:
    """Looks up the pending challenges and issued certificates of one scope."""

    secret: Callable[[str], Secret | None]
    #: Returns the PEM chain and key from a Secret's data. Raises ValueError if they are invalid.
    chain_and_key: Callable[[Mapping[str, str]], str]
    scope: str = SHARED_SCOPE

    def secret_key(self, host: str) -> str:
        return f"{ACME_NAMESPACE}/{secret_name(self.scope, host)}"

    def eligible_hosts(self, hosts: Iterable[str]) -> list[str]:
        """Drops wildcards, which HTTP-01 cannot validate. Hosts that were requested before come first."""
        exact = {host for host in hosts if host[:1] not in ("", "*")}
        return sorted(exact, key=lambda host: (self.secret(self.secret_key(host)) is None, host))

    def requests(self, hosts: Iterable[str]) -> tuple[AcmeHost, ...]:
        """Returns the entries for `RoutesDocument.acme_hosts`."""
        requests = []
        for host in sorted(hosts):
            secret = self.secret(self.secret_key(host))
            annotations = secret.metadata.annotations if secret is not None else {}
            requests.append(AcmeHost(host, annotations.get(CHALLENGE_ANNOTATION, "")))
        return tuple(requests)

    def certificates(self, hosts: Iterable[str]) -> dict[str, SiteCertificate]:
        """Returns the certificates that have been issued for any of `hosts`, by the key of their Secret."""
        issued = {}
        for host in sorted(hosts):
            secret = self.secret(self.secret_key(host))
            if secret is None:
                continue
            try:
                pem = self.chain_and_key(secret.data)
            except ValueError:  # the first order has not succeeded yet
                continue
            issued[secret.metadata.key] = SiteCertificate(pem, (host,), is_automatic=True)
        return issued
