"""No HAProxy runs that the next service would not find: it would share the ports, and lead by old routes for ever."""

from __future__ import annotations

import asyncio
import errno
import os
import shutil
import signal
import socket
from unittest.mock import Mock

import pytest

from component_base.clock import SystemClock
from component_base.processes import start_ticks
from kube_proxy.entry import HTTP_PROXY_PID
from kube_proxy.ingress.haproxy import CONFIG_FILE
from kube_proxy.ingress.process import HaproxyProcess
from skiff.health.components import check_haproxy
from skiff.lifecycle import teardown
from skiff.node.host.preflight import Finding
from tests.support.waiting import until
from tests.unit.kube_proxy.ingress_harness import WEB, ProxyHarness

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")


async def test_worker_exits_when_haproxy_master_is_killed(harness: ProxyHarness) -> None:
    harness.publish(WEB)
    await harness.proxy.sync()
    worker = int(await harness.process.worker_pid())
    os.kill(harness.runs(), signal.SIGKILL)
    await harness.process.wait_for_exit()
    await until(lambda: not start_ticks(worker))


async def test_it_serves_after_a_power_loss_has_emptied_the_unsynced_files(harness, monkeypatch):
    synced = set()
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.add(os.fstat(descriptor).st_ino))
    harness.serve("web", "web")
    harness.publish(WEB)
    await harness.proxy.sync()
    await harness.process.stop()
    lost = [path for path in harness.directory.iterdir() if path.is_file() and path.stat().st_ino not in synced]
    assert harness.directory / CONFIG_FILE in lost
    for path in lost:
        path.write_bytes(b"")

    rebooted = ProxyHarness(harness.directory)
    rebooted.endpoint("web", harness.servers["web"].port)
    rebooted.publish(WEB)
    try:
        await rebooted.proxy.sync()
        assert await rebooted.who("h") == "web"
        assert await rebooted.stream("h", "GET", 0) == 200
    finally:
        await rebooted.client.aclose()
        await rebooted.process.stop()


async def test_process_is_killed_if_pid_cannot_be_saved(harness: ProxyHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(HaproxyProcess, "_write_pid_file", Mock(side_effect=OSError(errno.ENOSPC, "full")))
    harness.publish(WEB)
    with pytest.raises(OSError, match="full"):
        await harness.proxy.sync()
    child = harness.process._child
    assert child is not None
    try:
        await until(lambda: child.poll() is not None)
    finally:
        child.terminate()


@pytest.mark.parametrize("is_stopped", [False, True])
async def test_a_process_is_found_whose_service_was_killed_before_it_noted_the_id(
    harness: ProxyHarness, is_stopped: bool
) -> None:
    """By the next service, or by `skiff down`."""
    harness.publish(WEB)
    await harness.proxy.sync()
    child, noted = harness.process._child, harness.directory / HTTP_PROXY_PID
    assert child is not None
    noted.unlink()
    following = HaproxyProcess(harness.directory)
    try:
        if is_stopped:
            await asyncio.to_thread(teardown.stop_http_proxy, Mock(http_proxy=harness.directory))
            assert child.poll() is not None
        else:
            await following.start_or_reload()
            assert following.pid == child.pid == int(noted.read_text().split()[0])
    finally:
        child.terminate()
        await following.stop()


@pytest.mark.slow
async def test_an_occupied_port_is_reported_and_bound_once_it_is_free(
    harness: ProxyHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("skiff.health.components.settle", lambda attempt, clock: attempt())

    async def problems() -> str:
        results = check_haproxy(Mock(), Mock(http_proxy=harness.directory), SystemClock())
        return "".join([result.detail async for result in results if isinstance(result, Finding) and not result.ok])

    harness.serve("web", "web")
    harness.publish(WEB)
    with socket.create_server(("127.0.0.1", harness.http)):
        await harness.proxy.sync()
        assert f"(pid {os.getpid()})' uses {harness.http}" in await problems()
    loop = asyncio.create_task(harness.proxy._sync_loop())
    try:
        assert await harness.who("a.test") == "web"
        await until(lambda: not (harness.directory / "ports-in-use").exists())
        assert not await problems()
    finally:
        loop.cancel()
