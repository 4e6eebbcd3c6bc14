"""Compares the permissions of built-in identities, through SubjectAccessReviews."""

import itertools
import random
from functools import cache

from apiserver.authz.roles.namespaces import CONTROLLER_ROLES
from compare.bodies import SERVED
from compare.cases import Case
from compare.exchange import ComparedRequest

_AUTHENTICATED = "system:authenticated"
_VERBS = (
    "get", "list", "watch", "create", "update", "patch", "delete", "deletecollection", "bind", "escalate",
    "impersonate", "use", "approve", "*",
)  # fmt: skip
_PATHS = ("/", "/healthz", "/livez/ping", "/metrics", "/version", "/api", "/openapi/v3", "/logs/x", "/nothing")
_PEOPLE: tuple[tuple[str, tuple[str, ...]], ...] = (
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
REVIEWS_IN_A_CASE = 20


@cache
def _questions() -> list[tuple[int, str, str, str, str]]:
    """(identity, verb, group, resource, subresource), mixed, so that any part of them is a fair sample."""
    resources = [(info.group, info.plural, "") for info in SERVED]
    resources += [(info.group, info.plural, one.name) for info in SERVED for one in info.subresources]
    asked = [
        (who, verb, *resource)
        for who, verb, resource in itertools.product(range(len(_identities())), _VERBS, dict.fromkeys(resources))
    ]
    random.Random(1).shuffle(asked)
    return asked


@cache
def _identities() -> tuple[tuple[str, tuple[str, ...]], ...]:
    groups = ("system:serviceaccounts", "system:serviceaccounts:kube-system", _AUTHENTICATED)
    names = [role.name.rpartition(":")[2] for role in CONTROLLER_ROLES]
    return (*_PEOPLE, *((f"system:serviceaccount:kube-system:{name}", groups) for name in names))


def make(rng: random.Random, number: int) -> Case:
    """Returns the next batch of access reviews; about 3000 cases cover all of them."""
    questions, first = _questions(), number * REVIEWS_IN_A_CASE
    steps = []
    for index in range(first, first + REVIEWS_IN_A_CASE - 1):
        who, verb, group, resource, subresource = questions[index % len(questions)]
        attributes = {"verb": verb, "group": group, "resource": resource, "subresource": subresource}
        attributes |= {"namespace": rng.choice(("", "compare", "kube-system")), "name": rng.choice(("", "", "x", "n"))}
        steps.append(_review(who, resourceAttributes=attributes))
    path = {"path": rng.choice(_PATHS), "verb": rng.choice(("get", "post"))}
    steps.append(_review(number % len(_identities()), nonResourceAttributes=path))
    return Case("SubjectAccessReview", steps)


def _review(who: int, **attributes: dict[str, str]) -> ComparedRequest:
    user, groups = _identities()[who]
    spec = {"user": user, "groups": groups, **attributes}
    return ComparedRequest("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", {"spec": spec})
