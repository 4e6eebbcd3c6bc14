"""The CEL `authorizer` library, with which expressions check a user's permissions.

Evaluation is synchronous, but authorizers may have to call other servers. If a decision is not known yet, evaluation
stops with `DecisionNeededError`; the caller fetches the decision, caches it and evaluates again. An authorization check
costs a third of an evaluation's limit, so this happens at most twice.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, ClassVar

from apimachinery import names
from apimachinery.cel import types
from apimachinery.cel.errors import CelError
from apimachinery.cel.library import Library
from apimachinery.cel.types import Type
from apimachinery.cel.values import Opaque

AUTHORIZER_TYPE = types.struct("kubernetes.authorization.Authorizer")
PATH_TYPE = types.struct("kubernetes.authorization.PathCheck")
GROUP_TYPE = types.struct("kubernetes.authorization.GroupCheck")
RESOURCE_TYPE = types.struct("kubernetes.authorization.ResourceCheck")
DECISION_TYPE = types.struct("kubernetes.authorization.Decision")

CHECK_COST = 350_000


@dataclass(frozen=True)
class AuthorizationCheck:
    """The attributes of an authorization check.

    The caller defines the type of `user`. `path` is set only for non-resource URLs.
    """

    user: Any
    verb: str = ""
    path: str = ""
    group: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""
    field_selector: str = ""
    label_selector: str = ""


@dataclass(frozen=True, slots=True)
class AuthorizerDecision(Opaque):
    """The result of an authorization check; `error` is set if the authorizer failed."""

    cel_type: ClassVar[Type] = DECISION_TYPE
    allowed: bool
    reason: str = ""
    error: str = ""


class DecisionNeededError(BaseException):
    """Aborts evaluation because an authorization decision is not cached yet. No expression can catch it."""

    def __init__(self, question: AuthorizationCheck) -> None:
        super().__init__(question)
        self.question = question


#: Returns the decision, or raises DecisionNeededError.
DecisionLookup = Callable[[AuthorizationCheck], AuthorizerDecision]


@dataclass(frozen=True, slots=True)
class Authorizer(Opaque):
    """The value of the CEL variable `authorizer`, with which expressions check a user's permissions.

    `account` maps the namespace and name of a service account to its user.
    """

    cel_type: ClassVar[Type] = AUTHORIZER_TYPE
    user: Any
    authorize: DecisionLookup
    account: Callable[[str, str], Any]

    def resource(self, group: str, resource: str, subresource: str, namespace: str, name: str) -> "ResourceCheck":
        """Returns the value of `authorizer.requestResource` for a request."""
        question = AuthorizationCheck(
            self.user, group=group, resource=resource, subresource=subresource, namespace=namespace, name=name
        )
        return ResourceCheck(self.authorize, question)


@dataclass(frozen=True, slots=True)
class _Check(Opaque):
    """An authorization check that still lacks its verb."""

    authorize: DecisionLookup
    question: AuthorizationCheck


class PathCheck(_Check):
    """A check of a non-resource URL: `authorizer.path('/healthz')`."""

    __slots__ = ()
    cel_type = PATH_TYPE


class GroupCheck(_Check):
    """A check scoped to an API group: `authorizer.group('apps')`."""

    __slots__ = ()
    cel_type = GROUP_TYPE


class ResourceCheck(_Check):
    """A check scoped to a resource: `authorizer.group('apps').resource('deployments')`."""

    __slots__ = ()
    cel_type = RESOURCE_TYPE


AUTHORIZER = Library(
    {"Authorizer": AUTHORIZER_TYPE, "Path": PATH_TYPE, "Group": GROUP_TYPE, "Resource": RESOURCE_TYPE}
    | {"Decision": DECISION_TYPE}
)


def _selector_cost(args: tuple[Any, ...], _result: Any) -> int:
    size = len(args[1])
    return 10 + (size + 9) // 10 + 50 * ((size + 1) // 2)


@AUTHORIZER.method("path(Authorizer, string) -> Path", "authorizer_path")
def _path(authorizer: Authorizer, path: str) -> PathCheck:
    if not path.strip():
        raise CelError("path must not be empty")
    return PathCheck(authorizer.authorize, AuthorizationCheck(authorizer.user, path=path))


@AUTHORIZER.method("group(Authorizer, string) -> Group", "authorizer_group")
def _group(authorizer: Authorizer, group: str) -> GroupCheck:
    return GroupCheck(authorizer.authorize, AuthorizationCheck(authorizer.user, group=group))


@AUTHORIZER.method("serviceAccount(Authorizer, string, string) -> Authorizer", "authorizer_serviceaccount")
def _service_account(authorizer: Authorizer, namespace: str, name: str) -> Authorizer:
    if names.dns1123_subdomain(name):
        raise CelError("Invalid service account name")
    if names.dns1123_label(namespace):
        raise CelError("Invalid service account namespace")
    return replace(authorizer, user=authorizer.account(namespace, name))


@AUTHORIZER.method("resource(Group, string) -> Resource", "groupcheck_resource")
def _resource(check: GroupCheck, resource: str) -> ResourceCheck:
    if not resource.strip():
        raise CelError("resource must not be empty")
    return ResourceCheck(check.authorize, replace(check.question, resource=resource))


for _function, _overload_id, _field in (
    ("subresource", "resourcecheck_subresource", "subresource"),
    ("namespace", "resourcecheck_namespace", "namespace"),
    ("name", "resourcecheck_name", "name"),
    ("fieldSelector", "authorizer_fieldselector", "field_selector"),
    ("labelSelector", "authorizer_labelselector", "label_selector"),
):
    AUTHORIZER.method(
        f"{_function}(Resource, string) -> Resource", _overload_id, _selector_cost if _field.endswith("selector") else 1
    )(lambda check, value, field=_field: replace(check, question=replace(check.question, **{field: value})))
for _kind in ("Path", "Resource"):
    AUTHORIZER.method(f"check({_kind}, string) -> Decision", f"{_kind.lower()}check_check", CHECK_COST)(
        lambda check, verb: check.authorize(replace(check.question, verb=verb))
    )
AUTHORIZER.method("allowed(Decision) -> bool", "decision_allowed")(lambda decision: decision.allowed)
AUTHORIZER.method("reason(Decision) -> string", "decision_reason")(lambda decision: decision.reason)
AUTHORIZER.method("error(Decision) -> string", "decision_error")(lambda decision: decision.error)
AUTHORIZER.method("errored(Decision) -> bool", "decision_errored")(lambda decision: bool(decision.error))
