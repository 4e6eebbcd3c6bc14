"""Which webhooks are called for a request, and which responses are valid. No server."""

from __future__ import annotations

import base64
import json
from pathlib import Path
from typing import Any

import pytest

from apimachinery import Obj
from apiserver.catalog import Catalog
from apiserver.interfaces import AdmissionRequest, Operation, User
from apiserver.webhooks import admission_review
from apiserver.webhooks.credentials import WebhookCredentials
from apiserver.webhooks.matching import RuleAttributes, Webhook, WebhookIndex, WebhookInvocation, admission_rule_matches
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import MemoryObjects, info

GROUP = "admissionregistration.k8s.io"


def rule(**parts: Any) -> Obj:
    return {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"], **parts}


def make_attributes(
    plural: str = "pods", group: str = "", subresource: str = "", namespaced: bool = True
) -> RuleAttributes:
    return RuleAttributes(info(plural, group), subresource, Operation.CREATE, namespaced)


@pytest.mark.parametrize(
    ("parts", "about", "expected"),
    [
        ({}, make_attributes(), True),
        ({"resources": ["pods"]}, make_attributes(), True),
        ({"resources": ["*"]}, make_attributes(subresource="status"), False),
        ({"resources": ["*/*"]}, make_attributes(subresource="status"), True),
        ({"resources": ["pods/*"]}, make_attributes(subresource="exec"), True),
        ({"resources": ["pods/*"]}, make_attributes(), True),
        ({"resources": ["pods/status"]}, make_attributes(), False),
        ({"resources": ["*/scale"]}, make_attributes("deployments", "apps", "scale"), True),
        ({"operations": ["UPDATE", "DELETE"]}, make_attributes(), False),
        ({"apiGroups": [""]}, make_attributes("deployments", "apps"), False),
        ({"apiVersions": ["v1beta1"]}, make_attributes(), False),
        ({"scope": "Namespaced"}, make_attributes(), True),
        ({"scope": "Cluster"}, make_attributes(), False),
        ({"scope": "Cluster"}, make_attributes("nodes", namespaced=False), True),
        ({"scope": "Namespaced"}, make_attributes("nodes", namespaced=False), False),
    ],
)
def test_rules(parts: Obj, about: RuleAttributes, expected: bool) -> None:
    assert admission_rule_matches(rule(**parts), about, about.info) is expected


def put(objects: MemoryObjects, name: str, *hooks: Obj) -> None:
    named = [{"name": f"{name}-{index}", "clientConfig": {}, **hook} for index, hook in enumerate(hooks)]
    objects.put("validatingwebhookconfigurations", name, "", GROUP, webhooks=named)


def names(hooks: WebhookIndex, about: RuleAttributes) -> list[str]:
    return [candidate.hook.name for candidate in hooks.candidates(about)]


def test_hooks_follow_their_configurations() -> None:
    objects, catalog = MemoryObjects(), Catalog()
    hooks = WebhookIndex(objects, "validatingwebhookconfigurations", catalog)
    assert hooks.candidates(make_attributes()) == ()
    put(objects, "b", {"rules": [rule()]})
    put(objects, "a", {"rules": [rule(resources=["nodes"])]}, {"rules": [rule()]}, {"rules": [rule()]})
    assert names(hooks, make_attributes()) == ["a-1", "a-2", "b-0"]
    assert hooks.candidates(make_attributes()) is hooks.candidates(make_attributes())
    put(objects, "a", {"rules": [rule(resources=["nodes"])]})
    assert names(hooks, make_attributes()) == ["b-0"]
    assert names(hooks, make_attributes("validatingwebhookconfigurations", GROUP, "", False)) == []


def test_other_versions_of_a_resource_match_too() -> None:
    objects, catalog = MemoryObjects(), Catalog()
    hooks = WebhookIndex(objects, "validatingwebhookconfigurations", catalog)
    events = [rule(apiGroups=[""], resources=["events"])]
    put(objects, "a", {"rules": events}, {"rules": events, "matchPolicy": "Exact"})
    candidates = hooks.candidates(make_attributes("events", "events.k8s.io"))
    assert [(candidate.hook.name, candidate.info.api_version) for candidate in candidates] == [("a-0", "v1")]


@pytest.mark.slow
def test_whose_credentials_a_webhook_gets(tmp_path: Path) -> None:
    names = ("a.example.org", "a.example.org:444", "*.example.org", "*.web.svc:8443", "me")
    whole = {
        "users": [{"name": name, "user": {"token": name}} for name in names],
        "contexts": [{"name": "here", "context": {"user": "me"}}],
        "current-context": "here",
    }
    (tmp_path / "file").write_text(json.dumps(whole))
    callers = WebhookCredentials(str(tmp_path / "file"), ManualClock())
    expected = {
        ("a.example.org", 443): "a.example.org",
        ("a.example.org", 444): "a.example.org:444",
        ("b.c.example.org", 443): "*.example.org",
        ("b.example.org", 444): "me",
        ("hook.web.svc", 8443): "*.web.svc:8443",
        ("127.0.0.1", 443): "me",
    }
    assert {place: callers.find(*place)[1] for place in expected} == expected
    (tmp_path / "file").write_text("{}")
    for file, complaint in ((tmp_path / "file", "not a kubeconfig with users"), ("users", "must be an absolute path")):
        with pytest.raises(ValueError, match=complaint):
            WebhookCredentials(str(file), ManualClock())
    for user, complaint in (
        ({"exec": {"command": "x"}}, "do not support exec credential plugins"),
        ({"tokenFile": "no"}, "No such file"),
    ):
        (tmp_path / "file").write_text(json.dumps({"users": [{"name": "*", "user": user}]}))
        with pytest.raises(ValueError, match=complaint):  # nobody is called without the credentials that are wanted
            WebhookCredentials(str(tmp_path / "file"), ManualClock())


def question(version: str = "v1") -> admission_review.AdmissionReview:
    hook = Webhook("c", 0, {"name": "w", "clientConfig": {}, "admissionReviewVersions": ["v9", version]})
    pods = info("pods")
    user = User("u", ("g",), extra={"k": ("v",)})
    request = AdmissionRequest(Operation.DELETE, pods, "", "ns", "p", None, {"a": 1}, user)
    return admission_review.build_review(request, WebhookInvocation(hook, pods), None, {"a": 1})


def test_admission_review_of_delete() -> None:
    body = question().body["request"]
    assert (body["object"], body["oldObject"], body["operation"]) == (None, {"a": 1}, "DELETE")
    assert body["userInfo"] == {"username": "u", "groups": ["g"], "extra": {"k": ["v"]}}
    assert body["options"] == {"kind": "DeleteOptions", "apiVersion": "meta.k8s.io/v1"}
    with pytest.raises(admission_review.InvalidReviewError, match="does not accept known AdmissionReview versions"):
        question("v7")


PATCH = base64.b64encode(b"[]").decode()


@pytest.mark.parametrize(
    ("response", "mutating", "complaint"),
    [
        (None, False, "webhook response was absent"),
        ({"uid": "other"}, False, 'expected response.uid="'),
        ({"patch": PATCH}, True, "webhook returned response.patch but not response.patchType"),
        ({"patchType": "JSONPatch"}, True, "webhook returned response.patchType but not response.patch"),
        ({"patch": PATCH, "patchType": ""}, True, 'webhook returned invalid response.patchType of ""'),
        ({"patch": PATCH, "patchType": "JSONPatch"}, False, "validating webhook may not return response.patch"),
        ({"patch": "%"}, True, "response.patch is not base64"),
    ],
)
def test_malformed_responses(response: Obj | None, mutating: bool, complaint: str) -> None:
    requested = question()
    body: Obj = {"kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1"}
    if response is not None:
        body["response"] = {"uid": requested.uid, "allowed": True, **response}
    with pytest.raises(admission_review.InvalidReviewError) as caught:
        admission_review.parse_response(requested, body, mutating)
    assert str(caught.value).startswith(complaint)


LONG_PATCH = json.dumps([{"op": "add", "path": "/metadata/labels", "value": {"team": "blue"}}]).encode()


@pytest.mark.parametrize("sent", [list(LONG_PATCH), base64.encodebytes(LONG_PATCH).decode()], ids=["numbers", "lines"])
def test_a_patch_may_have_every_form_of_bytes(sent: Any) -> None:
    """Webhooks in Rust (kube-rs) send a list of numbers; the base64 of Ruby and of shells has line breaks."""
    requested = question()
    response = {"uid": requested.uid, "allowed": True, "patchType": "JSONPatch", "patch": sent}
    body = {"kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1", "response": response}
    assert admission_review.parse_response(requested, body, True).patch == LONG_PATCH


def test_the_older_version_is_read_leniently() -> None:
    requested = question("v1beta1")
    response = admission_review.parse_response(requested, {"response": {"allowed": True, "patch": PATCH}}, True)
    assert (response.allowed, response.patch, response.patch_type) == (True, b"[]", "JSONPatch")
    strict = question()
    with pytest.raises(admission_review.InvalidReviewError, match="expected webhook response of admission"):
        admission_review.parse_response(strict, {"kind": "X", "response": {"uid": strict.uid}}, True)


@pytest.mark.parametrize(
    ("result", "code", "text"),
    [
        (None, 400, " without explanation"),
        ({"code": 200, "message": "m"}, 400, ": m"),
        ({"code": 418, "reason": "R"}, 418, ": R"),
    ],
)
def test_denials(result: Obj | None, code: int, text: str) -> None:
    error = admission_review.webhook_denial_error("w", result)
    assert (error.code, error.message) == (code, f'admission webhook "w" denied the request{text}')
