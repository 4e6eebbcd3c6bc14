"""A service's watches at a real apiserver."""

import asyncio
from pathlib import Path

import pytest

from component_base.clock import SystemClock
from kubeclient.informer import Informer, wait_synced
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from tests.integration.components import start_apiserver, start_store

pytestmark = pytest.mark.slow
MAPS = "/api/v1/namespaces/default/configmaps"


@pytest.mark.parametrize(
    ("flag", "wanted"), [("--v=0", 2), ("--http2-max-streams-per-connection=5", 5), ("--disable-http2-serving", 21)]
)
async def test_connections_for_twenty_watches_and_a_write(tmp_path: Path, flag: str, wanted: int) -> None:
    with start_store(tmp_path) as store, start_apiserver(tmp_path, store.url, flag) as server:
        async with RestClient(KubeConfig.load(server.kubeconfig())) as client, asyncio.TaskGroup() as group:
            informers = [Informer(client, MAPS, dict, SystemClock()) for _ in range(20)]
            tasks = [group.create_task(informer.run()) for informer in informers]
            await wait_synced(informers)
            await client.create(MAPS, {"metadata": {"name": "a"}})
            for informer in informers:
                await informer.wait_for(lambda informer=informer: informer.get("default/a") is not None)  # type: ignore[misc]
            port = int(server.url.rpartition(":")[2])
            sockets = await asyncio.to_thread(Path("/proc/net/tcp").read_text)
            for task in tasks:
                task.cancel()
    assert len({line.split()[1] for line in sockets.splitlines() if f":{port:04X} 01 " in line}) == wanted
