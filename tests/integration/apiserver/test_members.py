"""The apiserver on three members of our store: one member dies, and no object and no event is lost."""

from __future__ import annotations

import asyncio
import json
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import httpx
import orjson
import pytest

from kubeclient.etcd3 import EtcdClient
from tests.integration.apiserver.test_verbs import config_map
from tests.integration.components import ApiServer, start_apiserver
from tests.integration.etcd_raft.processes import MemberProcess

pytestmark = pytest.mark.slow
PATH = "/api/v1/namespaces/default/configmaps"
#: Objects that are written before a member is killed, and after.
BEFORE, AFTER = 60, 60
TIMEOUT = 60.0


@pytest.fixture
def members(tmp_path: Path) -> Iterator[list[MemberProcess]]:
    created = [MemberProcess.make(name, tmp_path) for name in ("a", "b", "c")]
    cluster = ",".join(f"{member.name}={member.peer_url}" for member in created)
    with ExitStack() as stack:
        for member in created:
            stack.callback(member.end)
            member.start(cluster)
        for member in created:
            asyncio.run(member.ready())
        yield created


def leader_of(members: list[MemberProcess]) -> MemberProcess:
    end = time.monotonic() + TIMEOUT
    while time.monotonic() < end:
        for member in members:
            if "etcd_server_is_leader 1" in member.metrics():
                return member
        time.sleep(0.05)
    raise AssertionError("no member leads")


class Watching(threading.Thread):
    """Lists once, then watches. When a watch ends, it starts again at the last revision, as informers do."""

    def __init__(self, server: ApiServer) -> None:
        super().__init__(daemon=True)
        self._server = server
        self.seen: list[str] = []
        self.begun, self.enough = threading.Event(), threading.Event()

    def run(self) -> None:
        with self._server.http() as client:
            version = client.get(PATH).json()["metadata"]["resourceVersion"]
            self.begun.set()
            while not self.enough.is_set():
                query = {"watch": "1", "resourceVersion": version, "timeoutSeconds": "3"}
                try:
                    with client.stream("GET", PATH, params=query) as response:
                        for line in response.iter_lines():
                            event = orjson.loads(line)
                            meta = event["object"]["metadata"]
                            version = meta["resourceVersion"]
                            self.seen.append(meta["name"])
                except httpx.HTTPError:
                    time.sleep(0.05)


def write(client: httpx.Client, name: str) -> None:
    """Repeats the write until it is acknowledged. AlreadyExists after a failure means that the first attempt
    succeeded.
    """
    end = time.monotonic() + TIMEOUT
    while time.monotonic() < end:
        try:
            if client.post(PATH, json=config_map(name)).status_code in (201, 409):
                return
        except httpx.HTTPError:
            pass
        time.sleep(0.02)
    raise AssertionError(f"{name} could not be written within {TIMEOUT} s")


def test_a_leader_is_killed_and_nothing_is_lost(tmp_path: Path, members: list[MemberProcess]) -> None:
    urls = ",".join(member.client_url for member in members)
    with start_apiserver(tmp_path / "api", urls) as server, server.http() as client:
        watching = Watching(server)
        watching.start()
        assert watching.begun.wait(TIMEOUT)
        names = [f"n-{number}" for number in range(BEFORE + AFTER)]
        for name in names[:BEFORE]:
            write(client, name)
        lost = leader_of(members)
        lost.kill()
        for name in names[BEFORE:]:
            write(client, name)
        listed_names = {item["metadata"]["name"] for item in client.get(PATH).json()["items"]}
        assert set(names) <= listed_names
        end = time.monotonic() + TIMEOUT
        while time.monotonic() < end and not set(names) <= set(watching.seen):
            time.sleep(0.05)
        watching.enough.set()
        assert [name for name in watching.seen if name in set(names)] == names, "each once, in the order of writing"

        left = next(member for member in members if member is not lost)
        raw = left.etcdctl("get", "--prefix", "/registry/", "--print-value-only")
        values = [json.loads(line) for line in raw.splitlines() if line.startswith("{")]
        stored = {value["metadata"]["name"] for value in values if value["kind"] == "ConfigMap"}
        assert set(names) <= stored
        keys = left.etcdctl("get", "--prefix", "/registry/", "--keys-only").split()
        assert len(values) == len(keys), "whatever is stored can be read as JSON"

    asyncio.run(the_last_one_is_found(left))


async def the_last_one_is_found(named: MemberProcess) -> None:
    """A client that knew only one member, and asked it for the others while it was running."""
    client = EtcdClient([named.client_url])
    try:
        await client.sync_endpoints()
        named.kill()
        assert (await client.range(b"/registry/", b"/registry0", count_only=True, serializable=True)).count > 0
    finally:
        await client.close()
