"""The variables of CEL admission expressions, including `authorizer`.

Evaluation is synchronous. When an expression needs an authorization decision, evaluation aborts, `settled` fetches the
decision, and evaluation restarts.
"""

from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from apimachinery import Obj
from apimachinery.cel.libraries.authorizer import Authorizer as AuthorizerValue
from apimachinery.cel.libraries.authorizer import AuthorizerDecision, Question, ResourceCheck, Undecided
from apimachinery.resources import ResourceInfo
from apiserver.admission.namespaces import find_namespace
from apiserver.admission.policies.store import Invocation, P
from apiserver.admission.seen_objects import seen_as
from apiserver.authn.chain import AUTHENTICATED
from apiserver.authn.service_account import group_names, username
from apiserver.ports import AccessDecision, AdmissionRequest, Attributes, AuthorizationFailed, Authorizer, Objects, User
from apiserver.webhooks import review

T = TypeVar("T")


class Answers:
    """Caches authorization decisions for the duration of one request."""

    def __init__(self, authorizer: Authorizer) -> None:
        self._authorizer = authorizer
        # A list, since there is a handful at most, and users cannot be hashed.
        self._known: list[tuple[Question, AuthorizerDecision]] = []

    def ask(self, question: Question) -> AuthorizerDecision:
        """Returns a cached decision. Raises Undecided on a cache miss."""
        for known, decision in self._known:
            if known == question:
                return decision
        raise Undecided(question)

    async def find_out(self, question: Question) -> None:
        attributes = Attributes(**vars(question), version="" if question.path else "*")
        try:
            verdict, reason = await self._authorizer.authorize(attributes)
            decision = AuthorizerDecision(verdict is AccessDecision.ALLOW, reason)
        except AuthorizationFailed as failed:
            decision = AuthorizerDecision(False, failed.reason, failed.message)
        self._known.append((question, decision))


async def settled(evaluate: Callable[[], T], answers: Answers) -> T:
    """Calls `evaluate` until it returns a result, fetching each authorization decision that it is missing."""
    while True:
        try:
            return evaluate()
        except Undecided as open_question:
            await answers.find_out(open_question.question)


class Bindings(dict[str, Any]):
    """CEL variables by name. Expensive values are computed on first use."""

    def __init__(self, known: Mapping[str, Any], makers: Mapping[str, Callable[[], Any]]) -> None:
        super().__init__(known)
        self._makers = makers

    def __missing__(self, name: str) -> Any:
        self[name] = value = self._makers[name]()
        return value

    def plus(self, **more: Any) -> "Bindings":
        """A copy with more variables; values that are computed already are kept."""
        return Bindings({**self, **more}, self._makers)


def bindings(
    request: AdmissionRequest,
    seen: ResourceInfo,
    obj: Obj | None,
    old: Obj | None,
    answers: Answers,
    namespace: Obj | None = None,
) -> Bindings:
    """Builds the CEL variables for a request. `seen` is the resource version to which `obj` and `old`
    were converted.
    """

    def account_user(namespace: str, name: str) -> User:
        return User(username(namespace, name), (*group_names(namespace), AUTHENTICATED))

    def authorizer() -> AuthorizerValue:
        return AuthorizerValue(request.user, answers.ask, account_user)

    def request_resource() -> ResourceCheck:
        name, lies_in = request.name, review.namespace_of(request)
        return authorizer().resource(request.info.group, request.info.plural, request.subresource, lies_in, name)

    return Bindings(
        {"object": obj, "oldObject": old, "namespaceObject": namespace},
        {
            "request": lambda: review.attributes(request, seen),
            "authorizer": authorizer,
            "authorizer.requestResource": request_resource,
        },
    )


async def bindings_of(
    invocation: Invocation[P], request: AdmissionRequest, answers: Answers, objects: Objects
) -> Bindings:
    """The variables of a policy's expressions, as the request is now."""
    namespace: Obj | None = None
    if request.namespace and request.info.group_resource != "namespaces":
        namespace = await find_namespace(objects, request.namespace)
    found = bindings(request, invocation.seen, *await seen_as(invocation.seen, request), answers, namespace)
    if invocation.policy.param_kind is not None:
        found["params"] = invocation.params
    return found
