"""Each check with one of upstream's names reports something that can really fail here."""

from __future__ import annotations

import asyncio
import errno
import io
import logging
import os
from pathlib import Path
from typing import Any

import pytest

from apiserver import bootstrap
from apiserver.health import OBJECTS, STEPS, ApiserverHealth, PostStartHooks, check_log, ping
from component_base.flags import FlagValues
from component_base.tasks import spawn
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import MemoryObjects, info

ROLES = "poststarthook/rbac/bootstrap-roles"
KINDS = "poststarthook/start-apiextensions-controllers"


class FullDisk(io.RawIOBase):
    is_full = True

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        if self.is_full:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return len(data)


async def test_unfinished_hook_is_unhealthy() -> None:
    hooks = PostStartHooks(asyncio.Event(), ping)
    health = ApiserverHealth(hooks.checks([], is_first=True))
    well, text = await health.report("readyz", set())
    assert not well
    assert f"[-]{ROLES} failed" in text
    for step in hooks.steps.values():
        step.set()
    well, text = await health.report("readyz", set())
    assert well
    assert f"[+]{ROLES} ok" in text


async def test_exited_background_task_is_unhealthy(caplog: pytest.LogCaptureFixture) -> None:
    async def fail() -> None:
        raise RuntimeError("a mistake of ours")

    running = spawn(asyncio.Event().wait(), "reconcile CRDs")
    checks = PostStartHooks(asyncio.Event(), ping).checks([running], is_first=True)
    assert await checks[KINDS]() == ""
    running.cancel()
    broken = spawn(fail(), "reconcile CRDs")
    await asyncio.wait([running, broken])
    checks = PostStartHooks(asyncio.Event(), ping).checks([broken], is_first=True)
    assert "has ended" in await checks[KINDS]()
    assert "a mistake of ours" in caplog.text


def test_secondary_workers_omit_hooks_of_first_worker() -> None:
    checks = PostStartHooks(asyncio.Event(), ping).checks([], is_first=False)
    assert ROLES in checks
    assert not {KINDS, "autoregister-completion", "poststarthook/bootstrap-controller"} & set(checks)
    assert STEPS[ROLES] == OBJECTS


async def test_a_log_that_cannot_be_written_is_not_well() -> None:
    assert await check_log() == ""
    handler = logging.StreamHandler(io.TextIOWrapper(io.BufferedWriter(FullDisk())))
    handler.stream.write("something to say")
    logging.getLogger().addHandler(handler)
    try:
        assert "No space left on device" in await check_log()
    finally:
        logging.getLogger().removeHandler(handler)
        FullDisk.is_full = False


async def test_bootstrap_objects_are_restored(tmp_path: Path) -> None:
    clock, ca = ManualClock(), tmp_path / "ca.crt"
    objects = MemoryObjects(clock)
    lists = dict.fromkeys(map("requestheader-{}".format, ("username-headers", "uid-headers", "group-headers")), ())
    more = {"requestheader-extra-headers-prefix": (), "requestheader-allowed-names": ("ours",)}
    files = dict.fromkeys(("client-ca-file", "requestheader-client-ca-file"), str(ca))
    keeping = asyncio.ensure_future(
        bootstrap.resync_forever(FlagValues({**files, **lists, **more}, frozenset()), objects, clock)
    )

    async def published() -> Any:
        clock.advance(21.0)
        for _ in range(10):
            await asyncio.sleep(0.01)
        config_map = objects.get(info("configmaps"), *bootstrap.AUTHENTICATION_CONFIG_MAP)
        assert config_map is not None
        return config_map["data"]

    await asyncio.sleep(0)
    ca.write_text("first\n")
    assert (await published())["client-ca-file"] == "first\n"
    assert objects.get(info("namespaces"), "", "kube-node-lease") is not None
    ca.write_text("second\n")
    assert (await published())["client-ca-file"] == "first\nsecond\n"
    other = {"requestheader-allowed-names": '["theirs"]', "requestheader-group-headers": "nonsense"}
    await objects.update(
        info("configmaps"), *bootstrap.AUTHENTICATION_CONFIG_MAP, lambda old: {**old, "data": {**old["data"], **other}}
    )
    data = await published()
    assert (data["requestheader-allowed-names"], data["requestheader-group-headers"]) == ('["theirs","ours"]', "[]")
    assert "requestheader-uid-headers" not in data
    await objects.delete(info("configmaps"), *bootstrap.AUTHENTICATION_CONFIG_MAP)
    assert (await published())["client-ca-file"] == "second\n"
    keeping.cancel()
