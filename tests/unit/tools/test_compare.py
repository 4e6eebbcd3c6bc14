"""Which differences the comparison ignores as random, which it reports, and that the requests depend only on the
seed.
"""

from __future__ import annotations

import http.client
import random
import signal
import ssl
import subprocess
import sys
from datetime import UTC, datetime
from itertools import islice
from typing import Any

import pytest

from kubeclient.rest import APPLY_PATCH
from tools.compare.__main__ import SUBJECTS, generate_cases
from tools.compare.accepted import ACCEPTED, find_accepted
from tools.compare.cases import Case, access, verbs
from tools.compare.comparison import Comparison
from tools.compare.coverage import Coverage, combinations
from tools.compare.differences import Difference, diff_values
from tools.compare.exchange import ComparedRequest, ComparedResponse, Peer
from tools.compare.normalize import Normalizer
from tools.compare.report import Report

NOW = datetime(2026, 5, 4, 12, tzinfo=UTC)


def normal(body: Any, request: Any = None) -> Any:
    return Normalizer(ComparedRequest("POST", "/", request), NOW).normalize_response(ComparedResponse(200, {}, body))[
        "body"
    ]


@pytest.mark.parametrize(
    ("field", "one", "other"),
    [
        ("uid", "9b2c6f7e-1111-4222-8333-444455556666", "00000000-0000-4000-8000-000000000000"),
        ("resourceVersion", "17", "99"),
        ("creationTimestamp", "2026-05-04T11:59:00Z", "2026-05-04T12:01:00Z"),
        ("nodePort", 30001, 32000),
        ("clusterIP", "10.96.0.7", "10.96.200.1"),
        ("message", "the ResourceVersion in record (17) is newer", "the ResourceVersion in record (4) is newer"),
    ],
)
def test_nondeterministic_fields_are_ignored(field: str, one: Any, other: Any) -> None:
    assert not list(diff_values(normal({field: one}), normal({field: other})))


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ({"resourceVersion": "17"}, {"resourceVersion": "0"}),
        ({"creationTimestamp": "2026-05-04T12:00:00Z"}, {"creationTimestamp": "2026-05-04T12:00:00.000001Z"}),
        ({"startTime": "2020-01-01T00:00:00Z"}, {"startTime": "2020-01-02T00:00:00Z"}),
        ({"message": "299 of them"}, {"message": "300 of them"}),
        ({"nodePort": 80}, {"nodePort": 81}),
        ({"a": 1}, {"a": True}),
        ({"a": 1}, {"a": 1.0}),
        ({"a": []}, {}),
    ],
)
def test_client_visible_differences_are_reported(one: Any, other: Any) -> None:
    assert len(list(diff_values(normal(one), normal(other)))) == 1


def test_a_generated_name_counts_by_its_prefix() -> None:
    request = {"metadata": {"generateName": "a-"}}
    assert normal({"name": "a-bcdfg"}, request) == {"name": "a-<generated>"}
    assert normal({"name": "b-bcdfg"}, request) == {"name": "b-bcdfg"}
    quoted = normal({"message": 'Invalid value: "\\x00bcdfg"'}, {"metadata": {"generateName": "\0"}})
    assert quoted == {"message": 'Invalid value: "\\u0000<generated>"'}


def test_of_steps_that_servers_take_themselves_only_the_last_counts() -> None:
    events = [
        {"type": kind, "object": {"metadata": {"name": name}}}
        for kind, name in (("ADDED", "b"), ("MODIFIED", "b"), ("ADDED", "a"), ("MODIFIED", "b"))
    ]
    quick = Normalizer(ComparedRequest("GET", "/?watch=1", stepwise=False), NOW).normalize_response(
        ComparedResponse(200, {}, events)
    )["body"]
    assert [(event["type"], event["object"]["metadata"]["name"]) for event in quick] == [
        ("ADDED", "a"),
        ("MODIFIED", "b"),
    ]
    assert len(normal(events)) == 4


def test_each_kind_verb_and_type_of_patch_is_counted() -> None:
    coverage = Coverage()
    pods = "/api/v1/namespaces/compare/pods"
    for method, path in (
        ("GET", pods), ("GET", pods), ("GET", f"{pods}?watch=1"), ("GET", f"{pods}/a"), ("DELETE", pods),
        ("GET", f"{pods}/a/log"), ("GET", "/nothing"),
    ):  # fmt: skip
        coverage.add(ComparedRequest(method, path), 404)
    coverage.add(ComparedRequest("PATCH", f"{pods}/a", {}, APPLY_PATCH), 404)
    verbs = ("list", "watch", "get", "deletecollection", APPLY_PATCH)
    assert coverage.counts == {("v1 Pod", verb): 1 for verb in verbs}
    assert (coverage.distinct, coverage.rejected) == (7, 7)
    assert len(coverage.missing()) == len({kind for kind, _ in combinations()})


def test_each_kind_covers_every_combination() -> None:
    """Each combination comes about five times. Patches may be equal, or change the status."""
    coverage = Coverage()
    for number in range(len(verbs.KINDS)):
        for step in verbs.make(random.Random(number), number).steps:
            coverage.add(step, 200)
    assert min(coverage.counts[combination] for combination in combinations()) >= 2


def test_list_differences_in_order_members_or_content() -> None:
    results = [list(diff_values([1, 2], other, "x")) for other in ([2, 1], [1], [1, 3])]
    assert results == [
        [Difference("x, order", [1, 2], [2, 1])],
        [Difference("x, items", [2], [])],
        [Difference("x[]", 2, 3)],
    ]


def test_each_accepted_difference_names_one_field_and_a_reason() -> None:
    assert all(difference.reason and "*" not in difference.field for difference in ACCEPTED)
    assert len(
        {
            (difference.field, difference.upstream, difference.ours, difference.theirs, difference.kind)
            for difference in ACCEPTED
        }
    ) == len(ACCEPTED)
    assert find_accepted(Difference("status", "200", "404 x")) is None
    assert find_accepted(Difference("body.spec.hard.memory", "1000E", "1")) is not None
    assert find_accepted(Difference("body.spec.hard.memory", "1000E", "2")) is None
    assert find_accepted(Difference("body.metadata.labels.size", "1000E", "1")) is None


@pytest.mark.parametrize(("value", "is_accepted"), [("a > b", True), ("é", True), ("a", False)])
def test_an_entry_may_hold_for_certain_requests_alone(value: str, is_accepted: bool) -> None:
    output = "422 the server rejected our request due to an error in our request"
    request = str(
        ComparedRequest("PATCH", "/", [{"op": "test", "path": "/a", "value": value}], "application/json-patch+json")
    )
    assert (find_accepted(Difference("status", "200", output), "Pod", request) is not None) is is_accepted


def test_consequences_of_accepted_differences_are_ignored() -> None:
    """Upstream stores the zero time, so that its object has another generation from then on."""
    responses = {
        "POST": (
            {"spec": {"renewTime": None}, "metadata": {"generation": 1}},
            {"spec": {}, "metadata": {"generation": 2}},
        ),
        "GET": ({"metadata": {"generation": 1}}, {"metadata": {"generation": 2}}),
    }

    class Served(Peer):
        def send(self, request: ComparedRequest) -> ComparedResponse:
            theirs, ours = responses[request.method]
            return ComparedResponse(200, {}, ours if self.name == "ours" else theirs)

    report = Report()
    peers = [Served(name, 0, ssl.create_default_context()) for name in ("ours", "upstream")]
    Comparison(peers[0], peers[1], report).run(
        "x", Case("Lease", [ComparedRequest("POST", "/"), ComparedRequest("GET", "/")])
    )
    assert (len(report.groups), sum(report.accepted.values())) == (0, 1)


def test_a_servers_failure_may_be_the_clients_here_but_no_success() -> None:
    output = "unknown patch type: x in map: map[$patch:x]"
    assert find_accepted(Difference("status", f"400 {output}", f"500 {output}")) is not None
    assert find_accepted(Difference("status", "200", f"500 {output}")) is None
    assert find_accepted(Difference("status", "409 Apply failed", f"500 {output}")) is None


def test_rejection_with_two_causes_needs_both_accepted() -> None:
    reason = "spec.resources.claims: Forbidden: claims may not be set for Resources at pod-level"
    request = '{"spec":{"resources":{"claims":[]}}}'
    assert find_accepted(Difference("status", "201", f'422 Pod "a" is invalid: {reason}'), "Pod", request) is not None
    both = f'422 Pod "a" is invalid: [{reason}, spec.hostNetwork: Invalid value: true]'
    assert find_accepted(Difference("status", "201", both), "Pod", request) is None


def test_a_seed_makes_the_same_requests_and_a_case_can_be_repeated_alone() -> None:
    first, again = ([(name, str(case.steps)) for name, case in islice(generate_cases(7, ""), 22)] for _ in range(2))
    assert first == again
    assert {name.partition(":")[0] for name, _ in first} == {name for name, share in SUBJECTS.items() if share}
    name, steps = first[15]
    assert [(one, str(case.steps)) for one, case in generate_cases(7, name)] == [(name, steps)]


def test_complaints_are_compared_by_their_fields() -> None:
    """One missing element is reported alone, although all later ones have moved up."""
    first, second, third = ({"field": name, "message": "m", "reason": "r"} for name in "abc")
    differences = list(diff_values([second, third], [first, second, {**third, "message": "n"}], "body.details.causes"))
    assert differences == [
        Difference("body.details.causes[].message", "m", "n"),
        Difference("body.details.causes, items", [], [first]),
    ]


def test_every_permission_is_checked_once() -> None:
    requested = access._access_checks()
    assert len(set(requested)) == len(requested)
    assert {who for who, *_ in requested} == set(range(len(access._identities())))


#: Its server has the same standard output, which therefore ends with the later of both.
_WITH_SERVER = """
import subprocess, sys, time
from tools.compare import __main__ as program

def requests(*_):
    subprocess.Popen(["sleep", "900"])
    print("started", flush=True)
    time.sleep(900)

program.compare_requests, sys.argv = requests, ["compare"]
program.main()
"""


@pytest.mark.slow
def test_sigterm_stops_servers() -> None:
    program = subprocess.Popen([sys.executable, "-c", _WITH_SERVER], stdout=subprocess.PIPE, text=True)
    assert program.stdout is not None
    assert program.stdout.readline() == "started\n"
    program.terminate()
    assert "started" not in program.stdout.read()
    assert program.wait() == 128 + signal.SIGTERM


@pytest.mark.parametrize(("closes", "differences"), [("upstream", 0), ("ours", 1)])
def test_a_closed_connection_is_accepted_only_from_upstream(
    closes: str, differences: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    def close(*_: object) -> None:
        raise http.client.RemoteDisconnected("closed")

    class Rejecting(Peer):
        def send(self, request: ComparedRequest) -> ComparedResponse:
            return super().send(request) if self.name == closes else ComparedResponse(422, {}, {"message": "invalid"})

    monkeypatch.setattr(http.client.HTTPSConnection, "request", close)
    report = Report()
    ours, upstream = (Rejecting(name, 0, ssl.create_default_context()) for name in ("ours", "upstream"))
    Comparison(ours, upstream, report).run("x", Case("Lease", [ComparedRequest("POST", "/")]))
    assert len(report.groups) == differences
