"""Sandboxes over the real socket: network, names, files, namespaces, lists, and removal."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
from pathlib import Path

import pytest

from component_base.rpc import RpcError
from skiff_pb.cri import runtime_pb2 as cri
from tests.integration.cri_shim.node import Node
from tests.support.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.asyncio(loop_scope="session")]


async def pod_status(node: Node, sandbox: str) -> cri.PodSandboxStatus:
    response = await node.runtime("PodSandboxStatus", cri.PodSandboxStatusRequest(pod_sandbox_id=sandbox))
    status: cri.PodSandboxStatus = response.status
    return status


async def fetch(address: str, port: int, path: str = "/") -> str:
    reader, writer = await asyncio.open_connection(address, port)
    writer.write(f"GET {path} HTTP/1.0\r\n\r\n".encode())
    data = await reader.read()
    writer.close()
    return data.decode()


async def test_the_runtime_is_ready(node: Node) -> None:
    response = await node.runtime("Status", cri.StatusRequest())
    conditions = {condition.type: condition.status for condition in response.status.conditions}
    assert conditions["RuntimeReady"]
    assert conditions["NetworkReady"]
    version = await node.runtime("Version", cri.VersionRequest())
    assert (version.version, version.runtime_api_version) == ("0.1.0", "v1")


async def test_a_pod_serves_on_its_own_address(node: Node) -> None:
    pod = node.pod_config()
    sandbox = await node.sandbox(pod)
    status = await pod_status(node, sandbox)
    assert status.state == cri.SANDBOX_READY
    assert status.network.ip.startswith("10.213.")
    await node.run(sandbox, pod, node.container_config(["web", "8080"]))
    await until(lambda: reachable(status.network.ip, 8080))
    assert pod.hostname in await fetch(status.network.ip, 8080, "/cgi-bin/hostname")
    await node.remove(sandbox)


async def reachable(address: str, port: int) -> bool:
    try:
        _, writer = await asyncio.open_connection(address, port)
    except OSError:
        return False
    writer.close()
    return True


def neighbour(node: Node, *command: str) -> str:
    words = ["ip", "neighbour", *command, "dev", node.bridge]
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout


async def test_a_new_pod_is_found_at_an_address_that_another_had(shim: Node) -> None:
    first = await shim.sandbox(shim.pod_config())
    network, _, last = (await pod_status(shim, first)).network.ip.rpartition(".")
    gone = "02:00:00:00:00:01"
    for number in range(int(last) + 1, int(last) + 4):
        neighbour(shim, "replace", f"{network}.{number}", "lladdr", gone, "nud", "stale")
    second = await shim.sandbox(shim.pod_config())
    address = (await pod_status(shim, second)).network.ip
    await until(
        lambda: neighbour(shim, "show", address), seconds=10, accept=lambda told: "lladdr" in told and gone not in told
    )
    await shim.remove(first)
    await shim.remove(second)


async def test_host_ports_lead_into_the_pod(node: Node) -> None:
    pod = node.pod_config()
    port = 18000 + node.subnet
    pod.port_mappings.add(protocol=cri.TCP, container_port=8080, host_port=port)
    sandbox = await node.sandbox(pod)
    await node.run(sandbox, pod, node.container_config(["web", "8080"]))
    gateway = f"10.213.{node.subnet}.1"
    await until(lambda: reachable(gateway, port))
    assert "toolbox" in await fetch(gateway, port)
    await node.remove(sandbox)
    assert not await reachable(gateway, port)


async def test_containers_see_the_pods_name_and_resolver(node: Node) -> None:
    pod = node.pod_config()
    sandbox = await node.sandbox(pod)
    container = await node.run(sandbox, pod, node.container_config(["sleep", "1000"]))
    assert (await node.exec(container, "hostname")).stdout.decode().strip() == pod.hostname
    resolver = (await node.exec(container, "cat", "/etc/resolv.conf")).stdout.decode().splitlines()
    assert sorted(resolver) == ["nameserver 10.96.0.10", "options ndots:5", "search default.svc.cluster.local"]
    assert (await node.exec(container, "cat", "/etc/hostname")).stdout.decode().strip() == pod.hostname
    await node.remove(sandbox)


async def test_containers_share_network_ipc_and_optionally_pids(node: Node) -> None:
    pod = node.pod_config(pid=cri.POD)
    sandbox = await node.sandbox(pod)
    first = node.container_config(["sh", "-c", "echo shared > /dev/shm/note; exec httpd -f -p 127.0.0.1:81"], "first")
    second = node.container_config(["sleep", "1000"], "second")
    for config in (first, second):
        config.linux.security_context.namespace_options.pid = cri.POD
    await node.run(sandbox, pod, first)
    container = await node.run(sandbox, pod, second)
    await until(
        lambda: node.exec(container, "cat", "/dev/shm/note"), accept=lambda answer: answer.stdout == b"shared\n"
    )
    await until(
        lambda: node.exec(container, "nc", "-w", "1", "127.0.0.1", "81"), accept=lambda answer: answer.exit_code == 0
    )
    listing = (await node.exec(container, "ps")).stdout.decode()
    assert "/pause" in listing
    assert "httpd" in listing
    await node.remove(sandbox)


async def test_host_namespaces_are_the_hosts_own(node: Node) -> None:
    pod = node.pod_config(network=cri.NODE, pid=cri.NODE, ipc=cri.NODE)
    pod.hostname = ""
    sandbox = await node.sandbox(pod)
    assert (await pod_status(node, sandbox)).network.ip == ""
    config = node.container_config(["sleep", "1000"])
    config.linux.security_context.namespace_options.pid = cri.NODE
    container = await node.run(sandbox, pod, config)
    for kind in ("net", "pid", "ipc", "uts"):
        inside = (await node.exec(container, "readlink", f"/proc/self/ns/{kind}")).stdout.decode().strip()
        assert inside == os.readlink(f"/proc/self/ns/{kind}"), kind
    await node.remove(sandbox)


async def test_sysctls_hold_in_the_pod(node: Node) -> None:
    pod = node.pod_config()
    pod.linux.sysctls["net.core.somaxconn"] = "777"
    sandbox = await node.sandbox(pod)
    container = await node.run(sandbox, pod, node.container_config(["sleep", "1000"]))
    assert (await node.exec(container, "cat", "/proc/sys/net/core/somaxconn")).stdout == b"777\n"
    await node.remove(sandbox)


async def test_lists_are_filtered_by_id_state_and_labels(node: Node) -> None:
    pod, other = node.pod_config(), node.pod_config()
    sandbox, stopped = await node.sandbox(pod), await node.sandbox(other)
    await node.runtime("StopPodSandbox", cri.PodSandboxId(pod_sandbox_id=stopped))

    async def ids(**chosen: object) -> list[str]:
        request = cri.ListPodSandboxRequest(filter=cri.PodSandboxFilter(**chosen))  # type: ignore[arg-type]
        return [item.id for item in (await node.runtime("ListPodSandbox", request)).items]

    assert await ids(id=sandbox) == [sandbox]
    assert await ids(id=sandbox[:13]) == [sandbox]
    assert await ids(label_selector={"app": other.hostname}) == [stopped]
    assert await ids(label_selector={"app": "none"}) == []
    assert await ids(state=cri.PodSandboxStateValue(state=cri.SANDBOX_READY)) == [sandbox]
    assert await ids(state=cri.PodSandboxStateValue(state=cri.SANDBOX_NOTREADY)) == [stopped]
    for identity in (sandbox, stopped):
        await node.remove(identity)


async def test_stop_and_remove_can_be_repeated(node: Node) -> None:
    pod = node.pod_config()
    sandbox = await node.sandbox(pod)
    container = await node.run(sandbox, pod, node.container_config(["sleep", "1000"]))
    for _ in range(2):
        await node.runtime("StopPodSandbox", cri.PodSandboxId(pod_sandbox_id=sandbox))
    assert (await pod_status(node, sandbox)).state == cri.SANDBOX_NOTREADY
    assert (await node.status(container)).state == cri.CONTAINER_EXITED
    for _ in range(2):
        await node.runtime("RemovePodSandbox", cri.PodSandboxId(pod_sandbox_id=sandbox))
    with pytest.raises(RpcError, match="not found"):
        await pod_status(node, sandbox)
    with pytest.raises(RpcError, match="not found"):
        await node.status(container)


async def test_a_failed_network_leaves_nothing_behind(shim: Node) -> None:
    conf = shim.directory / "cni" / "10-test.conflist"
    good = conf.read_text()
    conf.write_text(good.replace('"portmap"', '"nosuchplugin"'))
    try:
        response = await shim.runtime("Status", cri.StatusRequest())
        network = next(c for c in response.status.conditions if c.type == "NetworkReady")
        assert not network.status
        assert "nosuchplugin" in network.message
        with pytest.raises(RpcError, match="nosuchplugin"):
            await shim.sandbox(shim.pod_config())
    finally:
        conf.write_text(good)
    # This plugin exists, and fails after the one before it has allocated an address.
    network_list = json.loads(good)
    network_list["plugins"].append({"type": "tuning", "sysctl": {"net.ipv4.nosuchsetting": "1"}})
    conf.write_text(json.dumps(network_list))
    try:
        with pytest.raises(RpcError, match="nosuchsetting"):
            await shim.sandbox(shim.pod_config())
    finally:
        conf.write_text(good)
    assert not (await shim.runtime("ListPodSandbox", cri.ListPodSandboxRequest())).items
    assert not os.listdir(shim.directory / "shimrun" / "netns")
    held = [name for name in os.listdir(shim.directory / "ipam" / f"test{shim.subnet}") if name.startswith("10.")]
    assert held == []


async def test_duplicate_sandbox_is_not_created(shim: Node) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    with pytest.raises(RpcError, match="reserve sandbox name"):
        await shim.sandbox(pod)
    await shim.remove(sandbox)


@pytest.mark.not_on_docker("Docker has runtimes of its own")
async def test_runtime_handler_selects_binary(shim: Node) -> None:
    response = await shim.runtime("Status", cri.StatusRequest())
    assert "other" in [handler.name for handler in response.runtime_handlers]
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod, "other")
    container = await shim.run(sandbox, pod, shim.container_config(["sleep", "1000"]))
    assert (await shim.exec(container, "echo", "hello")).stdout == b"hello\n"
    started = [line for line in (shim.directory / "other-runc.log").read_text().splitlines() if container in line]
    assert any(" create " in line for line in started)
    await shim.remove(sandbox)
    with pytest.raises(RpcError, match='no runtime for "unknown"'):
        await shim.sandbox(shim.pod_config(), "unknown")


async def test_only_a_containers_annotation_grants_a_cdi_device(shim: Node) -> None:
    edits = "{deviceNodes: [{path: /dev/gpu, hostPath: /dev/zero}], additionalGids: [44]}"
    (shim.directory / "cdi").mkdir()
    (shim.directory / "cdi/gpu.yaml").write_text(
        f"cdiVersion: 0.7.0\nkind: x.dev/gpu\ndevices: [{{name: a, containerEdits: {edits}}}]"
    )
    pod = shim.pod_config()
    pod.annotations["cdi.k8s.io/tenant"] = "x.dev/gpu=a"
    sandbox = await shim.sandbox(pod)
    for name, granted in (("without", {}), ("with", {"cdi.k8s.io/plugin": "x.dev/gpu=a"})):
        config = shim.container_config(["head", "-c1", "/dev/gpu"], name)
        config.annotations.update(granted)
        status = await shim.exited(await shim.run(sandbox, pod, config))
        assert (status.exit_code == 0) == bool(granted)
        assert (44 in status.user.linux.supplemental_groups) == bool(granted)
    await shim.remove(sandbox)


async def test_removed_pods_leave_no_mounts_namespaces_or_snapshots(shim: Node) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    container = await shim.run(sandbox, pod, shim.container_config(["sleep", "1000"]))
    await shim.remove(sandbox)
    assert not os.listdir(shim.directory / "shimrun" / "netns")
    assert not os.listdir(shim.directory / "shimrun" / "sandboxes")
    assert not list(shim.directory.glob("shimrun/io/*"))  # Docker needs no such directory
    assert not os.listdir(shim.directory / "shim" / "sandboxes")
    assert not {sandbox, container} & set(await shim.containers())
    assert sandbox not in await asyncio.to_thread(Path("/proc/self/mountinfo").read_text)
