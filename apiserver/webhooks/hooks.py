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
from apiserver.ports import AdmissionRequest, Objects, Operation
from kinds.rbac.rules import is_listed
from kinds.resources import require

if TYPE_CHECKING:
    from kinds.admissionregistration.expressions.conditions import MatchConditions

REGISTRATION = "admissionregistration.k8s.io"
_POLICIES = ("ValidatingAdmissionPolicy", "MutatingAdmissionPolicy")
#: The API's policies and webhooks never judge policies, nor its webhooks what configures them: a broken one could block
#: its deletion. Those of files judge all.
POLICY_KINDS = frozenset((*_POLICIES, *(f"{kind}Binding" for kind in _POLICIES)))
EXEMPT_KINDS = POLICY_KINDS | {"ValidatingWebhookConfiguration", "MutatingWebhookConfiguration"}
DEFAULT_SECONDS = 10


class Webhook:
    """One entry of a configuration that has defaults and is valid."""

    def __init__(self, configuration: str, index: int, hook: Obj) -> None:
        self.name: str = hook["name"]
        self.configuration = configuration
        #: Unique among all webhooks.
        self.key = configuration, self.name, index
        self.rules: tuple[Obj, ...] = tuple(hook.get("rules") or ())
        self.namespaces = selector_of(hook.get("namespaceSelector"))
        self.objects = selector_of(hook.get("objectSelector"))
        self.client_config: Obj = hook["clientConfig"]
        self.conditions: tuple[Obj, ...] = tuple(hook.get("matchConditions") or ())
        self.ignore_failures = hook.get("failurePolicy") == "Ignore"
        self.equivalent = hook.get("matchPolicy") != "Exact"
        self.reinvoke = hook.get("reinvocationPolicy") == "IfNeeded"
        self.side_effects: str = hook.get("sideEffects") or "Unknown"
        self.versions: tuple[str, ...] = tuple(hook.get("admissionReviewVersions") or ())
        self.timeout = float(hook.get("timeoutSeconds") or DEFAULT_SECONDS)

    @cached_property
    def compiled_conditions(self) -> "MatchConditions":
        """Compiled at the first use, and kept as long as the configuration."""
        from kinds.admissionregistration.expressions.conditions import MatchConditions

        return MatchConditions(self.conditions)


class Invocation(Struct, frozen=True):
    """A webhook, and the version of the resource in which it gets the request."""

    hook: Webhook
    info: ResourceInfo


class Asked(Struct, frozen=True):
    """Everything about a request that rules match."""

    info: ResourceInfo
    subresource: str
    operation: Operation
    namespaced: bool


def asked_of(request: AdmissionRequest) -> Asked:
    namespaced = bool(request.namespace) and request.info.group_resource != "namespaces"
    return Asked(request.requested or request.info, request.subresource, request.operation, namespaced)


def rank(obj: Obj) -> tuple[bool, str]:
    """Whether the API has the object, and its name. Files have others, which have no uid: they come first."""
    return "uid" in obj["metadata"], obj["metadata"]["name"]


class Hooks:
    """All mutating or all validating webhooks, sorted by the rank of their configuration and their place in it.

    `listeners` hear of configurations in files, by plural.
    """

    def __init__(self, objects: Objects, plural: str, catalog: Catalog) -> None:
        self._catalog = catalog
        self._configurations: dict[tuple[bool, str], tuple[Webhook, ...]] = {}
        self._known: dict[tuple[object, ...], tuple[Invocation, ...]] = {}
        self._generation = -1
        self.listeners = {plural: self._changed}
        objects.on_change(require(f"{REGISTRATION}/v1", plural), self._changed)

    def _changed(self, old: Obj | None, new: Obj | None) -> None:
        key = rank(new or old or {})
        self._known.clear()
        if new is None:
            self._configurations.pop(key, None)
        else:
            name, hooks = new["metadata"]["name"], new.get("webhooks") or ()
            self._configurations[key] = tuple(Webhook(name, index, hook) for index, hook in enumerate(hooks))

    def candidates(self, asked: Asked) -> tuple[Invocation, ...]:
        """The webhooks whose rules match, in calling order."""
        if not self._configurations:
            return ()
        if self._generation != self._catalog.generation:
            self._known.clear()
            self._generation = self._catalog.generation
        info = asked.info
        key = (info.group, info.version, info.plural, asked.subresource, asked.operation, asked.namespaced)
        found = self._known.get(key)
        if found is None:
            found = self._known[key] = tuple(self._match(asked))
        return found

    def _match(self, asked: Asked) -> Iterable[Invocation]:
        others = equivalents(asked, self._catalog)
        for key in sorted(self._configurations):
            if key[0] and asked.info.group == REGISTRATION and asked.info.kind in EXEMPT_KINDS:
                return
            for hook in self._configurations[key]:
                if any(matches(rule, asked, asked.info) for rule in hook.rules):
                    yield Invocation(hook, asked.info)
                elif hook.equivalent:
                    seen = [one for rule in hook.rules for one in others if matches(rule, asked, one)]
                    if seen:
                        yield Invocation(hook, seen[0])


def equivalents(asked: Asked, served: Iterable[ResourceInfo]) -> list[ResourceInfo]:
    """Other groups and versions of the same stored objects; of a custom kind also those that are not served."""
    info = asked.info
    return [
        one
        for one in (served if info.custom is None else info.custom.resources)
        if (one.etcd_prefix == info.etcd_prefix or one.group_resource == info.group_resource)
        and one.is_stored
        and (one.group, one.version) != (info.group, info.version)
        and (not asked.subresource or one.subresource(asked.subresource) is not None)
    ]


def selector_of(given: Obj | None) -> Selector:
    """An absent selector matches everything, like an empty one, which the API's defaults insert."""
    return from_label_selector(given) if given else EVERYTHING


def matches(rule: Obj, asked: Asked, info: ResourceInfo) -> bool:
    """Whether a rule would match the request if it had come for `info`."""
    scope = rule.get("scope") or "*"
    if scope != "*" and (scope == "Namespaced") is not asked.namespaced:
        return False
    named = {f"{plural}/{part}" for plural in ("*", info.plural) for part in ("*", asked.subresource)}
    return (
        is_listed(rule.get("operations"), asked.operation.value)
        and is_listed(rule.get("apiGroups"), info.group)
        and is_listed(rule.get("apiVersions"), info.version)
        and any((one if "/" in one else f"{one}/") in named for one in rule.get("resources") or ())
    )
