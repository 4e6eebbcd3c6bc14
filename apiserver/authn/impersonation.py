"""User impersonation through the headers `Impersonate-User`, `-Group`, `-Uid` and `-Extra-*`.

Each header needs a permission: either the verb `impersonate`, for all that the other user may do, or the pair
`impersonate:MODE` and `impersonate-on:MODE:VERB`, for that verb only.
"""

from collections.abc import Iterator, Mapping
from functools import partial
from urllib.parse import unquote

from msgspec.structs import replace

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.fields import quote
from apimachinery.names import dns1123_subdomain
from apiserver.authn.chain import UNAUTHENTICATED, with_authenticated_group
from apiserver.authn.service_account import group_names, split_username
from apiserver.authz.denial import forbidden
from apiserver.interfaces import ANONYMOUS, AccessDecision, AuthorizationAttributes, Authorizer, User, authorize_or_deny

EXTRA_PREFIX = "impersonate-extra-"
AUTHENTICATION_GROUP = "authentication.k8s.io"
MASTERS, NODES, NODE_PREFIX = "system:masters", "system:nodes", "system:node:"
#: The mode of agents that act as the node on which they run.
ASSOCIATED_NODE_MODE = "associated-node"
NODE_NAME = "authentication.kubernetes.io/node-name"
NODE_KEYS = "authentication.kubernetes.io/associated-node-keys"


def requested_user(headers: Mapping[str, str]) -> User | None:
    """Parses the impersonation headers into a user, not yet authorized. Returns None if there are none.

    Raises StatusError 400 if groups, uid or extra come without a user.
    """
    user, uid = (headers.get(name, "").partition("\n")[0] for name in ("impersonate-user", "impersonate-uid"))
    groups = tuple(headers["impersonate-group"].split("\n")) if "impersonate-group" in headers else ()
    extra: dict[str, tuple[str, ...]] = {}
    for name, value in headers.items():
        if name.startswith(EXTRA_PREFIX):
            extra[unquote(name[len(EXTRA_PREFIX) :])] = tuple(value.split("\n"))
    if not user:
        if groups or uid or extra:
            raise errors.bad_request("requested groups, a uid or extras without impersonating a user name")
        return None
    return User(user, groups, uid, extra)


def constrained_modes(requester: User, requested: User) -> Iterator[str]:
    """Yields the constrained impersonation modes that could cover the requested user, narrowest first (KEP-5284)."""
    only_name = not (requested.groups or requested.uid or requested.extra)
    if node := node_name(requested.name):
        if only_name and split_username(requester.name) and requester.extra.get(NODE_NAME) == (node,):
            yield ASSOCIATED_NODE_MODE
        if only_name:
            yield "arbitrary-node"
    elif split_username(requested.name):
        if only_name:
            yield "serviceaccount"
    else:
        yield "user-info"


def node_name(user: str) -> str:
    """Returns NAME for the user name `system:node:NAME`, or "" for any other user."""
    name = user.removeprefix(NODE_PREFIX)
    return name if name != user and not dns1123_subdomain(name) else ""


def required_permissions(requester: User, requested: User, mode: str = "") -> list[AuthorizationAttributes]:
    """Returns the authorization checks that an impersonation must pass; without `mode`, for the legacy verb."""
    verb, group = (f"impersonate:{mode}", AUTHENTICATION_GROUP) if mode else ("impersonate", "")
    make_check = partial(AuthorizationAttributes, requester, verb, version="v1")
    account = split_username(requested.name)
    node = node_name(requested.name) if mode else ""
    if node:
        checks = [make_check(group=group, resource="nodes", name="*" if mode == ASSOCIATED_NODE_MODE else node)]
    elif account is not None:
        checks = [make_check(group=group, resource="serviceaccounts", namespace=account[0], name=account[1])]
    else:
        checks = [make_check(group=group, resource="users", name=requested.name)]
    if requested.uid:
        checks.append(make_check(group=AUTHENTICATION_GROUP, resource="uids", name=requested.uid))
    checks += [make_check(group=group, resource="groups", name=group_name) for group_name in requested.groups]
    for key, values in requested.extra.items():
        extras = partial(make_check, group=AUTHENTICATION_GROUP, resource="userextras", subresource=key)
        checks += [extras(name=value) for value in values]
    return checks


async def impersonate(
    request: AuthorizationAttributes, headers: Mapping[str, str], authorizer: Authorizer
) -> tuple[User, str]:
    """Authorizes any impersonation, and returns the effective user and the constrained verb that allowed it, or "".

    Raises StatusError 400 or 403.
    """
    requested = requested_user(headers)
    if requested is None:
        return request.user, ""
    first_error: StatusError | None = None
    for mode in (*constrained_modes(request.user, requested), ""):
        try:
            await _authorize_mode(request, requested, mode, authorizer)
        except StatusError as error:
            first_error = first_error or error
        else:
            return impersonated_user(requested, mode), f"impersonate:{mode}" if mode else ""
    assert first_error is not None
    raise first_error


async def _authorize_mode(request: AuthorizationAttributes, requested: User, mode: str, authorizer: Authorizer) -> None:
    """Checks all permissions that impersonation in `mode` needs. Raises StatusError 403."""
    requester = request.user
    if mode == ASSOCIATED_NODE_MODE:  # one permission covers an agent's pods on all nodes
        requester = replace(requester, extra={NODE_KEYS: tuple(sorted(requester.extra))})
    checks = required_permissions(requester, requested, mode)
    if mode:
        checks.insert(0, replace(request, user=requester, verb=f"impersonate-on:{mode}:{request.verb}"))
    for attributes in checks:
        decision, reason = await authorize_or_deny(authorizer, attributes)
        if decision is not AccessDecision.ALLOW:
            raise forbidden(attributes, reason)
    if mode and (problem := _constraint_violation(requested)):
        raise forbidden(checks[0], problem)


def _constraint_violation(requested: User) -> str:
    """Why this user can never be impersonated in a constrained mode, "" if that is possible."""
    if MASTERS in requested.groups or "" in requested.groups:
        return f"constrained impersonation does not allow the group {MASTERS} or an empty group name"
    for key, values in requested.extra.items():
        domain, _, path = key.partition("/")
        if not path or dns1123_subdomain(domain) or key != key.lower() or not all(values):
            return f"constrained impersonation does not allow the extra {quote(key)}: it needs a domain and a value"
    return ""


def impersonated_user(requested: User, mode: str) -> User:
    """The impersonated user, with the groups that such a user always has."""
    account = split_username(requested.name)
    groups = list(requested.groups)
    if account is not None and not groups:
        groups = list(group_names(account[0]))
    elif mode and node_name(requested.name):
        groups = [NODES]
    if requested.name == ANONYMOUS.name and UNAUTHENTICATED not in groups:
        groups.append(UNAUTHENTICATED)
    return with_authenticated_group(User(requested.name, tuple(groups), requested.uid, requested.extra))
