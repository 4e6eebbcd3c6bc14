"""Audit policies: which rule matches a request, and which errors a policy file may have."""

from __future__ import annotations

import pytest

from apiserver.audit.policy import AuditLevel, load
from apiserver.interfaces import AuthorizationAttributes, User

ALICE = User("alice", ("writers", "system:authenticated"))
HEAD = "apiVersion: audit.k8s.io/v1\nkind: Policy\n"


def pods(
    verb: str = "get", subresource: str = "", name: str = "p", namespace: str = "default"
) -> AuthorizationAttributes:
    path = "/api/v1/namespaces/default/pods"
    return AuthorizationAttributes(ALICE, verb, path, "", "v1", "pods", subresource, namespace, name)


def path(text: str) -> AuthorizationAttributes:
    return AuthorizationAttributes(ALICE, "get", text)


def level(rule: str, asked: AuthorizationAttributes, user: User | None = ALICE) -> AuditLevel:
    return load(f"{HEAD}rules:\n- {rule}\n").decide(user, asked).level


@pytest.mark.parametrize(
    "rule",
    [
        "{level: Metadata}",
        "{level: Metadata, users: [bob, alice]}",
        "{level: Metadata, userGroups: [writers]}",
        "{level: Metadata, verbs: [get]}",
        "{level: Metadata, namespaces: [default]}",
        "{level: Metadata, resources: [{}]}",
        "{level: Metadata, resources: [{group: '*', resources: ['*']}]}",
        "{level: Metadata, resources: [{group: apps}, {group: '', resources: [pods]}]}",
        "{level: Metadata, resources: [{group: '', resources: [pods], resourceNames: [p]}]}",
    ],
)
def test_a_rule_fits_if_all_its_fields_do(rule: str) -> None:
    assert level(rule, pods()) is AuditLevel.METADATA


@pytest.mark.parametrize(
    "rule",
    [
        "{level: Metadata, users: [bob]}",
        "{level: Metadata, userGroups: [readers]}",
        "{level: Metadata, verbs: [list]}",
        "{level: Metadata, namespaces: [kube-system]}",
        "{level: Metadata, resources: [{group: apps}]}",
        "{level: Metadata, resources: [{group: '', resources: [pods/log, 'pods/*x', '*/log']}]}",
        "{level: Metadata, resources: [{group: '', resources: [pods], resourceNames: [q]}]}",
        "{level: Metadata, users: [alice], verbs: [list]}",
        "{level: Metadata, nonResourceURLs: ['*']}",
    ],
)
def test_a_rule_does_not_fit_if_one_field_does_not(rule: str) -> None:
    assert level(rule, pods()) is AuditLevel.NONE


@pytest.mark.parametrize(
    ("pattern", "fits"),
    [("pods", False), ("pods/log", True), ("pods/*", True), ("*/log", True), ("*", True), ("*/exec", False)],
)
def test_subresources_are_named_with_their_resource(pattern: str, fits: bool) -> None:
    rule = f"{{level: Metadata, resources: [{{group: '', resources: ['{pattern}']}}]}}"
    assert level(rule, pods(subresource="log")) is (AuditLevel.METADATA if fits else AuditLevel.NONE)


@pytest.mark.parametrize(
    ("spec", "fits"), [("*", True), ("/healthz", False), ("/healthz/etcd", True), ("/healthz*", True), ("/h", False)]
)
def test_paths_may_end_in_a_star(spec: str, fits: bool) -> None:
    rule = f"{{level: Metadata, nonResourceURLs: ['{spec}']}}"
    assert level(rule, path("/healthz/etcd")) is (AuditLevel.METADATA if fits else AuditLevel.NONE)


def test_user_rules_skip_unauthenticated_requests() -> None:
    assert level("{level: Metadata, users: [alice]}", pods(), None) is AuditLevel.NONE
    assert level("{level: Metadata, userGroups: [writers]}", pods(), None) is AuditLevel.NONE
    assert level("{level: Metadata, verbs: [get]}", pods(), None) is AuditLevel.METADATA


def test_the_first_rule_that_fits_decides() -> None:
    policy = load(f"{HEAD}rules:\n- {{level: None, verbs: [get]}}\n- {{level: Request}}\n")
    assert policy.decide(ALICE, pods("get")).level is AuditLevel.NONE
    assert policy.decide(ALICE, pods("create")).level is AuditLevel.REQUEST


def test_stages_are_left_out_by_the_policy_and_by_the_rule() -> None:
    rules = "- {level: Metadata, verbs: [get], omitStages: [Panic], omitManagedFields: false}\n- {level: Metadata}\n"
    policy = load(f"{HEAD}omitStages: [RequestReceived]\nomitManagedFields: true\nrules:\n{rules}")
    assert policy.decide(ALICE, pods("get")).omitted == {"RequestReceived", "Panic"}
    assert not policy.decide(ALICE, pods("get")).omits_managed_fields
    assert policy.decide(ALICE, pods("list")).omitted == {"RequestReceived"}
    assert policy.decide(ALICE, pods("list")).omits_managed_fields


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("", "Expected `object`"),
        ("a: [", "failed decoding"),
        ("apiVersion: audit.k8s.io/v1beta1\nkind: Policy\n", "`$.apiVersion`"),
        (HEAD, "missing required field `rules`"),
        (f"{HEAD}rules: []\n", "`$.rules`"),
        (f"{HEAD}rules: 3\n", "`$.rules`"),
        (f"{HEAD}rules:\n- 3\n", "`$.rules[0]`"),
        (f"{HEAD}rules:\n- {{level: Metadata, users: alice}}\n", "`$.rules[0].users`"),
        (f"{HEAD}rules:\n- {{level: Metadata, users: [1]}}\n", "`$.rules[0].users[0]`"),
        (f"{HEAD}rules:\n- {{users: [a]}}\n", "missing required field `level`"),
        (f"{HEAD}rules:\n- {{level: Some}}\n", "`$.rules[0].level`"),
        (f"{HEAD}rules:\n- {{level: Metadata, omitStages: [Never]}}\n", "`$.rules[0].omitStages[0]`"),
        (f"{HEAD}rules:\n- {{level: Metadata, nonResourceURLs: [x]}}\n", "`$.rules[0].nonResourceURLs[0]`"),
        (f"{HEAD}rules:\n- {{level: Metadata, nonResourceURLs: ['/a*b']}}\n", "`$.rules[0].nonResourceURLs[0]`"),
        (f"{HEAD}rules:\n- {{level: Metadata, nonResourceURLs: [/a], namespaces: [b]}}\n", "both regular resources"),
        (f"{HEAD}rules:\n- {{level: Metadata, resources: [{{group: a/v1}}]}}\n", "`$.rules[0].resources[0].group`"),
        (f"{HEAD}rules:\n- {{level: Metadata, resources: [{{resourceNames: [a]}}]}}\n", "at least one resource"),
    ],
)
def test_policy_errors_are_reported(text: str, said: str) -> None:
    with pytest.raises(ValueError) as refused:
        load(text)
    assert said in str(refused.value)


def test_unknown_fields_are_warned_of_only(caplog: pytest.LogCaptureFixture) -> None:
    assert level("{level: Metadata, colour: red}", pods()) is AuditLevel.METADATA
    assert "colour" in caplog.text
