"""A client that creates ConfigMaps one after the other and prints each name when it was acknowledged, and the time.

    python -m tests.integration.high_availability.writer KUBECONFIG PREFIX

After an unclear response it repeats the request; if the object exists then, that counts as acknowledged, too.
"""

from __future__ import annotations

import asyncio
import itertools
import sys
import time
from pathlib import Path

import httpx

from apimachinery.errors import StatusError
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient

COLLECTION = "/api/v1/namespaces/default/configmaps"
PAUSE_SECONDS = 0.02


async def write(kubeconfig: Path, prefix: str) -> None:
    client = RestClient(KubeConfig.load(kubeconfig), "writer")
    for number in itertools.count():
        name = f"{prefix}-{number}"
        while not await is_there(client, name):  # noqa: ASYNC110 - it does not wait for an event, it retries
            await asyncio.sleep(PAUSE_SECONDS)
        print(name, time.monotonic(), flush=True)


async def is_there(client: RestClient, name: str) -> bool:
    try:
        await client.create(COLLECTION, {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}})
    except StatusError as error:
        return error.reason == "AlreadyExists"
    except httpx.TransportError:
        return False
    return True


if __name__ == "__main__":
    asyncio.run(write(Path(sys.argv[1]), sys.argv[2]))
