"""Several workers on one port, and several apiservers behind one Service."""

from __future__ import annotations

import json
import os
import signal
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families

from apiserver.workers import WORKER_ENV_VAR, accepting_workers
from kubeclient.kubeconfig import KubeConfig
from tests.integration.apiserver.test_verbs import config_map
from tests.integration.components import ApiServer, Store, start_apiserver, start_store
from tests.support.waiting import eventually
from tools.bench import lean_http

pytestmark = pytest.mark.slow
PATH = "/api/v1/namespaces/default/configmaps"
ENDPOINTS = "/api/v1/namespaces/default/endpoints/kubernetes"
SLICE = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes"


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Store]:
    with start_store(tmp_path_factory.mktemp("store")) as running:
        yield running


def children(server: ApiServer) -> list[int]:
    pid = server.process.pid
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def workers_of(server: ApiServer, count: int) -> dict[str, httpx.Client]:
    """Connects to each worker. The growing request count shows which worker has responded."""
    by_worker: dict[str, httpx.Client] = {}
    with ExitStack() as spare:  # they stay open, or the worker with the fewest connections gets each next one
        for _ in range(200):
            client = server.http()
            before = list_counts(client)
            for _ in range(5):
                assert client.get(PATH, params={"limit": "1"}).status_code == 200
            after = list_counts(client)
            mine = max(after, key=lambda worker: after[worker] - before.get(worker, 0.0))
            if mine in by_worker:
                spare.callback(client.close)
            else:
                by_worker[mine] = client
            if len(by_worker) == count:
                return by_worker
    raise AssertionError(f"only workers {list(by_worker)} answer")


def list_counts(client: httpx.Client) -> dict[str, float]:
    """The number of lists of ConfigMaps, by worker."""
    lines = client.get("/metrics").text.splitlines()
    counts = [line for line in lines if line.startswith("apiserver_request_total{") and 'verb="LIST"' in line]
    return {
        line.partition('worker="')[2].partition('"')[0]: float(line.rpartition(" ")[2])
        for line in counts
        if 'resource="configmaps"' in line
    }


def written_by(server: ApiServer, prefix: str, stop: threading.Event, done: list[str]) -> None:
    """Creates objects until told to stop; `done` has the acknowledged ones. A connection may break, but no response
    may be wrong.
    """
    client = server.http()
    number = 0
    while not stop.is_set():
        number += 1
        name = f"{prefix}-{number}"
        while not stop.is_set():
            try:
                response = client.post(PATH, json=config_map(name))
            except httpx.TransportError:
                client.close()
                client = server.http()
                continue
            assert response.status_code in (201, 409), response.text
            done.append(name)
            break
    client.close()


class Watching:
    """Watches a collection as client-go's reflector does: after a broken stream it continues from the last event, or
    lists again.
    """

    def __init__(self, server: ApiServer) -> None:
        self._server = server
        self._revision = ""
        self.seen: set[str] = set()
        self.stop = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        while not self.stop.is_set():
            try:
                with self._server.http() as client:
                    self._follow(client)
            except httpx.TransportError:
                continue

    def _follow(self, client: httpx.Client) -> None:
        if not self._revision:
            listing = client.get(PATH).json()
            self.seen |= {item["metadata"]["name"] for item in listing["items"]}
            self._revision = listing["metadata"]["resourceVersion"]
        query = {"watch": "true", "resourceVersion": self._revision, "timeoutSeconds": "2"}
        with client.stream("GET", PATH, params=query) as response:
            for line in response.iter_lines():
                event = json.loads(line)
                if event["type"] == "ERROR":  # this worker was started in the meantime
                    self._revision = ""
                    return
                self._revision = event["object"]["metadata"]["resourceVersion"]
                self.seen.add(event["object"]["metadata"]["name"])

    def end(self) -> None:
        self.stop.set()
        self._thread.join()


def readiness(server: ApiServer) -> set[int]:
    """What load balancers hear, on twenty new connections."""
    collected = set()
    for _ in range(20):
        with server.http() as client:
            collected.add(client.get("/readyz").status_code)
    return collected


def test_a_worker_that_is_killed_costs_nothing(tmp_path: Path, store: Store) -> None:
    with start_apiserver(tmp_path, store.url, "--workers=2", "--shutdown-delay-duration=1h") as server:
        eventually(lambda: server.text().count("serving https://") == 2)
        watching = [Watching(server) for _ in range(4)]
        stop = threading.Event()
        done: list[list[str]] = [[] for _ in range(4)]
        writers = [threading.Thread(target=written_by, args=(server, f"w{n}", stop, done[n])) for n in range(4)]
        for writer in writers:
            writer.start()
        eventually(lambda: min(map(len, done)) > 5)
        for pid in children(server):
            os.kill(pid, signal.SIGKILL)
            reached = [len(written) + 5 for written in done]
            eventually(lambda reached=reached: all(len(o) > r for o, r in zip(done, reached, strict=True)))  # type: ignore[misc]
            eventually(lambda: len(children(server)) == 1)
        stop.set()
        for writer in writers:
            writer.join()
        expected = {name for written in done for name in written}
        with server.http() as client:
            listed = {item["metadata"]["name"] for item in client.get(PATH).json()["items"]}
        assert expected <= listed
        for watcher in watching:
            eventually(lambda watcher=watcher: expected <= watcher.seen)  # type: ignore[misc]
            watcher.end()
        eventually(lambda: server.text().count("serving https://") == 3)
        both = workers_of(server, 2).values()
        server.process.send_signal(signal.SIGTERM)
        eventually(lambda: {client.get("/readyz").status_code for client in both} == {500})
        other = Path(f"/proc/{children(server)[0]}")
        server.kill()
        eventually(lambda: not other.exists())


def test_workers_agree_and_are_counted_apart(tmp_path: Path, store: Store) -> None:
    with start_apiserver(tmp_path, store.url, "--workers=2") as server:
        eventually(lambda: server.text().count("serving https://") == 2)
        first, second = workers_of(server, 2).values()
        assert list_counts(first).keys() == list_counts(second).keys() == {"0", "1"}
        families = list(text_string_to_metric_families(first.get("/metrics").text))
        assert len({(family.name, family.type) for family in families}) == len(families)
        [memory] = [family for family in families if family.name == "process_resident_memory_bytes"]
        assert [sample.labels for sample in memory.samples] == [{"worker": "0"}, {"worker": "1"}]
        for number in range(20):
            path = f"{PATH}/agree-{number}"
            assert first.post(PATH, json=config_map(f"agree-{number}")).status_code == 201
            assert second.get(path).status_code == 200
            assert second.delete(path).status_code == 200
            assert first.get(path).status_code == 404
        pids = children(server)
        server.process.send_signal(signal.SIGTERM)
        assert server.process.wait(40) == 0
        assert not any(Path(f"/proc/{pid}").exists() for pid in pids)


def test_new_clients_do_not_wait_for_a_worker_that_hangs(tmp_path: Path, store: Store) -> None:
    with start_apiserver(tmp_path, store.url, "--workers=2") as server:
        eventually(lambda: server.text().count("serving https://") == 2)
        both = workers_of(server, 2).values()
        eventually(lambda: all(client.get("/readyz").is_success for client in both))
        for pid in server.process.pid, *children(server):
            os.kill(pid, signal.SIGSTOP)
            try:
                assert readiness(server) == {200}
            finally:
                os.kill(pid, signal.SIGCONT)


async def test_lasting_connections_move_to_a_worker_with_less_to_do(tmp_path: Path, store: Store) -> None:
    with start_apiserver(tmp_path, store.url, "--workers=2") as server, server.http() as client:
        eventually(lambda: server.text().count("serving https://") == 2)
        os.kill(children(server)[0], signal.SIGKILL)
        eventually(lambda: "; restarting" in server.text())
        async with lean_http.opened(KubeConfig.load(server.kubeconfig()), 16) as connections:  # all with the first
            eventually(lambda: server.text().count("serving https://") == 3)
            for _ in range(200):
                before = list_counts(client).get("1", 0)
                await lean_http.send(
                    connections, 500, lambda connection, _: connection.prepared("GET", f"{PATH}?limit=1")
                )
                if list_counts(client).get("1", 0) - before > 150:
                    return
    pytest.fail("the first worker keeps its clients")


#: The apiserver, whose supervisor looks more often and finds every load a heavy one.
EAGER = """
import sys
from apiserver import __main__, workers
workers.SAMPLE_SECONDS, workers.SCALE_DOWN_SAMPLES = 0.2, 5
workers.SCALE_UP_UTILIZATION, workers.SCALE_DOWN_UTILIZATION = 0.02, 0.01
workers.SCALE_UP_SAMPLES = 1
workers.os.sched_getaffinity = lambda _: {0, 1}
__main__.STOP_SECONDS = 0.1
sys.exit(__main__.main())
"""


def test_workers_scale_with_load(tmp_path: Path, store: Store) -> None:
    program = sys.executable, "-c", EAGER
    with start_apiserver(tmp_path, store.url, "--max-workers=2", program=program) as server:
        stop, done = threading.Event(), list[str]()
        writer = threading.Thread(target=written_by, args=(server, "grow", stop, done))
        writer.start()
        eventually(lambda: server.text().count("serving https://") == 2)
        other, going_on = workers_of(server, 2)["1"], threading.Event()
        variables = Path(f"/proc/{children(server)[0]}/environ").read_text().split("\0")
        [about] = [entry.partition("=")[2] for entry in variables if entry.startswith(WORKER_ENV_VAR)]
        assert os.getpriority(os.PRIO_PROCESS, children(server)[0]) == os.nice(0), "or a busy host starves its clients"
        assert os.getsid(children(server)[0]) != os.getsid(server.process.pid), "or both get one share of it"

        def body() -> Iterator[bytes]:
            yield b" "
            going_on.wait()
            yield json.dumps(config_map("slow")).encode()

        with ThreadPoolExecutor() as pool:
            slow = pool.submit(other.post, PATH, content=body(), headers={"Content-Type": "application/json"})
            stop.set()
            writer.join()
            with open(f"/proc/{server.process.pid}/fd/{json.loads(about)['loads']}", "rb") as loads:
                eventually(lambda: 1 not in accepting_workers(loads.fileno()))
            time.sleep(1.0)  # it ended in this time if it did not wait for its clients
            going_on.set()
            assert slow.result().status_code == 201
        eventually(lambda: not children(server))
        with server.http() as client:
            assert set(done) <= {item["metadata"]["name"] for item in client.get(PATH).json()["items"]}
        with pytest.raises(AssertionError, match="Address already in use"):
            start_apiserver(tmp_path / "b", store.url, "--workers=2", f"--secure-port={server.url.rpartition(':')[2]}")


def test_startup_failure_stops_all_workers(tmp_path: Path, store: Store) -> None:
    with pytest.raises(AssertionError, match=r"no-such-file"):
        start_apiserver(tmp_path, store.url, "--workers=2", f"--token-auth-file={tmp_path / 'no-such-file'}")


def addresses(client: httpx.Client) -> set[str]:
    listed = {address["ip"] for address in client.get(ENDPOINTS).json()["subsets"][0]["addresses"]}
    sliced = {endpoint["addresses"][0] for endpoint in client.get(SLICE).json()["endpoints"]}
    return listed if listed == sliced else set()


def test_endpoints_track_apiservers(tmp_path: Path, store: Store) -> None:
    with ExitStack() as stack:
        one = stack.enter_context(start_apiserver(tmp_path / "a", store.url, "--advertise-address=192.0.2.1"))
        client = stack.enter_context(one.http())
        eventually(lambda: addresses(client) == {"192.0.2.1"})

        def other(number: int) -> ApiServer:
            flag = f"--advertise-address=192.0.2.{number}"
            return start_apiserver(tmp_path / str(number), store.url, flag, certificates=one.certificates)

        two, three = stack.enter_context(other(2)), stack.enter_context(other(3))
        eventually(lambda: addresses(client) == {"192.0.2.1", "192.0.2.2", "192.0.2.3"})
        assert two.stop() == 0
        eventually(lambda: addresses(client) == {"192.0.2.1", "192.0.2.3"})
        three.kill()
        eventually(lambda: addresses(client) == {"192.0.2.1"})


def test_an_apiserver_leaves_the_endpoints_before_it_closes_its_port(tmp_path: Path, store: Store) -> None:
    """Otherwise pods are sent to the closed port, however long the delay is."""
    with start_apiserver(tmp_path / "a", store.url, "--advertise-address=192.0.2.1") as one, one.http() as client:
        flags = "--advertise-address=192.0.2.2", "--shutdown-delay-duration=1h"
        two = start_apiserver(tmp_path / "b", store.url, *flags, certificates=one.certificates)
        try:
            eventually(lambda: addresses(client) == {"192.0.2.1", "192.0.2.2"})
            two.process.terminate()
            eventually(lambda: addresses(client) == {"192.0.2.1"})
            assert readiness(two) == {500}
        finally:
            two.kill()
