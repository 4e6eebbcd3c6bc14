"""The policies of one kind with their bindings and parameters, and which of them to evaluate for a request.

Kept up to date from the watch cache. If no rule matches, a request costs one dictionary lookup.
"""

from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Generic, TypeVar

from apimachinery import Obj
from apimachinery.resources import ResourceInfo
from apimachinery.selectors import from_label_selector
from apiserver.admission.versioned_objects import in_namespace, labels_of, selects
from apiserver.catalog import Catalog
from apiserver.interfaces import AdmissionRequest, Objects
from apiserver.registry.versions import from_stored
from apiserver.webhooks.matching import (
    POLICY_KINDS,
    REGISTRATION,
    RuleAttributes,
    equivalents,
    matches,
    rank,
    rule_attributes,
    selector_of,
)
from kinds.resources import require

if TYPE_CHECKING:
    from kinds.admissionregistration.expressions.conditions import MatchConditions

#: These groups are exempt from policies, since a faulty policy could stop the cluster. Webhooks still apply.
_REVIEWS = ("authentication.k8s.io", "authorization.k8s.io")


class MatchResources:
    """`matchConstraints` of a policy or `matchResources` of a binding."""

    def __init__(self, given: Obj) -> None:
        self.rules: tuple[Obj, ...] = tuple(given.get("resourceRules") or ())
        self.excluded: tuple[Obj, ...] = tuple(given.get("excludeResourceRules") or ())
        self.namespaces = selector_of(given.get("namespaceSelector"))
        self.objects = selector_of(given.get("objectSelector"))
        self.equivalent = given.get("matchPolicy") != "Exact"

    def seen(self, request: AdmissionRequest, others: Sequence[ResourceInfo]) -> ResourceInfo | None:
        """The version of the resource in which the rules match; None if they do not. Ignores selectors."""
        attributes = rule_attributes(request)
        if self._ruled(self.excluded, attributes, request.name, others) is not None:
            return None
        return self._ruled(self.rules, attributes, request.name, others) if self.rules else attributes.info

    def _ruled(
        self, rules: tuple[Obj, ...], attributes: RuleAttributes, name: str, others: Sequence[ResourceInfo]
    ) -> ResourceInfo | None:
        for info in (attributes.info, *(others if self.equivalent else ())):
            for rule in rules:
                named = rule.get("resourceNames")
                if matches(rule, attributes, info) and (not named or name in named):
                    return info
        return None

    def may_concern(self, attributes: RuleAttributes, others: Sequence[ResourceInfo]) -> bool:
        """Whether any rule matches, ignoring resource names; the result is cached for each kind of request."""
        if not self.rules:
            return True
        every = (attributes.info, *(others if self.equivalent else ()))
        return any(matches(rule, attributes, info) for rule in self.rules for info in every)


class CompiledPolicy:
    """A policy; its expressions are compiled for the first request that it concerns."""

    def __init__(self, obj: Obj) -> None:
        self.rank = rank(obj)
        self.name = self.rank[1]
        self.spec: Obj = obj["spec"]
        self.constraints = MatchResources(self.spec.get("matchConstraints") or {})
        self.fails = self.spec.get("failurePolicy") != "Ignore"
        self.param_kind: Obj | None = self.spec.get("paramKind")

    @cached_property
    def conditions(self) -> "MatchConditions":
        from kinds.admissionregistration.expressions.conditions import MatchConditions

        return MatchConditions(self.spec.get("matchConditions") or (), params=self.param_kind is not None)


class PolicyBinding:
    """An admission policy binding: its matchResources, paramRef and validationActions."""

    def __init__(self, name: str, spec: Obj) -> None:
        self.name = name
        self.constraints = MatchResources(spec.get("matchResources") or {})
        self.param_ref: Obj | None = spec.get("paramRef")
        self.actions: tuple[str, ...] = tuple(spec.get("validationActions") or ())


P = TypeVar("P", bound=CompiledPolicy)


@dataclass(frozen=True, slots=True)
class Invocation(Generic[P]):
    """One evaluation of a policy with a binding and an optional parameter object."""

    policy: P
    binding: PolicyBinding | None
    seen: ResourceInfo
    params: Obj | None = None
    problem: str = ""


class _BindingError(Exception):
    """A binding cannot be used as it is."""


class PolicyStore(Generic[P]):
    """An index of the admission policies of the resource `plural` and their bindings."""

    def __init__(self, objects: Objects, catalog: Catalog, plural: str, make: Callable[[Obj], P]) -> None:
        self.objects = objects
        self._catalog = catalog
        self._make = make
        self._policies: dict[tuple[bool, str], P] = {}
        #: Keyed by the policy's rank. Static bindings bind only static policies, and API bindings only API policies.
        self._bindings: dict[tuple[bool, str], dict[str, PolicyBinding]] = {}
        self._known: dict[tuple[object, ...], tuple[tuple[P, ...], tuple[ResourceInfo, ...]]] = {}
        self._generation = -1
        self.listeners = {plural: self._policy, f"{plural.removesuffix('policies')}policybindings": self._binding}
        for kind, listener in self.listeners.items():
            objects.on_change(require(f"{REGISTRATION}/v1", kind), listener)

    def _policy(self, old: Obj | None, new: Obj | None) -> None:
        key = rank(new or old or {})
        if new is None:
            self._policies.pop(key, None)
        elif old is None or key not in self._policies or old["spec"] != new["spec"]:
            self._policies[key] = self._make(new)
        else:
            return
        self._known.clear()

    def _binding(self, old: Obj | None, new: Obj | None) -> None:
        self._known.clear()
        if old is not None:
            of_api, name = rank(old)
            self._bindings.get((of_api, old["spec"]["policyName"]), {}).pop(name, None)
        if new is not None:
            of_api, name = rank(new)
            self._bindings.setdefault((of_api, new["spec"]["policyName"]), {})[name] = PolicyBinding(name, new["spec"])

    def candidates(self, request: AdmissionRequest) -> tuple[tuple[P, ...], tuple[ResourceInfo, ...]]:
        """The policies whose rules match, in the order of their ranks, and the other versions of the resource."""
        if not self._policies or not self._bindings or request.info.group in _REVIEWS:
            return (), ()
        if self._generation != self._catalog.generation:
            self._known.clear()
            self._generation = self._catalog.generation
        attributes = rule_attributes(request)
        info = attributes.info
        key = (
            info.group,
            info.version,
            info.plural,
            attributes.subresource,
            attributes.operation,
            attributes.namespaced,
        )
        found = self._known.get(key)
        if found is None:
            others = tuple(equivalents(attributes, self._catalog))
            is_exempt = info.group == REGISTRATION and info.kind in POLICY_KINDS
            ranks = (one for one in sorted(self._policies) if self._bindings.get(one) and not (is_exempt and one[0]))
            bound = map(self._policies.__getitem__, ranks)
            found = self._known[key] = (
                tuple(one for one in bound if one.constraints.may_concern(attributes, others)),
                others,
            )
        return found

    async def invocations(self, request: AdmissionRequest) -> AsyncIterator[Invocation[P]]:
        """Yields each combination of policy, binding and parameter object that matches the request."""
        policies, others = self.candidates(request)
        for policy in policies:
            seen = await self._matching(policy.constraints, request, others)
            if seen is None:
                continue
            kind = policy.param_kind
            params_of = None
            if kind is not None:
                group, _, version = kind["apiVersion"].rpartition("/")
                params_of = self._catalog.find_kind(group, version, kind["kind"])
            if kind is not None and params_of is None:
                group_kind = f"{kind['apiVersion']}, Kind={kind['kind']}"
                why = f"failed to configure policy: failed to find resource referenced by paramKind: '{group_kind}'"
                yield Invocation(policy, None, seen, problem=why)
                continue
            for _, binding in sorted(self._bindings.get(policy.rank, {}).items()):
                if await self._matching(binding.constraints, request, others) is None:
                    continue
                try:
                    found = await self._params(params_of, binding.param_ref, request)
                except _BindingError as problem:
                    yield Invocation(policy, binding, seen, problem=f"failed to configure binding: {problem}")
                    continue
                for params in found:
                    yield Invocation(policy, binding, seen, params)

    async def _matching(
        self, constraints: MatchResources, request: AdmissionRequest, others: Sequence[ResourceInfo]
    ) -> ResourceInfo | None:
        seen = constraints.seen(request, others)
        if seen is None or not selects(constraints.objects, request):
            return None
        return seen if await in_namespace(constraints.namespaces, request, self.objects) else None

    async def _params(
        self, info: ResourceInfo | None, ref: Obj | None, request: AdmissionRequest
    ) -> Sequence[Obj | None]:
        """All parameters that a binding names; the policy is evaluated once with each. Raises _BindingError."""
        if info is None or ref is None:
            return (None,)
        namespace = str(ref.get("namespace") or (request.namespace if info.namespaced else ""))
        if namespace and not info.namespaced:
            raise _BindingError("paramRef.namespace must not be provided for a cluster-scoped `paramKind`")
        if info.namespaced and not namespace:
            raise _BindingError(
                "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources"
            )
        name, selector = ref.get("name"), ref.get("selector")
        found: list[Obj | None] = []
        if name:
            one = await self.objects.find(info, namespace, name)
            found = [from_stored(info, one)] if one is not None else []
        elif selector is not None:
            wanted = from_label_selector(selector)
            if info.custom is not None:
                await self.objects.prepared(info)
            listed = self.objects.list(info, namespace)
            found = [from_stored(info, one) for one in listed if wanted.matches(labels_of(one))]
        else:
            raise _BindingError("one of name or selector must be provided")
        if not found and ref.get("parameterNotFoundAction") == "Deny":
            raise _BindingError("no params found for policy binding with `Deny` parameterNotFoundAction")
        return found
