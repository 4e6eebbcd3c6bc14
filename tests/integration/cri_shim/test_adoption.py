"""The shim or containerd is killed while containers run: no container is lost, and the new process takes them over."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import time
from pathlib import Path

import pytest

from component_base.rpc import RpcError
from cri_shim.containerd import task_shim
from skiff_pb.cri import runtime_pb2 as cri
from tests.integration.cri_shim.docker_node import DockerNode
from tests.integration.cri_shim.node import ROOT, Node
from tests.support.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.asyncio(loop_scope="session")]

#: Each line is written in two halves, so that the shim is killed while it holds an unfinished line.
COUNTER = "i=0; while :; do i=$((i+1)); printf 'line '; sleep 0.01; echo $i; sleep 0.01; done"


async def restart(node: Node, number: int = signal.SIGKILL) -> None:
    await asyncio.to_thread(node.kill_shim, number)
    node.start_shim()
    await node.ready()


def numbers(node: Node, pod: cri.PodSandboxConfig) -> list[int]:
    return [int(line.partition(" F line ")[2]) for line in node.log(pod).splitlines()]


def is_whole(found: list[int]) -> bool:
    """The log has every line once and in order."""
    return found == list(range(1, len(found) + 1))


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
async def test_a_running_container_is_taken_over_with_its_output(shim: Node, number: int) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    container = await shim.run(sandbox, pod, shim.container_config(["sh", "-c", COUNTER]))
    await until(lambda: len(numbers(shim, pod)), accept=lambda count: count > 5)
    before = await shim.status(container)
    await restart(shim, number)
    after = await shim.status(container)
    assert after.state == cri.CONTAINER_RUNNING
    assert (after.started_at, after.image_ref, after.log_path) == (before.started_at, before.image_ref, before.log_path)
    seen = len(numbers(shim, pod))
    await until(lambda: len(numbers(shim, pod)), accept=lambda count: count > seen + 20)
    assert is_whole(numbers(shim, pod))
    assert (await shim.exec(container, "echo", "still")).stdout == b"still\n"
    status = (await shim.runtime("PodSandboxStatus", cri.PodSandboxStatusRequest(pod_sandbox_id=sandbox))).status
    assert status.state == cri.SANDBOX_READY
    assert status.network.ip
    await shim.runtime("StopContainer", cri.StopContainerRequest(container_id=container, timeout=0))
    assert (await shim.status(container)).exit_code == 137
    await shim.remove(sandbox)


async def test_output_survives_shim_downtime(shim: Node) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    container = await shim.run(sandbox, pod, shim.container_config(["sh", "-c", COUNTER]))
    await until(lambda: len(numbers(shim, pod)), accept=lambda count: count > 5)
    await asyncio.to_thread(shim.kill_shim)
    seen = len(numbers(shim, pod))
    await asyncio.sleep(1.0)
    shim.start_shim()
    await shim.ready()
    await until(lambda: len(numbers(shim, pod)), accept=lambda count: count > seen + 40)
    assert is_whole(numbers(shim, pod))
    assert (await shim.status(container)).state == cri.CONTAINER_RUNNING
    await shim.remove(sandbox)


async def test_exit_during_shim_downtime_is_detected(shim: Node) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    container = await shim.run(sandbox, pod, shim.container_config(["sh", "-c", "printf half; sleep 0.7; exit 9"]))
    if not isinstance(shim, DockerNode):
        spool = shim.directory / "shimrun" / "io" / container / "stdout.spool"
        await until(spool.read_bytes, accept=lambda data: data.endswith(b"half"))
    await asyncio.to_thread(shim.kill_shim)
    await until(lambda: shim.has_ended(container))
    restarted = time.time_ns()
    shim.start_shim()
    await shim.ready()
    status = await shim.exited(container)
    assert (status.exit_code, status.reason) == (9, "Error")
    assert status.started_at < status.finished_at < restarted, "its end is told, not when we heard of it"
    assert shim.log(pod).endswith(" stdout P half\n"), "what it had begun to say when the shim was killed"
    await shim.remove(sandbox)


async def test_standard_input_survives(shim: Node) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    config = shim.container_config(["cat"])
    config.stdin = True
    container = await shim.run(sandbox, pod, config)
    await restart(shim)
    await asyncio.sleep(0.3)
    assert (await shim.status(container)).state == cri.CONTAINER_RUNNING
    await shim.remove(sandbox)


async def test_pods_of_an_earlier_life_can_be_removed(shim: Node) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    await shim.run(sandbox, pod, shim.container_config(["sleep", "1000"]))
    await restart(shim)
    await shim.remove(sandbox)
    assert not (await shim.runtime("ListPodSandbox", cri.ListPodSandboxRequest())).items
    assert not (await shim.runtime("ListContainers", cri.ListContainersRequest())).containers


SLOW_EXEC = """#!/bin/sh
case " $* " in *" exec "*) touch {mark}; sleep 1; esac
exec runc "$@"
"""


@pytest.mark.not_on_docker("Docker has runtimes of its own")
async def test_a_process_half_started_holds_up_no_others(shim: Node) -> None:
    """containerd would wait 30 seconds for a reader of its output."""
    runc, mark = shim.directory / "other-runc", shim.directory / "begun"
    usual = runc.read_text()
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod, "other")
    container = await shim.run(sandbox, pod, shim.container_config(["sleep", "1000"]))
    runc.write_text(SLOW_EXEC.format(mark=mark))
    starting = asyncio.create_task(shim.exec(container, "true"))
    await until(mark.exists)
    await asyncio.to_thread(shim.kill_shim)
    with pytest.raises(RpcError):
        await starting
    shim.start_shim()
    await shim.ready()
    assert (await shim.exec(container, "true")).exit_code == 0
    await until(lambda: os.listdir(shim.directory / "shimrun" / "exec"), accept=lambda found: not found)
    await shim.remove(sandbox)
    runc.write_text(usual)


async def test_exited_sandbox_is_not_ready(shim: Node) -> None:
    pod = shim.pod_config(pid=cri.POD)  # so it has a pause container
    sandbox = await shim.sandbox(pod)
    request = cri.PodSandboxStatusRequest(pod_sandbox_id=sandbox, verbose=True)
    response = await shim.runtime("PodSandboxStatus", request)
    os.kill(json.loads(response.info["info"])["pid"], signal.SIGKILL)

    async def state() -> int:
        return int((await shim.runtime("PodSandboxStatus", request)).status.state)

    await until(state, accept=lambda found: found == cri.SANDBOX_NOTREADY)
    again = cri.PodSandboxConfig.FromString(pod.SerializeToString())
    again.metadata.attempt = 1
    second = await shim.sandbox(again)
    for identity in (sandbox, second):
        await shim.remove(identity)


async def test_pods_can_be_removed_and_created_after_reboot(shim: Node) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    container = await shim.run(sandbox, pod, shim.container_config(["sleep", "1000"]))
    await asyncio.to_thread(shim.lose_power)
    shim.start_containerd()
    shim.start_shim()
    await shim.ready()
    status = await shim.status(container)
    # Docker itself has given it this code.
    reason = "Error" if isinstance(shim, DockerNode) else "Unknown"
    assert (status.state, status.exit_code, status.reason) == (cri.CONTAINER_EXITED, 255, reason)
    listed = (await shim.runtime("ListPodSandbox", cri.ListPodSandboxRequest())).items
    assert [(item.id, item.state) for item in listed] == [(sandbox, cri.SANDBOX_NOTREADY)]
    again = cri.PodSandboxConfig.FromString(pod.SerializeToString())
    again.metadata.attempt = 1
    second = await shim.sandbox(again)
    await shim.run(second, again, shim.container_config(["sleep", "1000"]))
    for identity in (sandbox, second):
        await shim.remove(identity)


async def test_second_shim_on_socket_is_rejected(shim: Node) -> None:
    process = await asyncio.create_subprocess_exec(*shim.shim_command(), stderr=asyncio.subprocess.PIPE, cwd=ROOT)
    _, errors = await process.communicate()
    assert process.returncode == 1
    assert b"another process serves" in errors
    assert b"Traceback" not in errors
    await shim.runtime("Version", cri.VersionRequest())


SLOW_PLUGIN = """#!/usr/bin/python3
import json, os, sys, time
config = json.load(sys.stdin)
if os.environ["CNI_COMMAND"] == "ADD":
    time.sleep(1.5)
    print(json.dumps(config["prevResult"]))
"""


async def test_partial_sandbox_is_not_ready_and_removable(shim: Node) -> None:
    plugin = shim.directory / "bin" / "slow"
    plugin.parent.mkdir()
    plugin.write_text(SLOW_PLUGIN)
    plugin.chmod(0o755)
    conf = shim.directory / "cni" / "10-test.conflist"
    good = conf.read_text()
    changed = json.loads(good)
    changed["plugins"].append({"type": "slow"})
    conf.write_text(json.dumps(changed))
    leases = shim.directory / "ipam" / f"test{shim.subnet}"
    async with asyncio.TaskGroup() as group:
        making = group.create_task(asyncio.wait([group.create_task(_expect_rejection(shim))]))
        await until(lambda: [each for each in os.listdir(leases) if each.startswith("10.")])
        await asyncio.to_thread(shim.kill_shim)
        await making
    conf.write_text(good)
    shim.start_shim()
    await shim.ready()
    (item,) = (await shim.runtime("ListPodSandbox", cri.ListPodSandboxRequest())).items
    assert item.state == cri.SANDBOX_NOTREADY
    await shim.remove(item.id)
    assert not [each for each in os.listdir(leases) if each.startswith("10.")]
    assert not os.listdir(shim.directory / "shimrun" / "netns")


async def _expect_rejection(shim: Node) -> None:
    with pytest.raises(RpcError):
        await shim.sandbox(shim.pod_config())


async def test_a_restart_of_containerd_is_survived(shim: Node) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    # A killed Docker loses what it has read of an unfinished line.
    counter = "while :; do i=$((i+1)); echo line $i; sleep 0.02; done" if isinstance(shim, DockerNode) else COUNTER
    container = await shim.run(sandbox, pod, shim.container_config(["sh", "-c", counter]))
    short = await shim.run(sandbox, pod, shim.container_config(["sh", "-c", "sleep 1; exit 4"], "short"))
    assert shim.containerd is not None
    shim.containerd.kill()
    await asyncio.to_thread(shim.containerd.wait)
    with pytest.raises(RpcError):  # With a response that it is not ready, the kubelet would report that at once.
        await shim.runtime("Status", cri.StatusRequest())
    await asyncio.sleep(1.2)
    shim.start_containerd()
    assert (await shim.exited(short)).exit_code == 4
    assert (await shim.status(container)).state == cri.CONTAINER_RUNNING
    seen = len(numbers(shim, pod))
    await until(lambda: len(numbers(shim, pod)), accept=lambda count: count > seen + 5)
    assert (await shim.exec(container, "true")).exit_code == 0
    await shim.remove(sandbox)


#: It holds still once, before or after one of runc's commands.
@pytest.mark.not_on_docker("Docker has runtimes of its own")
async def test_a_containerd_shim_tells_the_exit_code_while_containerd_is_down(shim: Node) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    container = await shim.run(sandbox, pod, shim.container_config(["sh", "-c", "sleep 2; exit 4"]))
    assert shim.containerd is not None
    shim.containerd.kill()
    await asyncio.to_thread(shim.containerd.wait)
    result = await task_shim.wait_for_exit(str(shim.containerd_socket), "k8s.io", container)
    assert await task_shim.wait_for_exit(str(shim.containerd_socket), "k8s.io", "unknown") is None
    shim.start_containerd()
    assert result is not None
    assert result.exit_status == (await shim.exited(container)).exit_code == 4
    await shim.remove(sandbox)


SLOW_STEP = """#!/bin/sh
hold() {{ case " $* " in " {when} "*" {step} "*) mkdir {mark} 2>/dev/null && sleep 1; esac; }}
hold before "$@"
runc "$@" || exit
hold after "$@"
exit 0
"""


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize("step", ["create", "start"])
@pytest.mark.not_on_docker("Docker has runtimes of its own")
async def test_a_start_that_containerd_dies_in_fails_only_if_nothing_ran(shim: Node, step: str, when: str) -> None:
    """Otherwise a Job would do its work twice."""
    runc, mark = shim.directory / "other-runc", shim.directory / f"{when}-{step}"
    usual = runc.read_text()
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod, "other")
    runc.write_text(SLOW_STEP.format(when=when, step=step, mark=mark))
    starting = asyncio.create_task(shim.run(sandbox, pod, shim.container_config(["sh", "-c", "echo once; sleep 2"])))
    await until(mark.exists)
    assert shim.containerd is not None
    shim.containerd.kill()
    await asyncio.to_thread(shim.containerd.wait)
    shim.start_containerd()
    await asyncio.wait([starting])
    if step == "create" and starting.exception():  # since 1.7, containerd removes the partial task, so a retry succeeds
        with pytest.raises(RpcError, match="which has not run"):
            await starting
        assert not shim.log(pod)
    else:
        status = await shim.exited(await starting)
        assert (status.exit_code, status.reason, shim.log(pod).count("once")) == (0, "Completed", 1)
    await shim.remove(sandbox)
    runc.write_text(usual)
    await until(lambda: os.listdir(shim.tasks), accept=lambda found: not found)


async def test_a_start_waits_for_a_containerd_that_is_away(shim: Node) -> None:
    """Otherwise a pod that is never restarted would fail."""
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    container = await shim.create(sandbox, pod, shim.container_config(["true"]))
    assert shim.containerd is not None
    shim.containerd.kill()
    await asyncio.to_thread(shim.containerd.wait)
    starting = asyncio.create_task(shim.runtime("StartContainer", cri.ContainerId(container_id=container)))
    await asyncio.sleep(0.3)
    shim.start_containerd()
    await starting
    assert (await shim.exited(container)).reason == "Completed"
    await shim.remove(sandbox)


def parent_of(pid: int) -> int:
    return int(Path(f"/proc/{pid}/stat").read_text().split()[3])


@pytest.mark.not_on_docker("Docker knows the states itself")
async def test_slow_containerd_shim_neither_kills_pods_nor_hides_exits(shim: Node) -> None:
    """After two seconds containerd calls the states of its tasks unknown."""
    pod = shim.pod_config(pid=cri.POD)  # so it has a pause container
    sandbox = await shim.sandbox(pod)
    container = await shim.run(sandbox, pod, shim.container_config(["sleep", "1000"]))
    pids = [int((shim.tasks / name / "init.pid").read_text()) for name in (container, sandbox)]
    parents = set(map(parent_of, pids))
    await asyncio.to_thread(shim.kill_shim)
    os.kill(pids[0], signal.SIGKILL)
    await until(lambda: shim.has_ended(container))
    try:
        for parent in parents:
            os.kill(parent, signal.SIGSTOP)
        shim.start_shim()
        await shim.ready()
    finally:
        for parent in parents:
            os.kill(parent, signal.SIGCONT)
    listed = (await shim.runtime("ListPodSandbox", cri.ListPodSandboxRequest())).items
    assert [item.state for item in listed if item.id == sandbox] == [cri.SANDBOX_READY]
    assert (await shim.exited(container)).exit_code == 137
    await shim.remove(sandbox)


async def test_a_sandbox_whose_stop_was_interrupted_is_not_ready(shim: Node) -> None:
    """Some CNI plugins have removed their part of its network, so the kubelet must not start containers in it."""
    plugin, failing = shim.directory / "bin" / "interrupted", shim.directory / "interrupted"
    plugin.parent.mkdir(exist_ok=True)
    plugin.write_text(f"#!/bin/sh\n[ ! -e {failing} ] && exec /usr/lib/cni/portmap\n")
    plugin.chmod(0o755)
    configuration = min((shim.directory / "cni").iterdir())
    original = configuration.read_text()
    network = json.loads(original)
    network["plugins"].append({"type": plugin.name})
    configuration.write_text(json.dumps(network))
    try:
        sandbox = await shim.sandbox(shim.pod_config())
        failing.touch()
        with pytest.raises(RpcError):
            await shim.runtime("StopPodSandbox", cri.PodSandboxId(pod_sandbox_id=sandbox))
    finally:
        failing.unlink(missing_ok=True)
        configuration.write_text(original)
    await restart(shim)
    response = await shim.runtime("PodSandboxStatus", cri.PodSandboxStatusRequest(pod_sandbox_id=sandbox))
    assert response.status.state == cri.SANDBOX_NOTREADY
