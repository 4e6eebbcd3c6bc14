"""API priority and fairness: matching, fair queues on virtual time, lending. No clock, no loop."""

from __future__ import annotations

import asyncio
from collections import Counter
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from apiserver.flowcontrol import debug_endpoints, seat_allocation
from apiserver.flowcontrol.configuration import ApfConfiguration, FlowSchema, rule_matches_request
from apiserver.flowcontrol.controller import with_dangling_condition
from apiserver.flowcontrol.limiter import ApfLimiter, InFlightRequests, TooManyRequestsError
from apiserver.flowcontrol.queues import (
    CONCURRENCY_LIMIT,
    QUEUE_FULL,
    PriorityLevel,
    QueuesFullError,
    QueuingConfig,
    RequestTicket,
    shuffle_shard_queues,
)
from apiserver.interfaces import User
from apiserver.request.exchange import HttpExchange
from apiserver.request.request_info import RequestInfo, parse
from kinds.flowcontrol.priorities import built_in_flowcontrol_objects
from skiff.node.addons import bootstrap_manifests
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import MemoryObjects

SHAPE = QueuingConfig(queues=8, hand_size=2, length_limit=4)
LEVELS = tuple(built_in_flowcontrol_objects("PriorityLevelConfiguration").values())
SCHEMAS = sorted(
    map(FlowSchema, built_in_flowcontrol_objects("FlowSchema").values()),
    key=lambda schema: (schema.precedence, schema.name),
)
AUTHENTICATED = ("system:authenticated",)


def make_request(
    user: User, verb: str, path: str = "", group: str = "", resource: str = "", part: str = "", namespace: str = ""
) -> tuple[User, RequestInfo]:
    return user, RequestInfo(path, verb, group, "", namespace, resource, part)


@pytest.mark.parametrize(
    ("request_", "name"),
    [
        (make_request(User("admin", ("system:masters",)), "get", group="", resource="pods"), "exempt"),
        (make_request(User("x", AUTHENTICATED), "get", path="/healthz"), "probes"),
        (make_request(User("x", AUTHENTICATED), "get", path="/healthz/etcd"), "probes"),
        (make_request(User("x", AUTHENTICATED), "get", path="/healthzz"), "global-default"),
        (
            make_request(User("system:node:n", ("system:nodes",)), "update", "", "", "nodes", "status"),
            "system-node-high",
        ),
        (make_request(User("system:node:n", ("system:nodes",)), "get", "", "", "pods", "", "a"), "system-nodes"),
        (
            make_request(
                User("system:kube-scheduler", AUTHENTICATED), "update", "", "coordination.k8s.io", "leases", "", "n"
            ),
            "system-leader-election",
        ),
        (make_request(User("system:kube-scheduler", AUTHENTICATED), "list", "", "", "pods"), "kube-scheduler"),
        (
            make_request(User("system:serviceaccount:kube-system:a", AUTHENTICATED), "list", "", "", "pods"),
            "kube-system-service-accounts",
        ),
        (
            make_request(User("system:serviceaccount:kube-systemx:a", AUTHENTICATED), "list", "", "", "pods"),
            "global-default",
        ),
        (make_request(User("system:anonymous", ("system:unauthenticated",)), "get", "/api"), "global-default"),
    ],
)
def test_the_first_schema_that_matches_decides(request_: tuple[User, RequestInfo], name: str) -> None:
    user, target = request_
    assert (
        next(
            schema for schema in SCHEMAS for rule in schema.rules_for_user(user) if rule_matches_request(rule, target)
        ).name
        == name
    )


def test_scopes_of_rules() -> None:
    rule = {
        "subjects": [{"kind": "User", "user": {"name": "*"}}],
        "resourceRules": [
            {"verbs": ["*"], "apiGroups": [""], "resources": ["pods"], "namespaces": ["a"], "clusterScope": False}
        ],
    }
    spec = {"priorityLevelConfiguration": {"name": "l"}, "matchingPrecedence": 1, "rules": [rule]}
    schema = FlowSchema({"metadata": {"name": "s"}, "spec": spec})
    user, target = make_request(User("u"), "get", "", "", "pods", "", "a")
    assert schema.rules_for_user(user) == [rule]
    assert rule_matches_request(rule, target)
    assert not rule_matches_request(rule, replace(target, namespace="b"))
    assert not rule_matches_request(rule, replace(target, namespace=""))
    assert not rule_matches_request(rule, replace(target, subresource="log"))
    assert not rule_matches_request(rule, replace(target, group="apps"))


def test_hands_are_dealt_without_repetition_and_always_alike() -> None:
    shape = QueuingConfig(64, 8, 50)
    hands = [shuffle_shard_queues("s", f"user-{number}", shape) for number in range(200)]
    assert all(len(set(hand)) == 8 and max(hand) < 64 for hand in hands)
    assert hands[0] == shuffle_shard_queues("s", "user-0", shape) != shuffle_shard_queues("t", "user-0", shape)
    assert len(set(hands)) == 200
    assert set(Counter(index for hand in hands for index in hand)) == set(range(64))


def test_excess_requests_are_queued() -> None:
    level = PriorityLevel("l", "", 2, SHAPE)
    hand = shuffle_shard_queues("s", "u", SHAPE)
    first, second, third = (level.arrive(hand, 1, 0.0) for _ in range(3))
    assert [queued.state for queued in (first, second, third)] == [
        RequestTicket.EXECUTING,
        RequestTicket.EXECUTING,
        RequestTicket.WAITING,
    ]
    begun: list[str] = []
    third.start = lambda: begun.append("third")
    level.leave(first, 1.0)
    assert begun == ["third"]
    assert third.state == RequestTicket.EXECUTING
    level.leave(first, 2.0)  # a second time
    assert (level.executing, level.seats_executing, level.waiting) == (2, 2, 0)


def test_rejections() -> None:
    level = PriorityLevel("l", "", 1, QueuingConfig(1, 1, 2))
    for _ in range(3):
        level.arrive((0,), 1, 0.0)
    with pytest.raises(QueuesFullError, match=QUEUE_FULL):
        level.arrive((0,), 1, 0.0)
    rejecting = PriorityLevel("r", "", 1)
    ticket = rejecting.arrive((), 1, 0.0)
    with pytest.raises(QueuesFullError, match=CONCURRENCY_LIMIT):
        rejecting.arrive((), 1, 0.0)
    rejecting.leave(ticket, 1.0)
    assert rejecting.arrive((), 1, 1.0).state == RequestTicket.EXECUTING


def test_a_request_wider_than_the_level_runs_alone() -> None:
    level = PriorityLevel("l", "", 2, SHAPE)
    wide = level.arrive((0, 1), 5, 0.0)
    assert wide.state == RequestTicket.EXECUTING
    narrow = level.arrive((2, 3), 1, 0.0)
    assert narrow.state == RequestTicket.WAITING
    level.leave(wide, 1.0)
    assert narrow.state == RequestTicket.EXECUTING
    exempt = PriorityLevel("e", "", None)
    assert all(exempt.arrive((), 1, 0.0).state == RequestTicket.EXECUTING for _ in range(100))


def test_cancelled_request_leaves_no_state() -> None:
    level = PriorityLevel("l", "", 1, SHAPE)
    running = level.arrive((0,), 1, 0.0)
    waiting = level.arrive((0,), 1, 0.0)
    level.leave(waiting, 1.0)
    assert (level.waiting, level.seats_waiting) == (0, 0)
    level.leave(running, 2.0)
    assert level.arrive((0,), 1, 3.0).state == RequestTicket.EXECUTING


def simulate(demands: dict[str, float], seconds: float, seats: int, length: dict[str, float]) -> Counter[str]:
    """How many requests of each flow are served if each flow always has `demands` of them waiting, with one queue for
    each flow.
    """
    shape = QueuingConfig(len(demands), 1, 1000)
    level = PriorityLevel("l", "", seats, shape)
    queue_of = {name: (index,) for index, name in enumerate(demands)}
    running: list[tuple[float, str, RequestTicket]] = []
    served: Counter[str] = Counter()
    now = 0.0

    def ask(name: str) -> None:
        ticket = level.arrive(queue_of[name], 1, now)
        if ticket.state == RequestTicket.EXECUTING:
            running.append((now + length[name], name, ticket))
        else:
            ticket.start = lambda: running.append((now + length[name], name, ticket))

    for name, count in demands.items():
        for _ in range(int(count)):
            ask(name)
    while now < seconds:
        running.sort(key=lambda entry: entry[0])
        now, name, ticket = running.pop(0)
        served[name] += 1
        level.leave(ticket, now)
        ask(name)
    return served


def test_a_flood_takes_no_more_than_its_share() -> None:
    served = simulate({"flood": 200, "quiet": 4}, 100.0, 4, {"flood": 0.1, "quiet": 0.1})
    assert served["quiet"] == pytest.approx(served["flood"], rel=0.05)


def test_shares_are_of_time_not_of_requests() -> None:
    served = simulate({"long": 20, "short": 20}, 200.0, 4, {"long": 0.4, "short": 0.1})
    assert served["short"] == pytest.approx(4 * served["long"], rel=0.1)


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(st.data())
def test_seats_are_neither_exceeded_nor_wasted(data: st.DataObject) -> None:
    limit = data.draw(st.integers(1, 5))
    level = PriorityLevel("l", "", limit, QueuingConfig(4, 2, 6))
    present: list[RequestTicket] = []
    now = 0.0
    for _ in range(data.draw(st.integers(1, 60))):
        now += data.draw(st.floats(0, 0.1))
        leaving = data.draw(st.booleans())
        if present and leaving:
            level.leave(present.pop(data.draw(st.integers(0, len(present) - 1))), now)
        else:
            hand = shuffle_shard_queues("s", data.draw(st.sampled_from("abcdef")), level.queuing)
            try:
                present.append(level.arrive(hand, data.draw(st.integers(1, limit)), now))
            except QueuesFullError:
                assert level.waiting
        executing = [queued for queued in present if queued.state == RequestTicket.EXECUTING]
        waiting = [queued for queued in present if queued.state == RequestTicket.WAITING]
        assert level.seats_executing == sum(queued.seats for queued in executing) <= limit
        assert (level.waiting, level.seats_waiting) == (len(waiting), sum(queued.seats for queued in waiting))
        assert executing or not waiting
    for queued in present:
        level.leave(queued, now)
    assert (level.executing, level.seats_executing, level.waiting) == (0, 0, 0)


def test_seats_by_configuration_are_upstreams() -> None:
    levels = [seat_allocation.PriorityLevelSettings(obj) for obj in LEVELS]
    seats = seat_allocation.compute_nominal_limits(600, levels)
    assert {name: one.nominal for name, one in seats.items()} == {
        "exempt": 0,
        "catch-all": 13,
        "system": 74,
        "node-high": 98,
        "leader-election": 25,
        "workload-high": 98,
        "workload-low": 245,
        "global-default": 49,
    }
    assert {name: one.minimum for name, one in seats.items()} == {
        "exempt": 0,
        "catch-all": 13,
        "system": 50,
        "node-high": 73,
        "leader-election": 25,
        "workload-high": 49,
        "workload-low": 24,
        "global-default": 24,
    }
    assert seats["workload-low"].maximum == 845


def test_idle_levels_lend_to_busy_ones() -> None:
    levels = [seat_allocation.PriorityLevelSettings(obj) for obj in LEVELS]
    seats = seat_allocation.compute_nominal_limits(600, levels)
    demands = {level.name: seat_allocation.SeatDemand() for level in levels}
    idle = seat_allocation.compute_current_limits(600, levels, seats, demands)
    assert all(idle[name] >= seats[name].minimum for name in idle)
    demands["global-default"] = seat_allocation.SeatDemand(500, 500.0)
    busy = seat_allocation.compute_current_limits(600, levels, seats, demands)
    assert busy["global-default"] > 4 * seats["global-default"].nominal
    assert sum(busy.values()) == pytest.approx(600, abs=len(busy))
    assert all(seats[name].minimum <= busy[name] <= seats[name].maximum for name in busy)
    # Exempt requests never wait; the seats that they use are missing to the other levels.
    demands["exempt"] = seat_allocation.SeatDemand(500, 500.0)
    pressed = seat_allocation.compute_current_limits(600, levels, seats, demands)
    assert pressed == {name: seats[name].minimum for name in pressed}


def test_without_priorities_reads_and_writes_are_counted() -> None:
    limits = InFlightRequests(1, 1)
    limits.enter(False, 0.0)
    with pytest.raises(TooManyRequestsError):
        limits.admit(False, is_privileged=False)
    limits.admit(True, is_privileged=False)
    limits.admit(False, is_privileged=True)
    limits.leave(False)
    limits.admit(False, is_privileged=False)
    unlimited = InFlightRequests(0, 0)
    for _ in range(1000):
        unlimited.enter(True, 0.0)
        unlimited.admit(True, is_privileged=False)


def gate_and_objects() -> tuple[ApfLimiter, ManualClock]:
    objects, clock = MemoryObjects(), ManualClock()
    stored(objects)
    return ApfLimiter(ApfConfiguration(objects, 600, clock.monotonic), clock, 60.0, lambda exchange: 350_000), clock


def exchange_of(path: str, query: bytes = b"") -> HttpExchange:
    async def nothing(*_: object) -> Any:
        return {"type": "http.disconnect"}

    scope = {"type": "http", "method": "GET", "path": path, "headers": [], "query_string": query}
    created = HttpExchange(scope, nothing, nothing)
    created.user = User("u", AUTHENTICATED)
    return created


@pytest.mark.parametrize(
    ("path", "query", "seats"),
    [
        ("/api/v1/pods", b"", 4),
        ("/api/v1/namespaces/a/pods/p", b"", 1),
        ("/api/v1/pods", b"fieldSelector=metadata.name%3Dx", 1),
        ("/api/v1/pods", b"watch=1", 4),
        ("/api/v1/pods", b"watch=1&resourceVersion=7", 1),
        ("/api/v1/pods", b"watch=1&resourceVersion=7&sendInitialEvents=true", 4),
        ("/version", b"", 1),
    ],
)
def test_long_lists_take_more_seats(path: str, query: bytes, seats: int) -> None:
    gate, _ = gate_and_objects()
    exchange = exchange_of(path, query)
    ticket = gate.enter(gate.flow(exchange), exchange)
    assert ticket.seats == seats


async def test_queue_timeout_and_dispatch() -> None:
    gate, clock = gate_and_objects()
    exchange = exchange_of("/api/v1/namespaces/a/pods/p")
    flow = gate.flow(exchange)
    assert flow.level.limit is not None
    running = [gate.enter(flow, exchange) for _ in range(flow.level.limit)]
    next_one = gate.enter(flow, exchange)
    assert next_one.state == RequestTicket.WAITING
    waiting = asyncio.ensure_future(gate.wait(flow, next_one))
    await asyncio.sleep(0)
    gate.leave(flow, running[0])
    await waiting
    assert next_one.state == RequestTicket.EXECUTING
    given_up = gate.enter(flow, exchange)
    waiting = asyncio.ensure_future(gate.wait(flow, given_up))
    await asyncio.sleep(0)
    waiting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await waiting
    assert (given_up.state, flow.level.waiting) == (RequestTicket.DONE, 0)
    impatient = ApfLimiter(gate.configuration, clock, 0.04, lambda exchange: 0)
    late = impatient.enter(flow, exchange)
    with pytest.raises(TooManyRequestsError):
        await impatient.wait(flow, late)
    assert flow.counts.rejected == {"time-out": 1}


def stored(objects: MemoryObjects) -> None:
    group = "flowcontrol.apiserver.k8s.io"
    for plural, all_of in (
        ("prioritylevelconfigurations", LEVELS),
        ("flowschemas", built_in_flowcontrol_objects("FlowSchema").values()),
    ):
        for obj in all_of:
            objects.put(plural, obj["metadata"]["name"], "", group, "v1", spec=obj["spec"])


def test_the_configuration_follows_its_objects() -> None:
    objects = MemoryObjects()
    configuration = ApfConfiguration(objects, 600, lambda: 0.0)
    user = User("u", AUTHENTICATED)
    requested = parse("GET", "/api/v1/namespaces/a/pods/p", {})
    assert configuration.flow(user, requested).schema.name == "catch-all"  # nothing is stored yet
    stored(objects)
    flow = configuration.flow(user, requested)
    assert (flow.schema.name, flow.level.name) == ("global-default", "global-default")
    assert flow.response_headers[0] == (b"x-kubernetes-pf-flowschema-uid", b"uid-global-default")
    assert configuration.flow(user, requested) is flow
    rules = [
        {
            "subjects": [{"kind": "User", "user": {"name": "u"}}],
            "resourceRules": [
                {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"], "clusterScope": True}
            ],
        }
    ]
    spec: dict[str, Any] = {"priorityLevelConfiguration": {"name": "mine"}, "matchingPrecedence": 5, "rules": rules}
    objects.put("flowschemas", "mine", "", "flowcontrol.apiserver.k8s.io", "v1", spec=spec)
    assert configuration.flow(user, requested).schema.name == "global-default"
    assert configuration.dangling()["mine"]
    limited = {"type": "Limited", "limited": {"nominalConcurrencyShares": 10, "limitResponse": {"type": "Reject"}}}
    objects.put("prioritylevelconfigurations", "mine", "", "flowcontrol.apiserver.k8s.io", "v1", spec=limited)
    flow = configuration.flow(user, requested)
    assert (flow.schema.name, flow.level.limit, flow.hand) == ("mine", configuration.levels["mine"].limit, ())
    assert not configuration.dangling()["mine"]


def test_the_condition_of_schemas() -> None:
    obj = {"metadata": {"name": "s"}, "spec": {"priorityLevelConfiguration": {"name": "l"}}}
    marked = with_dangling_condition(obj, True, 0.0)
    assert marked is not None
    assert marked["status"]["conditions"][0] == {
        "type": "Dangling",
        "status": "True",
        "lastTransitionTime": "1970-01-01T00:00:00Z",
        "reason": "NotFound",
        "message": 'This FlowSchema references the PriorityLevelConfiguration object named "l" '
        "but there is no such object",
    }
    assert with_dangling_condition(marked, True, 9.0) is None
    updated = with_dangling_condition(marked, False, 9.0)
    assert updated is not None
    assert (updated["status"]["conditions"][0]["reason"], len(updated["status"]["conditions"])) == ("Found", 1)


async def test_disconnected_client_yields_seat() -> None:
    gate, _ = gate_and_objects()
    there, gone = (exchange_of("/api/v1/namespaces/a/pods/p") for _ in range(2))
    gone.sink, flow = SimpleNamespace(disconnected=True), gate.flow(there)
    running = [gate.enter(flow, there) for _ in range(flow.level.limit or 0)]
    waiting = asyncio.ensure_future(gate.wait(flow, gate.enter(flow, gone)))
    await asyncio.sleep(0)
    gate.leave(flow, running[0])
    next_one = gate.enter(flow, there)
    with pytest.raises(TooManyRequestsError):
        await waiting
    assert (next_one.state, flow.counts.rejected) == (RequestTicket.EXECUTING, {"cancelled": 1})
    header, *rows = debug_endpoints._level_rows(gate, False)
    row = dict(zip(header, next(row for row in rows if row[0] == flow.level.name), strict=True))
    assert (row["RejectedRequests"], row["TimedoutRequests"], row["CancelledRequests"]) == (1, 0, 1)


def test_the_lists_of_all_proxies_are_one_flow_apart_from_users() -> None:
    objects = MemoryObjects()
    stored(objects)
    (schema,) = (body for _, body in bootstrap_manifests.load_section("nodes") if body["kind"] == "FlowSchema")
    objects.put("flowschemas", schema["metadata"]["name"], group="flowcontrol.apiserver.k8s.io", spec=schema["spec"])
    configuration, requested = ApfConfiguration(objects, 600, lambda: 0.0), parse("GET", "/api/v1/nodes", {})
    one, other = (
        configuration.flow(User(name, (bootstrap_manifests.NODE_AGENTS, *AUTHENTICATED)), requested) for name in "ab"
    )
    assert (one.level.name, one.hand) == ("workload-low", other.hand)
