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
from apiserver.admission.policies.store import Invocation, P
from apiserver.admission.versioned_objects import objects_in_version
from apiserver.authn.chain import AUTHENTICATED
from apiserver.authn.service_account import group_names, username
from apiserver.interfaces import (
    AccessDecision,
    AdmissionRequest,
    Attributes,
    Authorizer,
    AuthorizerError,
    Objects,
    User,
)
from apiserver.webhooks import admission_review

T = TypeVar("T")


class AuthorizerCache:
    """Caches authorization decisions for the duration of one request."""

    def __init__(self, authorizer: Authorizer) -> None:
        self._authorizer = authorizer
        # A list, since there is a handful at most, and users cannot be hashed.
        self._known: list[tuple[AuthorizationCheck, AuthorizerDecision]] = []

    def ask(self, question: AuthorizationCheck) -> AuthorizerDecision:
        """Returns a cached decision. Raises DecisionNeededError on a cache miss."""
        for known, decision in self._known:
            if known == question:
                return decision
        raise DecisionNeededError(question)

    async def fetch_decision(self, question: AuthorizationCheck) -> None:
        attributes = Attributes(**vars(question), version="" if question.path else "*")
        try:
            verdict, reason = await self._authorizer.authorize(attributes)
            decision = AuthorizerDecision(verdict is AccessDecision.ALLOW, reason)
        except AuthorizerError as failed:
            decision = AuthorizerDecision(False, failed.reason, failed.message)
        self._known.append((question, decision))


async def evaluate_with_authorizer(evaluate: Callable[[], T], answers: AuthorizerCache) -> T:
    """Calls `evaluate` until it returns a result, fetching each authorization decision that it is missing."""
    while True:
        try:
            return evaluate()
        except DecisionNeededError as open_question:
            await answers.fetch_decision(open_question.question)


class CelVariables(dict[str, Any]):
    """CEL variables by name. Expensive values are computed on first use."""

    def __init__(self, known: Mapping[str, Any], makers: Mapping[str, Callable[[], Any]]) -> None:
        super().__init__(known)
        self._makers = makers

    def __missing__(self, name: str) -> Any:
        self[name] = value = self._makers[name]()
        return value

    def plus(self, **more: Any) -> "CelVariables":
        """A copy with more variables; values that are computed already are kept."""
        return CelVariables({**self, **more}, self._makers)


def bindings(
    request: AdmissionRequest,
    seen: ResourceInfo,
    obj: Obj | None,
    old: Obj | None,
    answers: AuthorizerCache,
    namespace: Obj | None = None,
) -> CelVariables:
    """Builds the CEL variables for a request. `obj` and `old` are in the API version of `matched_resource`."""

    def account_user(namespace: str, name: str) -> User:
        return User(username(namespace, name), (*group_names(namespace), AUTHENTICATED))

    def authorizer() -> AuthorizerValue:
        return AuthorizerValue(request.user, answers.ask, account_user)

    def request_resource() -> ResourceCheck:
        name, lies_in = request.name, admission_review.namespace_of(request)
        return authorizer().resource(request.info.group, request.info.plural, request.subresource, lies_in, name)

    return CelVariables(
        {"object": obj, "oldObject": old, "namespaceObject": namespace},
        {
            "request": lambda: admission_review.attributes(request, seen),
            "authorizer": authorizer,
            "authorizer.requestResource": request_resource,
        },
    )


async def bindings_of(
    invocation: Invocation[P], request: AdmissionRequest, answers: AuthorizerCache, objects: Objects
) -> CelVariables:
    """The variables of a policy's expressions, as the request is now."""
    namespace: Obj | None = None
    if request.namespace and request.info.group_resource != "namespaces":
        namespace = await find_namespace(objects, request.namespace)
    found = bindings(request, invocation.seen, *await objects_in_version(invocation.seen, request), answers, namespace)
    if invocation.policy.param_kind is not None:
        found["params"] = invocation.params
    return found
