"""Graceful node shutdown (KEP-2000): terminates pods in the order given by `shutdown_order.py`.

systemd-logind signals a shutdown over D-Bus. It then waits for the kubelet to release its inhibitor lock, at most for
InhibitDelayMaxSec.
"""

import asyncio
import logging
import os
import signal
from pathlib import Path
from typing import Any

from component_base.durability import write_file
from component_base.tasks import wait_for_first
from kubelet.agent import KubeletAgent
from kubelet.events import NORMAL
from kubelet.pod import Pod
from kubelet.shutdown_order import group_by_priority
from kubelet.sync.admit import PodFailure

log = logging.getLogger(__name__)
#: A drop-in that lasts until reboot. The last file by name wins, and Debian and Ubuntu ship `unattended-upgrades-…`.
LOGIND_CONF = Path("/run/systemd/logind.conf.d/zz-kubelet.conf")
RECONNECT_INTERVAL = 60.0
TERMINATED = "Terminated", "Pod was terminated in response to imminent node shutdown."


class ShutdownManager:
    """Holds a logind inhibitor lock, and terminates pods by priority when the machine shuts down."""

    def __init__(self, agent: KubeletAgent, logind_conf: Path = LOGIND_CONF) -> None:
        self._agent = agent
        self._clock = agent.clock
        self._conf = logind_conf
        self._periods = agent.settings.shutdown_periods

    async def run(self) -> None:
        """Handles logind's shutdown signals until cancelled, reconnecting after errors."""
        from dbus_fast import BusType  # few nodes need it
        from dbus_fast.aio import MessageBus

        while True:
            bus: Any = MessageBus(bus_type=BusType.SYSTEM, negotiate_unix_fd=True)
            try:
                await bus.connect()
                await wait_for_first(bus.wait_for_disconnect(), self._handle_shutdown_signals(bus))
            except Exception as error:  # noqa: BLE001 - a machine without logind runs pods, too
                reason = str(error) or repr(error)
                log.warning("graceful node shutdown is unavailable: cannot use systemd-logind: %s", reason)
            finally:
                bus.disconnect()
            await self._clock.sleep(RECONNECT_INTERVAL)

    async def _handle_shutdown_signals(self, bus: Any) -> None:
        logind = await _manager_interface(bus, "login1")
        seconds = sum(seconds for _, seconds in self._periods)
        if await logind.get_inhibit_delay_max_u_sec() < seconds * 1_000_000:
            await self._raise_inhibit_delay(seconds, logind, await _manager_interface(bus, "systemd1"))
        self._agent.state.is_shutting_down = await logind.get_preparing_for_shutdown()  # may predate this kubelet
        signals: asyncio.Queue[bool] = asyncio.Queue()
        logind.on_prepare_for_shutdown(signals.put_nowait)
        while True:
            lock = await logind.call_inhibit(
                "shutdown", "kubelet", "Kubelet needs time to handle node shutdown", "delay"
            )
            try:
                while not await signals.get():
                    pass
                self._set_shutting_down(True, "Shutdown manager detected shutdown event")
                await self.terminate_pods()
            finally:
                os.close(lock)
            while await signals.get():
                pass
            self._set_shutting_down(False, "Shutdown manager detected shutdown cancellation")

    async def _raise_inhibit_delay(self, seconds: int, logind: Any, systemd: Any) -> None:
        """Raises logind's InhibitDelayMaxSec to `seconds`. Raises TimeoutError if logind does not apply it."""
        write_file(self._conf, f"[Login]\nInhibitDelayMaxSec={seconds}\n".encode(), 0o644)
        await systemd.call_kill_unit("systemd-logind.service", "all", signal.SIGHUP)
        await self._clock.sleep(1.0)  # logind reloads asynchronously
        if (delay := await logind.get_inhibit_delay_max_u_sec()) < seconds * 1_000_000:
            raise TimeoutError(f"limit is {delay // 1_000_000} s, not {seconds}: set InhibitDelayMaxSec in logind.conf")

    def _set_shutting_down(self, is_shutting_down: bool, message: str) -> None:
        self._agent.state.is_shutting_down = is_shutting_down
        self._agent.state.status_changed.set()
        self._agent.event(NORMAL, "NodeShutdown", message)

    async def terminate_pods(self) -> None:
        for grace_period, pods in group_by_priority(self._periods, self._agent.pod_workers.active_pods()):
            await wait_for_first(
                self._clock.sleep(grace_period),
                asyncio.gather(*(self._terminate_pod(pod, grace_period) for pod in pods)),
            )

    async def _terminate_pod(self, pod: Pod, grace_period: int) -> None:
        if (worker := self._agent.pod_workers.workers.get(pod.uid)) is None:  # deleted in the meantime
            return
        worker.kill(
            PodFailure(*TERMINATED, min(grace_period, pod.spec.terminationGracePeriodSeconds), is_disruption=True)
        )
        await worker.cleaned_up.wait()


async def _manager_interface(bus: Any, service: str) -> Any:
    """Returns the D-Bus `Manager` interface of a systemd service."""
    name = f"org.freedesktop.{service}"
    path = f"/org/freedesktop/{service}"
    return bus.get_proxy_object(name, path, await bus.introspect(name, path)).get_interface(f"{name}.Manager")
