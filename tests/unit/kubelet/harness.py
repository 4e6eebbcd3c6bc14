"""A kubelet on virtual time, with a runtime of records and an apiserver in memory."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from kubelet.agent import KubeletAgent
from kubelet.containers.cgroups import CgroupManager
from kubelet.machine_info import MachineInfo
from kubelet.settings import KubeletSettings
from tests.support.manual_clock import ManualClock
from tests.unit.kubelet.event_loop import settled, without_threads
from tests.unit.kubelet.fake_api import FakeApi, RecordedEvents
from tests.unit.kubelet.fake_runtime import FakeRuntime

MACHINE = MachineInfo(4, 8 << 30, "6.1", "Debian", "id", "uuid", "boot", "amd64")


class KubeletHarness:
    def __init__(self, directory: Path) -> None:
        without_threads()
        self.clock = ManualClock(1_800_000_000.0)
        self.api = FakeApi()
        self.events = RecordedEvents()
        self.runtime = FakeRuntime(self.clock)
        settings = KubeletSettings(
            "node-1", node_ip=("192.0.2.1",), root=directory / "kubelet", pod_log_dir=directory / "logs"
        )
        self.agent = KubeletAgent(settings, self.api, self.runtime, self.events, self.clock, MACHINE)
        self.agent.cgroups = CgroupManager(directory / "cgroup")

    async def until(self, condition: Callable[[], Any], seconds: float = 60.0) -> None:
        """Advances the time until the condition is true."""
        for _ in range(int(seconds * 10)):
            await settled()
            if condition():
                return
            self.clock.advance(0.1)
            self.wake()
        raise AssertionError(f"never came true: {self.runtime.calls} {self.events.seen}")

    def wake(self) -> None:
        """Has the same effect as an event of the runtime."""
        for uid in list(self.agent.pod_workers.workers):
            self.agent.pod_workers.wake_pod(uid)

    def pod(self, *names: str, **spec: Any) -> str:
        containers = [{"name": name, "image": f"{name}:1"} for name in names]
        return self.api.pod("web", {"containers": containers, **spec})

    def phase(self, path: str) -> str:
        return str(self.api.status(path).get("phase", ""))

    async def restart(self) -> None:
        """All pods get new workers, as from a new kubelet, which knows only the API and the runtime."""
        pods = self.agent.pod_workers
        await pods.stop()
        pods.workers.clear()
        for pod in self.agent.pods.values():
            pods.on_api_change(None, pod)
