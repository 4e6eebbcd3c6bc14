"""Compares the permissions of built-in identities, through SubjectAccessReviews."""

import itertools
import random
from functools import cache

from apiserver.authz.roles.namespaces import CONTROLLER_ROLES
from tools.compare.bodies import SERVED
from tools.compare.cases import Case
from tools.compare.exchange import ComparedRequest

_AUTHENTICATED = "system:authenticated"
_VERBS = (
    "get", "list", "watch", "create", "update", "patch", "delete", "deletecollection", "bind", "escalate",
    "impersonate", "use", "approve", "*",
)  # fmt: skip
_PATHS = ("/", "/healthz", "/livez/ping", "/metrics", "/version", "/api", "/openapi/v3", "/logs/x", "/nothing")
_USERS: tuple[tuple[str, tuple[str, ...]], ...] = (
    ("system:anonymous", ("system:unauthenticated",)),
    ("someone", (_AUTHENTICATED,)),
    ("admin", ("system:masters", _AUTHENTICATED)),
    ("watcher", ("system:monitoring", _AUTHENTICATED)),
    ("system:kube-scheduler", (_AUTHENTICATED,)),
    ("system:kube-controller-manager", (_AUTHENTICATED,)),
    ("system:kube-proxy", (_AUTHENTICATED,)),
    ("system:node:n", ("system:nodes", _AUTHENTICATED)),
    ("system:bootstrap:abcdef", ("system:bootstrappers", _AUTHENTICATED)),
    (
        "system:serviceaccount:compare:default",
        ("system:serviceaccounts", "system:serviceaccounts:compare", _AUTHENTICATED),
    ),
)
REVIEWS_PER_CASE = 20


@cache
def _access_checks() -> list[tuple[int, str, str, str, str]]:
    """(identity, verb, group, resource, subresource), mixed, so that any part of them is a fair sample."""
    resources = [(info.group, info.plural, "") for info in SERVED]
    resources += [(info.group, info.plural, sub.name) for info in SERVED for sub in info.subresources]
    checks = [
        (identity, verb, *resource)
        for identity, verb, resource in itertools.product(range(len(_identities())), _VERBS, dict.fromkeys(resources))
    ]
    random.Random(1).shuffle(checks)
    return checks


@cache
def _identities() -> tuple[tuple[str, tuple[str, ...]], ...]:
    groups = ("system:serviceaccounts", "system:serviceaccounts:kube-system", _AUTHENTICATED)
    names = [role.name.rpartition(":")[2] for role in CONTROLLER_ROLES]
    return (*_USERS, *((f"system:serviceaccount:kube-system:{name}", groups) for name in names))


def make(rng: random.Random, number: int) -> Case:
    """Returns the next batch of access reviews; about 3000 cases cover all of them."""
    checks = _access_checks()
    first = number * REVIEWS_PER_CASE
    steps = []
    for index in range(first, first + REVIEWS_PER_CASE - 1):
        identity, verb, group, resource, subresource = checks[index % len(checks)]
        attributes = {"verb": verb, "group": group, "resource": resource, "subresource": subresource}
        attributes |= {"namespace": rng.choice(("", "compare", "kube-system")), "name": rng.choice(("", "", "x", "n"))}
        steps.append(_review(identity, resourceAttributes=attributes))
    path = {"path": rng.choice(_PATHS), "verb": rng.choice(("get", "post"))}
    steps.append(_review(number % len(_identities()), nonResourceAttributes=path))
    return Case("SubjectAccessReview", steps)


def _review(identity: int, **attributes: dict[str, str]) -> ComparedRequest:
    user, groups = _identities()[identity]
    spec = {"user": user, "groups": groups, **attributes}
    return ComparedRequest("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", {"spec": spec})
