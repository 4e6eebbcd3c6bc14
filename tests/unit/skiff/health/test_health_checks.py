"""The verdicts of `skiff status` and `skiff doctor`. tests/e2e/test_health.py has the same faults on real clusters."""

import json
import os
import signal
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from component_base.clock import SystemClock
from kubeclient.etcd3 import Member
from skiff.__main__ import root
from skiff.health import api, components, datastore, disks, isolation, local, registry, volume_usage
from skiff.health.datastore import MemberView
from skiff.health.report import Result
from skiff.node.config import settings
from skiff.node.host.preflight import Finding
from skiff.node.supervisor import launch
from skiff_pb.etcd import rpc_pb2
from tests.support.manual_clock import ManualClock


def problems(results: Iterable[Result]) -> dict[str, str]:
    return {item.subject: item.detail for item in results if isinstance(item, Finding) and item.status == "problem"}


def view(member: int, sees: Iterable[int] = (1, 2, 3), cluster: int = 7, error: str = "") -> MemberView:
    header = rpc_pb2.ResponseHeader(cluster_id=cluster, member_id=member)
    status = rpc_pb2.StatusResponse(header=header, leader=1, errors=[error])
    return MemberView(f"url{member}", status, [Member(key, f"m{key}", (), (), False) for key in sees])


@pytest.mark.parametrize(
    ("views", "subject", "text"),
    [
        ([view(1), view(2), MemberView("url3")], "etcd members", "members: 3; no response from m3"),
        ([view(1), view(2), view(3, ())], "etcd members", "cut off from the quorum: m3"),
        ([view(1, ()), MemberView("url2")], "etcd quorum", "no response from url2"),
        ([view(1, [1]), view(2), view(3)], "split cluster", "url1 with m1; url3 with m1, m2, m3"),
        ([view(1), view(2), view(3, cluster=8)], "split cluster", "separate datastores"),
        ([view(1, [1], error="memberID:1 alarm:NOSPACE ")], "etcd alarm", "NOSPACE"),
        ([view(1, [1], error="memberID:1 alarm:CORRUPT ")], "etcd alarm", "CORRUPT"),
    ],
)
def test_datastore_problems(views: list[MemberView], subject: str, text: str) -> None:
    found = problems(datastore.evaluate(views))
    assert list(found) == [subject]
    assert text in found[subject]


def test_the_address_of_a_removed_member_is_no_problem() -> None:
    assert not problems(datastore.evaluate([view(1), view(2), view(3), MemberView("old")]))


def test_a_leader_has_to_renew_its_lease() -> None:
    spec = {"holderIdentity": "m1", "renewTime": "1970-01-01T00:01:40.000000Z", "leaseDurationSeconds": 15}
    assert not problems(api.evaluate_lease("scheduler", spec, False, 110))
    assert problems(api.evaluate_lease("scheduler", spec, False, 120))
    assert not problems(api.evaluate_lease("scheduler", spec, True, 900)), "the clocks differ"
    assert problems(api.evaluate_lease("scheduler", {}, False, 0))


@pytest.mark.parametrize(
    ("conditions", "cordoned", "expected"),
    [
        ({"Ready": "True", "DiskPressure": "False"}, False, "ok"),
        ({"Ready": "True", "DiskPressure": "True"}, False, "problem"),
        ({"Ready": "Unknown"}, False, "problem"),
        ({}, False, "problem"),
        ({"Ready": "Unknown"}, True, "warning"),
    ],
)
def test_nodes(conditions: dict[str, str], cordoned: bool, expected: str) -> None:
    status = {"conditions": [{"type": kind, "status": value} for kind, value in conditions.items()]}
    node = {"metadata": {"name": "a"}, "spec": {"unschedulable": cordoned}, "status": status}
    assert [finding.status for finding in api.evaluate_nodes([node])] == [expected]


def test_a_job_that_dies_keeps_its_results_and_spares_the_others() -> None:
    def dies() -> Iterator[int]:
        yield 1
        os._exit(1)

    dead, alive = isolation.run_jobs([("dies", dies), ("works", lambda: [2])], 60)
    assert (dead.items, type(dead.error), alive.items, alive.error) == ([1], RuntimeError, [2], None)


@pytest.mark.parametrize(
    ("outcome", "flag", "code"),
    [
        ("warning", "--timeout=1m", 0),
        ("warning", "--strict", 1),
        ("problem", "--timeout=1m", 1),
        ("error", "--timeout=1m", 3),
        ("hang", "--timeout=0.2s", 3),
        ("warning", "--timeout=0", 2),
    ],
)
def test_exit_codes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, outcome: str, flag: str, code: int) -> None:
    def check(*_: object) -> Iterator[Finding]:
        yield Finding("first", True, "fine")
        if outcome == "hang":
            signal.pause()
        assert outcome != "error"
        yield Finding("second", False, "wrong", fatal=outcome == "problem")

    settings.save(settings.Layout.of(tmp_path).settings, settings.ClusterSettings(node_name="a"))
    monkeypatch.setattr(registry, "CHECKS", [registry.Check("test", check)])
    monkeypatch.setattr(components, "inactive_reason", lambda _: None)
    monkeypatch.setattr(components, "check_components", lambda *_: ())
    monkeypatch.setattr(local, "inspect_node", lambda _: ())
    result = CliRunner().invoke(root, ["status", "-o", "json", flag, f"--state-dir={tmp_path}"])
    assert result.exit_code == code, result.output
    assert code == 2 or json.loads(result.stdout)["verdict"] == {0: "ok", 1: "problem", 3: "unknown"}[code]


def test_a_failed_write_is_reported_next_to_a_good_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    layout = settings.Layout.of(tmp_path)

    def inspect(directory: Path, *_: object) -> Iterator[int]:
        yield 1
        if directory == layout.logs:
            raise OSError("read-only file system")

    monkeypatch.setattr(disks, "_inspect", inspect)
    findings = disks.check_disks(settings.ClusterSettings(node_name="a"), layout, SystemClock())
    assert list(problems(findings)) == [f"disk of {layout.logs}"]


@pytest.mark.slow
def test_jobs_share_a_process_until_one_dies_or_hangs() -> None:
    def pid() -> list[int]:
        return [os.getpid()]

    def hang() -> Iterator[int]:
        signal.pause()
        yield 0

    jobs: list[isolation.Job] = [pid, pid, lambda: os._exit(0), pid]
    first, second, dead, last = isolation.run_jobs([("", job) for job in jobs], 240, serial_seconds=60)
    assert first.items == second.items != last.items
    assert (type(dead.error), last.error) == (RuntimeError, None)
    outcomes = isolation.run_jobs([("", hang), ("", hang), ("", pid)], 3, serial_seconds=0.05)
    assert [type(outcome.error) for outcome in outcomes] == [TimeoutError, TimeoutError, type(None)]


@pytest.mark.slow
def test_a_volume_that_outlasts_a_round_is_measured_in_the_background(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    layout, clock = settings.Layout.of(tmp_path), ManualClock(1e9)
    (layout.default_volumes / "pvc-1").mkdir(parents=True)
    layout.run.mkdir()

    def size(timeout: float = 60) -> int | None:
        return volume_usage.measure(layout, clock, 900, timeout)["pvc-1"].usedBytes

    def walk_for_a_minute(_: Path) -> tuple[int, int]:
        clock.advance(60)
        return int(clock.now()), 0

    monkeypatch.setattr(volume_usage, "disk_usage", lambda _: signal.pause())
    assert size(timeout=3) is None
    monkeypatch.setattr(volume_usage, "disk_usage", walk_for_a_minute)
    for _ in range(2):
        assert launch.volume_usage_request(layout).exists()
        volume_usage.measure_requested(layout, clock)
        measured = clock.now() + 60
        clock.advance(3600)
        assert (size(), launch.volume_usage_request(layout).exists()) == (measured, False)
        clock.advance(86_400)
        assert size() == measured, "it keeps its size until it has a new one"
        assert volume_usage.measure(layout, clock, 900, 60, only_recent=True)["pvc-1"].usedBytes is None
