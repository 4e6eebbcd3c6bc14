"""A kubelet whose runtime fails, rambles, is late or cut off: all is done once, and nothing is left."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from skiff_pb.cri import runtime_pb2 as cri
from tests.integration.kubelet.conftest import Kubelet
from tests.support.faulty_proxy import FaultyProxy

pytestmark = pytest.mark.root
PODS = 4


@pytest.fixture
async def peer(shim: Path, tmp_path: Path) -> AsyncIterator[FaultyProxy]:
    services = list(cri.DESCRIPTOR.services_by_name.values())
    created = FaultyProxy(services, shim, tmp_path / "strange.sock", seed=1)
    await created.start()
    yield created
    created.moods = 0
    await created.stop()


@pytest.fixture
def runtime_socket(peer: FaultyProxy) -> Path:
    return peer.socket


async def test_pods_that_run_once_do_so_and_are_deleted(kubelet: Kubelet, peer: FaultyProxy, tmp_path: Path) -> None:
    peer.moods = 15
    volume = {"name": "out", "hostPath": {"path": str(tmp_path)}}
    paths = []
    for number in range(PODS):
        container = {
            "name": "a",
            "command": ["sh", "-c", f"echo ran >> /out/{number}"],
            "volumeMounts": [{"name": "out", "mountPath": "/out"}],
        }
        spec = {"containers": [container], "volumes": [volume], "restartPolicy": "Never"}
        paths.append(kubelet.api.pod(f"once-{number}", spec))
    await kubelet.until(lambda: all(kubelet.api.status(path).get("phase") == "Succeeded" for path in paths), 100)
    assert [(tmp_path / str(number)).read_text() for number in range(PODS)] == ["ran\n"] * PODS
    peer.moods = 10
    for path in paths:
        kubelet.api.delete_pod(path)
    await kubelet.until(lambda: not kubelet.agent.pod_workers.workers, 100)
    peer.moods = 0
    assert await kubelet.agent.runtime.list_sandboxes() == []
    assert await kubelet.agent.runtime.list_containers() == []
