"""Authors of admission policies need the right to read the parameters themselves."""

from __future__ import annotations

import pytest

from apimachinery import Obj
from apimachinery.errors import StatusError
from apiserver.admission.policies.param_authorization import PolicyParamAuthorization
from apiserver.interfaces import AccessDecision, AdmissionRequest, AuthorizationAttributes, Operation, User
from tests.unit.apiserver.memory_objects import MemoryObjects, info
from tests.unit.apiserver.test_admission import parts

GROUP = "admissionregistration.k8s.io"
JANE = User("jane", ("dev",), "7", {"scopes": ("a", "b")})


class DenyingAuthorizer:
    """Denies everything and remembers the last request."""

    def __init__(self) -> None:
        self.question = ""

    async def authorize(self, asked: AuthorizationAttributes) -> tuple[AccessDecision, str]:
        place = f"{asked.namespace or '-'} {asked.group or '-'}/{asked.version}/{asked.resource}/{asked.name or '-'}"
        self.question = f"{asked.verb} {place}"
        return AccessDecision.NO_OPINION, ""


async def get_rejection(plural: str, spec: Obj | None, old: Obj | None = None, user: User = JANE) -> tuple[str, str]:
    """The missing right, in words and as attributes."""
    objects, requested = MemoryObjects(), DenyingAuthorizer()
    kind = {"apiVersion": "v1", "kind": "ConfigMap"}
    objects.put("validatingadmissionpolicies", "known", group=GROUP, spec={"paramKind": kind})
    operation = Operation.CREATE if old is None else Operation.UPDATE
    obj = {"metadata": {"name": "x"}, **({} if spec is None else {"spec": spec})}
    request = AdmissionRequest(operation, info(plural, GROUP), "", "", "x", obj, old and {"spec": old}, user)
    try:
        await PolicyParamAuthorization(parts(objects)._replace(authorizer=requested)).validate(request)
    except StatusError as error:
        return error.message.partition("Forbidden: ")[2], requested.question
    return "", requested.question


@pytest.mark.parametrize(
    ("kind", "question"),
    [
        ({"apiVersion": "v1", "kind": "Secret"}, "get * -/v1/secrets/*"),
        ({"apiVersion": "example.com/v1", "kind": "Limits"}, "get * example.com/v1/*/*"),
        ({"apiVersion": "a/b/c", "kind": "Limits"}, "get * */*/*/*"),
    ],
)
async def test_policy_author_permissions(kind: Obj, question: str) -> None:
    output, requested = await get_rejection("validatingadmissionpolicies", {"paramKind": kind})
    who = "&{jane 7 [dev] map[scopes:[a b]]}"
    referenced = f"(kind={kind['kind']}, apiVersion={kind['apiVersion']})"
    assert output == f'user {who} must have "get" permission on all objects of the referenced paramKind {referenced}'
    assert requested == question


@pytest.mark.parametrize(
    ("policy", "reference", "question", "words"),
    [
        ("known", {"name": "a", "namespace": "n"}, "get n -/v1/configmaps/a", "on the object referenced by paramRef"),
        ("known", {"selector": {}}, "list - -/v1/configmaps/-", "on the object referenced by paramRef"),
        ("absent", {"name": "a"}, "get - */*/*/a", "for all groups, versions and resources"),
    ],
)
async def test_binding_author_permissions(policy: str, reference: Obj, question: str, words: str) -> None:
    output, requested = await get_rejection(
        "validatingadmissionpolicybindings", {"policyName": policy, "paramRef": reference}
    )
    assert requested == question
    assert output.endswith(f'does not have "{question.split()[0]}" permission {words}')


async def test_unchanged_references_are_not_reauthorized() -> None:
    spec = {"paramKind": {"apiVersion": "v1", "kind": "Secret"}}
    assert await get_rejection("mutatingadmissionpolicies", {}) == ("", "")
    assert await get_rejection("mutatingadmissionpolicies", spec, old=spec) == ("", "")
    assert await get_rejection("mutatingadmissionpolicies", spec, user=User("root", ("system:masters",))) == ("", "")


@pytest.mark.parametrize("kind", ["validating", "mutating"])
async def test_webhook_configurations_have_no_spec(kind: str) -> None:
    assert (GROUP, f"{kind}webhookconfigurations") not in (PolicyParamAuthorization.handles or ())
