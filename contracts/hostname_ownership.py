"""Which namespace owns a host name. Pure.

A host belongs to the namespace that used it first, for as long as one of its objects names it. Each published routes
document carries the claims of its Ingress or Gateway. Ownership is therefore written together with the routes, outlives
edits and restarts, and is visible to both controllers and to the proxies.

Hosts are written as patterns: a name, `?.DOMAIN` for one label below DOMAIN (an Ingress's wildcard), `*.DOMAIN` for any
number of labels (a Gateway's), and "" for rules without a host, which nobody owns.
"""

from collections.abc import Iterable, Iterator, Mapping

from msgspec import Struct

#: Annotation on an object of the owner: the namespaces that may use its hosts, too.
SHARE_HOSTS = "skiff.dev/share-hosts"
EVERY_NAMESPACE = "*"
#: The most namespaces in one annotation. The list is repeated for each host of the object.
MAX_NAMESPACES = 100
_MAX_NAMESPACE_LENGTH = 63
#: `HostClaim.order` of what was served before skiff recorded owners. All such namespaces own the host together.
ADOPTED = 0


class HostClaim(Struct, frozen=True, omit_defaults=True):
    """Records that a namespace uses an Ingress or Gateway hostname, possibly a wildcard.

    The namespace whose claim has the lowest `order` owns the hostname.
    """

    host: str
    namespace: str
    order: int = ADOPTED
    #: From the annotation `SHARE_HOSTS`.
    shared_with: tuple[str, ...] = ()
    #: The namespaces of the Gateway and ListenerSet that the object attaches to, and thereby trusts with the host.
    parents: tuple[str, ...] = ()


def host_pattern(host: str, one_label: bool) -> str:
    """Returns the pattern under which ownership of an Ingress or Gateway hostname is tracked.

    With `one_label`, as for Ingresses, a leading `*` matches only one DNS label and is written as `?`.
    """
    return f"?{host[1:]}" if one_label and host.startswith("*") else host


def overlapping_patterns(host: str) -> Iterator[str]:
    """Yields the pattern `host` itself, then the wildcards for its domain and the domains above that."""
    yield host
    labels = host.split(".")
    for start in range(1, len(labels)):
        domain = ".".join(labels[start:])
        for wildcard in (f"?.{domain}", f"*.{domain}") if start == 1 else (f"*.{domain}",):
            if wildcard != host:
                yield wildcard


def listed_namespaces(annotations: Mapping[str, str], key: str) -> tuple[str, ...]:
    """Returns the comma-separated namespaces in an annotation; `*` stands for all."""
    names = annotations.get(key, "").replace(",", " ").split()[:MAX_NAMESPACES]
    return tuple(sorted({name for name in names if len(name) <= _MAX_NAMESPACE_LENGTH}))


def trusted_namespaces(claims: Iterable[HostClaim]) -> dict[str, set[str]]:
    """Maps each claimed Ingress or Gateway hostname to the namespaces whose wildcard or hostless rules may also serve
    its requests.
    """
    by_host: dict[str, list[HostClaim]] = {}
    adopted: dict[str, set[str]] = {}
    for claim in claims:
        if claim.host:
            by_host.setdefault(claim.host, []).append(claim)
        if claim.order == ADOPTED:
            adopted.setdefault(claim.host, set()).add(claim.namespace)
    trusted = {}
    for host, host_claims in by_host.items():
        owner_order = min(claim.order for claim in host_claims)
        trusted[host] = {name for claim in host_claims for name in (claim.namespace, *claim.parents)}
        trusted[host].update(name for claim in host_claims if claim.order == owner_order for name in claim.shared_with)
        if owner_order == ADOPTED:
            trusted[host].update(name for other in (*overlapping_patterns(host), "") for name in adopted.get(other, ()))
    return trusted
