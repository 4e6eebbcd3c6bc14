"""What a status may not say, with the responses of upstream's apiserver to the same requests."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from apimachinery import Obj
from apimachinery.decode import decode_value
from kinds import validation, write_strategy
from kinds.resources import require
from tests.unit.kinds import prepared_objects

POD: Obj = {"spec": {"containers": [{"name": "c", "image": "i", "resources": {"requests": {"example.org/gpu": "1"}}}]}}
WINDOWS: Obj = {"spec": {**POD["spec"], "os": {"name": "windows"}}}
SERVICE: Obj = {"spec": {"type": "ClusterIP", "ports": [{"port": 80}]}}
NUMBERS, USERS = (f"must be between 0 and {most}, inclusive" for most in (2**31 - 1, 2**32 - 1))
EXTENDED = "status.extendedResourceClaimStatus"
HEALTH = "status.containerStatuses[0].allocatedResourcesStatus[0]"


def _with_status(api_version: str, plural: str, body: Obj, status: Obj) -> tuple[Obj, list[str]]:
    info = require(api_version, plural)
    old = prepared_objects.new(info, body)
    old["metadata"]["resourceVersion"] = "1"
    new = copy.deepcopy(old) | {"status": {**old["status"], **copy.deepcopy(status)}}
    write_strategy.prepare_subresource_update(info, "status", new, old)
    return new["status"], [str(error) for error in validation.validate_subresource_update(info, "status", new, old)]


def _users(**linux: Any) -> Obj:
    return {"containerStatuses": [{"name": "c", "user": {"linux": linux}}]}


def _mappings(*requests: str) -> Obj:
    mapping = {"containerName": "c", "resourceName": "example.org/gpu"}
    return {"requestMappings": [{**mapping, "requestName": request} for request in requests], "resourceClaimName": "a"}


def _devices(name: str, *devices: Obj) -> Obj:
    return {"containerStatuses": [{"name": "c", "allocatedResourcesStatus": [{"name": name, "resources": devices}]}]}


@pytest.mark.parametrize(
    ("body", "status", "complaints"),
    [
        (POD, _users(uid=2**32 - 1, gid=1, supplementalGroups=[2]), []),
        (POD, _users(uid=-1, gid=2**31, supplementalGroups=[2**31]), [
            f"status.containerStatuses[0].user.linux.uid: Invalid value: -1: {USERS}",
            f"status.containerStatuses[0].user.linux.gid: Invalid value: 2147483648: {NUMBERS}",
            f"status.containerStatuses[0].user.linux.supplementalGroups[0]: Invalid value: 2147483648: {NUMBERS}",
        ]),
        (WINDOWS, _users(uid=0), [
            "status.containerStatuses[0].user.linux: Forbidden: cannot be set for a windows pod"
        ]),
        (POD, {"extendedResourceClaimStatus": {}}, [
            f"{EXTENDED}.requestMappings: Required value: at least one request mapping is required",
            f"{EXTENDED}.resourceClaimName: Required value",
        ]),
        (POD, {"extendedResourceClaimStatus": _mappings("r", "s")}, []),
        (POD, {"extendedResourceClaimStatus": _mappings("r", "r")}, [
            f'{EXTENDED}.requestMappings[1].containerName: Duplicate value: "c"',
            f'{EXTENDED}.requestMappings[1].resourceName: Duplicate value: "example.org/gpu"',
            f'{EXTENDED}.requestMappings[1].requestName: Duplicate value: "r"',
        ]),
        (POD, _devices("example.org/gpu", {"resourceID": "a", "health": "Healthy"}), []),
        (POD, _devices("claim:x", {"resourceID": "a", "health": "x", "message": ""}), [
            f'{HEALTH}.resources[0].health: Unsupported value: "x": supported values: "Healthy", "Unhealthy", '
            '"Unknown"',
            f"{HEALTH}.resources[0].message: Required value: must be non-empty if specified",
            f'{HEALTH}.name: Invalid value: "claim:x": must match one of the container\'s resource claims in a format '
            "'claim:<claimName>/<request>' or 'claim:<claimName>' if request is empty",
        ]),
        (POD, {"ephemeralContainerStatuses": [{"name": "c", "allocatedResourcesStatus": [{"name": "a"}]}]}, [
            "status.ephemeralContainerStatuses[0].allocatedResourcesStatus: Forbidden: must not be specified in "
            "container status"
        ]),
    ],
)  # fmt: skip
def test_container_status_validation(body: Obj, status: Obj, complaints: list[str]) -> None:
    assert _with_status("v1", "pods", body, status)[1] == complaints


def test_fields_of_features_that_are_off_are_dropped_from_a_pods_status() -> None:
    mount = {"name": "a", "mountPath": "/a"}
    status = {
        "nodeAllocatableResourceClaimStatuses": [{"resourceClaimName": "a"}],
        "containerStatuses": [{"name": "c", "volumeMounts": [{**mount, "volumeStatus": {"image": {}}}]}],
    }
    found, complaints = _with_status("v1", "pods", POD, status)
    assert not complaints
    assert "nodeAllocatableResourceClaimStatuses" not in found
    assert found["containerStatuses"][0]["volumeMounts"] == [mount]


def test_clients_that_do_not_know_of_claims_keep_their_names() -> None:
    info = require("v1", "pods")
    old = prepared_objects.new(info, POD)
    claims = {"resourceClaimStatuses": [{"name": "a", "resourceClaimName": "x"}], "extendedResourceClaimStatus": {}}
    old["status"] |= claims
    new = copy.deepcopy(old) | {"status": {"phase": "Running"}}
    write_strategy.prepare_subresource_update(info, "status", new, old)
    assert new["status"] == {"phase": "Running", "qosClass": old["status"]["qosClass"], **claims}


def test_attachment_status_size_limits() -> None:
    body = {"spec": {"attacher": "a.b", "nodeName": "n", "source": {"persistentVolumeName": "v"}}}
    status = {"attachmentMetadata": {"a": "b" * 2**18}, "attachError": {"message": "c" * 1025, "errorCode": -1}}
    assert _with_status("storage.k8s.io/v1", "volumeattachments", body, status)[1] == [
        f"status.attachError.errorCode: Invalid value: -1: {NUMBERS}",
        "status.attachError.message: Too long: may not be more than 1024 bytes",
        "status.attachmentMetadata: Too long: may not be more than 262144 bytes",
    ]


def test_non_load_balancer_service_skips_ingress_status_checks() -> None:
    status = {"loadBalancer": {"ingress": [{"hostname": "A B", "ip": "x"}]}}
    assert _with_status("v1", "services", SERVICE, status)[1] == [
        "status.loadBalancer.ingress: Forbidden: may only be used when `spec.type` is 'LoadBalancer'"
    ]


@pytest.mark.parametrize(("capacity", "is_refused"), [(-1, True), (0, True), (1, False)])
def test_swap_of_a_new_node(capacity: int, is_refused: bool) -> None:
    errors = prepared_objects.created(
        require("v1", "nodes"), {"status": {"nodeInfo": {"swap": {"capacity": capacity}}}}
    )
    wrong = f"metadata.nodeSwapStatus.capacity: Invalid value: {capacity}: must be greater than zero"
    assert errors == [wrong] * is_refused


@pytest.mark.parametrize(
    ("spec", "status", "complaints"),
    [
        ({"backoffLimitPerIndex": 1}, {"completedIndexes": "x,1-3", "failedIndexes": "y,3"}, [
            'status.completedIndexes: Invalid value: "x,1-3": error parsing completedIndexes: cannot convert string to '
            'integer for index: "x"',
            'status.failedIndexes: Invalid value: "y,3": error parsing failedIndexes: cannot convert string to integer '
            'for index: "y"',
            'status.failedIndexes: Invalid value: "y,3": failedIndexes and completedIndexes overlap at index: 3',
        ]),
        ({}, {"failedIndexes": ""}, [
            'status.failedIndexes: Invalid value: "": cannot set non-null failedIndexes when backoffLimitPerIndex is '
            "null"
        ]),
        ({}, {"active": -1}, ["status.active: Invalid value: -1: must be greater than or equal to 0"]),
    ],
)  # fmt: skip
def test_the_indexes_of_a_job(spec: Obj, status: Obj, complaints: list[str]) -> None:
    template = {"spec": {"containers": [{"name": "c", "image": "i"}], "restartPolicy": "Never"}}
    job = {"spec": {"completions": 10, "completionMode": "Indexed", "template": template, **spec}}
    assert _with_status("batch/v1", "jobs", job, status)[1] == complaints


def test_priorities_of_requests_keep_their_metadata_when_their_status_is_written() -> None:
    info = require("flowcontrol.apiserver.k8s.io/v1", "flowschemas")
    old = prepared_objects.new(info, {"spec": {"priorityLevelConfiguration": {"name": "a"}}})
    new = copy.deepcopy(old)
    new["metadata"] |= {"uid": "other", "generateName": "A_b/", "managedFields": []}
    write_strategy.prepare_subresource_update(info, "status", new, old)
    assert new["metadata"] == {**old["metadata"], "managedFields": []}


def test_allocatable_defaults_to_capacity_after_validation() -> None:
    info = require("v1", "nodes")
    node = prepared_objects.new(
        info, decode_value(info, {"status": {"allocatable": {}, "capacity": {"cpu": "-1"}}}).obj
    )
    assert len(validation.validate_create(info, node)) == 1
    write_strategy.finalize_for_storage(info, node, is_new=True)
    assert node["status"]["allocatable"] == {"cpu": "-1"}


@pytest.mark.parametrize("field", ["capacity", "allocatedResources"])
def test_amounts_of_a_claims_status(field: str) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    errors = _with_status("v1", "persistentvolumeclaims", {"spec": spec}, {field: {"storage": "-1"}})[1]
    assert errors == [f'status.{field}[storage]: Invalid value: "-1": must be a valid resource quantity']
