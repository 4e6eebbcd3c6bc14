"""The webhooks of all configurations, and which ones may concern a kind of request.

Configurations are compiled when they change. A request costs one dictionary lookup: whether rules match depends only on
the resource, the operation and the scope, and is cached for each combination.
"""

from collections.abc import Iterable
from functools import cached_property
from typing import TYPE_CHECKING

from msgspec import Struct

from apimachinery import Obj
from apimachinery.resources import ResourceInfo
from apimachinery.selectors import EVERYTHING, Selector, from_label_selector
from apiserver.catalog import Catalog
from apiserver.interfaces import AdmissionRequest, InternalObjectClient, Operation
from kinds.rbac.rules import contains_or_wildcard
from kinds.resources import require

if TYPE_CHECKING:
    from kinds.admissionregistration.expressions.conditions import MatchConditions

REGISTRATION = "admissionregistration.k8s.io"
_POLICIES = ("ValidatingAdmissionPolicy", "MutatingAdmissionPolicy")
#: Policies and webhooks from the API never apply to policies, nor do those webhooks to webhook configurations: a broken
#: one could block its own deletion. Static manifests apply to everything.
POLICY_KINDS = frozenset((*_POLICIES, *(f"{kind}Binding" for kind in _POLICIES)))
EXEMPT_KINDS = POLICY_KINDS | {"ValidatingWebhookConfiguration", "MutatingWebhookConfiguration"}
DEFAULT_TIMEOUT_SECONDS = 10


class Webhook:
    """One webhook of a defaulted and validated webhook configuration."""

    def __init__(self, configuration: str, index: int, hook: Obj) -> None:
        self.name: str = hook["name"]
        self.configuration = configuration
        #: Unique among all webhooks.
        self.key = configuration, self.name, index
        self.rules: tuple[Obj, ...] = tuple(hook.get("rules") or ())
        self.namespace_selector = parse_admission_selector(hook.get("namespaceSelector"))
        self.object_selector = parse_admission_selector(hook.get("objectSelector"))
        self.client_config: Obj = hook["clientConfig"]
        self.conditions: tuple[Obj, ...] = tuple(hook.get("matchConditions") or ())
        self.ignore_failures = hook.get("failurePolicy") == "Ignore"
        self.match_equivalent = hook.get("matchPolicy") != "Exact"
        self.reinvoke = hook.get("reinvocationPolicy") == "IfNeeded"
        self.side_effects: str = hook.get("sideEffects") or "Unknown"
        self.versions: tuple[str, ...] = tuple(hook.get("admissionReviewVersions") or ())
        self.timeout = float(hook.get("timeoutSeconds") or DEFAULT_TIMEOUT_SECONDS)

    @cached_property
    def compiled_conditions(self) -> "MatchConditions":
        """The webhook's CEL matchConditions, compiled on first use and cached until its configuration changes."""
        from kinds.admissionregistration.expressions.conditions import MatchConditions

        return MatchConditions(self.conditions)


class WebhookInvocation(Struct, frozen=True):
    """An admission webhook that matches a request, and the API version of the resource that it must be sent."""

    hook: Webhook
    info: ResourceInfo


class RuleAttributes(Struct, frozen=True):
    """The attributes of a request that admission rules match: resource, subresource, operation and scope."""

    info: ResourceInfo
    subresource: str
    operation: Operation
    namespaced: bool


def rule_attributes(request: AdmissionRequest) -> RuleAttributes:
    namespaced = bool(request.namespace) and request.info.group_resource != "namespaces"
    return RuleAttributes(request.requested or request.info, request.subresource, request.operation, namespaced)


def admission_config_sort_key(obj: Obj) -> tuple[bool, str]:
    """Returns the key that orders webhook configurations and admission policies.

    Those from static manifests, which have no UID, come before those from the API; each group is sorted by name.
    """
    return "uid" in obj["metadata"], obj["metadata"]["name"]


class WebhookIndex:
    """All mutating or all validating webhooks, ordered by their configuration's `admission_config_sort_key` and their
    index in it.

    `listeners`, keyed by resource plural, receive configurations from static manifests.
    """

    def __init__(self, objects: InternalObjectClient, plural: str, catalog: Catalog) -> None:
        self._catalog = catalog
        self._configurations: dict[tuple[bool, str], tuple[Webhook, ...]] = {}
        self._candidate_cache: dict[tuple[object, ...], tuple[WebhookInvocation, ...]] = {}
        self._generation = -1
        self.listeners = {plural: self._on_change}
        objects.on_change(require(f"{REGISTRATION}/v1", plural), self._on_change)

    def _on_change(self, old: Obj | None, new: Obj | None) -> None:
        key = admission_config_sort_key(new or old or {})
        self._candidate_cache.clear()
        if new is None:
            self._configurations.pop(key, None)
        else:
            name = new["metadata"]["name"]
            hooks = new.get("webhooks") or ()
            self._configurations[key] = tuple(Webhook(name, index, hook) for index, hook in enumerate(hooks))

    def candidates(self, attributes: RuleAttributes) -> tuple[WebhookInvocation, ...]:
        """The webhooks whose rules match, in calling order."""
        if not self._configurations:
            return ()
        if self._generation != self._catalog.generation:
            self._candidate_cache.clear()
            self._generation = self._catalog.generation
        info = attributes.info
        key = (
            info.group,
            info.version,
            info.plural,
            attributes.subresource,
            attributes.operation,
            attributes.namespaced,
        )
        invocations = self._candidate_cache.get(key)
        if invocations is None:
            invocations = self._candidate_cache[key] = tuple(self._match(attributes))
        return invocations

    def _match(self, attributes: RuleAttributes) -> Iterable[WebhookInvocation]:
        equivalent_resources = find_equivalent_resources(attributes, self._catalog)
        for key in sorted(self._configurations):
            if key[0] and attributes.info.group == REGISTRATION and attributes.info.kind in EXEMPT_KINDS:
                return
            for hook in self._configurations[key]:
                if any(admission_rule_matches(rule, attributes, attributes.info) for rule in hook.rules):
                    yield WebhookInvocation(hook, attributes.info)
                elif hook.match_equivalent:
                    matched = [
                        resource
                        for rule in hook.rules
                        for resource in equivalent_resources
                        if admission_rule_matches(rule, attributes, resource)
                    ]
                    if matched:
                        yield WebhookInvocation(hook, matched[0])


def find_equivalent_resources(attributes: RuleAttributes, served: Iterable[ResourceInfo]) -> list[ResourceInfo]:
    """Returns the resource's other groups and versions for matchPolicy Equivalent, including a CRD's
    unserved versions.
    """
    info = attributes.info
    return [
        resource
        for resource in (served if info.custom is None else info.custom.resources)
        if (resource.etcd_prefix == info.etcd_prefix or resource.group_resource == info.group_resource)
        and resource.is_stored
        and (resource.group, resource.version) != (info.group, info.version)
        and (not attributes.subresource or resource.subresource(attributes.subresource) is not None)
    ]


def parse_admission_selector(selector: Obj | None) -> Selector:
    """Parses a namespaceSelector or objectSelector. A missing one matches everything, like the empty default."""
    return from_label_selector(selector) if selector else EVERYTHING


def admission_rule_matches(rule: Obj, attributes: RuleAttributes, info: ResourceInfo) -> bool:
    """Returns whether an admission rule matches a request, taking `info` as the request's group, version and
    resource.
    """
    scope = rule.get("scope") or "*"
    if scope != "*" and (scope == "Namespaced") is not attributes.namespaced:
        return False
    patterns = {
        f"{plural}/{subresource}" for plural in ("*", info.plural) for subresource in ("*", attributes.subresource)
    }
    return (
        contains_or_wildcard(rule.get("operations"), attributes.operation.value)
        and contains_or_wildcard(rule.get("apiGroups"), info.group)
        and contains_or_wildcard(rule.get("apiVersions"), info.version)
        and any(
            (resource if "/" in resource else f"{resource}/") in patterns for resource in rule.get("resources") or ()
        )
    )
