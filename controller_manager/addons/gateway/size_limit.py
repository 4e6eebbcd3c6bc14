"""Chooses the namespaces that a Gateway rejects so that its routes document fits into a Secret. Pure.

A namespace is rejected as a whole: without one of its routes, a broader one would serve those requests.
"""

import msgspec
from msgspec.structs import replace

from contracts.routes import HTTP_PORT, MAX_BYTES, encoded_size
from controller_manager.addons.gateway.route_attachment import GatewayState, build_routes_document


def namespaces_to_reject(state: GatewayState) -> set[str]:
    """Returns the largest namespaces that are not rejected yet; none if the document fits.

    Their sizes are estimates, so resolve the Gateway without them and call this again.
    """
    # Host ports are not assigned yet, but all have the same number of digits.
    ports = dict.fromkeys((80, *(listener.spec.port for listener in state.listeners)), HTTP_PORT)
    excess = encoded_size(replace(build_routes_document(state, ports), has_own_address=True)) - MAX_BYTES
    if excess <= 0:
        return set()
    sizes = state.rule_bytes.copy()
    for claim in state.claims:
        if claim.namespace not in state.oversized:
            sizes[claim.namespace] += len(msgspec.json.encode(claim))
    for listener in state.usable_listeners:
        if (namespace := listener.owner.metadata.namespace) != state.gateway.metadata.namespace:
            sizes[namespace] += len(
                msgspec.json.encode((listener.spec.hostname, listener.certificates, listener.client_auth))
            )
    largest = max(sizes.values(), default=0)
    rejected = set()
    for namespace, size in sizes.most_common():
        if excess <= 0 or size < largest / 2:  # an error in a large estimate must not hit a small namespace
            break
        rejected.add(namespace)
        excess -= size
    return rejected - state.oversized
