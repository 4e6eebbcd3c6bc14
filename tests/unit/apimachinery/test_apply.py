"""Server-side apply merges, removes and rejects fields according to their owners."""

from __future__ import annotations

import json
from typing import Any

import pytest

from apimachinery import decode as schema_decode
from apimachinery.errors import StatusError
from apimachinery.patch import fieldset, managed_fields
from apimachinery.patch.apply import apply, decode
from apimachinery.resources import ResourceInfo
from kinds.resources import require

DEPLOYMENTS, CONFIG_MAPS, PODS = require("apps/v1", "deployments"), require("v1", "configmaps"), require("v1", "pods")
WIDGETS = ResourceInfo("example.com", "v1", "Widget", "widgets")
T1, T2 = "2026-01-01T00:00:01Z", "2026-01-01T00:00:02Z"


def config_map(**data: Any) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c", "namespace": "n"}, "data": data}


def deployment(*containers: Any, **spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web", "namespace": "n"},
        "spec": {"template": {"spec": {"containers": list(containers)}}, **spec},
    }


def owners(obj: dict[str, Any]) -> dict[tuple[str, str], Any]:
    return {
        (entry["manager"], entry["operation"]): entry["fieldsV1"] for entry in obj["metadata"].get("managedFields", ())
    }


def test_a_field_that_old_versions_call_otherwise_has_one_owner() -> None:
    old, new = (require(f"autoscaling/{version}", "horizontalpodautoscalers") for version in ("v1", "v2"))

    def wanted(info: ResourceInfo, **spec: Any) -> dict[str, Any]:
        return {"apiVersion": info.api_version, "kind": info.kind, "metadata": {"name": "h"}, "spec": spec}

    target = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}
    live = apply(new, None, wanted(new, metrics=[{"type": "Resource", "resource": target}]), "a", False, T1)
    live = new.convert(live, old.api_version)
    config = wanted(old, targetCPUUtilizationPercentage=60)
    with pytest.raises(StatusError, match=r"""1 conflict: conflict with "a": \.spec\.metrics"""):
        apply(old, live, config, "b", False, T2)
    taken = apply(old, live, config, "b", True, T2)
    assert owners(taken) == {("b", "Apply"): {"f:spec": {"f:targetCPUUtilizationPercentage": {}}}}
    # The first one now says nothing of the target, which therefore stays.
    after = apply(new, old.convert(taken, new.api_version), wanted(new, minReplicas=2), "a", False, T2)
    assert after["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"] == 60


@pytest.mark.parametrize("versions", [("v1", "v2"), ("v2", "v1")])
def test_a_field_that_every_object_has_stays_when_another_version_leaves_it_out(versions: tuple[str, str]) -> None:
    first, second = (require(f"autoscaling/{version}", "horizontalpodautoscalers") for version in versions)
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    config = {"apiVersion": first.api_version, "kind": first.kind, "metadata": {"name": "h"}}
    spec = {"minReplicas": 2, "maxReplicas": 5, "scaleTargetRef": target}
    live = apply(first, None, {**config, "spec": spec}, "a", False, T1)
    config |= {"apiVersion": second.api_version, "spec": {"scaleTargetRef": target}}
    left = apply(second, first.convert(live, second.api_version), config, "a", False, T2)["spec"]
    assert (left["maxReplicas"], left["scaleTargetRef"], left.get("minReplicas")) == (5, target, None)


def test_a_target_that_another_version_calls_otherwise_stays_when_it_is_left_out() -> None:
    old, new = (require(f"autoscaling/{version}", "horizontalpodautoscalers") for version in ("v1", "v2"))
    config = {"apiVersion": old.api_version, "kind": old.kind, "metadata": {"name": "h"}}
    live = apply(old, None, {**config, "spec": {"targetCPUUtilizationPercentage": 50}}, "a", False, T1)
    config |= {"apiVersion": new.api_version, "spec": {"maxReplicas": 5}}
    after = apply(new, old.convert(live, new.api_version), config, "a", False, T2)
    assert after["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"] == 50


def test_field_stays_while_any_version_owns_it() -> None:
    old, new = (require(f"autoscaling/{version}", "horizontalpodautoscalers") for version in ("v1", "v2"))
    target = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}
    specs: list[tuple[ResourceInfo, str, dict[str, Any]]] = [
        (old, "a", {"maxReplicas": 3, "targetCPUUtilizationPercentage": 50}),
        (new, "b", {"maxReplicas": 3, "metrics": [{"type": "Resource", "resource": target}]}),
        (old, "a", {"maxReplicas": 3}),
    ]
    live: dict[str, Any] | None = None
    for info, manager, spec in specs:
        config = {"apiVersion": info.api_version, "kind": info.kind, "metadata": {"name": "h"}, "spec": spec}
        live = apply(info, live and info.convert(live, info.api_version), config, manager, False, T1)
    assert live is not None
    assert live["spec"]["targetCPUUtilizationPercentage"] == 50


def test_managers_of_an_event_are_forgotten_when_it_is_written_in_the_other_group() -> None:
    core, events = require("v1", "events"), require("events.k8s.io/v1", "events")
    event: dict[str, Any] = {"apiVersion": "v1", "kind": "Event", "metadata": {"name": "e"}, "reason": "Pulled"}
    managed_fields.update(core, None, event, "kubelet", T1)
    old = events.convert(event, events.api_version)
    new = {**old, "metadata": {**old["metadata"], "labels": {"a": "b"}}}
    managed_fields.update(events, old, new, "kubectl", T2)
    assert owners(new) == {("kubectl", "Update"): {"f:metadata": {"f:labels": {".": {}, "f:a": {}}}}}


def test_invalid_metadata_is_rejected() -> None:
    config, _ = decode(CONFIG_MAPS, b'{"apiVersion":"v1","kind":"ConfigMap","metadata":false}')
    with pytest.raises(StatusError, match=r"\.metadata: expected map, got false"):
        apply(CONFIG_MAPS, None, config, "me", False, T1)


def test_applier_owns_specified_fields() -> None:
    container = {"name": "c", "image": "i", "ports": [{"containerPort": 80}]}
    obj = apply(DEPLOYMENTS, None, deployment(container, replicas=1), "me", False, T1)
    assert obj["metadata"]["managedFields"] == [
        {
            "manager": "me",
            "operation": "Apply",
            "apiVersion": "apps/v1",
            "time": T1,
            "fieldsType": "FieldsV1",
            "fieldsV1": {
                "f:spec": {
                    "f:replicas": {},
                    "f:template": {
                        "f:spec": {
                            "f:containers": {
                                'k:{"name":"c"}': {
                                    ".": {},
                                    "f:name": {},
                                    "f:image": {},
                                    "f:ports": {
                                        'k:{"containerPort":80,"protocol":"TCP"}': {".": {}, "f:containerPort": {}}
                                    },
                                }
                            }
                        }
                    },
                }
            },
        }
    ]


def test_another_value_is_a_conflict_the_same_value_is_shared() -> None:
    live = apply(CONFIG_MAPS, None, config_map(a="1", b="1"), "one", False, T1)
    shared = apply(CONFIG_MAPS, live, config_map(a="1"), "two", False, T2)
    assert owners(shared)["two", "Apply"] == {"f:data": {"f:a": {}}}
    with pytest.raises(StatusError) as caught:
        apply(CONFIG_MAPS, live, config_map(a="2"), "two", False, T2)
    error = caught.value
    assert (error.code, error.reason) == (409, "Conflict")
    assert error.message == 'Apply failed with 1 conflict: conflict with "one": .data.a'
    assert error.causes == [{"reason": "FieldManagerConflict", "message": 'conflict with "one"', "field": ".data.a"}]
    forced = apply(CONFIG_MAPS, live, config_map(a="2"), "two", True, T2)
    assert forced["data"] == {"a": "2", "b": "1"}
    assert owners(forced) == {("one", "Apply"): {"f:data": {"f:b": {}}}, ("two", "Apply"): {"f:data": {"f:a": {}}}}


def test_several_conflicts_are_listed_by_manager() -> None:
    live = apply(CONFIG_MAPS, None, config_map(a="1", b="1"), "one", False, T1)
    managed_fields.update(CONFIG_MAPS, live, new := live | {"data": {"a": "1", "b": "2"}}, "kubectl-edit", T2)
    with pytest.raises(StatusError) as caught:
        apply(CONFIG_MAPS, new, config_map(a="3", b="3"), "two", False, T2)
    assert caught.value.message == (
        'Apply failed with 2 conflicts: conflicts with "kubectl-edit" using v1:\n- .data.b\n'
        'conflicts with "one":\n- .data.a'
    )


def test_conflicts_are_reported_by_depth() -> None:
    container = {"name": "a", "image": "1", "args": ["x"], "env": [{"name": "E", "value": "1"}]}
    live = apply(DEPLOYMENTS, None, deployment(container), "one", False, T1)
    other = {"name": "a", "image": "2", "args": ["y"], "env": [{"name": "E", "value": "2"}]}
    with pytest.raises(StatusError) as caught:
        apply(DEPLOYMENTS, live, deployment(other), "two", False, T2)
    fields = [cause["field"].removeprefix('.spec.template.spec.containers[name="a"]') for cause in caught.value.causes]
    assert fields == [".args", ".image", '.env[name="E"].value']


def test_noop_manager_has_no_timestamp_and_sorts_first() -> None:
    live = apply(CONFIG_MAPS, None, config_map(a="1", b="1"), "one", False, T1)
    live = apply(CONFIG_MAPS, live, config_map(a="1"), "two", False, T2)
    assert [(entry["manager"], entry.get("time")) for entry in live["metadata"]["managedFields"]] == [
        ("two", None),
        ("one", T1),
    ]


def test_a_field_that_is_stated_to_be_empty_is_owned() -> None:
    live = apply(CONFIG_MAPS, None, config_map(a="1"), "one", False, T1)
    live = apply(CONFIG_MAPS, live, config_map(), "one", False, T2)
    assert owners(live) == {("one", "Apply"): {"f:data": {}}}


def test_omitted_fields_are_pruned_unless_shared() -> None:
    live = apply(CONFIG_MAPS, None, config_map(a="1", b="1", c="1"), "one", False, T1)
    live = apply(CONFIG_MAPS, live, config_map(b="1"), "two", False, T1)
    live = apply(CONFIG_MAPS, live, config_map(c="1"), "one", False, T2)
    assert live["data"] == {"b": "1", "c": "1"}
    assert owners(live)["one", "Apply"] == {"f:data": {"f:c": {}}}


def test_null_takes_a_value_away() -> None:
    container = {"name": "c", "image": "i", "workingDir": "/w", "args": ["a"]}
    live = apply(DEPLOYMENTS, None, deployment(container, replicas=3), "me", False, T1)
    stated = deployment({**container, "workingDir": None, "args": None}, replicas=None)
    done = apply(DEPLOYMENTS, live, stated, "me", False, T2)
    assert done["spec"] == {"template": {"spec": {"containers": [{"name": "c", "image": "i"}]}}}
    assert owners(done)["me", "Apply"]["f:spec"]["f:replicas"] == {}
    again = apply(DEPLOYMENTS, done, stated, "me", False, "2027-01-01T00:00:00Z")
    managed_fields.restore_timestamps(again, done)
    assert again == done


def test_a_key_that_is_null_is_the_one_by_default() -> None:
    ports = [{"containerPort": 80, "protocol": None, "name": "web"}]
    live = apply(DEPLOYMENTS, None, deployment({"name": "c", "ports": ports}), "me", False, T1)
    (container,) = live["spec"]["template"]["spec"]["containers"]
    assert container["ports"] == [{"containerPort": 80, "name": "web"}]


def test_zero_and_empty_values_are_applied() -> None:
    container = {"name": "c", "image": "i", "tty": True, "args": ["a"]}
    live = apply(DEPLOYMENTS, None, deployment(container, paused=True, minReadySeconds=5), "me", False, T1)
    stated = deployment({**container, "tty": False, "args": []}, paused=False, minReadySeconds=0)
    done = apply(DEPLOYMENTS, live, stated, "me", False, T2)
    assert done["spec"] == {"template": {"spec": {"containers": [{"name": "c", "image": "i"}]}}}
    with pytest.raises(StatusError, match=r'conflict with "me": \.spec\.paused'):
        apply(DEPLOYMENTS, live, deployment(paused=False), "you", False, T2)


@pytest.mark.parametrize(
    ("old", "new", "merged"),
    [
        ("abc", "cb", "acb"),
        ("abc", "bxa", "bcxa"),
        ("ab", "xy", "abxy"),
        ("xay", "ba", "xbay"),
        ("abcd", "dxb", "acdxb"),
    ],
)
def test_separate_items_stand_in_the_appliers_order(old: str, new: str, merged: str) -> None:
    live = apply(DEPLOYMENTS, None, deployment(*({"name": name} for name in old)), "one", False, T1)
    done = apply(DEPLOYMENTS, live, deployment(*({"name": name} for name in new)), "two", False, T2)
    assert "".join(container["name"] for container in done["spec"]["template"]["spec"]["containers"]) == merged


def test_null_conflicts_with_other_manager() -> None:
    live = apply(DEPLOYMENTS, None, deployment(replicas=3), "one", False, T1)
    with pytest.raises(StatusError) as caught:
        apply(DEPLOYMENTS, live, deployment(replicas=None), "two", False, T2)
    assert caught.value.message == 'Apply failed with 1 conflict: conflict with "one": .spec.replicas'
    forced = apply(DEPLOYMENTS, live, deployment(replicas=None), "two", True, T2)
    assert "replicas" not in forced["spec"]
    assert owners(forced) == {("two", "Apply"): {"f:spec": {"f:replicas": {}}}}


def test_null_keeps_map_entries_of_other_managers() -> None:
    live = apply(CONFIG_MAPS, None, config_map(a="1"), "one", False, T1)
    assert apply(CONFIG_MAPS, live, {**config_map(), "data": None}, "two", False, T2)["data"] == {"a": "1"}
    timeless = config_map()
    timeless["metadata"]["creationTimestamp"] = None
    live["metadata"]["creationTimestamp"] = T1
    assert apply(CONFIG_MAPS, live, timeless, "two", False, T2)["metadata"]["creationTimestamp"] == T1


def test_items_of_lists_are_pruned_and_foreign_items_stay() -> None:
    live = apply(DEPLOYMENTS, None, deployment({"name": "a"}, {"name": "b"}), "one", False, T1)
    live["spec"]["template"]["spec"]["containers"].append({"name": "injected"})
    live = apply(DEPLOYMENTS, live, deployment({"name": "b", "image": "i"}), "one", False, T2)
    assert live["spec"]["template"]["spec"]["containers"] == [{"name": "b", "image": "i"}, {"name": "injected"}]


def test_struct_is_pruned_with_last_field() -> None:
    first = deployment({"name": "a"}, strategy={"rollingUpdate": {"maxSurge": 1}})
    live = apply(DEPLOYMENTS, None, first, "one", False, T1)
    live = apply(DEPLOYMENTS, live, deployment({"name": "a"}), "one", False, T2)
    assert "strategy" not in live["spec"]


def test_applying_again_changes_nothing() -> None:
    live = apply(CONFIG_MAPS, None, config_map(a="1"), "one", False, T1)
    assert apply(CONFIG_MAPS, live, config_map(a="1"), "one", False, T2) == live


@pytest.mark.parametrize(
    ("field", "value", "said"),
    [
        ("resources", {"limits": {"cpu": "1000m"}}, ".resources.limits.cpu"),
        ("tty", False, ".tty"),
        ("args", [], ".args"),
        ("workingDir", None, ".workingDir"),
    ],
)
def test_normalized_value_has_single_applier(field: str, value: Any, said: str) -> None:
    """Compares the live object as it is with the configuration as the client sent it."""
    config = deployment({"name": "a", field: value})
    live = apply(DEPLOYMENTS, None, config, "one", False, T1)
    assert apply(DEPLOYMENTS, live, config, "one", False, T2)["spec"] == live["spec"]
    with pytest.raises(StatusError) as caught:
        apply(DEPLOYMENTS, live, config, "two", False, T2)
    assert caught.value.message.endswith(f'conflict with "one": .spec.template.spec.containers[name="a"]{said}')
    assert [one for one, _ in owners(apply(DEPLOYMENTS, live, config, "two", True, T2))] == ["one", "two"]


def test_effective_noop_apply_sets_no_timestamp() -> None:
    config = deployment({"name": "a", "tty": False}, replicas=None)
    live = apply(DEPLOYMENTS, None, config, "one", False, T1)
    live["spec"]["replicas"] = 1  # by default
    again = apply(DEPLOYMENTS, live, config, "one", False, T2)
    again["spec"]["replicas"] = 1
    assert again != live
    managed_fields.restore_timestamps(again, live)
    assert again == live


def test_another_order_of_managers_is_a_change() -> None:
    one: dict[str, Any] = {"manager": "one", "operation": "Apply", "fieldsV1": {}, "time": T1}
    two = one | {"manager": "two"}
    old: dict[str, Any] = {"metadata": {"managedFields": [one, two]}}
    new: dict[str, Any] = {"metadata": {"managedFields": [two, one | {"time": T2}]}}
    managed_fields.restore_timestamps(new, old)
    assert new["metadata"]["managedFields"][1]["time"] == T2


@pytest.mark.parametrize(
    ("field", "value"), [("resourceVersion", ""), ("uid", ""), ("creationTimestamp", None), ("generation", 0)]
)
def test_empty_identity_fields_set_timestamp(field: str, value: Any) -> None:
    """The entry gets a new time, as after a change, although the object keeps its own value."""
    live = apply(CONFIG_MAPS, None, config_map(a="1"), "one", False, T1)
    config = config_map(a="1")
    config["metadata"][field] = value
    times = [
        entry.get("time") for entry in apply(CONFIG_MAPS, live, config, "two", False, T2)["metadata"]["managedFields"]
    ]
    assert times == [T1, T2]


def test_immutable_field_change_sets_timestamp() -> None:
    requests = require("certificates.k8s.io/v1", "certificatesigningrequests")
    meta = {"name": "a", "labels": {"a": "b"}}
    first, second = (
        {"apiVersion": requests.api_version, "kind": requests.kind, "metadata": meta, "spec": {"usages": usages}}
        for usages in (["client auth"], ["digital signature"])
    )
    live = apply(requests, None, first, "one", False, T1)
    entries = apply(requests, live, second, "two", False, T2)["metadata"]["managedFields"]
    assert [(entry["manager"], entry.get("time")) for entry in entries] == [("one", T1), ("two", T2)]


def test_an_item_that_is_there_twice_is_owned_as_a_whole() -> None:
    obj = deployment({"name": "c", "env": [{"name": "A", "value": "1"}]})
    managed_fields.update(DEPLOYMENTS, None, obj, "me", T1)
    twice = deployment({"name": "c", "env": [{"name": "A", "value": "1"}, {"name": "A", "value": "2"}]})
    twice["metadata"]["managedFields"] = obj["metadata"]["managedFields"]

    def of_env(of: dict[str, Any]) -> Any:
        containers = owners(of)["me", "Update"]["f:spec"]["f:template"]["f:spec"]["f:containers"]
        return containers['k:{"name":"c"}']["f:env"]['k:{"name":"A"}']

    managed_fields.update(DEPLOYMENTS, obj, twice, "me", T2)
    assert of_env(twice) == {}
    once = deployment({"name": "c", "env": [{"name": "A", "value": "1"}]})
    once["metadata"]["managedFields"] = twice["metadata"]["managedFields"]
    managed_fields.update(DEPLOYMENTS, twice, once, "me", T2)
    assert of_env(once) == {".": {}, "f:name": {}, "f:value": {}}


def test_unmanaged_object_gets_placeholder_manager() -> None:
    live = config_map(a="1")
    live["metadata"]["uid"] = "u"
    applied = apply(CONFIG_MAPS, live, config_map(b="2"), "one", False, T1)
    assert owners(applied)["before-first-apply", "Update"] == {"f:data": {".": {}, "f:a": {}}}
    with pytest.raises(StatusError, match="before-first-apply"):
        apply(CONFIG_MAPS, live, config_map(a="2"), "one", False, T1)


def test_placeholder_manager_owns_writable_fields() -> None:
    live = deployment({"name": "a"}) | {"status": {"replicas": 1}}
    config = {**deployment(), "spec": {}, "status": {"replicas": 1}}
    applied = apply(DEPLOYMENTS, live, config, "one", False, T1, "status")
    entry = next(entry for entry in applied["metadata"]["managedFields"] if entry["manager"] == "before-first-apply")
    assert (entry["subresource"], entry["fieldsV1"]) == ("status", {"f:status": {"f:replicas": {}}})


def test_labels_that_a_status_cannot_change_are_not_owned_through_it() -> None:
    live = apply(DEPLOYMENTS, None, deployment({"name": "a"}), "one", False, T1)
    new = {**live, "metadata": {**live["metadata"], "labels": {"a": "b"}}, "status": {"replicas": 1}}
    managed_fields.update(DEPLOYMENTS, live, new, "two", T2, "status")
    assert owners(new)["two", "Update"] == {"f:status": {".": {}, "f:replicas": {}}}


def test_status_and_spec_are_ignored_where_the_request_cannot_change_them() -> None:
    config = deployment({"name": "a"}) | {"status": {"replicas": 3}}
    assert "f:status" not in owners(apply(DEPLOYMENTS, None, config, "one", False, T1))["one", "Apply"]
    live = apply(DEPLOYMENTS, None, deployment({"name": "a"}), "one", False, T1)
    live = apply(DEPLOYMENTS, live, config, "one", False, T2, "status")
    entry = next(entry for entry in live["metadata"]["managedFields"] if entry.get("subresource") == "status")
    assert entry["fieldsV1"] == {"f:status": {"f:replicas": {}}}


def test_custom_resources_merge_by_deduced_type() -> None:
    def widget(spec: dict[str, Any]) -> dict[str, Any]:
        return {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}, "spec": spec}

    live = apply(WIDGETS, None, widget({"a": {"b": 1}, "list": [1]}), "one", False, T1)
    live = apply(WIDGETS, live, widget({"a": {"c": 2}}), "two", False, T2)
    assert live["spec"] == {"a": {"b": 1, "c": 2}, "list": [1]}
    live = apply(WIDGETS, live, widget({"list": [2]}), "one", False, T2)
    assert live["spec"] == {"a": {"c": 2}, "list": [2]}


def test_creating_and_updating_records_the_manager() -> None:
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "p", "labels": {"a": "b"}},
        "spec": {"containers": [{"name": "c", "resources": {}}], "securityContext": {}},
        "status": {},
    }
    managed_fields.update(PODS, None, pod, "curl", T1)
    assert owners(pod) == {
        ("curl", "Update"): {
            "f:metadata": {"f:labels": {".": {}, "f:a": {}}},
            "f:spec": {
                "f:containers": {'k:{"name":"c"}': {".": {}, "f:name": {}, "f:resources": {}}},
                "f:securityContext": {},
            },
        }
    }
    new = json.loads(json.dumps(pod))
    new["metadata"]["labels"] = {"a": "c"}
    managed_fields.update(PODS, pod, new, "kubectl", T2)
    assert owners(new)["kubectl", "Update"] == {"f:metadata": {"f:labels": {"f:a": {}}}}
    assert owners(new)["curl", "Update"]["f:metadata"] == {"f:labels": {}}
    again = json.loads(json.dumps(new))
    managed_fields.update(PODS, new, again, "third", T2)
    assert again == new
    del again["metadata"]["labels"]
    managed_fields.update(PODS, new, again, "third", T2)
    assert all("f:metadata" not in fields for fields in owners(again).values())


def test_initial_fields_have_no_owner() -> None:
    event = decoded("v1", "events", {"message": "m"})
    assert owners(event) == {("curl", "Update"): {"f:message": {}}}
    request = decoded("certificates.k8s.io/v1", "certificatesigningrequests", {"spec": {"signerName": "a.b/c"}})
    assert owners(request) == {}


def test_field_can_make_atomic_type_granular() -> None:
    volume = decoded("v1", "persistentvolumes", {"spec": {"claimRef": {"name": "x"}}})
    assert owners(volume) == {("curl", "Update"): {"f:spec": {"f:claimRef": {".": {}, "f:name": {}}}}}


def test_null_times_of_a_new_condition_are_owned() -> None:
    old = decoded("v1", "pods", {"spec": {"nodeName": "n"}})
    new = decoded(
        "v1", "pods", {"spec": old["spec"], "status": {"conditions": [{"type": "Ready", "lastProbeTime": None}]}}
    )
    new["metadata"] = dict(old["metadata"])
    managed_fields.update(PODS, old, new, "kubelet", T2, "status")
    condition = owners(new)["kubelet", "Update"]["f:status"]["f:conditions"]['k:{"type":"Ready"}']
    assert condition["f:lastProbeTime"] == {}


def decoded(api_version: str, plural: str, body: dict[str, Any]) -> dict[str, Any]:
    """The stored object after its creation by curl."""
    info = require(api_version, plural)
    obj = schema_decode.decode(info, json.dumps(body).encode()).obj
    managed_fields.update(info, None, obj, "curl", T1)
    return obj


def test_clients_may_reset_the_managers_but_not_drop_them_by_accident() -> None:
    live = apply(CONFIG_MAPS, None, config_map(a="1"), "one", False, T1)
    forgetful = config_map(a="1")
    managed_fields.update(CONFIG_MAPS, live, forgetful, "old-client", T2)
    assert owners(forgetful) == owners(live)
    reset = config_map(a="1")
    reset["metadata"]["managedFields"] = [{}]
    managed_fields.update(CONFIG_MAPS, live, reset, "old-client", T2)
    assert owners(reset) == {}
    live_web = apply(DEPLOYMENTS, None, deployment(replicas=1), "one", False, T1)
    status = deployment(replicas=1) | {"metadata": {"name": "web", "namespace": "n", "managedFields": []}}
    managed_fields.update(DEPLOYMENTS, live_web, status, "x", T2, "status")
    assert owners(status) == owners(live_web)
    garbled = config_map(a="1")
    garbled["metadata"]["managedFields"] = [{"manager": "x", "operation": "Update", "fieldsV1": {"nonsense": 1}}]
    managed_fields.update(CONFIG_MAPS, live, garbled, "x", T2)
    assert owners(garbled) == owners(live)


def test_the_number_of_updaters_is_bounded() -> None:
    obj = config_map()
    managed_fields.update(CONFIG_MAPS, None, obj, "m0", T1)
    for number in range(1, 30):
        new = json.loads(json.dumps(obj))
        new["data"][f"k{number:02}"] = "x"
        managed_fields.update(CONFIG_MAPS, obj, new, f"m{number}", f"2026-01-01T00:00:{number:02}Z")
        obj = new
    entries = obj["metadata"]["managedFields"]
    assert len(entries) <= 11
    assert "ancient-changes" in {entry["manager"] for entry in entries}
    everything: dict[str, Any] = {}
    for entry in entries:
        everything = fieldset.union(everything, entry["fieldsV1"])
    assert len(everything["f:data"]) >= 29


def test_sets_of_fields() -> None:
    a: dict[str, Any] = {"f:x": {".": {}, "f:y": {}}, "f:z": {}}
    b: dict[str, Any] = {"f:x": {"f:y": {}}}
    assert fieldset.difference(a, b) == {"f:x": {}, "f:z": {}}
    assert fieldset.intersection(a, b) == {"f:x": {"f:y": {}}}
    assert fieldset.union(b, {"f:x": {}}) == {"f:x": {".": {}, "f:y": {}}}
    assert fieldset.without_prefixes(a, {"f:x": {}}) == {"f:z": {}}
    assert [
        fieldset.format_path(path)
        for path in fieldset.member_paths({"f:l": {'k:{"a":1,"b":"c"}': {}, 'v:"d"': {}, "i:3": {}}})
    ] == [".l[3]", '.l[a=1,b="c"]', '.l[="d"]']
    with pytest.raises(ValueError, match="invalid fieldsV1"):
        fieldset.parse({"x": {}})


def test_kubectl_moves_from_client_side_apply_without_conflicts() -> None:
    live = config_map(a="1", b="1")
    annotation = "kubectl.kubernetes.io/last-applied-configuration"
    live["metadata"]["annotations"] = {annotation: json.dumps(config_map(a="1", b="0"))}
    managed_fields.update(CONFIG_MAPS, None, live, "kubectl-client-side-apply", T1)
    moved = apply(CONFIG_MAPS, live, config_map(a="2"), "kubectl", False, T2)
    assert moved["data"] == {"a": "2", "b": "1"}
    assert json.loads(moved["metadata"]["annotations"][annotation]) == config_map(a="2")
    for manager, config in (("kubectl", config_map(b="2")), ("other", config_map(a="2"))):
        with pytest.raises(StatusError, match="kubectl-client-side-apply"):
            apply(CONFIG_MAPS, live, config, manager, False, T2)


def test_owned_fields_are_written_in_one_order() -> None:
    """Clients compare the fields as text, after sorting them in their own decoder."""
    obj = deployment({"name": "b", "image": "i"}, {"name": "a", "image": "i"}, replicas=1)
    managed_fields.update(DEPLOYMENTS, None, obj, "m", T1)
    obj = apply(DEPLOYMENTS, obj, deployment({"name": "a", "image": "j"}, paused=True), "applier", True, T2)
    for entry in obj["metadata"]["managedFields"]:
        assert json.dumps(entry["fieldsV1"]) == json.dumps(entry["fieldsV1"], sort_keys=True)


def test_json_like_body_may_be_yaml() -> None:
    config, _ = decode(require("v1", "configmaps"), b'{"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": "b",},}')
    assert config["data"] == {"a": "b"}


def test_status_manager_sorts_before_object_manager() -> None:
    managers = [managed_fields.FieldManagerKey("c", "Apply", "", subresource) for subresource in ("", "status")] + [
        managed_fields.FieldManagerKey("b", "Update", "v1", "")
    ]
    assert [str(manager) for manager in sorted(managers, key=managed_fields.manager_sort_key)] == [
        '"b" using v1',
        '"c" with subresource "status"',
        '"c"',
    ]
