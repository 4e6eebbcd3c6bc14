"""No HAProxy runs that the next service would not find: it would share the ports, and lead by old routes for ever."""

from __future__ import annotations

import asyncio
import errno
import os
import shutil
import signal
from unittest.mock import Mock

import pytest

from component_base.processes import start_ticks
from kube_proxy.entry import HTTP_PROXY_PID
from kube_proxy.http.process import HaproxyProcess
from skiff.cluster.phases import teardown
from tests.unit.kube_proxy.outside import WEB, Outside
from tests.waiting import until

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")


async def test_worker_exits_when_haproxy_master_is_killed(outside: Outside) -> None:
    outside.publish(WEB)
    await outside.proxy.sync()
    worker = int(await outside.process.worker_pid())
    os.kill(outside.runs(), signal.SIGKILL)
    await outside.process.wait_for_exit()
    await until(lambda: not start_ticks(worker))


async def test_process_is_killed_if_pid_cannot_be_saved(outside: Outside, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kube_proxy.http.process.write_file", Mock(side_effect=OSError(errno.ENOSPC, "full")))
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
