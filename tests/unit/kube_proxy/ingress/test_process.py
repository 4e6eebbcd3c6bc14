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
from kube_proxy.ingress.process import HaproxyProcess
from skiff.node.health.components import check_haproxy
from skiff.node.host.preflight import Finding
from skiff.node.phases import teardown
from tests.support.waiting import until
from tests.unit.kube_proxy.ingress_harness import WEB, Outside

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")


async def test_worker_exits_when_haproxy_master_is_killed(outside: Outside) -> None:
    outside.publish(WEB)
    await outside.proxy.sync()
    worker = int(await outside.process.worker_pid())
    os.kill(outside.runs(), signal.SIGKILL)
    await outside.process.wait_for_exit()
    await until(lambda: not start_ticks(worker))


async def test_process_is_killed_if_pid_cannot_be_saved(outside: Outside, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kube_proxy.ingress.process.write_file", Mock(side_effect=OSError(errno.ENOSPC, "full")))
    outside.publish(WEB)
    with pytest.raises(OSError, match="full"):
        await outside.proxy.sync()
    child = outside.process._child
    assert child is not None
    try:
        await until(lambda: child.poll() is not None)
    finally:
        child.terminate()


@pytest.mark.parametrize("is_stopped", [False, True])
async def test_a_process_is_found_whose_service_was_killed_before_it_noted_the_id(
    outside: Outside, is_stopped: bool
) -> None:
    """By the next service, or by `skiff down`."""
    outside.publish(WEB)
    await outside.proxy.sync()
    child, noted = outside.process._child, outside.directory / HTTP_PROXY_PID
    assert child is not None
    noted.unlink()
    following = HaproxyProcess(outside.directory)
    try:
        if is_stopped:
            await asyncio.to_thread(teardown.stop_http_proxy, Mock(http_proxy=outside.directory))
            assert child.poll() is not None
        else:
            await following.start_or_reload()
            assert following.pid == child.pid == int(noted.read_text().split()[0])
    finally:
        child.terminate()
        await following.stop()


async def test_an_occupied_port_is_reported_and_bound_once_it_is_free(
    outside: Outside, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("skiff.node.health.components.settle", lambda attempt, clock: attempt())

    async def problems() -> str:
        results = check_haproxy(Mock(), Mock(http_proxy=outside.directory), SystemClock())
        return "".join([result.detail async for result in results if isinstance(result, Finding) and not result.ok])

    outside.serve("web", "web")
    outside.publish(WEB)
    with socket.create_server(("127.0.0.1", outside.http)):
        await outside.proxy.sync()
        assert f"(pid {os.getpid()})' uses {outside.http}" in await problems()
    loop = asyncio.create_task(outside.proxy._sync_loop())
    try:
        assert await outside.who("a.test") == "web"
        await until(lambda: not (outside.directory / "ports-in-use").exists())
        assert not await problems()
    finally:
        loop.cancel()
