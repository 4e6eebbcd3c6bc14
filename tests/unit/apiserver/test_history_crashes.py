"""Crashes in the history: their rows, their diagnoses, and the limits of both."""

import asyncio
import base64
import sqlite3
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from apimachinery import Obj, timestamps
from apiserver.history import crashes, database, entries, queries, rows
from apiserver.history.batch import Batch, Diagnosis, Pending, Record, Tier
from apiserver.history.database import Database
from apiserver.history.diagnose import diagnose
from apiserver.history.sources import Sources
from apiserver.history.tracker import Tracker
from contracts.history import Entry
from diagnostics.why.exit_snapshot import ExitSnapshot
from skiff.ctl.commands import timeline
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.test_history import EVENT, EVERYTHING, NOW, tracked

EXIT = replace(EVENT, category="restart", reason="ContainerExited", object="Pod/a", workload="Deployment/web")
PROBLEM = replace(EXIT, category="problem", reason="PodsNotReady", object="Deployment/web", start=NOW + 90)
BACK_OFF = replace(EXIT, category="event", reason="BackOff", end=NOW + 400, count=9)
LOOP = [replace(EXIT, start=NOW + seconds, end=NOW + seconds) for seconds in (0, 10, 30, 300)]


def test_a_crash_loop_is_one_row_with_its_first_diagnosis() -> None:
    exits = [LOOP[0], replace(LOOP[1], log=("first",)), replace(LOOP[2], log=("later",)), LOOP[3]]
    probe = replace(BACK_OFF, reason="Unhealthy", start=NOW - 20)
    (row,) = rows.to_rows([replace(PROBLEM, end=NOW + 500, ongoing=True), BACK_OFF, probe, *exits])
    assert (row.start, row.end, row.count, row.log, row.ongoing) == (NOW, NOW + 300, 4, ("first",), True)
    assert [entry.reason for entry in row.related] == ["Unhealthy", "BackOff", "PodsNotReady"]


@pytest.mark.parametrize("run_seconds", [90, 599])
def test_a_loop_that_is_slow_to_crash_is_one_row(run_seconds: int) -> None:
    """The kubelet waits five minutes before each run. Another exit code after such a pause is another incident."""
    times = [NOW + number * (300 + run_seconds) for number in range(40)]
    exits = [replace(EXIT, start=time, end=time) for time in times]
    exits[-1] = replace(exits[-1], message="container app exited with code 9")
    assert [row.count for row in rows.to_rows(exits)] == [1, 39]


def test_a_printed_row_names_each_related_reason_once() -> None:
    (row,) = rows.to_rows([*LOOP, BACK_OFF, PROBLEM, replace(PROBLEM, start=NOW + 200, end=NOW + 300)])
    assert list(timeline._details(row)) == ["  related: BackOff (x9), PodsNotReady (x2)"]


@pytest.mark.parametrize(
    "other",
    [
        replace(PROBLEM, start=NOW - 3600),
        replace(PROBLEM, end=NOW + 3600),
        replace(PROBLEM, reason="CertificateMissing"),
        replace(BACK_OFF, reason="Failed", object="Pod/with-a-wrong-image"),
        replace(BACK_OFF, reason="FailedMount"),
        replace(BACK_OFF, namespaceUID="other"),
        replace(EXIT, revision=2),
        replace(EXIT, container="sidecar"),
    ],
)
def test_a_crash_hides_nothing_that_it_does_not_explain(other: Entry) -> None:
    assert other in rows.to_rows([*LOOP, other])


def log_at(seconds: float, *lines: str) -> str:
    return "".join(f"{timestamps.format_micro(NOW + seconds)} {line}\n" for line in lines)


def snapshot(current: str | None = None, previous: str | None = None, spec: Obj | None = None, **ended: object) -> Any:
    """The container ran for the minute before NOW."""
    metadata = {"name": "a", "namespace": "shop", "uid": "u"}
    pod = {"metadata": metadata, "spec": {"containers": [{"name": "app", **(spec or {})}]}}
    times = {"startedAt": timestamps.format(NOW - 60), "finishedAt": timestamps.format(NOW)}
    termination = {"exitCode": 1, **times, **ended}
    return ExitSnapshot(pod=pod, container="app", termination=termination, now=NOW, logs=(current, previous))


@pytest.mark.parametrize(
    ("current", "previous", "expected"),
    [
        (log_at(-1, "this"), None, ("this",)),
        (log_at(-1, "this"), log_at(-59.9, "the run before"), ("this",)),
        (log_at(0.9, "the next run"), log_at(0.2, "this"), ("this",)),
        (log_at(0.2, "this"), log_at(-70, "the run before"), ("this",)),
        (log_at(30, "a later pod with its name"), log_at(-70, "the run before"), ()),
    ],
)
def test_the_excerpt_is_of_the_run_that_has_ended(current: str, previous: str | None, expected: tuple[str]) -> None:
    assert diagnose(snapshot(current, previous)).log == expected


def test_the_excerpt_has_the_error_and_no_secret() -> None:
    frames = [f"    at frame{number} (app.js:1)" for number in range(50)]
    log = log_at(-1, "Error: login hunter22 was denied", *frames, "Node.js v22")
    crashed = snapshot(log, spec={"envFrom": [{"secretRef": {"name": "db"}}]})
    crashed.secrets = [{"metadata": {"name": "db"}, "data": {"password": base64.b64encode(b"hunter22").decode()}}]
    assert diagnose(crashed) == Diagnosis(log=("Error: login [redacted] was denied",), is_complete=True)


@pytest.mark.parametrize("reason", ["Error", "StartError"])
def test_the_cause_quotes_neither_the_log_nor_the_termination_message(reason: str) -> None:
    error = 'exec: "/private": permission denied'
    crashed = snapshot(log_at(-1, error), message=error, reason=reason)
    crashed.events = [{"reason": "Failed", "message": f"Error: {error}"}]
    assert diagnose(crashed).log == (error,)
    assert "private" not in diagnose(crashed).cause
    assert "private" not in repr(diagnose(replace(crashed, logs=None)))


def test_the_cause_names_a_memory_limit_or_a_probe() -> None:
    limited = snapshot(spec={"resources": {"limits": {"memory": "32Mi"}}}, exitCode=137, reason="OOMKilled")
    assert "its limit of 32Mi" in diagnose(limited).cause
    probed = snapshot(spec={"livenessProbe": {"httpGet": {"path": "/live", "port": 80}}}, exitCode=137)
    probed.events = [{"reason": "Unhealthy", "message": "Liveness probe failed: statuscode: 503"}]
    assert "liveness probe of container app (/live) fails: statuscode: 503; the kubelet kills" in diagnose(probed).cause


class Recording:
    """A CrashRecorder whose rules run in this process."""

    def __init__(self, with_logs: bool = True) -> None:
        self.objects, _ = tracked("shop", "bank")
        self.clock = ManualClock(NOW)
        self.early_writes: list[Tier] = []
        self.tracker = Tracker(self.objects, self.early_writes.append)
        self.reads = 0
        self.is_reachable = True
        unused: Any = None
        sources = Sources(self.objects, unused, unused, unused, unused, self._read_log)
        self.recorder = crashes.CrashRecorder(sources, self.tracker, self.clock, with_logs)

    async def _read_log(self, _pod: Obj, _container: str, _previous: bool) -> str | None:
        self.reads += 1
        return log_at(self.clock.monotonic(), "fatal: no config") if self.is_reachable else None

    def crash(self, name: str, namespace: str = "shop", owner: str = "", container: str = "app", code: int = 1) -> None:
        ended = {"exitCode": code, "finishedAt": timestamps.format(self.clock.now())}
        pod = self.objects.put(
            "pods",
            name,
            namespace,
            metadata={"ownerReferences": [{"kind": "Job", "name": owner, "controller": bool(owner)}]},
            spec={"containers": [{"name": "app"}]},
            status={"containerStatuses": [{"name": container, "state": {"terminated": ended}}]},
        )
        for key, entry in entries.from_pod(pod):
            self.recorder.add(key, entry, pod)

    async def diagnosed(self) -> list[Diagnosis]:
        """Waits for the diagnoses, and then empties the batch as a write does."""
        await asyncio.gather(*(task for task in asyncio.all_tasks() if task.get_name() == "diagnose a crash"))
        batch = self.tracker.pending.snapshot()
        self.tracker.pending.discard(batch)
        return list(batch.diagnoses.values())


@pytest.fixture
def recording(monkeypatch: pytest.MonkeyPatch) -> Recording:
    monkeypatch.setattr(crashes, "EVENT_DELAY_SECONDS", 0)
    monkeypatch.setattr(crashes, "run_diagnosis", lambda data: diagnose(msgspec.json.decode(data, type=ExitSnapshot)))
    return Recording()


async def test_a_loop_is_diagnosed_at_its_start_and_then_rarely(recording: Recording) -> None:
    counts = []
    for seconds in (0, 10, 300, 420, 300, 300, 3600):
        recording.clock.advance(seconds)
        recording.crash("web")
        counts.append(len(await recording.diagnosed()))
    assert counts == [1, 0, 0, 0, 1, 0, 1]
    assert len(recording.early_writes) == 4, "only the two starts and their diagnoses are written at once"


async def test_each_row_has_a_diagnosis(recording: Recording) -> None:
    for code in (1, 2):
        recording.crash("web", code=code)
        assert await recording.diagnosed()
        recording.clock.advance(420)


async def test_500_pods_of_one_workload_get_a_few_diagnoses(recording: Recording) -> None:
    count = 0
    for number in range(500):
        recording.crash(f"web-{number}", owner="web")
        count += len(await recording.diagnosed()) if number % 50 == 49 else 0
    assert count == 500 // crashes.REFRESH_EXITS


async def test_a_tenant_with_500_crashing_workloads_leaves_diagnoses_for_others(recording: Recording) -> None:
    for number in range(500):
        recording.crash(f"web-{number}")
    recording.crash("teller", "bank")
    assert len(await recording.diagnosed()) == crashes.NAMESPACE_BURST + 1


async def test_an_unreachable_kubelet_is_noted_and_tried_again_at_the_next_exit(recording: Recording) -> None:
    recording.is_reachable = False
    recording.crash("web")
    assert [item.logNote for item in await recording.diagnosed()] == ["its log could not be read from the node"]
    recording.is_reachable = True
    recording.clock.advance(10)
    recording.crash("web")
    assert [item.log for item in await recording.diagnosed()] == [("fatal: no config",)]


async def test_a_worker_cannot_choose_the_path_of_the_request(recording: Recording) -> None:
    recording.crash("web", container="../../bank/teller/app")
    await recording.diagnosed()
    assert not recording.reads


@pytest.mark.usefixtures("recording")
async def test_no_log_is_read_if_excerpts_are_off() -> None:
    recording = Recording(with_logs=False)
    recording.crash("web")
    assert await recording.diagnosed() == [Diagnosis(is_complete=True)]
    assert not recording.reads


def test_an_excerpt_survives_a_replay_and_goes_with_its_entry(tmp_path: Path) -> None:
    records = {1: Record(Tier.NEW_NAMESPACES, EXIT)}
    with closing(Database(tmp_path)) as saved:
        for diagnosis in (Diagnosis(log=("private",)), Diagnosis(logNote="its log is gone")):
            saved.write(Batch(records, [], {1: diagnosis, 2: Diagnosis(log=("private, of no entry",))}), b"{}", NOW)
        ((row,), _, _), _ = saved.read(Batch({}, []), partial(queries.read_entries, EVERYTHING, with_logs=True))
        assert (row.log, row.logNote) == (("private",), "")
    # As the expiry of an earlier version does, which knows only this table.
    with closing(sqlite3.connect(tmp_path / database.FILE)) as connection, connection:
        assert "private" not in repr(connection.execute("SELECT * FROM entries").fetchall())
        connection.execute("DELETE FROM entries")
        assert not connection.execute("SELECT * FROM excerpts").fetchall()


def test_an_exit_keeps_its_revision_if_it_is_seen_again_without_its_replica_set(tmp_path: Path) -> None:
    first, again = (Record(Tier.NEW_NAMESPACES, replace(EXIT, revision=number)) for number in (3, 0))
    with closing(Database(tmp_path)) as saved:
        for records in ((first, again), (again,)):
            pending = Pending()
            for record in records:
                pending.add("key", record, NOW)
            saved.write(pending.snapshot(), b"{}", NOW)
            ((row,), _, _), _ = saved.read(Batch({}, []), partial(queries.read_entries, EVERYTHING))
            assert row.revision == 3


def test_deleted_excerpts_leave_no_trace_in_the_files(tmp_path: Path) -> None:
    (tmp_path / database.DAMAGED_FILE).write_text("private")
    records = dict.fromkeys(range(200), Record(Tier.NEW_NAMESPACES, EXIT))
    with closing(Database(tmp_path)) as saved:
        saved.write(Batch(records, [], dict.fromkeys(records, Diagnosis(log=("private " * 50,) * 3))), b"{}", NOW)
        saved.delete_excerpts()
        assert not [path for path in tmp_path.iterdir() if b"private" in path.read_bytes()]
