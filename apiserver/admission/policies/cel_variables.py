"""The variables of CEL admission expressions, including `authorizer`.

Evaluation is synchronous. When an expression needs an authorization decision, evaluation aborts,
`evaluate_with_authorizer` fetches the decision, and evaluation restarts.
"""

from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from apimachinery import Obj
from apimachinery.cel.libraries.authorizer import (
    AuthorizationCheck,
    AuthorizerDecision,
    DecisionNeededError,
    ResourceCheck,
)
from apimachinery.cel.libraries.authorizer import Authorizer as AuthorizerValue
from apimachinery.resources import ResourceInfo
from apiserver.admission.namespaces import find_namespace
from apiserver.admission.policies.store import P, PolicyInvocation
from apiserver.admission.versioned_objects import objects_in_version
from apiserver.authn.chain import AUTHENTICATED
from apiserver.authn.service_account import group_names, username
from apiserver.interfaces import (
    AccessDecision,
    AdmissionRequest,
    AuthorizationAttributes,
    Authorizer,
    AuthorizerError,
    InternalObjectClient,
    User,
)
from apiserver.webhooks import admission_review

T = TypeVar("T")


class AuthorizerCache:
    """Caches authorization decisions for the duration of one request."""

    def __init__(self, authorizer: Authorizer) -> None:
        self._authorizer = authorizer
        # A list, since there is a handful at most, and users cannot be hashed.
        self._decisions: list[tuple[AuthorizationCheck, AuthorizerDecision]] = []

    def get_decision(self, check: AuthorizationCheck) -> AuthorizerDecision:
        """Returns a cached decision. Raises DecisionNeededError on a cache miss."""
        for cached_check, decision in self._decisions:
            if cached_check == check:
                return decision
        raise DecisionNeededError(check)

    async def fetch_decision(self, check: AuthorizationCheck) -> None:
        attributes = AuthorizationAttributes(**vars(check), version="" if check.path else "*")
        try:
            access, reason = await self._authorizer.authorize(attributes)
            decision = AuthorizerDecision(access is AccessDecision.ALLOW, reason)
        except AuthorizerError as error:
            decision = AuthorizerDecision(False, error.reason, error.message)
        self._decisions.append((check, decision))


async def evaluate_with_authorizer(evaluate: Callable[[], T], authorizer_cache: AuthorizerCache) -> T:
    """Calls `evaluate` until it returns a result, fetching each authorization decision that it is missing."""
    while True:
        try:
            return evaluate()
        except DecisionNeededError as needed:
            await authorizer_cache.fetch_decision(needed.question)


class CelVariables(dict[str, Any]):
    """CEL variables by name. Expensive values are computed on first use."""

    def __init__(self, values: Mapping[str, Any], factories: Mapping[str, Callable[[], Any]]) -> None:
        super().__init__(values)
        self._factories = factories

    def __missing__(self, name: str) -> Any:
        self[name] = value = self._factories[name]()
        return value

    def with_variables(self, **extra: Any) -> "CelVariables":
        """Returns a copy of these CEL variables with `extra` added. Lazily computed values are not computed again."""
        return CelVariables({**self, **extra}, self._factories)


def build_variables(
    request: AdmissionRequest,
    matched_resource: ResourceInfo,
    obj: Obj | None,
    old: Obj | None,
    authorizer_cache: AuthorizerCache,
    namespace: Obj | None = None,
) -> CelVariables:
    """Builds the CEL variables for a request. `obj` and `old` are in the API version of `matched_resource`."""

    def account_user(namespace: str, name: str) -> User:
        return User(username(namespace, name), (*group_names(namespace), AUTHENTICATED))

    def authorizer() -> AuthorizerValue:
        return AuthorizerValue(request.user, authorizer_cache.get_decision, account_user)

    def request_resource() -> ResourceCheck:
        name = request.name
        request_namespace = admission_review.admission_namespace(request)
        return authorizer().resource(
            request.info.group, request.info.plural, request.subresource, request_namespace, name
        )

    return CelVariables(
        {"object": obj, "oldObject": old, "namespaceObject": namespace},
        {
            "request": lambda: admission_review.request_fields(request, matched_resource),
            "authorizer": authorizer,
            "authorizer.requestResource": request_resource,
        },
    )


async def build_policy_variables(
    invocation: PolicyInvocation[P],
    request: AdmissionRequest,
    authorizer_cache: AuthorizerCache,
    objects: InternalObjectClient,
) -> CelVariables:
    """Builds the CEL variables for one evaluation of an admission policy from the request's current object."""
    namespace: Obj | None = None
    if request.namespace and request.info.group_resource != "namespaces":
        namespace = await find_namespace(objects, request.namespace)
    variables = build_variables(
        request,
        invocation.matched_resource,
        *await objects_in_version(invocation.matched_resource, request),
        authorizer_cache,
        namespace,
    )
    if invocation.policy.param_kind is not None:
        variables["params"] = invocation.params
    return variables
