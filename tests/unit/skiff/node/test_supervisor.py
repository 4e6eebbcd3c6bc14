"""The supervisor with real small processes: start order, restarts, adoption, stop."""

import asyncio
import os
import resource
import signal
import subprocess
import sys
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from component_base import privileges
from component_base.clock import SystemClock
from component_base.processes import describe_exit
from component_base.tasks import spawn
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.errors import CommandError
from skiff.lifecycle import startup
from skiff.node.config import component_processes
from skiff.node.config.component_processes import ComponentProcess, Probe
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.supervisor import launch, log_rotation, status
from skiff.node.supervisor.daemon import Supervisor, backoff_seconds, exec_next_supervisor
from tests.support.full_disk import no_space_for
from tests.support.quick_clock import QuickClock
from tests.support.waiting import until

SLEEP = (sys.executable, "-c", "import time; time.sleep(300)")
#: Above the kernel's limit, so that a signal to it reaches no process.
NO_SUCH_PID = 2**22 + 1


class AlwaysReady:
    """A readiness check for processes without ports."""

    async def is_ready(self, probe: Probe) -> bool:
        return True


@pytest.fixture
def layout(tmp_path: Path) -> Layout:
    state_layout = Layout.of(tmp_path)
    state_layout.run.mkdir()
    state_layout.logs.mkdir()
    return state_layout


def supervisor(layout: Layout, *processes: ComponentProcess) -> Supervisor:
    return Supervisor(processes, layout, SystemClock(), AlwaysReady())  # type: ignore[arg-type]


def state(layout: Layout, name: str) -> status.ProcessStatus:
    current = status.read(layout.status)
    assert current is not None
    return next(p for p in current.processes if p.name == name)


async def test_dependencies_start_first_and_crashes_restart(layout: Layout) -> None:
    running = supervisor(
        layout, ComponentProcess("store", SLEEP, Probe()), ComponentProcess("server", SLEEP, Probe(), needs=("store",))
    )
    task = asyncio.ensure_future(running.run())
    await until(lambda: layout.status.exists() and state(layout, "server").state == "ready")
    assert state(layout, "store").since <= state(layout, "server").since
    old = state(layout, "server").pid
    os.kill(old, signal.SIGKILL)
    await until(lambda: state(layout, "server").pid not in (0, old) and state(layout, "server").state == "ready")
    assert state(layout, "server").restarts == 1
    assert state(layout, "server").last_exit == "was killed by SIGKILL"
    running.stop()
    await task
    assert state(layout, "server").state == "stopped"
    assert not status.is_running(state(layout, "store").pid, list(SLEEP))


async def test_components_start_without_log_directory(layout: Layout) -> None:
    layout.logs.rmdir()
    running = supervisor(layout, ComponentProcess("server", SLEEP, Probe()))
    task = asyncio.ensure_future(running.run())
    await until(lambda: layout.status.exists() and state(layout, "server").state in ("ready", "backoff"))
    assert state(layout, "server").state == "ready"
    running.stop()
    await task


async def test_independent_components_stop_together(layout: Layout, tmp_path: Path) -> None:
    """Each of the two ends only after both were signalled."""
    program = f"""
trap 'touch {tmp_path}/$0; until [ -e {tmp_path}/one -a -e {tmp_path}/two ]; do sleep 0.05; done; exit' TERM
touch {tmp_path}/$0-runs; while true; do sleep 0.05; done"""
    pair = [ComponentProcess(name, ("sh", "-c", program, name), Probe(), stop_seconds=600) for name in ("one", "two")]
    running = supervisor(layout, *pair)
    task = asyncio.ensure_future(running.run())
    await until(lambda: all((tmp_path / f"{process.name}-runs").exists() for process in pair))
    running.stop()
    await asyncio.wait_for(task, 60)


async def test_new_supervisor_adopts_components(layout: Layout) -> None:
    process = ComponentProcess("server", SLEEP, Probe())
    first = supervisor(layout, process)
    task = asyncio.ensure_future(first.run())
    await until(lambda: layout.status.exists() and state(layout, "server").state == "ready")
    os.kill(state(layout, "server").pid, signal.SIGKILL)
    await until(lambda: state(layout, "server").restarts == 1 and state(layout, "server").state == "ready")
    known = state(layout, "server")
    pid = known.pid
    await until(lambda: status.is_running(pid, list(SLEEP)))  # its command line is briefly empty during exec
    second = supervisor(layout, process)
    assert second.status.processes[0].restarts == 1, "an upgrade would take a later rise for new crashes"
    other = asyncio.ensure_future(second.run())
    await until(lambda: second._by_name["server"].state == "ready")
    server_process = second._by_name["server"]
    assert (server_process.pid, server_process.since, server_process.restarts, server_process.last_exit) == (
        pid,
        known.since,
        1,
        "was killed by SIGKILL",
    )
    second.stop()
    await other
    assert not status.is_running(pid, list(SLEEP))
    first.stop()
    await task


async def test_changed_flags_restart_component(layout: Layout) -> None:
    same, before, after = (ComponentProcess(name, (*SLEEP, name, flag), Probe()) for name, flag in ("a1", "b1", "b2"))
    first = supervisor(layout, same, before)
    task = asyncio.ensure_future(first.run())
    await until(lambda: layout.status.exists() and all(state(layout, name).state == "ready" for name in "ab"))
    assert launch.changed_components(layout, [same, before]) == []
    assert launch.changed_components(layout, [same, after]) == ["b"]
    pids = {name: state(layout, name).pid for name in "ab"}
    second = supervisor(layout, same, after)
    other = asyncio.ensure_future(second.run())
    await until(lambda: all(second._by_name[name].state == "ready" for name in "ab"))
    assert second._by_name["a"].pid == pids["a"]
    assert not status.is_running(pids["b"], list(before.argv))
    assert status.is_running(second._by_name["b"].pid, list(after.argv))
    second.stop()
    await other
    first.stop()
    await task


def test_failed_or_outdated_components_restart(layout: Layout, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(launch, "supervisor_pid", lambda layout: NO_SUCH_PID)
    (file := layout.state / "scheduler.yaml").write_text("kind: KubeSchedulerConfiguration")
    expected: list[tuple[str, str, status.State, float]] = [
        ("old", "config", "ready", -9),
        ("audited", "audit-policy-file", "ready", -9),
        ("new", "config", "ready", 9),
        ("failed", "config", "backoff", 9),
    ]
    read = file.stat().st_mtime
    collected = [
        status.ProcessStatus(name=name, state=state, since=read + later, argv=["it", f"--{flag}={file}"])
        for name, flag, state, later in expected
    ]
    status.write_json(layout.status, status.ClusterStatus(supervisor_pid=1, started=0.0, processes=collected))
    assert [process.name for process in launch.stale_components(layout)] == ["old", "audited", "failed"]


@pytest.mark.parametrize("wait", [True, False])
async def test_a_supervisor_that_completes_the_start_stays(
    layout: Layout, monkeypatch: pytest.MonkeyPatch, wait: bool
) -> None:
    """It repeats `skiff up --no-wait` until that succeeds; the next one would not."""
    failed = status.ProcessStatus(name="kubelet", state="backoff")
    replace, nothing = AsyncMock(), AsyncMock(return_value=[])
    for module, name, value in (
        (launch, "supervisor_pid", lambda _: NO_SUCH_PID),
        (launch, "changed_components", lambda *_: []),
        (launch, "stale_components", lambda _: [failed]),
        (launch, "replace_supervisor", replace),
        (startup, "prepare", nothing),
    ):
        monkeypatch.setattr(module, name, value)
    await start(ClusterSettings(node_name="a", node_ip="192.0.2.1"), layout, wait)
    assert replace.await_count == wait


async def test_the_kubelet_of_a_node_that_was_deleted_starts_again(
    layout: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only then does it register the Node."""
    there, nothing, restart = AsyncMock(), AsyncMock(return_value=[]), Mock()
    for module, name, value in (
        (launch, "supervisor_pid", lambda _: NO_SUCH_PID),
        (launch, "changed_components", lambda *_: []),
        (launch, "restart_kubeconfig_users", restart),
        (KubeConfig, "load", lambda _: KubeConfig("https://192.0.2.1")),
        (RestClient, "find", there),
        (startup, "prepare", nothing),
    ):
        monkeypatch.setattr(module, name, value)
    expected = ClusterSettings(node_name="a", node_ip="192.0.2.1", role="worker")
    for there.return_value, read in (({}, []), (None, ["kubelet.conf"])):
        nothing.return_value = []
        await start(expected, layout, wait=True)
        restart.assert_called_with(layout, read)


async def test_exited_component_records_last_error(layout: Layout) -> None:
    """Also if a program that it has started writes on."""
    source = """
import logging, subprocess, sys
from component_base import logs
from component_base.tasks import run_service
logs.setup("server")
print("server: ready on :80", file=sys.stderr)
async def main(stop):
    raise KeyError("spec")
code = run_service(main)
subprocess.run(["echo", "[NOTICE] (7) : haproxy goes on"])
sys.exit(code)
"""
    layout.log_path("server").write_text("server: an older story\n")
    running = supervisor(layout, ComponentProcess("server", (sys.executable, "-c", source), Probe()))
    task = asyncio.ensure_future(running.run())
    await until(lambda: layout.status.exists() and state(layout, "server").restarts > 0)
    unexpected = "exited with code 1: exiting after an unhandled exception: KeyError: 'spec'"
    assert state(layout, "server").last_exit == unexpected
    running.stop()
    await task


@pytest.mark.parametrize(
    ("log", "said"),
    [
        ("server: ready on :80\nserver: --port: in use\n[NOTICE] (7) : x\n", "--port: in use"),
        ("2026-01-02T03:04:05.678Z ERROR   a.b c\n    + Group\n    | OSError: d\n    +-----\n", "c: OSError: d"),
        ("2026-01-02T03:04:05.678Z INFO    a.b c\n", ""),
    ],
)
def test_last_error_extraction(tmp_path: Path, log: str, said: str) -> None:
    (tmp_path / "log").write_text(f"server: before\n{log}")
    assert launch.last_logged_error(tmp_path / "log", since=len("server: before\n")) == said


async def test_missing_executable_is_reported_and_retried(layout: Layout) -> None:
    running = supervisor(layout, ComponentProcess("broken", ("/no/such/program",), Probe()))
    task = asyncio.ensure_future(running.run())
    await until(lambda: layout.status.exists() and "could not start" in state(layout, "broken").last_exit)
    running.stop()
    await task


async def test_the_status_appears_when_the_disk_takes_files_again(
    layout: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("skiff.node.supervisor.daemon.PUBLISH_RETRY_SECONDS", 0.05)
    with no_space_for(layout.status):
        running = supervisor(layout, ComponentProcess("server", SLEEP, Probe()))
        task = asyncio.ensure_future(running.run())
        await until(lambda: running._by_name["server"].state == "ready")
        assert not layout.status.exists()
    await until(lambda: layout.status.exists() and state(layout, "server").state == "ready")
    running.stop()
    await task


def test_supervisor_continues_if_successor_fails(
    layout: Layout, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir("/")
    status.write_json(layout.next_supervisor, ["/removed/bin/python", "-m", "skiff.cluster.supervisor"])
    handler = signal.getsignal(signal.SIGHUP)
    exec_next_supervisor(layout)
    assert signal.getsignal(signal.SIGHUP) == handler
    assert "cannot exec the new supervisor /removed/bin/python (No such file or directory)" in caplog.text


async def test_a_supervisor_whose_python_is_gone_is_not_waited_for(layout: Layout) -> None:
    with pytest.raises(CommandError, match="/removed/bin/python no longer exists"):
        await launch.replace_supervisor(layout, QuickClock(), ["/removed/bin/python"])


async def test_a_slow_start_is_followed_as_long_as_services_become_ready(
    layout: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(launch, "supervisor_pid", lambda _: NO_SUCH_PID)
    names, clock = "abcde", QuickClock()
    seen = []

    def ready(count: int) -> None:
        processes = [status.ProcessStatus(name=n, state="ready" if n in names[:count] else "starting") for n in names]
        status.write_json(
            layout.status, status.ClusterStatus(supervisor_pid=NO_SUCH_PID, started=0, processes=processes)
        )

    ready(0)
    async for process in launch.watch_startup(layout, clock, 100):
        seen.append(process)
        if len(seen) >= len(names):  # all were shown as starting; each takes 90 s
            clock.advance(90)
            ready(len(seen) - len(names) + 1)
    assert [process.name for process in seen[len(names) :]] == list(names)
    ready(4)
    with pytest.raises(TimeoutError):
        [_ async for _ in launch.watch_startup(layout, clock, 100)]


async def test_failed_handover_aborts_command(layout: Layout, monkeypatch: pytest.MonkeyPatch) -> None:
    code = (
        "import signal, time; signal.signal(signal.SIGHUP, signal.SIG_IGN); print('ready', flush=True); time.sleep(300)"
    )
    stubborn = await asyncio.create_subprocess_exec(sys.executable, "-c", code, stdout=asyncio.subprocess.PIPE)
    assert stubborn.stdout is not None
    await stubborn.stdout.readline()
    monkeypatch.setattr(launch, "supervisor_pid", lambda _: stubborn.pid)
    try:
        with pytest.raises(CommandError, match="timed out waiting for the new supervisor"):
            await launch.replace_supervisor(layout, QuickClock())
    finally:
        stubborn.kill()
        await stubborn.wait()


async def test_failed_periodic_task_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    async def chore() -> None:
        raise OSError("no space left")

    await asyncio.wait([spawn(chore(), "chore of the supervisor")])
    await asyncio.sleep(0)
    assert "chore of the supervisor failed" in caplog.text
    assert "no space left" in caplog.text


def test_delays_grow_to_half_a_minute() -> None:
    assert [backoff_seconds(n) for n in (0, 1, 2, 50)] == [0.25, 0.5, 1.0, 30.0]


def test_exit_statuses_are_described() -> None:
    assert describe_exit(3) == "exited with code 3"
    assert describe_exit(-15) == "was killed by SIGTERM"


def test_a_reused_pid_is_not_ours() -> None:
    assert not status.is_running(os.getpid(), ["something", "else"])


async def test_a_start_does_not_keep_the_command_lines_of_an_interrupted_command(
    layout: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`skiff upgrade` notes those of the earlier version, and `skiff down` leaves the directory."""
    status.write_json(layout.held_back, {"etcd": ["/earlier/bin/python"]})
    found, nothing = list[str](), AsyncMock(return_value=[])
    monkeypatch.setattr(launch, "start_supervisor", lambda *_: found.append(layout.held_back.read_text()))
    monkeypatch.setattr(launch, "find_port_conflict", lambda _: None)
    monkeypatch.setattr(startup, "prepare", nothing)
    await start(ClusterSettings(node_name="a", node_ip="192.0.2.1"), layout, True)
    assert found == ["{}"]


async def test_stop_survives_exit_of_unready_component(layout: Layout) -> None:
    class SlowToGiveUp:
        async def is_ready(self, probe: Probe) -> bool:
            try:
                os.kill(state(layout, "server").pid, signal.SIGKILL)
                return await asyncio.Event().wait()
            finally:
                running.stop()
                for _ in range(10):  # its connection is closed
                    await asyncio.sleep(0)

    running = Supervisor([ComponentProcess("server", SLEEP, Probe())], layout, SystemClock(), SlowToGiveUp())  # type: ignore[arg-type]
    task = asyncio.ensure_future(running.run())
    await until(lambda: task.done() or running.status.processes[0].restarts > 0)
    assert task.done(), "the service is started again"


async def test_stopping_supervisor_does_not_hand_over(layout: Layout) -> None:
    """The next one would start all services again, and `skiff down` would wait in vain."""
    running, become_next = supervisor(layout), Mock()
    running.stop()
    await running.hand_over(become_next)
    become_next.assert_not_called()


def test_second_handover_does_not_kill_starting_successor(layout: Layout) -> None:
    status.write_json(
        layout.next_supervisor, [sys.executable, "-c", "import signal; signal.raise_signal(signal.SIGHUP)"]
    )
    source = """
import pathlib, signal, sys
from skiff.node.config import settings
from skiff.node.supervisor import daemon
signal.signal(signal.SIGHUP, print)
daemon.exec_next_supervisor(settings.Layout.of(pathlib.Path(sys.argv[1])))
sys.exit("it has not begun")
"""
    assert subprocess.run([sys.executable, "-c", source, layout.state], check=False).returncode == 0


async def test_services_get_their_new_certificates_also_after_an_interrupted_start(
    layout: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No file is due any more, but the services go on with what they have read, until that ends."""
    layout.kubeconfigs.mkdir(parents=True, exist_ok=True)
    (layout.kubeconfigs / "scheduler.conf").touch()
    restart = Mock(side_effect=[InterruptedError, [], []])
    for module, name, value in (
        (launch, "supervisor_pid", lambda _: NO_SUCH_PID),
        (launch, "changed_components", lambda *_: []),
        (launch, "restart_kubeconfig_users", restart),
        (startup, "prepare", AsyncMock(side_effect=[["scheduler.conf"], [], []])),
    ):
        monkeypatch.setattr(module, name, value)
    for _ in range(3):
        with suppress(InterruptedError):
            expected = ClusterSettings(node_name="a", node_ip="192.0.2.1")
            await start(expected, layout, wait=False)
    assert ["scheduler.conf" in call.args[1] for call in restart.call_args_list] == [True, True, False]


async def test_components_request_their_oom_scores_and_start_where_that_is_denied(
    layout: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    denied = Mock(return_value=False)
    monkeypatch.setattr(privileges, "set_oom_score_adj", denied)
    planned = component_processes.processes(ClusterSettings(node_name="a", node_ip="10.0.0.1"), layout)
    running = supervisor(layout, *(replace(process, argv=("sleep", "300")) for process in planned))
    task = asyncio.ensure_future(running.run())
    await until(lambda: running.status.all_ready)
    names = {process.pid: process.name for process in running.status.processes}
    core_limit = resource.prlimit(state(layout, "kubelet").pid, resource.RLIMIT_CORE)
    running.stop()
    await task
    assert core_limit == (0, 0)
    assert {names[call.args[0]]: call.args[1] for call in denied.call_args_list} == {
        **dict.fromkeys(("containerd", "cri_shim", "kubelet", "kube_proxy"), -999),
        **dict.fromkeys(("etcd", "apiserver", "controller_manager", "scheduler", "cluster_dns"), -997),
    }


async def test_the_log_of_a_running_component_is_rotated(layout: Layout, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_rotation, "MAX_BYTES", 1000)
    monkeypatch.setattr(log_rotation, "CHECK_SECONDS", 0.02)
    log = layout.log_path("noisy")
    script = f"seq 1000; while [ -s {log} ]; do sleep 0.02; done; echo later; exec sleep 300"
    running = supervisor(layout, ComponentProcess("noisy", ("sh", "-c", script), Probe()))
    task = asyncio.ensure_future(running.run())
    await until(lambda: log.exists() and log.read_text() == "later\n")
    running.stop()
    await task
    backup = log.with_suffix(".log.1").read_text()
    assert (len(backup), backup[-9:], state(layout, "noisy").restarts) == (1000, "999\n1000\n", 0)


async def start(node: ClusterSettings, layout: Layout, wait: bool) -> None:
    run = startup.StartContext(node, layout, print, wait, QuickClock())
    await startup.write_files(run)
    await startup.ensure_supervisor(run)


async def test_a_restart_is_guarded_and_a_released_kubelet_stays_stopped(layout: Layout) -> None:
    guard = Mock()
    running = supervisor(layout, *(ComponentProcess(name, ("sleep", "300"), Probe()) for name in ("etcd", "kubelet")))
    running._guard = guard
    task = asyncio.ensure_future(running.run())
    await until(lambda: running.status.all_ready)
    running.release_kubelet()
    guard.side_effect = CommandError("the datastore is missing")
    for name in ("kubelet", "etcd"):
        os.kill(state(layout, name).pid, signal.SIGKILL)
    await until(lambda: "datastore is missing" in state(layout, "etcd").last_exit)
    await until(lambda: state(layout, "kubelet").state == "stopped")
    assert state(layout, "etcd").pid == 0
    running.stop()
    await task
