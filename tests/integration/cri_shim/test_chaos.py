"""Pods start and stop while the shim is killed again and again, or containerd responds strangely: at the end, nothing
of any pod is left.
"""

from __future__ import annotations

import asyncio
import os
import random

import pytest

from component_base.rpc import RpcError
from cri_shim.containerd_client import containerd_service_descriptor
from skiff_pb.containerd import containerd_pb2 as pb
from skiff_pb.cri import runtime_pb2 as cri
from tests.integration.cri_shim.conftest import able
from tests.integration.cri_shim.node import Node, new_directory, running
from tests.support.faulty_proxy import FaultyProxy
from tests.support.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.slow, pytest.mark.asyncio(loop_scope="session"), pytest.mark.timeout(180)]

WORKERS, PODS, KILLS = 4, 4, 5


async def one_pod(node: Node, rng: random.Random) -> None:
    """The calls of a kubelet for one pod, repeated until they succeed: the shim may die during each of them."""
    pod = node.pod_config()
    sandbox = await node.sandbox(pod)
    container = await node.run(sandbox, pod, node.container_config(["sh", "-c", "echo x; sleep 1000"]))
    await asyncio.sleep(rng.random() / 4)
    await node.exec(container, "true")
    await node.runtime("StopContainer", cri.StopContainerRequest(container_id=container, timeout=0))
    await node.remove(sandbox)


async def worker(node: Node, rng: random.Random) -> None:
    for _ in range(PODS):
        try:
            await one_pod(node, rng)
        except RpcError:
            await asyncio.sleep(0.2)


async def killer(node: Node, rng: random.Random) -> None:
    for _ in range(KILLS):
        await asyncio.sleep(0.5 + rng.random() * 2)
        await asyncio.to_thread(node.kill_shim)
        await asyncio.to_thread(node.start_shim)
        await node.answering()


async def nothing_left(shim: Node) -> None:
    for item in (await shim.runtime("ListPodSandbox", cri.ListPodSandboxRequest())).items:
        await shim.remove(item.id)
    await until(shim.containers, accept=lambda found: not found)
    for directory in ("netns", "sandboxes", "io"):
        path = shim.directory / "shimrun" / directory
        assert not path.exists() or os.listdir(path) == [], directory
    await until(lambda: list(shim.directory.glob("shimrun/exec/*")), accept=lambda found: not found)
    addresses = shim.directory / "ipam" / f"test{shim.subnet}"
    # On a very busy host, no pod may have come as far as to an address.
    assert not addresses.exists() or [name for name in os.listdir(addresses) if name.startswith("10.")] == []


@pytest.mark.parametrize("seed", [1])
async def test_nothing_is_left_of_pods_whose_shim_was_killed(shim: Node, seed: int) -> None:
    rng = random.Random(seed)
    async with asyncio.TaskGroup() as group:
        for _ in range(WORKERS):
            group.create_task(worker(shim, rng))
        group.create_task(killer(shim, rng))
    await nothing_left(shim)
    # When a shim starts, it ends the leases of the previous one, which starts containerd's garbage collector.
    await asyncio.to_thread(shim.kill_shim)
    shim.start_shim()
    await shim.ready()
    await until(shim.strays, accept=lambda found: not found)


class NodeBehindFaultyProxy(Node):
    def shim_command(self) -> list[str]:
        return [*super().shim_command(), f"--containerd=unix://{self.directory}/strange.sock"]


async def test_faulty_containerd_responses_leak_nothing() -> None:
    if not able():
        pytest.skip("needs root, containerd, runc and busybox")
    node, rng = NodeBehindFaultyProxy(new_directory(), containerd_cri=False, subnet=76), random.Random(1)
    services = [containerd_service_descriptor(name) for name in pb.DESCRIPTOR.services_by_name]
    peer = FaultyProxy(services, node.containerd_socket, node.directory / "strange.sock", seed=1)
    await peer.start()
    async with running(node):
        peer.moods = 15
        await asyncio.gather(*(worker(node, rng) for _ in range(2)))
        peer.moods = 0
        # A container whose making was never confirmed belongs to nobody until the next shim tidies up.
        await asyncio.to_thread(node.kill_shim)
        node.start_shim()
        await node.ready()
        await nothing_left(node)
    await peer.stop()
