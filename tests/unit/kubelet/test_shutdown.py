"""Pods end in order before the machine goes down."""

import asyncio
import os
import shutil
import subprocess
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from dbus_fast import BusType, PropertyAccess
from dbus_fast.aio import MessageBus
from dbus_fast.annotations import DBusBool, DBusInt32, DBusStr, DBusUInt64, DBusUnixFd
from dbus_fast.service import ServiceInterface, dbus_method, dbus_property, dbus_signal

from component_base.tasks import spawn
from kubelet.node.node_status import NodeStatusManager
from kubelet.node.shutdown import ShutdownManager
from kubelet.pod import Pod, pod_from_dict
from kubelet.shutdown_order import group_by_priority
from tests.unit.kubelet.harness import KubeletHarness
from tests.unit.kubelet.test_settings import settings

CRITICAL = 2_000_000_000


def pod(priority: int | None) -> Pod:
    meta = {"name": str(priority), "namespace": "default"}
    return pod_from_dict({"metadata": meta, "spec": {"containers": [], "priority": priority}})


def test_critical_pods_stop_last_and_priority_sets_grace() -> None:
    assert settings().shutdown_periods == ()
    usual = settings("--shutdown-grace-period=30s", "--shutdown-grace-period-critical-pods=10s").shutdown_periods
    assert usual == ((0, 20), (CRITICAL, 10))
    own = settings("--shutdown-grace-period-by-pod-priority=1000=5,0=60,100000=10").shutdown_periods
    assert own == ((0, 60), (1000, 5), (100000, 10))
    pods = [pod(priority) for priority in (None, -5, 0, 999, 1000, 99999, 100000, CRITICAL)]
    grouped = [
        (seconds, [pod_obj.metadata.name for pod_obj in group]) for seconds, group in group_by_priority(own, pods)
    ]
    assert grouped == [(60, ["None", "-5", "0", "999"]), (5, ["1000", "99999"]), (10, ["100000", "2000000000"])]
    assert [seconds for seconds, _ in group_by_priority(own, pods[4:6])] == [5], (
        "nobody waits for pods that are not there"
    )


@pytest.mark.parametrize(
    ("flags", "complaint"),
    [
        (["=10s", "-critical-pods=20s"], "--shutdown-grace-period-critical-pods: is a part of"),
        (["=500ms"], "must be 0 or at least 1s"),
        (["=10s", "-by-pod-priority=0=5"], "cannot be given together with --shutdown-grace-period"),
        (["-by-pod-priority=high=5"], "must have whole numbers, PRIORITY=SECONDS"),
    ],
)
def test_periods_that_contradict_each_other(flags: list[str], complaint: str) -> None:
    with pytest.raises(ValueError, match=complaint):
        settings(*(f"--shutdown-grace-period{suffix}" for suffix in flags))


def periods(bench: KubeletHarness, *chosen: tuple[int, int]) -> None:
    bench.agent.settings = replace(bench.agent.settings, shutdown_periods=chosen)


async def test_termination_is_reported_before_next_group(bench: KubeletHarness) -> None:
    periods(bench, (0, 20), (CRITICAL, 10))
    last = bench.api.pod(
        "dns", {"containers": [{"name": "d"}], "priority": CRITICAL, "terminationGracePeriodSeconds": 60}
    )
    first = bench.pod("a", terminationGracePeriodSeconds=7)
    await bench.until(lambda: bench.phase(first) == bench.phase(last) == "Running")
    ending = spawn(ShutdownManager(bench.agent).terminate_pods(), "shutdown")
    await bench.until(ending.done, 1)
    assert bench.runtime.stops == [("a-0", 7), ("d-0", 10)]
    status = bench.api.status(first)
    assert (status["phase"], status["reason"]) == ("Failed", "Terminated")
    assert status["message"] == "Pod was terminated in response to imminent node shutdown."
    assert bench.api.condition(first, "DisruptionTarget") == "True"


async def test_concurrent_pod_deletion_does_not_abort_wait(bench: KubeletHarness) -> None:
    periods(bench, (0, 20), (CRITICAL, 10))
    first = bench.pod("a")
    gone, last = (
        bench.api.pod(name, {"containers": [{"name": name}], "priority": CRITICAL}) for name in ("gone", "dns")
    )
    await bench.until(lambda: {bench.phase(path) for path in (first, gone, last)} == {"Running"})
    groups = group_by_priority(bench.agent.settings.shutdown_periods, bench.agent.pod_workers.active_pods())
    bench.api.delete_pod(gone)
    await bench.until(lambda: len(bench.agent.pod_workers.workers) == 2)
    with patch("kubelet.node.shutdown.group_by_priority", lambda *_: groups):
        ending = spawn(ShutdownManager(bench.agent).terminate_pods(), "shutdown")
        await bench.until(ending.done, 1)
    await ending
    assert bench.phase(last) == "Failed"


@pytest.mark.slow
async def test_stuck_pod_blocks_only_for_its_grace_period(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def never(*_: object) -> None:
        await asyncio.Event().wait()

    monkeypatch.setattr(bench.runtime, "stop_container", never)
    periods(bench, (0, 20))
    path = bench.pod("a")
    await bench.until(lambda: bench.phase(path) == "Running")
    began = bench.clock.monotonic()
    ending = spawn(ShutdownManager(bench.agent).terminate_pods(), "shutdown")
    await bench.until(ending.done)
    assert bench.clock.monotonic() - began == pytest.approx(20, abs=1)


class Logind(ServiceInterface):
    def __init__(self) -> None:
        super().__init__("org.freedesktop.login1.Manager")
        self.seconds = 5
        #: Who holds up a shutdown; the other end of their lock.
        self.locks: list[int] = []

    @dbus_property(access=PropertyAccess.READ)
    def InhibitDelayMaxUSec(self) -> DBusUInt64:
        return self.seconds * 1_000_000

    @dbus_property(access=PropertyAccess.READ)
    def PreparingForShutdown(self) -> DBusBool:
        return False

    @dbus_method()
    def Inhibit(self, what: DBusStr, who: DBusStr, why: DBusStr, mode: DBusStr) -> DBusUnixFd:
        assert (what, mode) == ("shutdown", "delay")
        own, given = os.pipe()
        os.set_blocking(own, False)
        self.locks.append(own)
        asyncio.get_running_loop().call_later(0.1, os.close, given)  # it has been sent
        return given

    @dbus_signal()
    def PrepareForShutdown(self, start: bool) -> DBusBool:
        return start

    @property
    def is_free(self) -> bool:
        """Whether the last lock was given back."""
        try:
            return os.read(self.locks[-1], 1) == b""
        except BlockingIOError:
            return False


class Systemd(ServiceInterface):
    def __init__(self, conf: Path, login: Logind) -> None:
        super().__init__("org.freedesktop.systemd1.Manager")
        self._conf, self._login = conf, login

    @dbus_method()
    def KillUnit(self, name: DBusStr, who: DBusStr, signal: DBusInt32) -> None:
        assert (name, signal) == ("systemd-logind.service", 1)
        self._login.seconds = int(self._conf.read_text().partition("InhibitDelayMaxSec=")[2])


@pytest.fixture
def message_bus(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    command = ["dbus-daemon", "--session", "--nofork", "--print-address", f"--address=unix:path={tmp_path}/bus"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as daemon:
        assert daemon.stdout is not None
        monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", daemon.stdout.readline().strip())
        yield
        daemon.terminate()


@pytest.fixture
async def logind(tmp_path: Path, message_bus: None) -> AsyncIterator[Logind]:
    """systemd and its logind on a message bus of their own, as far as kubelets talk to them."""
    bus = await MessageBus(bus_type=BusType.SYSTEM, negotiate_unix_fd=True).connect()
    login = Logind()
    for service, interface in (("login1", login), ("systemd1", Systemd(tmp_path / "logind.conf", login))):
        bus.export(f"/org/freedesktop/{service}", interface)
        await bus.request_name(f"org.freedesktop.{service}")
    yield login
    bus.disconnect()


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("dbus-daemon") is None, reason="needs dbus-daemon: run `make setup`")
async def test_shutdown_is_inhibited_and_cancellable(bench: KubeletHarness, logind: Logind, tmp_path: Path) -> None:
    async def soon(condition: Callable[[], Any]) -> None:
        """Replies on the bus take real time."""
        while not condition():
            await asyncio.sleep(0.002)
            bench.clock.advance(0.01)
            bench.wake()

    periods(bench, (0, 20), (CRITICAL, 10))
    path = bench.pod("a")
    await bench.until(lambda: bench.phase(path) == "Running")
    running = spawn(ShutdownManager(bench.agent, tmp_path / "logind.conf").run(), "shutdown")
    keeper = spawn(NodeStatusManager(bench.agent, bench.api, lambda: 10250, lambda _: None).run(), "node")
    await soon(lambda: logind.locks and bench.api.condition_of_node("Ready") == "True")
    assert logind.seconds == 30
    assert not logind.is_free

    logind.PrepareForShutdown(True)
    await soon(lambda: logind.is_free)
    assert bench.api.status(path)["reason"] == "Terminated"
    assert bench.events.about["NodeShutdown"]["uid"] == "uid-node-1"
    await soon(lambda: bench.api.condition_of_node("Ready") == "False")
    late = bench.api.pod("late", {"containers": [{"name": "b"}]})
    await soon(lambda: bench.phase(late) == "Failed")
    assert bench.api.status(late)["reason"] == "NodeShutdown"

    logind.PrepareForShutdown(False)
    await soon(lambda: len(logind.locks) == 2 and bench.api.condition_of_node("Ready") == "True")
    assert not logind.is_free
    running.cancel()
    keeper.cancel()
