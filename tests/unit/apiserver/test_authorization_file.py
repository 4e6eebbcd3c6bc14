"""The file of `--authorization-config`: its mistakes and the decisions of its webhooks."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from apimachinery.cel.libraries.authorizer import AuthorizationCheck
from apiserver import options
from apiserver.admission.policies.cel_variables import AuthorizerCache
from apiserver.authz import configuration, modes
from apiserver.interfaces import AccessDecision, AuthorizationAttributes, AuthorizerError, User, authorize_or_deny
from component_base.flags import FlagValues
from tests.integration.https_server import HttpsServer, Request, StubResponse
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import MemoryObjects

NODE = {"type": "Node", "name": "node"}


@pytest.fixture(scope="module")
def hooks() -> Iterator[HttpsServer]:
    """Allows what is named `yes`, denies `no`, contradicts itself for `both` and fails for `broken`."""

    def decide(request: Request) -> StubResponse:
        name = request.object["spec"]["resourceAttributes"]["name"]
        if name == "broken":
            return StubResponse(400)
        status = {"allowed": name in ("yes", "both"), "denied": name in ("no", "both"), "reason": f"heard of {name}"}
        return StubResponse(201, {**request.object, "status": status})

    with HttpsServer(decide) as running:
        yield running


@pytest.fixture
def webhook(tmp_path: Path, hooks: HttpsServer) -> Callable[..., dict[str, Any]]:
    """An entry of the file; None leaves a field out."""

    def make(**changed: Any) -> dict[str, Any]:
        path = tmp_path / "hook.conf"
        ca = tmp_path / "ca.crt"
        ca.write_bytes(hooks.authority)
        cluster = {"server": changed.pop("server", hooks.url), "certificate-authority": str(ca)}
        context = {"name": "a", "context": {"cluster": "a", "user": "a"}}
        users = [{"name": "a", "user": {}}]
        config = {"clusters": [{"name": "a", "cluster": cluster}], "users": users, "contexts": [context]}
        path.write_text(json.dumps({**config, "current-context": "a"}))
        texts = changed.pop("conditions", ())
        mapping = {
            "timeout": "3s",
            "subjectAccessReviewVersion": "v1",
            "matchConditionSubjectAccessReviewVersion": "v1",
            "failurePolicy": "NoOpinion",
            "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": str(path)},
            "matchConditions": [{"expression": text} for text in texts],
            **changed,
        }
        about = {key: value for key, value in mapping.items() if value is not None}
        return {"type": "Webhook", "name": "hook", "webhook": about}

    return make


def content(*entries: dict[str, Any]) -> bytes:
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthorizationConfiguration"}
    return json.dumps({**head, "authorizers": entries}).encode()


def message(*entries: dict[str, Any]) -> str:
    with pytest.raises(ValueError) as caught:
        configuration.parse(content(*entries))
    return str(caught.value)


def test_invalid_configuration() -> None:
    assert message().startswith("authorizers: ")
    assert message({"name": "a"}) == "authorizers[0]: Object missing required field `type`"
    assert message({"type": "Node"}) == "authorizers[0]: Object missing required field `name`"
    assert message({"type": "Other", "name": "a"}).startswith("authorizers[0].type: ")
    assert "names must be unique" in message(NODE, {**NODE, "name": "b"})
    assert "names must be unique" in message(NODE, {"type": "RBAC", "name": "node"})
    assert message({"type": "Webhook", "name": "a"}).startswith("authorizers[0]: webhook is required")
    assert message({**NODE, "name": "A"}).startswith("authorizers[0]: authorizer name is invalid")


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ({"timeout": "31s"}, ": timeout must be > 0s and <= 30s"),
        ({"timeout": None}, ": Object missing required field `timeout`"),
        ({"authorizedTTL": "-1s"}, ": authorizedTTL and unauthorizedTTL must be > 0s"),
        ({"failurePolicy": "Foo"}, ".failurePolicy: Invalid enum value 'Foo'"),
        ({"connectionInfo": {"type": "KubeConfigFile"}}, ".connectionInfo: kubeConfigFile must"),
        ({"connectionInfo": {"type": "InClusterConfig"}}, ".connectionInfo: InClusterConfig is not supported"),
        ({"connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": "a"}}, ".connectionInfo: kubeConfigFile must"),
        ({"conditions": [""]}, ".matchConditions[0]: compilation failed"),
        ({"conditions": ["request.user"]}, ".matchConditions[0]: 'request.user' must evaluate to bool but got string"),
        ({"conditions": [f"{n} > 1" for n in range(65)]}, ".matchConditions: "),
        ({"conditions": ["true"], "matchConditionSubjectAccessReviewVersion": None}, ": matchConditionSubjectAccess"),
    ],
)
def test_mistakes_of_webhooks(changed: dict[str, Any], expected: str, webhook: Callable[..., dict[str, Any]]) -> None:
    assert message(webhook(**changed)).startswith(f"authorizers[0].webhook{expected}")


def values(*flags: str) -> FlagValues:
    needed = ("--etcd-servers=http://127.0.0.1:1", "--tls-cert-file=c", "--tls-private-key-file=k")
    return options.build_flag_set().parse([*needed, *flags])


def authorizer(directory: Path, *entries: dict[str, Any]) -> modes.UnionAuthorizer:
    path = directory / "authorization.json"
    path.write_bytes(content(*entries))
    return modes.build(values(f"--authorization-config={path}"), MemoryObjects(), ManualClock())


def read(name: str, resource: str = "configmaps") -> AuthorizationAttributes:
    return AuthorizationAttributes(User("jane"), "get", resource=resource, version="v1", namespace="a", name=name)


async def test_first_decision_wins(tmp_path: Path, webhook: Callable[..., dict[str, Any]]) -> None:
    only = webhook(conditions=["request.resourceAttributes.resource == 'configmaps'"])
    authz = authorizer(tmp_path, only, {"type": "AlwaysAllow", "name": "all"})
    assert await authz.authorize(read("yes")) == (AccessDecision.ALLOW, "heard of yes")
    assert await authz.authorize(read("no")) == (AccessDecision.DENY, "heard of no")
    assert await authz.authorize(read("other")) == (AccessDecision.ALLOW, "")
    assert await authz.authorize(read("no", "pods")) == (AccessDecision.ALLOW, ""), "it is not asked"
    assert await authz.authorize(read("broken")) == (AccessDecision.ALLOW, "")
    with pytest.raises(AuthorizerError, match="both allow and deny"):
        await authz.authorize(read("both"))


async def test_failures(tmp_path: Path, webhook: Callable[..., dict[str, Any]]) -> None:
    error_message = 'Post "https://127.0.0.1:1/.timeout=3s": dial tcp 127.0.0.1:1: connect: connection refused'
    deaf = {"server": "https://127.0.0.1:1"}
    everybody = {"type": "AlwaysAllow", "name": "all"}
    strict = authorizer(tmp_path, webhook(**deaf, failurePolicy="Deny"), everybody)
    with pytest.raises(AuthorizerError, match=error_message) as caught:
        await strict.authorize(read("yes"))
    assert caught.value.decision is AccessDecision.DENY
    alone = authorizer(tmp_path, webhook(**deaf))
    with pytest.raises(AuthorizerError, match=error_message) as caught:
        await alone.authorize(read("yes"))
    assert caught.value.decision is AccessDecision.NO_OPINION
    verdict, reason = await authorize_or_deny(alone, read("yes"))  # a right that a request needs besides its own
    assert verdict is AccessDecision.NO_OPINION
    assert "connection refused" in reason
    responses, question = AuthorizerCache(alone), AuthorizationCheck(User("jane"), "get", resource="configmaps")
    await responses.fetch_decision(question)
    assert "connection refused" in responses.get_decision(question).error, "what expressions of policies see"
    odd = "request.extra['a'][0] == 'b'"
    broken = authorizer(tmp_path, webhook(conditions=[odd], failurePolicy="Deny"), everybody)
    with pytest.raises(AuthorizerError, match="resulted in error: no such key: a"):
        await broken.authorize(read("yes"))
    skipped = authorizer(tmp_path, webhook(conditions=[odd, "request.user == 'joe'"], failurePolicy="Deny"), everybody)
    assert await skipped.authorize(read("yes")) == (AccessDecision.ALLOW, ""), "one false condition is enough"


async def test_the_file_changes(tmp_path: Path) -> None:
    authz = authorizer(tmp_path, {"type": "AlwaysAllow", "name": "all"})
    assert authz.config_reloader is not None
    with pytest.raises(ValueError, match="authorizers"):
        await authz.config_reloader.reload(content())
    assert (await authz.authorize(read("a")))[0] is AccessDecision.ALLOW
    await authz.config_reloader.reload(content({"type": "RBAC", "name": "rbac"}))
    assert (await authz.authorize(read("a")))[0] is AccessDecision.NO_OPINION


def test_conflicting_flags_are_rejected(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_bytes(content(NODE))
    with pytest.raises(ValueError, match="can not be specified when --authorization-mode"):
        modes.build(values(f"--authorization-config={path}", "--authorization-mode=RBAC"), MemoryObjects())
