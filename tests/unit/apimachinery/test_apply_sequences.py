"""Server-side apply over time: in several versions, and when kubectl moves to it from client-side apply."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import orjson
import pytest

from apimachinery import Obj
from apimachinery.errors import StatusError
from apimachinery.patch import managed_fields, structured_merge
from apimachinery.patch.apply import apply
from apimachinery.patch.last_applied import ANNOTATION
from apimachinery.resources import ResourceInfo
from kinds.custom.crd_version import CustomResourceVersion
from kinds.resources import require

T1, T2 = "2026-01-01T00:00:01Z", "2026-01-01T00:00:02Z"
TEXTS: Obj = {"type": "array", "items": {"type": "string"}}
SET: Obj = {**TEXTS, "x-kubernetes-list-type": "set"}


def things(*parts: Obj) -> list[ResourceInfo]:
    """The versions v1, v2, … of a custom kind, each with its own schema of `spec.part`."""

    def version(name: str, part: Obj) -> CustomResourceVersion:
        root = {"type": "object", "properties": {"spec": {"type": "object", "properties": {"part": part}}}}
        return CustomResourceVersion("example.com", "Thing", {"name": name}, lambda: root, "1")

    versions = {f"v{n}": version(f"v{n}", part) for n, part in enumerate(parts, 1)}
    for version_info in versions.values():
        version_info.versions = versions
    return [ResourceInfo("example.com", name, "Thing", "things", custom=one) for name, one in versions.items()]


def config(info: ResourceInfo, metadata: Obj | None = None, **spec: Any) -> Obj:
    return {
        "apiVersion": info.api_version,
        "kind": info.kind,
        "metadata": {"name": "a", **(metadata or {})},
        "spec": spec,
    }


@pytest.mark.parametrize("manager", ["first", "second"])
@pytest.mark.parametrize(
    ("metadata", "spec"),
    [
        ({"annotations": {}}, {}),
        ({"annotations": None}, {}),
        ({}, {"metrics": []}),
        ({}, {"metrics": [{"type": "Resource", "resource": {"name": "memory", "target": {"averageValue": "1024Mi"}}}]}),
    ],
)
def test_empty_and_normalized_values_apply_across_versions(manager: str, metadata: Obj, spec: Obj) -> None:
    old, new = (require(f"autoscaling/{version}", "horizontalpodautoscalers") for version in ("v1", "v2"))
    live = apply(old, None, config(old, maxReplicas=3, minReplicas=2), "first", False, T1)
    expected = config(new, metadata, maxReplicas=4, **spec)
    done = apply(new, old.convert(live, new.api_version), expected, manager, True, T2)
    assert done["spec"]["maxReplicas"] == 4


@pytest.mark.parametrize("manager", ["first", "second"])
def test_a_webhook_for_conversions_gets_plain_objects(manager: str) -> None:
    old, new = things(SET, SET)
    seen: list[Obj] = []

    def webhook(obj: Obj) -> Obj:
        seen.append(orjson.loads(orjson.dumps(obj)))
        return seen[-1]

    conversions = dict.fromkeys((old.api_version, new.api_version), webhook)
    new = replace(new, strategy=replace(new.strategy, conversions=conversions))
    live = old.convert(apply(old, None, config(old, part=["a"]), "first", False, T1), new.api_version)
    done = apply(new, live, config(new, {"labels": {}, "annotations": None}, part=["b"]), manager, False, T2)
    assert done["spec"]["part"] == (["b"] if manager == "first" else ["a", "b"])
    assert {name for item in seen for name in item["metadata"]} == {"name"}


@pytest.mark.parametrize("parts", [(SET, TEXTS), (TEXTS, SET)])
def test_managers_use_schema_of_their_version(parts: tuple[Obj, Obj]) -> None:
    """The versions need no webhook, but only one of them has the items of a list separate."""
    old, new = things(*parts)
    live = old.convert(apply(old, None, config(old, part=["a"]), "first", False, T1), new.api_version)
    if parts[0] is TEXTS:
        with pytest.raises(StatusError) as caught:
            apply(new, live, config(new, part=["b"]), "second", False, T2)
        assert caught.value.message.endswith('conflict with "first": .spec.part')
    done = apply(new, live, config(new, part=["b"]), "second", True, T2)
    assert [entry["manager"] for entry in done["metadata"]["managedFields"]] == ["second"]


@pytest.mark.parametrize(("letter", "count", "note"), [("x", 300_000, 0), ("ä", 150_000, 0), ("x", 0, 140_000)])
def test_oversized_last_applied_is_dropped(letter: str, count: int, note: int) -> None:
    """Users move to server-side apply when an object has outgrown the annotation."""
    maps = require("v1", "configmaps")
    head, notes = {"apiVersion": "v1", "kind": "ConfigMap"}, {"note": "x" * note} if note else {}
    live = {**head, "metadata": {"name": "a", "annotations": {ANNOTATION: "{}"}}}
    expected = {**head, "metadata": {"name": "a", "annotations": notes}, "data": {"a": letter * count}}
    done = apply(maps, live, expected, "kubectl", False, T1)
    assert done["metadata"].get("annotations", {}).keys() == notes.keys()


@pytest.mark.parametrize(
    ("part", "value", "step"),
    [
        (SET, ["a&b"], r'v:"a\u0026b"'),
        ({"type": "object", "additionalProperties": {"type": "string"}}, {"": "a"}, "f:"),
    ],
)
def test_fields_that_a_client_hands_to_an_applier_are_its_own(part: Obj, value: Any, step: str) -> None:
    """As kubectl does when it moves to server-side apply. Go escapes `&`, `<` and `>` in keys and values."""
    (info,) = things(part)
    old = config(info, part=value)
    managed_fields.update(info, None, old, "kubectl-client-side-apply", T1)
    entry = old["metadata"]["managedFields"][0] | {"manager": "kubectl", "operation": "Apply"}
    live = config(info, {"managedFields": [entry | {"fieldsV1": {"f:spec": {"f:part": {step: {}}}}}]}, part=value)
    managed_fields.update(info, old, live, "kubectl", T1)
    other = ["b"] if part is SET else {"b": "b"}
    assert apply(info, live, config(info, part=other), "kubectl", False, T2)["spec"] == {"part": other}


@pytest.mark.parametrize(("sent", "noted"), [({}, {}), ({ANNOTATION: "{}"}, {}), (None, None)])
def test_the_last_configuration_has_annotations_if_kubectl_sent_a_map_of_them(sent: Any, noted: Any) -> None:
    (info,) = things(SET)
    live = config(info, {"annotations": {ANNOTATION: "{}"}})
    done = apply(info, live, config(info, {"annotations": sent}), "kubectl", False, T1)
    assert orjson.loads(done["metadata"]["annotations"][ANNOTATION])["metadata"].get("annotations") == noted


@pytest.mark.parametrize(
    ("more", "is_read"),
    [
        ({}, True),
        ({"metadata": {"managedFields": [None]}}, True),
        ({"metadata": {"managedFields": [1]}}, False),
        ({"metadata": {"labels": [1]}}, False),
        ({"unknown": 1}, False),
    ],
)
def test_a_last_configuration_of_another_shape_excuses_no_conflict(more: Obj, is_read: bool) -> None:
    maps, sent = require("v1", "configmaps"), {"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": "1"}}
    live = {**sent, "metadata": {"name": "a", "annotations": {ANNOTATION: orjson.dumps(sent | more).decode()}}}
    managed_fields.update(maps, None, live, "kubectl-client-side-apply", T1)
    expected = {**sent, "metadata": {"name": "a"}, "data": {"a": "2"}}
    with nullcontext() if is_read else pytest.raises(StatusError, match="1 conflict"):
        apply(maps, live, expected, "kubectl", False, T2)


@pytest.mark.parametrize(("subresource", "owned"), [("status", "f:certificate"), ("approval", "f:conditions")])
def test_signers_own_only_the_certificate_of_a_request_and_approvers_only_its_conditions(
    subresource: str, owned: str
) -> None:
    requests = require("certificates.k8s.io/v1", "certificatesigningrequests")
    live = config(requests, {"labels": {"a": "b"}}, signerName="example.com/a")
    managed_fields.update(requests, None, live, "author", T1)
    status = {"certificate": "YQ==", "conditions": [{"type": "Failed", "status": "True"}]}
    expected = config(requests, signerName="example.com/b") | {"status": status}
    applied = apply(requests, live, expected, "other", False, T2, subresource)
    managed_fields.update(requests, live, expected, "other", T2, subresource)
    for done in applied, expected:
        (entry,) = (managed for managed in done["metadata"]["managedFields"] if managed["manager"] == "other")
        assert {name: below.keys() - {"."} for name, below in entry["fieldsV1"].items()} == {"f:status": {owned}}


def test_unknown_versions_cause_no_comparisons(monkeypatch: pytest.MonkeyPatch) -> None:
    """A client can write thousands of managers into an object, and each comparison reads all of it."""
    info, _ = things(SET, TEXTS)
    live = apply(info, None, config(info, part=["a"]), "first", False, T1)
    (entry,) = live["metadata"]["managedFields"]
    live["metadata"]["managedFields"] = [
        {**entry, "manager": f"m{n}", "apiVersion": f"example.com/v{n}"} for n in range(1, 50)
    ]
    compare = Mock(wraps=structured_merge.compare)
    monkeypatch.setattr(structured_merge, "compare", compare)
    managed_fields.update(
        info, live, {**live, "metadata": dict(live["metadata"]), "spec": {"part": ["b"]}}, "second", T2
    )
    assert compare.call_count == 2
