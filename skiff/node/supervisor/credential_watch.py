"""Runs `skiff certs sync` when a key rotation needs this node, or when the revocation list changes."""

import asyncio
import logging
from contextlib import suppress

import msgspec

from component_base import subprocesses
from component_base.async_subprocesses import start_subprocess
from component_base.backoff import Backoff
from component_base.clock import Clock
from contracts import revocations
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.request_errors import failures
from kubeclient.rest import RestClient
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.pki.config_maps import COLLECTION, ROTATION

log = logging.getLogger(__name__)

MIN_RETRY_SECONDS, MAX_RETRY_SECONDS = 1.0, 15.0


async def run(settings: ClusterSettings, layout: Layout, clock: Clock) -> None:
    """Watches the key rotation and revocation ConfigMaps, and runs `skiff certs sync` when this node must act.

    Retries failures, and runs until cancelled.
    """
    due = asyncio.Event()
    async with asyncio.TaskGroup() as group:
        for name in (ROTATION,) if settings.role == "worker" else (ROTATION, revocations.NAME):
            group.create_task(_watch(name, settings, layout, clock, due))
        while True:
            await due.wait()
            due.clear()
            if not await _sync(layout):
                due.set()
                await clock.sleep(MAX_RETRY_SECONDS)


async def _sync(layout: Layout) -> bool:
    """Returns whether the command succeeded. Its output goes to the supervisor's log."""
    command = subprocesses.supervised_python_command("skiff", "certs", "sync", f"--state-dir={layout.state}")
    try:
        child = await start_subprocess(command, stdin=asyncio.subprocess.DEVNULL)
    except OSError as error:  # too little memory or too many processes
        log.warning("`skiff certs sync` could not run: %s", error)
        return False
    try:
        return await child.wait() == 0
    finally:
        with suppress(ProcessLookupError):
            child.kill()  # it must not write to a node that is being deleted or restored


async def _watch(name: str, settings: ClusterSettings, layout: Layout, clock: Clock, due: asyncio.Event) -> None:
    """Sets `due` for each new version of a ConfigMap that concerns this node."""
    seen = ""
    backoff = Backoff(MIN_RETRY_SECONDS, MAX_RETRY_SECONDS, factor=1.3)
    while True:
        await clock.sleep(backoff.delay)
        started = clock.monotonic()
        # Components report an unreachable apiserver already.
        with suppress(KubeConfigError, msgspec.MsgspecError):
            # Read for each connection, since a rotation replaces it.
            config = KubeConfig.load(layout.own_kubeconfig(settings.role))
            try:
                async with RestClient(config, "skiff-supervisor", clock) as client:
                    async for event in client.watch(COLLECTION, {"fieldSelector": f"metadata.name={name}"}):
                        if event.type in ("ERROR", "BOOKMARK"):
                            continue
                        config_map = msgspec.json.decode(event.object)
                        version = config_map["metadata"]["resourceVersion"]
                        active = (config_map.get("data") or {}).get("active", "").split()
                        if version != seen and (name != ROTATION or settings.node_name in active):
                            due.set()
                        seen = version
                        backoff.reset()
            except failures() as error:
                log.debug("watching ConfigMap %s: %s", name, error)
        was_connected = clock.monotonic() - started > MAX_RETRY_SECONDS
        if was_connected:
            backoff.reset()
        else:
            backoff.step()
