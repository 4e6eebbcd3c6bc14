"""Probes on virtual time: thresholds, the order of the kinds, and the state that a restarted kubelet takes over."""

import asyncio
from typing import Any

import pytest

from component_base.rpc import Code
from kubelet.cri.client import CriError
from kubelet.pod import ExecAction, Probe
from kubelet.prober.probes import ProbeOutcome, ProbeTarget, check_exec, run_probe
from kubelet.prober.workers import ProbeKind, ProbeManager, ProbeState
from skiff_pb.cri import runtime_pb2 as cri
from tests.support.manual_clock import ManualClock
from tests.unit.kubelet.fake_api import RecordedEvents
from tests.unit.kubelet.fake_runtime import FakeRuntime
from tests.unit.kubelet.pods import make_pod, running, seen

TCP: dict[str, Any] = {"tcpSocket": {"port": 80}, "periodSeconds": 1, "failureThreshold": 2, "successThreshold": 1}


def test_verdicts_turn_at_their_thresholds() -> None:
    state = ProbeState(ProbeKind.READINESS, Probe(successThreshold=2, failureThreshold=3))
    assert [state.observe(ok) for ok in (True, True, False, False, False)] == [False, True, False, False, True]
    assert state.result is False


class ProberHarness:
    def __init__(self) -> None:
        self.clock = ManualClock(100.0)
        self.answers: dict[str, bool | None] = {}
        self.asked: list[str] = []
        #: How many seconds a probe takes.
        self.lasts = 0.0
        self.events = RecordedEvents()
        self.changed: list[str] = []
        self.prober = ProbeManager(self._check, self.events, self.clock, self.changed.append)

    async def _check(self, probe: Probe, target: ProbeTarget) -> ProbeOutcome:
        self.asked.append(target.pod_ip)
        await self.clock.sleep(self.lasts)
        return ProbeOutcome(self.answers.get(target.container.name, True), "told")

    async def pass_seconds(self, seconds: int) -> None:
        for _ in range(seconds):
            for _ in range(5):
                await asyncio.sleep(0)
            self.clock.advance(1)
        for _ in range(5):
            await asyncio.sleep(0)


async def test_liveness_waits_for_startup_and_then_fails() -> None:
    bench = ProberHarness()
    pod = make_pod(
        "a", extra={"a": {"startupProbe": TCP | {"failureThreshold": 9}, "livenessProbe": TCP, "readinessProbe": TCP}}
    )
    bench.answers["a"] = False
    bench.prober.sync(pod, seen(pod, running(pod, "a")))
    await bench.pass_seconds(1)
    assert not bench.prober.results(pod.uid).started
    bench.answers["a"] = True
    await bench.pass_seconds(2)
    probed = bench.prober.results(pod.uid)
    assert "a-0" in probed.started
    assert "a-0" in probed.ready
    bench.answers["a"] = False
    await bench.pass_seconds(3)
    probed = bench.prober.results(pod.uid)
    assert "a-0" in probed.liveness_failed
    assert "a-0" not in probed.ready
    assert ("Warning", "Unhealthy", "Liveness probe failed: told") in bench.events.seen
    bench.prober.stop_pod(pod.uid)


@pytest.mark.parametrize(("on_host", "address"), [(False, "10.0.0.5"), (True, "192.0.2.1")])
async def test_pods_in_the_hosts_network_are_probed_at_the_nodes_address(on_host: bool, address: str) -> None:
    """From the first time on, when no status tells it yet, and static ones, whose status is their mirror's."""
    bench, pod = ProberHarness(), make_pod("a", extra={"a": {"readinessProbe": TCP}}, hostNetwork=on_host)
    bench.prober.sync(pod, seen(pod, running(pod, "a")), ("192.0.2.1",))
    await bench.pass_seconds(1)
    assert set(bench.asked) == {address}
    bench.prober.stop_pod(pod.uid)


async def test_probe_execution_error_is_ignored() -> None:
    """As in a container that is just ending: its exit code decides whether it starts again, not the probe."""
    bench = ProberHarness()
    pod = make_pod("a", extra={"a": {"livenessProbe": TCP | {"failureThreshold": 1}, "readinessProbe": TCP}})
    bench.prober.sync(pod, seen(pod, running(pod, "a")))
    await bench.pass_seconds(2)
    bench.answers["a"] = None
    await bench.pass_seconds(5)
    probed = bench.prober.results(pod.uid)
    assert not probed.liveness_failed
    assert "a-0" in probed.ready
    text = "Liveness probe errored and resulted in unknown state: told"
    assert ("Warning", "Unhealthy", text) in bench.events.seen
    bench.prober.stop_pod(pod.uid)


async def test_restart_restores_probe_results_from_status() -> None:
    bench = ProberHarness()
    bench.answers["a"] = False
    status = {"name": "a", "containerID": "containerd://a-0", "ready": True, "started": True}
    pod = make_pod(
        "a", extra={"a": {"startupProbe": TCP, "readinessProbe": TCP}}, status={"containerStatuses": [status]}
    )
    bench.prober.sync(pod, seen(pod, running(pod, "a")))
    probed = bench.prober.results(pod.uid)
    assert "a-0" in probed.started
    assert "a-0" in probed.ready
    await bench.pass_seconds(3)
    assert "a-0" not in bench.prober.results(pod.uid).ready
    bench.prober.stop_pod(pod.uid)


async def test_probes_that_run_into_their_timeout_come_as_often_as_others() -> None:
    """Otherwise a server that hangs would be restarted after twice the time."""
    bench, pod = ProberHarness(), make_pod("a", extra={"a": {"livenessProbe": TCP | {"periodSeconds": 5}}})
    bench.lasts = 5.0
    bench.prober.sync(pod, seen(pod, running(pod, "a")))
    await bench.pass_seconds(21)
    assert len(bench.asked) == 5
    bench.prober.stop_pod(pod.uid)


async def test_probes_stop_with_container() -> None:
    bench = ProberHarness()
    pod = make_pod("a", extra={"a": {"readinessProbe": TCP}})
    bench.prober.sync(pod, seen(pod, running(pod, "a")))
    await bench.pass_seconds(1)
    bench.prober.sync(pod, seen(pod, running(pod, "a", attempt=1)))
    await bench.pass_seconds(1)
    assert bench.prober.results(pod.uid).ready == {"a-1"}
    bench.prober.stop_pod(pod.uid)


async def test_a_probes_command_has_the_containers_variables() -> None:
    env = [{"name": "PORT", "value": "80"}]
    pod, runtime = make_pod("a", extra={"a": {"env": env}}), FakeRuntime(ManualClock())
    probe = Probe(exec=ExecAction(["nc", "$(PORT)", "$$(PORT)", "$(OTHER)"]))
    await run_probe(probe, ProbeTarget("a", pod.spec.containers[0], ""), runtime)
    assert runtime.calls == ["exec nc 80 $(PORT) $(OTHER)"]


class Slow:
    """A runtime whose command ends when the test says so."""

    def __init__(self) -> None:
        self.end: asyncio.Future[cri.ExecSyncResponse] = asyncio.get_running_loop().create_future()

    async def exec_sync(self, container_id: str, command: list[str], timeout: float) -> cri.ExecSyncResponse:
        return await self.end


async def test_probe_stop_racing_command_exit() -> None:
    """Otherwise it would go on, and the kubelet could not end."""
    runtime = Slow()
    probe = asyncio.create_task(check_exec(runtime, "a", ["true"], 1.0))  # type: ignore[arg-type]
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    runtime.end.set_result(cri.ExecSyncResponse())
    probe.cancel()
    await asyncio.wait([probe])
    assert probe.cancelled()


async def test_exec_timeout_message_matches_upstream() -> None:
    runtime = Slow()
    runtime.end.set_exception(CriError(Code.DEADLINE_EXCEEDED, "too late"))
    outcome = await check_exec(runtime, "a", ["sh", "-c", 'echo "a"'], 1.0)  # type: ignore[arg-type]
    assert outcome == ProbeOutcome(False, r'command timed out: "sh -c echo \"a\"" timed out after 1s')


async def test_after_the_clock_was_set_back_the_first_probe_comes_no_later() -> None:
    bench = ProberHarness()
    pod = make_pod("a", extra={"a": {"readinessProbe": TCP | {"initialDelaySeconds": 3}}})
    bench.clock.set(-3600.0)
    bench.prober.sync(pod, seen(pod, running(pod, "a")))
    await bench.pass_seconds(2)
    assert not bench.prober.results(pod.uid).ready
    await bench.pass_seconds(2)
    assert "a-0" in bench.prober.results(pod.uid).ready
    bench.prober.stop_pod(pod.uid)


async def test_a_paused_pod_fails_no_probe() -> None:
    bench = ProberHarness()
    pod = make_pod("a", extra={"a": {"livenessProbe": TCP | {"failureThreshold": 1}}})
    bench.answers["a"], bench.lasts = False, 2.0
    bench.prober.sync(pod, seen(pod, running(pod, "a")))
    await bench.pass_seconds(1)
    with bench.prober.suspended([pod.uid]):
        await bench.pass_seconds(9)
    assert not bench.prober.results(pod.uid).liveness_failed
    await bench.pass_seconds(5)
    assert bench.prober.results(pod.uid).liveness_failed
