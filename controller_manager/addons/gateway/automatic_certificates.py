"""Gives automatic certificates to the Gateway listeners that have no Secret. No I/O."""

from controller_manager.addons.gateway.listeners import ListenerState
from controller_manager.addons.gateway.route_attachment import GatewayState
from controller_manager.addons.ingress.automatic_certificates import MAX_HOSTS, AutomaticCertificates


def add_automatic_certificates(state: GatewayState, store: AutomaticCertificates) -> None:
    """Sets `state.acme_hosts` and adds the issued certificates to its listeners. Routes must already be attached."""
    if state.rejection is not None or store.is_opted_out(state.gateway.metadata.annotations):
        return
    listeners = [
        listener
        for listener in state.listeners
        if listener.lacks_secrets
        and listener.rejection is None
        and not store.is_opted_out(listener.owner.metadata.annotations)
    ]
    by_listener = [store.eligible_hosts(_hosts(listener), state.gateway.metadata.namespace) for listener in listeners]
    eligible = {host for hosts in by_listener for host in hosts}
    requested = store.within_limit(eligible)
    state.has_too_many_acme_hosts = len(eligible) > MAX_HOSTS
    state.acme_hosts = store.requests(requested)
    for listener, own_hosts in zip(listeners, by_listener, strict=True):
        hosts = own_hosts & requested
        issued = store.certificates(hosts)
        listener.certificates = tuple(issued.values())
        listener.secrets = {key: certificate.pem for key, certificate in issued.items()}
        if hosts and listener.unresolved is not None and listener.unresolved[0] == "InvalidCertificateRef":
            waiting = "InvalidCertificateRef", "waiting for an automatic certificate; see the Gateway's events"
            listener.unresolved = None if issued else waiting


def _hosts(listener: ListenerState) -> set[str]:
    """Returns the hosts of a listener and its routes. Both have passed the check of host ownership."""
    return {listener.spec.hostname.lower(), *listener.rules_by_host}
