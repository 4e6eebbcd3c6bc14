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
from apiserver.admission.versioned_objects import labels_of, matches_namespace_selector, matches_object_selector
from apiserver.catalog import Catalog
from apiserver.interfaces import AdmissionRequest, InternalObjectClient
from apiserver.registry.versions import from_stored
from apiserver.webhooks.matching import (
    POLICY_KINDS,
    REGISTRATION,
    RuleAttributes,
    admission_config_sort_key,
    admission_rule_matches,
    find_equivalent_resources,
    parse_admission_selector,
    rule_attributes,
)
from kinds.resources import require

if TYPE_CHECKING:
    from kinds.admissionregistration.expressions.conditions import MatchConditions

#: These groups are exempt from policies, since a faulty policy could stop the cluster. Webhooks still apply.
_EXEMPT_GROUPS = ("authentication.k8s.io", "authorization.k8s.io")


class MatchResources:
    """`matchConstraints` of a policy or `matchResources` of a binding."""

    def __init__(self, spec: Obj) -> None:
        self.rules: tuple[Obj, ...] = tuple(spec.get("resourceRules") or ())
        self.excluded: tuple[Obj, ...] = tuple(spec.get("excludeResourceRules") or ())
        self.namespace_selector = parse_admission_selector(spec.get("namespaceSelector"))
        self.object_selector = parse_admission_selector(spec.get("objectSelector"))
        self.match_equivalent = spec.get("matchPolicy") != "Exact"

    def match_resource(
        self, request: AdmissionRequest, equivalent_resources: Sequence[ResourceInfo]
    ) -> ResourceInfo | None:
        """Returns the API resource (the requested one or an equivalent) in which an admission policy's resource rules
        match the request, or None if they do not.

        Ignores label selectors.
        """
        attributes = rule_attributes(request)
        if self._match_rules(self.excluded, attributes, request.name, equivalent_resources) is not None:
            return None
        return (
            self._match_rules(self.rules, attributes, request.name, equivalent_resources)
            if self.rules
            else attributes.info
        )

    def _match_rules(
        self,
        rules: tuple[Obj, ...],
        attributes: RuleAttributes,
        name: str,
        equivalent_resources: Sequence[ResourceInfo],
    ) -> ResourceInfo | None:
        for info in (attributes.info, *(equivalent_resources if self.match_equivalent else ())):
            for rule in rules:
                resource_names = rule.get("resourceNames")
                if admission_rule_matches(rule, attributes, info) and (not resource_names or name in resource_names):
                    return info
        return None

    def may_match(self, attributes: RuleAttributes, equivalent_resources: Sequence[ResourceInfo]) -> bool:
        """Whether any rule matches, ignoring resource names; the result is cached for each kind of request."""
        if not self.rules:
            return True
        resources = (attributes.info, *(equivalent_resources if self.match_equivalent else ()))
        return any(admission_rule_matches(rule, attributes, info) for rule in self.rules for info in resources)


class CompiledPolicy:
    """An admission policy whose CEL expressions are compiled when the first request matches it."""

    def __init__(self, obj: Obj) -> None:
        self.rank = admission_config_sort_key(obj)
        self.name = self.rank[1]
        self.spec: Obj = obj["spec"]
        self.constraints = MatchResources(self.spec.get("matchConstraints") or {})
        self.fail_closed = self.spec.get("failurePolicy") != "Ignore"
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
class PolicyInvocation(Generic[P]):
    """One evaluation of a policy with a binding and an optional parameter object."""

    policy: P
    binding: PolicyBinding | None
    matched_resource: ResourceInfo
    params: Obj | None = None
    config_error: str = ""


class _BindingError(Exception):
    """A binding cannot be used as it is."""


class PolicyStore(Generic[P]):
    """An index of the admission policies of the resource `plural` and their bindings."""

    def __init__(
        self, objects: InternalObjectClient, catalog: Catalog, plural: str, compile_policy: Callable[[Obj], P]
    ) -> None:
        self.objects = objects
        self._catalog = catalog
        self._compile_policy = compile_policy
        self._policies: dict[tuple[bool, str], P] = {}
        #: Keyed by the policy's rank. Static bindings bind only static policies, and API bindings only API policies.
        self._bindings: dict[tuple[bool, str], dict[str, PolicyBinding]] = {}
        self._candidate_cache: dict[tuple[object, ...], tuple[tuple[P, ...], tuple[ResourceInfo, ...]]] = {}
        self._generation = -1
        self.listeners = {
            plural: self._on_policy_change,
            f"{plural.removesuffix('policies')}policybindings": self._on_binding_change,
        }
        for kind, listener in self.listeners.items():
            objects.on_change(require(f"{REGISTRATION}/v1", kind), listener)

    def _on_policy_change(self, old: Obj | None, new: Obj | None) -> None:
        key = admission_config_sort_key(new or old or {})
        if new is None:
            self._policies.pop(key, None)
        elif old is None or key not in self._policies or old["spec"] != new["spec"]:
            self._policies[key] = self._compile_policy(new)
        else:
            return
        self._candidate_cache.clear()

    def _on_binding_change(self, old: Obj | None, new: Obj | None) -> None:
        self._candidate_cache.clear()
        if old is not None:
            from_api, name = admission_config_sort_key(old)
            self._bindings.get((from_api, old["spec"]["policyName"]), {}).pop(name, None)
        if new is not None:
            from_api, name = admission_config_sort_key(new)
            self._bindings.setdefault((from_api, new["spec"]["policyName"]), {})[name] = PolicyBinding(
                name, new["spec"]
            )

    def candidates(self, request: AdmissionRequest) -> tuple[tuple[P, ...], tuple[ResourceInfo, ...]]:
        """Returns the admission policies whose resource rules may match a request, in evaluation order, and the other
        API versions of the requested resource.
        """
        if not self._policies or not self._bindings or request.info.group in _EXEMPT_GROUPS:
            return (), ()
        if self._generation != self._catalog.generation:
            self._candidate_cache.clear()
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
        cached = self._candidate_cache.get(key)
        if cached is None:
            equivalent_resources = tuple(find_equivalent_resources(attributes, self._catalog))
            is_exempt = info.group == REGISTRATION and info.kind in POLICY_KINDS
            ranks = (
                policy_rank
                for policy_rank in sorted(self._policies)
                if self._bindings.get(policy_rank) and not (is_exempt and policy_rank[0])
            )
            bound = map(self._policies.__getitem__, ranks)
            cached = self._candidate_cache[key] = (
                tuple(policy for policy in bound if policy.constraints.may_match(attributes, equivalent_resources)),
                equivalent_resources,
            )
        return cached

    async def invocations(self, request: AdmissionRequest) -> AsyncIterator[PolicyInvocation[P]]:
        """Yields each combination of policy, binding and parameter object that matches the request."""
        policies, equivalent_resources = self.candidates(request)
        for policy in policies:
            matched_resource = await self._match(policy.constraints, request, equivalent_resources)
            if matched_resource is None:
                continue
            kind = policy.param_kind
            param_resource = None
            if kind is not None:
                group, _, version = kind["apiVersion"].rpartition("/")
                param_resource = self._catalog.find_kind(group, version, kind["kind"])
            if kind is not None and param_resource is None:
                group_kind = f"{kind['apiVersion']}, Kind={kind['kind']}"
                message = f"failed to configure policy: failed to find resource referenced by paramKind: '{group_kind}'"
                yield PolicyInvocation(policy, None, matched_resource, config_error=message)
                continue
            for _, binding in sorted(self._bindings.get(policy.rank, {}).items()):
                if await self._match(binding.constraints, request, equivalent_resources) is None:
                    continue
                try:
                    param_objects = await self._collect_params(param_resource, binding.param_ref, request)
                except _BindingError as error:
                    yield PolicyInvocation(
                        policy, binding, matched_resource, config_error=f"failed to configure binding: {error}"
                    )
                    continue
                for params in param_objects:
                    yield PolicyInvocation(policy, binding, matched_resource, params)

    async def _match(
        self, constraints: MatchResources, request: AdmissionRequest, equivalent_resources: Sequence[ResourceInfo]
    ) -> ResourceInfo | None:
        matched_resource = constraints.match_resource(request, equivalent_resources)
        if matched_resource is None or not matches_object_selector(constraints.object_selector, request):
            return None
        return (
            matched_resource
            if await matches_namespace_selector(constraints.namespace_selector, request, self.objects)
            else None
        )

    async def _collect_params(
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
        name = ref.get("name")
        selector = ref.get("selector")
        params: list[Obj | None] = []
        if name:
            stored = await self.objects.find(info, namespace, name)
            params = [from_stored(info, stored)] if stored is not None else []
        elif selector is not None:
            label_selector = from_label_selector(selector)
            if info.custom is not None:
                await self.objects.wait_until_loaded(info)
            candidates = self.objects.list(info, namespace)
            params = [from_stored(info, stored) for stored in candidates if label_selector.matches(labels_of(stored))]
        else:
            raise _BindingError("one of name or selector must be provided")
        if not params and ref.get("parameterNotFoundAction") == "Deny":
            raise _BindingError("no params found for policy binding with `Deny` parameterNotFoundAction")
        return params
