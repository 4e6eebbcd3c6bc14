"""The history on a failing disk, and with the input of a hostile worker."""

import asyncio
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from apimachinery import Obj
from apiserver.catalog import Catalog
from apiserver.history import database, entries, recorder, sampler
from apiserver.history.batch import Batch, State, series_id
from apiserver.history.database import Database
from apiserver.history.sources import Sources
from apiserver.storage.reflector import Reflector
from component_base.tasks import spawn
from contracts.history import NodeCounters, PodCounters
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import MemoryObjects
from tests.unit.apiserver.test_history import EVENT, EVERYTHING, NOW, read, seen, tracked, write


@asynccontextmanager
async def recording(directory: Path) -> AsyncIterator[recorder.Recorder]:
    async def check_datastore() -> str:
        started.set()
        return ""

    started = asyncio.Event()
    clock = ManualClock(NOW)
    unused: Any = None
    sources = Sources(MemoryObjects(), Reflector(unused, clock), Catalog(), unused, check_datastore, unused)
    running = recorder.Recorder(directory, sources, clock)
    task = spawn(running.run(), "record")
    try:
        await started.wait()
        yield running
    finally:
        task.cancel()
        await asyncio.wait([task])


@pytest.mark.slow
async def test_a_hung_write_does_not_keep_the_process_alive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def hang(*_: object) -> None:
        hung.append(threading.current_thread())
        thawed.wait()

    hung: list[threading.Thread] = []
    thawed = threading.Event()
    monkeypatch.setattr(Database, "write", hang)
    try:
        async with recording(tmp_path):
            pass
        assert [thread.daemon for thread in hung] == [True]
    finally:
        thawed.set()


async def test_a_file_that_is_unreadable_at_the_start_is_resumed_later(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_: Database) -> None:
        raise OSError("no space left")

    ongoing = {"problems": {"disk": replace(EVENT, start=NOW - 9000)}}
    with closing(Database(tmp_path)) as saved:
        saved.write(Batch({}, []), msgspec.json.encode(State(boot_id="earlier", ongoing=ongoing)), NOW - 3600)
    with monkeypatch.context() as patch:
        patch.setattr(Database, "_open", fail)
        async with recording(tmp_path):
            patch.undo()
    with closing(Database(tmp_path)) as saved:
        assert [(entry.reason, entry.start, entry.end) for entry in read(saved)] == [("HostCrashed", NOW - 3600, NOW)]
        assert saved.load()[0].ongoing == ongoing


async def test_a_timeline_says_that_its_own_entries_were_evicted(tmp_path: Path) -> None:
    with closing(Database(tmp_path)) as saved:
        flood = (replace(EVENT, namespaceUID="loud", end=NOW + n) for n in range(database.MAX_PER_SOURCE + 1))
        write(saved, replace(EVENT, namespaceUID="quiet"), *flood)
    async with recording(tmp_path) as running:
        for uid, category, warns in (("loud", "", 1), ("", "", 1), ("loud", "restart", 0), ("quiet", "", 0)):
            timeline = await running.query(replace(EVERYTHING, namespace_uid=uid, category=category))
            assert len(timeline.warnings) == warns


def test_a_flapping_node_does_not_hide_the_reboot_of_another() -> None:
    _, tracker = tracked()
    for n, name in enumerate(["quiet", *["loud"] * 300, "quiet"]):
        tracker.observe_node(name, {"metadata": {"name": name}, "status": {"nodeInfo": {"bootID": str(n)}}}, NOW + n)
    assert {("Node/quiet", "Rebooted"), ("", "EntriesDropped")} <= {(e.object, e.reason) for e in seen(tracker)}


async def test_a_pod_that_a_worker_repeats_is_handled_once() -> None:
    async def counters(_: str) -> NodeCounters:
        return NodeCounters(0, 0, 0, [PodCounters("shop", "p", "uid-p", 0, 1024)] * 1000)

    objects, tracker = tracked("shop")
    objects.put("nodes", "a")
    objects.put("pods", "p", "shop", spec={"nodeName": "a"})
    samples = await sampler.Sampler(objects, tracker, counters, ManualClock()).sample()
    assert samples[series_id("shop-uid", "Pod/p")][1] == 1


def restarted(codes: dict[str, int]) -> Obj:
    statuses = [{"name": name, "lastState": {"terminated": {"exitCode": code}}} for name, code in codes.items()]
    return {
        "metadata": {"name": "p", "namespace": "n", "uid": "u"},
        "spec": {"initContainers": [{"name": "done"}, {"name": "bad"}, {"name": "side", "restartPolicy": "Always"}]},
        "status": {"initContainerStatuses": statuses},
    }


def test_the_work_for_one_pod_is_bounded() -> None:
    assert len(list(entries.from_pod(restarted({str(n): 1 for n in range(5000)})))) == 50


def test_an_init_container_that_runs_again_after_its_success_has_not_failed() -> None:
    found = entries.from_pod(restarted({"done": 0, "bad": 1, "side": 0}))
    assert [entry.message.split()[1] for _, entry in found] == ["bad", "side"]


def test_a_clock_that_is_a_little_ahead_keeps_the_start() -> None:
    _, tracker = tracked()
    tracker.add("", replace(EVENT, start=NOW - 3000, end=NOW + 1), NOW)
    assert seen(tracker) == [replace(EVENT, start=NOW - 3000)]
