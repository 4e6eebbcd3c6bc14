"""What server-side apply cannot read: configurations, bodies and stored objects of a wrong form."""

from __future__ import annotations

import json
from typing import Any

import pytest

from apimachinery.errors import StatusError
from apimachinery.patch import managed_fields
from apimachinery.patch.apply import apply, decode
from kinds.resources import require
from tests.unit.apimachinery.test_apply import DEPLOYMENTS, T1, T2, deployment, owners


@pytest.mark.parametrize(
    ("config", "code", "text"),
    [
        (deployment({"name": "a"}, foo=1), 400, ".spec.foo: field not declared in schema"),
        (deployment({"name": "a", "foo": 1}), 400, '.spec.template.spec.containers[name="a"].foo: field not declared'),
        (deployment({"name": "a"}, {"name": "a"}), 400, '.containers: duplicate entries for key [name="a"]'),
        (deployment("x"), 400, "element 0: associative list with keys may not have non-map elements"),
        (deployment({"name": "a", "command": {"b": 1}}), 400, '.command: expected list, got {"b":1}'),
        (deployment({"name": "a"}, replicas="x"), 400, ".spec.replicas: expected numeric (int or float), got string"),
        (deployment({"name": "a"}, paused=1), 400, ".spec.paused: expected boolean, got 1"),
        (deployment({"name": ["b", 1]}), 400, """.name: expected string, got ["b",1]"""),
        (deployment({"name": "a"}, replicas="x", paused="y"), 400, "errors:\n  .spec.replicas: expected numeric"),
    ],
)
def test_configurations_that_do_not_fit_the_schema(config: dict[str, Any], code: int, text: str) -> None:
    with pytest.raises(StatusError) as caught:
        apply(DEPLOYMENTS, None, config, "one", False, T1)
    assert caught.value.code == code
    assert caught.value.message.startswith("failed to create typed patch object (n/web; apps/v1, Kind=Deployment): ")
    assert text in caught.value.message


@pytest.mark.parametrize(
    ("value", "text"),
    [({}, "object"), ([1], "array"), (True, "bool"), (1.5, "number 1.5"), (99999999999, "number 99999999999")],
)
def test_values_that_the_kind_cannot_hold(value: Any, text: str) -> None:
    config = {**deployment(), "spec": {"strategy": {"rollingUpdate": {"maxSurge": value}}}}
    with pytest.raises(StatusError) as caught:
        apply(DEPLOYMENTS, None, config, "one", False, T1)
    field = "RollingUpdateDeployment.spec.strategy.rollingUpdate.maxSurge"
    assert caught.value.message.endswith(f"cannot unmarshal {text} into Go struct field {field} of type int32")


def test_whole_numbers_may_be_written_with_a_fraction() -> None:
    config, _ = decode(DEPLOYMENTS, b'{"apiVersion":"apps/v1","kind":"Deployment","spec":{"replicas":3.0}}')
    applied = apply(DEPLOYMENTS, None, {**config, "metadata": {"name": "web"}}, "one", False, T1)
    assert (applied["spec"]["replicas"], type(applied["spec"]["replicas"])) == (3, int)


def test_whole_numbers_in_schemas_are_ordinary_integers() -> None:
    """Validation of a definition's defaults needs the type of a value."""
    definitions = require("apiextensions.k8s.io/v1", "customresourcedefinitions")
    body = (
        b'{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","spec":{"versions":[{"schema":'
        b'{"openAPIV3Schema":{"maximum":9.0,"default":{"a":[1.0]}}}}]}}'
    )
    config, _ = decode(definitions, body)
    applied = apply(definitions, None, {**config, "metadata": {"name": "x"}}, "one", False, T1)
    schema = applied["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    assert (type(schema["maximum"]), type(schema["default"]["a"][0])) == (int, int)


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (b'{"apiVersion":"v1","kind":"Deployment"}', "invalid object type: /v1, Kind=Deployment"),
        (b"apiVersion: apps/v1\nkind: ReplicaSet\n", "invalid object type: apps/v1, Kind=ReplicaSet"),
        (b"[]", "cannot unmarshal array into Go value"),
        (b"", "invalid object type: /, Kind="),
        (b"a: [", "error decoding YAML"),
    ],
)
def test_bodies_that_cannot_be_applied(data: bytes, text: str) -> None:
    with pytest.raises(StatusError) as caught:
        decode(DEPLOYMENTS, data)
    assert caught.value.code == 400
    assert text in caught.value.message


@pytest.mark.parametrize("wrong", [3, 0, 1.5, "x", "", [], [1], True])
def test_an_object_whose_template_has_managed_fields_of_a_wrong_form_has_no_managers(wrong: Any) -> None:
    obj = {**deployment({"name": "a"}), "spec": {"template": {"metadata": {"managedFields": [{"fieldsV1": wrong}]}}}}
    managed_fields.update(DEPLOYMENTS, None, obj, "one", T1)
    assert owners(obj) == {}
    with pytest.raises(StatusError, match=r"existing fields: .*\.managedFields\[0\]\.fieldsV1: expected map, got "):
        apply(DEPLOYMENTS, obj, deployment(), "two", False, T2)
    with pytest.raises(StatusError, match=r"typed patch object .*\.managedFields\[0\]\.fieldsV1: expected map, got "):
        apply(DEPLOYMENTS, None, obj, "two", False, T2)


def test_null_managed_fields_are_not_applied() -> None:
    config = {**deployment({"name": "a"}), "metadata": {"name": "a", "managedFields": [None]}}
    assert list(owners(apply(DEPLOYMENTS, None, config, "one", False, T1))) == [("one", "Apply")]


@pytest.mark.parametrize(
    ("live", "text"),
    [
        ({}, "metadata.managedFields must be nil"),
        (
            {"secrets": [{"kind": "x"}, {"name": "a"}, {"name": "a"}]},
            "failed to create manager for existing fields: failed to convert new object (n/a; /v1, Kind=ServiceAccount)"
            " to smd typed: .secrets: element 0: associative list with keys has an element that omits all key fields "
            '["name"] (and doesn\'t have default values for any key fields)',
        ),
    ],
)
def test_the_stored_object_is_read_before_the_configuration(live: dict[str, Any], text: str) -> None:
    accounts = require("v1", "serviceaccounts")
    head = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "a", "namespace": "n"}}
    config, _ = decode(accounts, json.dumps({**head, "metadata": {"managedFields": []}}).encode())
    with pytest.raises(StatusError) as caught:
        apply(accounts, {**head, **live}, config, "one", False, T1)
    assert (caught.value.code, caught.value.message) == (400, text)


def test_an_atomic_item_may_have_a_null_in_it() -> None:
    """Clients in Python write unset fields so. The null makes it another item than the stored one, as for upstream."""
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "o", "uid": "u"}
    metadata = {"name": "x", "ownerReferences": [owner | {"controller": None}]}
    config = {
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": metadata,
        "secrets": [{"name": "s", "uid": None}],
    }
    accounts, created = require("v1", "serviceaccounts"), None
    for now in (T1, T2):
        created = apply(accounts, created, config, "a", False, now)
        assert (created["metadata"]["ownerReferences"], created["secrets"]) == ([owner], [{"name": "s"}])
    with pytest.raises(StatusError, match=r'conflicts with "a"'):
        apply(accounts, created, config, "b", False, T2)
