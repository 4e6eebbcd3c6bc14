"""How much of a node a pod takes, as the scheduler counts it."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from scheduler import resource_requests
from scheduler.cache import Cache
from scheduler.pod_info import PodInfo
from scheduler.views import Pod
from tests.unit.scheduler.builders import make_node, make_pod


def test_amounts_of_the_pod_itself_stand_for_those_of_its_containers() -> None:
    pod = make_pod("p", cpu="1", memory="1Gi", resources={"requests": {"cpu": "3", "example.com/gpu": "1"}})
    assert resource_requests.pod_requests(pod) == {"cpu": 3000, "memory": 1 << 30}
    assert PodInfo(pod).non_zero_requests["cpu"] == 3000


def test_overhead_comes_on_top() -> None:
    pod = make_pod("p", cpu="1", resources={"requests": {"cpu": "2"}}, overhead={"cpu": "250m"})
    assert resource_requests.pod_requests(pod)["cpu"] == 2250


def test_a_container_without_requests_weighs_in_scores_only() -> None:
    pod = make_pod("p", initContainers=[{"name": "i", "resources": {"requests": {"cpu": "50m"}}}])
    assert resource_requests.pod_requests(pod) == {"cpu": 50}
    assert PodInfo(pod).non_zero_requests == {"cpu": 100, "memory": resource_requests.DEFAULT_REQUESTS["memory"]}


def test_amounts_beyond_64_bits_are_limited() -> None:
    """A node of a large cluster adds them up in a column of numpy."""
    cache = Cache()
    for number in range(600):
        cache.set_node(make_node(f"n{number}"))
    for number, memory in enumerate(("9223372036854775807", "9E", "1e300")):
        cache.set_pod(PodInfo(make_pod(f"p{number}", cpu="9e18", memory=memory, node="n1")))
    assert cache.table.requested["memory"][cache.table.rows["n1"]] == 3 * resource_requests.MAX_AMOUNT
    for number in range(3):
        cache.remove_pod(f"uid-p{number}")
    assert not cache.table.requested["memory"].any()


@pytest.mark.parametrize(
    ("status", "cpu"),
    [
        ({}, 3000),  # nothing is known of the node's side
        ({"resources": {"requests": {"cpu": "1"}}, "allocatedResources": {"cpu": "1"}}, 3000),
        ({"resources": {"requests": {"cpu": "5"}}, "allocatedResources": {"cpu": "3"}}, 5000),  # not shrunk yet
        ({"resources": {"requests": {"cpu": "1"}}, "allocatedResources": {"cpu": "2"}, "pending": "Infeasible"}, 2000),
        ({"resources": {"requests": {"cpu": "1"}}, "allocatedResources": {"cpu": "2"}, "pending": "Deferred"}, 3000),
    ],
)
def test_while_a_pod_is_resized_the_largest_amount_counts(status: dict[str, Any], cpu: int) -> None:
    status = dict(status)
    pending = [{"type": "PodResizePending", "status": "True", "reason": status.pop("pending", "")}]
    body = {"conditions": pending, "containerStatuses": [{"name": "c", **status}]}
    pod = make_pod("p", cpu="3", node="n")
    assert resource_requests.pod_requests(msgspec.convert({**msgspec.to_builtins(pod), "status": body}, Pod)) == {
        "cpu": cpu
    }


@pytest.mark.parametrize("is_whole", [False, True])
def test_downsized_pod_frees_capacity(is_whole: bool) -> None:
    cache, counted = Cache(), []
    cache.set_node(make_node("n"))
    for expected, held in (("3", "3"), ("1", "3"), ("1", "1")):
        reported = {"resources": {"requests": {"cpu": held}}, "allocatedResources": {"cpu": held}}
        pod = make_pod("p", cpu="" if is_whole else expected, node="n", resources={"requests": {"cpu": expected}})
        status = reported if is_whole else {"containerStatuses": [{"name": "c", **reported}]}
        spec = msgspec.to_builtins(pod)["spec"] | ({} if is_whole else {"resources": None})
        cache.set_pod(PodInfo(msgspec.convert({**msgspec.to_builtins(pod), "spec": spec, "status": status}, Pod)))
        counted.append(int(sum(cache.table.requested["cpu"])))
    cache.remove_pod(pod.metadata.uid)
    assert [*counted, int(sum(cache.table.requested["cpu"]))] == [3000, 3000, 1000, 0]
