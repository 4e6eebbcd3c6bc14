"""Reads back the routes that the Ingress and Gateway controllers have published."""

from collections.abc import Iterable

from msgspec.structs import replace

from contracts.routes import GATEWAY_SOURCE, INGRESS_SOURCE, SECRET_TYPE, RoutesDocument, decode_routes_secret
from controller_manager.views import Secret

#: Annotation of a Gateway's Secret: whether it uses ports 80 or 443 of the Ingresses' Service.
SHARES_PORTS_ANNOTATION = "skiff.dev/shares-ports"


class PublishedRouteCache:
    """Reads the routing configurations published in Secrets for the node proxies, decoding each Secret version only
    once.
    """

    def __init__(self) -> None:
        self._cache: dict[tuple[str, str], RoutesDocument] = {}

    def read(self, secrets: Iterable[Secret]) -> tuple[dict[str, RoutesDocument], dict[str, RoutesDocument]]:
        """Returns the published routing configurations of Ingresses and of Gateways, as two maps by `namespace/name`.

        `secrets` are the Secrets of the namespace in which the controllers publish them.
        """
        cached = self._cache
        self._cache = {}
        by_annotation: dict[str, dict[str, RoutesDocument]] = {INGRESS_SOURCE: {}, GATEWAY_SOURCE: {}}
        for secret in secrets:
            for annotation, documents in by_annotation.items():
                if secret.type == SECRET_TYPE and (source := secret.metadata.annotations.get(annotation)):
                    version = secret.metadata.name, secret.metadata.resourceVersion
                    documents[source] = self._cache[version] = cached.get(version) or _decode(secret)
        return by_annotation[INGRESS_SOURCE], by_annotation[GATEWAY_SOURCE]


def _decode(secret: Secret) -> RoutesDocument:
    try:
        document = decode_routes_secret(secret.data)
    except ValueError:  # the proxies do not serve it either
        return RoutesDocument()
    if document.claims is None and secret.metadata.annotations.get(SHARES_PORTS_ANNOTATION) == "false":
        return replace(document, has_own_address=True)
    return document
