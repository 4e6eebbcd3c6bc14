"""The names that a definition gets, and its conditions."""

from __future__ import annotations

from typing import Any

from apimachinery import Obj
from apimachinery.conditions import find_condition, is_condition_true
from apiserver.extensions.crd_status import CRDNamesInUse, schema_violations, update_status
from apiserver.registry import deletion

NOW = 1_700_000_000.0


def definition(group: str = "example.com", **names: Any) -> Obj:
    expected = {"plural": "things", "singular": "thing", "kind": "Thing", "listKind": "ThingList", **names}
    spec = {"group": group, "names": expected, "scope": "Cluster", "versions": [{"name": "v1", "storage": True}]}
    return {"metadata": {"name": f"things.{group}"}, "spec": spec, "status": {"conditions": None}}


def test_fresh_names_are_granted_and_the_kind_is_established() -> None:
    obj = definition(shortNames=["t"], categories=["all"])
    assert update_status(obj, CRDNamesInUse(()), schema_violations(obj), NOW)
    assert obj["status"]["acceptedNames"] == obj["spec"]["names"]
    assert [(cond["type"], cond["status"], cond["reason"]) for cond in obj["status"]["conditions"]] == [
        ("NamesAccepted", "True", "NoConflicts"),
        ("Established", "True", "InitialNamesAccepted"),
    ]
    assert not update_status(obj, CRDNamesInUse(()), schema_violations(obj), NOW + 60)


def test_conflicting_names_are_rejected() -> None:
    obj = definition(shortNames=["t", "x"])
    other = {"plural": "others", "singular": "t", "kind": "Thing", "listKind": "OtherList"}
    update_status(obj, CRDNamesInUse([other]), schema_violations(obj), NOW)
    found = find_condition(obj, "NamesAccepted")
    assert found is not None
    assert (found["status"], found["reason"], found["message"]) == (
        "False",
        "KindConflict",
        '"Thing" is already in use',
    )
    assert obj["status"]["acceptedNames"] == {"plural": "things", "singular": "thing", "listKind": "ThingList"}
    assert not is_condition_true(obj, "Established")
    update_status(obj, CRDNamesInUse(()), schema_violations(obj), NOW)
    assert is_condition_true(obj, "Established")


def test_an_established_kind_stays_so_when_it_wants_a_taken_name() -> None:
    obj = definition()
    update_status(obj, CRDNamesInUse(()), schema_violations(obj), NOW)
    obj["spec"]["names"] = {**obj["spec"]["names"], "shortNames": ["taken"]}
    update_status(obj, CRDNamesInUse([{"shortNames": ["taken"]}]), schema_violations(obj), NOW + 1)
    assert is_condition_true(obj, "Established")
    assert not is_condition_true(obj, "NamesAccepted")
    assert "shortNames" not in obj["status"]["acceptedNames"]


def test_a_bundle_that_is_none_keeps_a_kind_from_being_established() -> None:
    obj = definition()
    obj["spec"]["conversion"] = {"strategy": "Webhook", "webhook": {"clientConfig": {"caBundle": "bm9uZQ=="}}}
    update_status(obj, CRDNamesInUse(()), schema_violations(obj), NOW)
    found = find_condition(obj, "Established")
    assert found is not None
    assert (found["status"], found["reason"]) == ("False", "InvalidCABundle")


def test_groups_of_the_project_need_approval() -> None:
    for text, state, reason in (
        ("", "False", "MissingAnnotation"),
        ("https://github.com/x/y/pull/1", "True", "ApprovedAnnotation"),
        ("unapproved, for tests", "False", "UnapprovedAnnotation"),
        ("because", "False", "InvalidAnnotation"),
    ):
        obj = definition("sig.k8s.io")
        obj["metadata"]["annotations"] = {"api-approved.kubernetes.io": text}
        update_status(obj, CRDNamesInUse(()), schema_violations(obj), NOW)
        found = find_condition(obj, "KubernetesAPIApprovalPolicyConformant")
        assert found is not None
        assert (found["status"], found["reason"]) == (state, reason)


def test_schemas_from_older_days_are_named() -> None:
    obj = definition()
    obj["spec"]["versions"][0]["schema"] = {"openAPIV3Schema": {"properties": {"a": {"type": "string"}}}}
    update_status(obj, CRDNamesInUse(()), schema_violations(obj), NOW)
    found = find_condition(obj, "NonStructuralSchema")
    assert found is not None
    assert "type: Required value: must not be empty at the root" in found["message"]
    obj["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["type"] = "object"
    update_status(obj, CRDNamesInUse(()), schema_violations(obj), NOW)
    assert not find_condition(obj, "NonStructuralSchema")


def test_conditions_that_others_have_written_are_left_as_they_are() -> None:
    obj = definition()
    obj["status"]["conditions"] = [{"message": "no type at all"}]
    update_status(obj, CRDNamesInUse(()), schema_violations(obj), NOW)
    assert obj["status"]["conditions"][0] == {"message": "no type at all"}


def test_crd_is_marked_before_deletion() -> None:
    from apiserver.extensions.crd_registry import CRDS

    obj = definition()
    decision = deletion.decide(CRDS, obj, deletion.DeleteOptions(), NOW)
    assert decision.changed is not None
    assert decision.changed["metadata"]["finalizers"] == [deletion.CRD_CLEANUP_FINALIZER]
    assert is_condition_true(decision.changed, "Terminating")
    again = deletion.decide(CRDS, decision.changed, deletion.DeleteOptions(), NOW)
    assert not again.remove
