"""Finds the objects of a backup that would give back access which has been withdrawn since. Pure.

Deleting a token or a RoleBinding, or narrowing an allow-list, is how an owner responds to an incident. So is a restore.
`skiff restore namespace` and `skiff rollback` therefore write such objects only if --include names them.

Only what the cluster and its proxies enforce counts. An application's own Secrets and settings belong to its data.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_network

from apimachinery import Obj
from apimachinery.selectors import from_label_selector
from contracts import bootstrap_tokens
from contracts.third_party_ingress_annotations import restricts_access
from diagnostics.why.objects import field
from kinds.core.service.validation import SOURCE_RANGES_ANNOTATION
from skiff.repository.saved_objects import INGRESSES, TEMPLATE_PATHS, SavedObject
from skiff.restore.namespace import object_differences

NETWORK_POLICIES = "networkpolicies.networking.k8s.io"
_GATEWAY_API = "gateway.networking.k8s.io"
_GATEWAYS = f"gateways.{_GATEWAY_API}", f"listenersets.{_GATEWAY_API}"
_ROUTES = f"httproutes.{_GATEWAY_API}", f"grpcroutes.{_GATEWAY_API}"
_TRAEFIK_ROUTES = "ingressroutes.traefik.io", "ingressroutetcps.traefik.io"
#: The resources that lead requests to pods.
ROUTING = "services", INGRESSES, *_ROUTES, *_GATEWAYS, *_TRAEFIK_ROUTES
_GRANTS = (
    "roles.rbac.authorization.k8s.io", "rolebindings.rbac.authorization.k8s.io", f"referencegrants.{_GATEWAY_API}",
)  # fmt: skip
#: A ServiceAccount's token Secret that is created again gets the very token that its deletion has revoked.
_TOKEN_TYPES = "kubernetes.io/service-account-token", bootstrap_tokens.SECRET_TYPE
#: CNI providers have their own kinds, such as ciliumnetworkpolicies.cilium.io.
_ANY_NETWORK_POLICIES = re.compile(r"\w*networkpolicies\..*")
#: The access policies of Envoy Gateway, Istio and Linkerd, whose rules skiff cannot compare.
_THIRD_PARTY_POLICIES = re.compile(
    r"securitypolicies\.gateway\.envoyproxy\.io|\w+\.security\.istio\.io|\w+\.policy\.linkerd\.io"
)
_TRAEFIK_MIDDLEWARES = "middlewares.traefik.io", "middlewaretcps.traefik.io"
#: The keys in the spec of a Traefik Middleware that can deny requests, such as basicAuth and ipAllowList.
_DENYING_MIDDLEWARE = re.compile(r"Auth$|^ip\w+List$|^chain$|^plugin$")
#: The filters of a Gateway API route that can deny requests.
_DENYING_FILTERS = "ExternalAuth", "ExtensionRef"
#: The names of annotations with the CIDRs that may connect.
_ALLOW_LIST = re.compile(r"(white|allow)-?list")
#: From the least to the most exposed.
_SERVICE_TYPES = "ExternalName", "ClusterIP", "NodePort", "LoadBalancer"
#: What reading a custom resource can raise if its CRD has no schema.
_MALFORMED = AttributeError, KeyError, TypeError


@dataclass(frozen=True, slots=True)
class Widening:
    """Why a saved object would widen access."""

    #: A clause such as "it is a credential".
    reason: str
    #: The saved object with the present restrictions in place of its own, which can be written instead.
    #: None if the restrictions cannot be separated from the rest.
    narrowed: SavedObject | None = None


def find(saved: Sequence[SavedObject], live: Sequence[SavedObject], include: Collection[str]) -> dict[str, Widening]:
    """Returns the objects among `saved` whose creation or update would widen access, by RESOURCE/NAME.

    These are credentials, grants and loosened restrictions. `live` has the present objects of the namespace, at least
    of the resources for which `is_relevant` holds. Objects that `include` names, by RESOURCE or RESOURCE/NAME, are left
    out of the result.
    """
    present = {str(obj): obj for obj in live}
    namespace = _Namespace(saved, live)
    candidates = [obj for obj in saved if obj.namespace and not obj.is_named_by(include)]
    found = {}
    for obj in candidates:
        current = present.get(str(obj))
        if current is not None and not object_differences.describe(obj, current.body):
            continue
        try:
            widening = _examine(obj, current, namespace)
        except _MALFORMED:
            widening = Widening("it is malformed, so its restrictions cannot be compared")
        if widening:
            found[str(obj)] = widening
    # What belongs to a token is revoked with it, such as the cluster's keys that a control-plane join token unlocks.
    missing = [obj for obj in candidates if str(obj) not in present]
    withheld = {field(obj.body, "metadata.uid"): obj for obj in missing if str(obj) in found}
    for obj in (obj for obj in missing if is_relevant(obj.resource)):
        for owner in field(obj.body, "metadata.ownerReferences", ()):
            if owner["uid"] in withheld:
                found.setdefault(str(obj), Widening(f"it belongs to {withheld[owner['uid']]}"))
    return found


def is_relevant(resource: str) -> bool:
    """Returns whether `find` needs the live objects of a resource to decide on objects that are missing."""
    if _ANY_NETWORK_POLICIES.fullmatch(resource):
        return True
    authenticators = INGRESSES, *_GATEWAYS, *_TRAEFIK_MIDDLEWARES
    return resource in ("secrets", "configmaps", "pods", *authenticators, *_GRANTS, *TEMPLATE_PATHS)


def unisolated_workloads(
    policy: SavedObject, created: Sequence[SavedObject], in_force: Sequence[SavedObject]
) -> list[SavedObject]:
    """Returns the workloads among `created` that `policy` isolated, and that no NetworkPolicy `in_force` would.

    A NetworkPolicy both isolates pods and allows traffic, so leaving one out can widen access, too.
    """
    exposed = []
    for workload in created:
        labels = _pod_labels(workload)
        if labels is None:
            continue
        lost = _isolated_directions([policy], labels) - _isolated_directions(in_force, labels)
        if lost:
            exposed.append(workload)
    return exposed


class _Namespace:
    """What the other objects of a namespace contribute to the decision about one."""

    def __init__(self, saved: Sequence[SavedObject], live: Sequence[SavedObject]) -> None:
        everything = [*saved, *live]
        self.policies = [obj for obj in live if _ANY_NETWORK_POLICIES.fullmatch(obj.resource)]
        self.ingresses = [obj for obj in live if obj.resource == INGRESSES]
        self.pod_labels = [labels for labels in map(_pod_labels, everything) if labels is not None]
        #: By the RESOURCE/NAME of a Secret or ConfigMap, an object that authenticates its clients with it.
        self.authenticators: dict[str, SavedObject] = {}
        for obj in everything:
            with suppress(*_MALFORMED):  # no proxy can use such an object
                self.authenticators |= dict.fromkeys(_trusted_credentials(obj), obj)


def _examine(saved: SavedObject, live: SavedObject | None, namespace: _Namespace) -> Widening | None:
    if saved.resource == "secrets" and saved.body.get("type") in _TOKEN_TYPES:
        return Widening("it is a token, which may have been revoked")
    if saved.resource in _GRANTS:
        return Widening("it grants permissions, which may have been withdrawn")
    user = namespace.authenticators.get(str(saved))
    if user is not None and (live is None or _credentials(saved) != _credentials(live)):
        return Widening(f"it has the credentials that {user} accepts, which may have been revoked")
    if _ANY_NETWORK_POLICIES.fullmatch(saved.resource):
        if live is not None:
            return Widening("it may allow more traffic than it does now")
        return _examine_missing_policy(saved, namespace)
    if saved.resource == INGRESSES and (widening := _examine_paths(saved, live, namespace)):
        return widening
    if live is None:
        return None
    if reason := _loosened_spec(saved, live):
        return Widening(reason)
    return _examine_separable_restrictions(saved, live)


def _credentials(obj: SavedObject) -> tuple[Obj, Obj]:
    return field(obj.body, "data", {}), field(obj.body, "binaryData", {})


def _trusted_credentials(obj: SavedObject) -> Iterator[str]:
    """Yields the RESOURCE/NAME of each password file and client CA bundle that an object names."""
    if obj.resource == INGRESSES:
        for key, value in _annotations(obj).items():
            if key.endswith(("auth-secret", "auth-tls-secret")):
                yield f"secrets/{value.strip().rpartition('/')[2]}"
    elif obj.resource in _TRAEFIK_MIDDLEWARES:
        for path in ("spec.basicAuth.secret", "spec.digestAuth.secret"):
            if name := field(obj.body, path):
                yield f"secrets/{name}"
    elif obj.resource in _GATEWAYS:
        frontend = field(obj.body, "spec.tls.frontend", {})
        per_port = [field(entry, "tls") for entry in field(frontend, "perPort", ())]
        for tls in (field(frontend, "default"), *per_port):
            for reference in field(tls, "validation.caCertificateRefs", ()):
                yield f"{reference['kind'].lower()}s/{reference['name']}"


def _pod_labels(obj: SavedObject) -> Mapping[str, str] | None:
    """Returns the labels of a pod or of a workload's pods; None for other objects."""
    if obj.resource == "pods":
        return field(obj.body, "metadata.labels", {})
    if obj.resource in TEMPLATE_PATHS:
        return field(obj.body, f"{TEMPLATE_PATHS[obj.resource]}.metadata.labels", {})
    return None


def _isolated_directions(objects: Sequence[SavedObject], labels: Mapping[str, str]) -> set[str]:
    """Returns in which of "Ingress" and "Egress" the policies among `objects` isolate a pod.

    A CNI provider's own policy is taken to select every pod.
    """
    directions: set[str] = set()
    for obj in objects:
        if obj.resource == NETWORK_POLICIES:
            if from_label_selector(field(obj.body, "spec.podSelector", {})).matches(labels):
                directions.update(field(obj.body, "spec.policyTypes", ()))
        elif _ANY_NETWORK_POLICIES.fullmatch(obj.resource):
            directions.update(("Ingress", "Egress"))
    return directions


def _examine_missing_policy(policy: SavedObject, namespace: _Namespace) -> Widening | None:
    """NetworkPolicies add up: the rules of another one open a pod that is isolated already."""
    allowed = {"Ingress", "Egress"}
    if policy.resource == NETWORK_POLICIES:
        allowed = {direction for direction in allowed if field(policy.body, f"spec.{direction.lower()}")}
    future_pod = field(policy.body, "spec.podSelector.matchLabels", {})
    for labels in (future_pod, *namespace.pod_labels):
        opened = allowed & _isolated_directions([policy], labels)
        if opened & _isolated_directions(namespace.policies, labels):
            return Widening("it allows traffic that the present NetworkPolicies may deny")
    return None


def _paths(ingress: SavedObject | None) -> set[tuple[str, str]]:
    """Returns the host and path of each of an Ingress's rules."""
    if ingress is None:
        return set()
    return {
        (rule.get("host", ""), entry.get("path", ""))
        for rule in field(ingress.body, "spec.rules", ())
        for entry in field(rule, "http.paths", ())
    }


def _covers(ingress: SavedObject, paths: Collection[tuple[str, str]]) -> bool:
    """Returns whether an Ingress would get the requests for one of `paths` if no other had that path."""
    return any(
        host == own_host and path.startswith(own_path) for own_host, own_path in _paths(ingress) for host, path in paths
    )


def _examine_paths(saved: SavedObject, live: SavedObject | None, namespace: _Namespace) -> Widening | None:
    """Finds a path that would move between this Ingress and another, to the one with less access control."""
    added, removed = _paths(saved) - _paths(live), _paths(live) - _paths(saved)
    for other in namespace.ingresses:
        if other.name == saved.name:
            continue
        if _covers(other, added) and _has_looser_annotations(saved, other):
            return Widening(f"it would serve paths that {other} protects now")
        if live is not None and _covers(other, removed) and _has_looser_annotations(other, live):
            return Widening(f"{other} would serve paths that it protects now")
    return None


def _loosened_spec(saved: SavedObject, live: SavedObject) -> str:
    """Returns how a saved spec is more open than the live one, or ""."""
    before, now = field(saved.body, "spec", {}), field(live.body, "spec", {})
    if before == now:
        return ""
    if _THIRD_PARTY_POLICIES.fullmatch(saved.resource):
        return "it is an access policy, which may have been tightened"
    if saved.resource in _TRAEFIK_MIDDLEWARES and any(map(_DENYING_MIDDLEWARE.search, now)):
        return "it is an access policy, which may have been tightened"
    if saved.resource == "services":
        if _SERVICE_TYPES.index(before["type"]) > max(_SERVICE_TYPES.index(now["type"]), 1):
            return f"it would be a {before['type']} Service again"
        if not set(field(before, "externalIPs", ())) <= set(field(now, "externalIPs", ())):
            return "it would get external IPs that it does not have now"
    if saved.resource in _ROUTES and _denying_filters(now) and _denying_filters(now) != _denying_filters(before):
        return "it would lose or change filters that may deny requests"
    if saved.resource in _TRAEFIK_ROUTES and _middlewares(now) and _middlewares(now) != _middlewares(before):
        return "it would lose or change middlewares that may deny requests"
    if saved.resource in _GATEWAYS:
        return _loosened_gateway(before, now)
    return ""


def _denying_filters(spec: Obj) -> list[tuple[Obj, Obj]]:
    """Returns the matches and the filter of each rule of a route that may deny requests."""
    found = []
    for rule in field(spec, "rules", ()):
        for holder in (rule, *field(rule, "backendRefs", ())):
            denying = [entry for entry in field(holder, "filters", ()) if entry["type"] in _DENYING_FILTERS]
            found += [(rule.get("matches"), entry) for entry in denying]
    return found


def _middlewares(spec: Obj) -> list[tuple[str, Obj]]:
    """Returns the match and the middlewares of each route of a Traefik IngressRoute that has some."""
    routes = field(spec, "routes", ())
    return [(field(route, "match"), field(route, "middlewares")) for route in routes if field(route, "middlewares")]


def _loosened_gateway(before: Obj, now: Obj) -> str:
    if field(now, "tls.frontend") and field(now, "tls.frontend") != field(before, "tls.frontend"):
        return "it would not validate client certificates as it does now"
    pairs = [(field(before, "allowedListeners.namespaces"), field(now, "allowedListeners.namespaces"))]
    listeners = {listener["name"]: listener for listener in field(now, "listeners", ())}
    for listener in field(before, "listeners", ()):
        current = listeners.get(listener["name"])
        pairs.append((field(listener, "allowedRoutes.namespaces"), field(current, "allowedRoutes.namespaces")))
    for saved, live in pairs:
        if saved != live and field(saved, "from") in ("All", "Selector") and field(live, "from") != "All":
            return "it would admit routes or listeners of namespaces that it may not admit now"
    return ""


def _examine_separable_restrictions(saved: SavedObject, live: SavedObject) -> Widening | None:
    """Compares access control annotations and source ranges, which can stay while the rest goes back."""
    if saved.resource not in ("services", INGRESSES, *_ROUTES):
        return None
    narrowed, kept = saved.copy(), []
    annotations = narrowed.body["metadata"]["annotations"] = _annotations(narrowed)
    if _has_looser_annotations(saved, live):
        for key in _access_annotations(saved):
            del annotations[key]
        annotations |= _access_annotations(live)
        kept.append("access control annotations")
    is_load_balancer = saved.resource == "services" and saved.body["spec"]["type"] == "LoadBalancer"
    if is_load_balancer and not all(map(_is_within, _source_ranges(saved), _source_ranges(live))):
        annotations.pop(SOURCE_RANGES_ANNOTATION, None)
        narrowed.body["spec"].pop("loadBalancerSourceRanges", None)
        if SOURCE_RANGES_ANNOTATION in _annotations(live):
            annotations[SOURCE_RANGES_ANNOTATION] = _annotations(live)[SOURCE_RANGES_ANNOTATION]
        if ranges := field(live.body, "spec.loadBalancerSourceRanges"):
            narrowed.body["spec"]["loadBalancerSourceRanges"] = ranges
        kept.append("source ranges")
    if not kept:
        return None
    return Widening(f"its saved {' and '.join(kept)} may admit more clients than the present ones", narrowed)


def _annotations(obj: SavedObject) -> dict[str, str]:
    return field(obj.body, "metadata.annotations", {})


def _access_annotations(obj: SavedObject) -> dict[str, str]:
    """Returns the annotations that restrict access, and those that configure such a restriction."""
    found = {}
    for key, value in _annotations(obj).items():
        name = key.rpartition("/")[2]
        if restricts_access(key, value) or name.startswith("auth-") or name == "satisfy":
            found[key] = value
    return found


def _has_looser_annotations(obj: SavedObject, reference: SavedObject) -> bool:
    """Returns whether the annotations of `obj` may admit a client that those of `reference` deny."""
    own, expected = _access_annotations(obj), _access_annotations(reference)
    restrictions = {key: value for key, value in expected.items() if restricts_access(key, value)}
    if not restrictions or own == expected:
        return False
    if any(key.endswith("/satisfy") and value.strip() == "any" for key, value in own.items()):
        return True  # then each additional method is another way in
    for key, value in restrictions.items():
        if own.get(key) == value:
            continue
        if not (_ALLOW_LIST.search(key) and _is_within(_split(own.get(key, "")), _split(value))):
            return True
    return False


def _split(text: str) -> list[str]:
    return text.replace(",", " ").split()


def _source_ranges(service: SavedObject) -> tuple[list[str], list[str]]:
    """Returns those of the spec and those of the annotation. kube-proxy reads only the former."""
    annotation = _annotations(service).get(SOURCE_RANGES_ANNOTATION, "")
    return field(service.body, "spec.loadBalancerSourceRanges", []), _split(annotation)


def _is_within(inner: Sequence[str], outer: Sequence[str]) -> bool:
    """Returns whether the allow-list `outer` admits every address that `inner` does. An empty one admits all."""
    if not inner or not outer:
        return not outer
    try:
        allowed = [ip_network(cidr.strip(), strict=False) for cidr in outer]
        networks = [ip_network(cidr.strip(), strict=False) for cidr in inner]
    except ValueError:
        return False
    # kube-proxy does not restrict an address family without entries.
    if {network.version for network in networks} != {network.version for network in allowed}:
        return False
    return all(any(network[0] in other and network[-1] in other for other in allowed) for network in networks)
