"""What skiff's proxy does for Ingresses of class `traefik`. Pure."""

from collections.abc import Mapping

from contracts import nginx
from contracts.third_party_ingress_annotations import entry_points, restricts_access

CLASS = "traefik"
PREFIX = "traefik.ingress.kubernetes.io/"
#: An annotation of Services: `http`, `https` or `h2c`.
SERVERS_SCHEME = f"{PREFIX}service.serversscheme"
#: These can make a router match other requests than its paths say.
MATCHING_ANNOTATIONS = f"{PREFIX}router.priority", f"{PREFIX}router.pathmatcher"
_ENTRY_POINTS, _TLS = f"{PREFIX}router.entrypoints", f"{PREFIX}router.tls"


def translate_annotations(annotations: Mapping[str, str]) -> dict[str, str]:
    """Replaces the annotations of Traefik that have an equivalent among those of ingress-nginx."""
    result = dict(annotations)
    if restricts_access(_ENTRY_POINTS, result.get(_ENTRY_POINTS, "")):
        return result
    is_secure_only = entry_points(result.pop(_ENTRY_POINTS, "")) == {"websecure"}
    if result.pop(_TLS, "").strip().lower() in ("true", "t", "1") or is_secure_only:
        result[f"{nginx.PREFIX}force-ssl-redirect"] = "true"  # Traefik does not serve it without TLS
    # Often copied from examples. Traefik ignores it, whereas here every path would become `/`.
    rewrite = f"{nginx.PREFIX}rewrite-target"
    if result.get(rewrite) == "/" and not any(restricts_access(*item) for item in result.items()):
        del result[rewrite]
    return result
