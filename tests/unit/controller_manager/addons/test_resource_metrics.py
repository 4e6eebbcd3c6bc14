"""The metrics API: rates between two readings of the kubelets, and the responses for kubectl and autoscalers."""

from __future__ import annotations

import asyncio
import re
from typing import Any
from unittest.mock import patch

import msgspec
import pytest

from apimachinery.errors import StatusError
from controller_manager.addons.resource_metrics import responses
from controller_manager.addons.resource_metrics.api import ResourceMetricsApi
from controller_manager.addons.resource_metrics.scraper import (
    INITIAL_SCRAPE_INTERVAL,
    KubeletScraper,
    MetricsPoint,
    ResourceUsage,
    ScrapeError,
    compute_pod_usage,
    compute_usage,
    parse_resource_metrics,
)
from kubelet.server.stats import ResourceUsageStats, StatsSample, resource_metrics
from serving.delegated_auth import NonResourceAttributes, ResourceAttributes
from tests.support.manual_clock import ManualClock
from tests.unit.kubeclient.memory_api import MemoryApi
from tests.unit.kubelet.event_loop import settled

START = 1_800_000_000.0


def exposition(at: float, cpu: float, pod: str = "web", memory: int = 64 << 20) -> str:
    """The text that our kubelet writes for one container that has run since `START`."""
    use = ResourceUsageStats("id", "app", pod, "x", "uid", START, cpu, 0.0, memory, memory, memory, 0, 0)
    return resource_metrics(
        StatsSample(timestamp=at, containers=(use,), node=ResourceUsageStats(cpu_seconds=2 * cpu, memory=1 << 30))
    )


class Machines:
    """Kubelets by URL; each has used a quarter of a core since `START`."""

    def __init__(self, clock: ManualClock) -> None:
        self.clock = clock
        self.asked: list[str] = []
        self.dead: set[str] = set()
        #: Seconds between two measurements, as kubelets with cAdvisor have.
        self.period = 0.0

    async def get(self, server: str, path: str) -> str:
        self.asked.append(server)
        if server in self.dead:
            raise ScrapeError(f"{server} does not answer")
        now = self.clock.now()
        now -= now % self.period if self.period else 0.0
        return exposition(now, (now - START) / 4)

    async def disconnect(self, server: str) -> None: ...


class Impatient(ManualClock):
    """A clock whose `sleep` returns at once and advances the time."""

    async def sleep(self, seconds: float) -> None:
        self.advance(seconds)


@pytest.fixture
def clock() -> Impatient:
    return Impatient(START + 600)


@pytest.fixture
def machines(clock: Impatient) -> Machines:
    return Machines(clock)


@pytest.fixture
def kubelets(machines: Machines, clock: Impatient) -> KubeletScraper:
    return KubeletScraper(machines, clock)  # type: ignore[arg-type]


def test_parses_kubelet_metrics() -> None:
    sample = parse_resource_metrics(exposition(START + 20, 5.0), 0.0)
    assert sample.node == MetricsPoint(START + 20, 10.0, 1 << 30)
    assert sample.pods == {("x", "web"): {"app": MetricsPoint(START + 20, 5.0, 64 << 20, START)}}


@pytest.mark.parametrize(
    "line",
    [
        "node_memory_working_set_bytes +Inf",
        "node_cpu_usage_seconds_total NaN",
        "node_cpu_usage_seconds_total -1e300",
        'container_cpu_usage_seconds_total{pod="web"} 1e300',
        "node_cpu_usage_seconds_total 1 1e18",
    ],
)
def test_a_number_that_would_break_the_list_of_all_nodes_fails_the_scrape(line: str) -> None:
    name = line.replace("{", " ").split()[0]
    kind = "counter" if name.endswith("_total") else "gauge"
    with pytest.raises(ValueError, match="out of range"):
        parse_resource_metrics(f"# TYPE {name} {kind}\n{line}\n", START)


@pytest.mark.parametrize(
    ("before", "now", "cores"),
    [
        (MetricsPoint(10.0, 1.0, 1), MetricsPoint(20.0, 6.0, 1), 0.5),
        (MetricsPoint(20.0, 6.0, 1), MetricsPoint(20.0, 6.0, 1), None),  # there is no second measurement
        (MetricsPoint(10.0, 9.0, 1), MetricsPoint(20.0, 6.0, 1), None),  # the container has restarted
        (
            MetricsPoint(10.0, 9.0, 1, 2.0),
            MetricsPoint(30.0, 6.0, 1, 18.0),
            0.5,
        ),  # it has, and is measured from its new start
        (None, MetricsPoint(20.0, 6.0, 1, 8.0), 0.5),  # a young container is measured from its start
        (None, MetricsPoint(20.0, 6.0, 1, 15.0), None),  # too young
        (None, MetricsPoint(2000.0, 6.0, 1, 15.0), None),
        (MetricsPoint(10.0, 1.0, 1), MetricsPoint(20.0, 6.0, 0), None),  # ended
    ],
)
def test_rates(before: MetricsPoint | None, now: MetricsPoint, cores: float | None) -> None:
    usage = compute_usage(before, now)
    assert (usage.cpu if usage else None) == cores


def test_a_pod_counts_whole_or_not_at_all() -> None:
    before, now = parse_resource_metrics(exposition(10.0, 1.0), 0.0), parse_resource_metrics(exposition(20.0, 2.0), 0.0)
    assert compute_pod_usage(before, now) == {("x", "web"): {"app": ResourceUsage(20.0, 10.0, 0.1, 64 << 20)}}
    now.pods["x", "web"]["other"] = MetricsPoint(20.0, 1.0, 1)
    assert compute_pod_usage(before, now) == {}


async def test_kubelets_are_scraped_on_demand(kubelets: KubeletScraper, machines: Machines, clock: Impatient) -> None:
    first = (await kubelets.get_usage({"n1": "a"}))["n1"]
    assert first.node is not None
    assert first.node.cpu == pytest.approx(0.5)
    assert first.node.window == pytest.approx(INITIAL_SCRAPE_INTERVAL)
    assert machines.asked == ["a", "a"]
    await kubelets.get_usage({"n1": "a"})
    assert len(machines.asked) == 2, "the same answer within a moment"
    clock.advance(15.0)
    second = (await kubelets.get_usage({"n1": "a"}))["n1"].pods["x", "web"]["app"]
    assert second.cpu == pytest.approx(0.25)
    assert second.window == pytest.approx(15.0)
    assert len(machines.asked) == 3, "the reading before serves again"
    clock.advance(3600.0)
    third = (await kubelets.get_usage({"n1": "a"}))["n1"].node
    assert third is not None
    assert third.window == pytest.approx(INITIAL_SCRAPE_INTERVAL), "not since the hour before"


async def test_kubelets_that_measure_seldom(kubelets: KubeletScraper, machines: Machines, clock: Impatient) -> None:
    machines.period = 10.0
    assert (await kubelets.get_usage({"n1": "a"}))["n1"].node is None, "not known yet"
    clock.advance(12.0)
    node_usage = (await kubelets.get_usage({"n1": "a"}))["n1"].node
    assert node_usage is not None
    assert node_usage.window == 10.0


async def test_a_clock_that_is_set_back_stops_no_metrics(kubelets: KubeletScraper, clock: Impatient) -> None:
    await kubelets.get_usage({"n": "https://n"})
    clock.set(clock.now() - 300)
    for _ in range(3):
        clock.advance(15.0)
        node_usage = (await kubelets.get_usage({"n": "https://n"}))["n"].node
    assert node_usage is not None
    assert node_usage.timestamp == clock.now()


async def test_a_dead_node_is_left_out(kubelets: KubeletScraper, machines: Machines) -> None:
    machines.dead.add("b")
    assert set(await kubelets.get_usage({"n1": "a", "n2": "b"})) == {"n1"}
    machines.asked.clear()
    await kubelets.get_usage({"n1": "a", "n2": "b"})
    assert machines.asked == [], "nor does the next reader wait for it"


def cluster() -> MemoryApi:
    api = MemoryApi()
    status = {"addresses": [{"type": "Hostname", "address": "h"}, {"type": "InternalIP", "address": "10.0.0.1"}]}
    gone = {**status, "conditions": [{"type": "Ready", "status": "Unknown"}]}
    api.objects["/api/v1/nodes/n1"] = {"metadata": {"name": "n1", "labels": {"a": "b"}}, "status": status}
    api.objects["/api/v1/nodes/n2"] = {"metadata": {"name": "n2"}, "status": gone}
    for name in ("web", "new"):
        metadata = {"name": name, "namespace": "x", "labels": {"app": name}}
        api.objects[f"/api/v1/pods/{name}"] = {"metadata": metadata, "spec": {"nodeName": "n1"}}
    return api


@pytest.mark.parametrize("version", responses.VERSIONS)
async def test_metrics_api_responses(kubelets: KubeletScraper, machines: Machines, version: str) -> None:
    api = ResourceMetricsApi(cluster().client(), kubelets.get_usage)
    base = f"/apis/metrics.k8s.io/{version}"

    async def ask(path: str, accept: str = "", method: str = "GET", **query: str) -> Any:
        return await api.handle(method, base + path, query, accept)

    assert [resource["name"] for resource in (await ask(""))["resources"]] == ["nodes", "pods"]
    (node,) = (await ask("/nodes"))["items"]
    assert machines.asked == ["https://10.0.0.1:10250"] * 2
    assert (node["metadata"]["labels"], node["window"]) == ({"a": "b"}, "1.2s")
    assert node["usage"] == {"cpu": "500m", "memory": "1Gi"}
    pods = await ask("/pods")
    assert (pods["apiVersion"], pods["kind"]) == (f"metrics.k8s.io/{version}", "PodMetricsList")
    assert [(item["metadata"]["name"], item["containers"]) for item in pods["items"]] == [
        ("web", [{"name": "app", "usage": {"cpu": "250m", "memory": "64Mi"}}])
    ], "what is not measured yet is left out"
    assert (await ask("/pods", "application/json;as=Table"))["rows"][0]["cells"] == ["web", "250m", "65536Ki", "1.2s"]
    for path, method, code in (("/things", "GET", 404), ("/nodes", "DELETE", 405), ("/namespaces/x/nodes", "GET", 404)):
        with pytest.raises(StatusError) as refused:
            await ask(path, method=method)
        assert refused.value.code == code


def test_required_permissions(kubelets: KubeletScraper) -> None:
    api = ResourceMetricsApi(MemoryApi().client(), kubelets.get_usage)
    base = "/apis/metrics.k8s.io/v1beta1"
    assert api.attributes("get", base) == NonResourceAttributes("get", base)
    requested = api.attributes("get", base + "/namespaces/x/pods/web")
    assert requested == ResourceAttributes("get", "pods", "", "web", "metrics.k8s.io", "v1beta1", "x")
    requested = api.attributes("get", base + "/nodes")
    assert requested == ResourceAttributes("list", "nodes", "", "", "metrics.k8s.io", "v1beta1")


def _references(value: Any) -> set[str]:
    if isinstance(value, dict):
        own = {value["$ref"]} if "$ref" in value else set()
        return own.union(*map(_references, value.values()))
    return set().union(*map(_references, value)) if isinstance(value, list) else set()


def test_documents_for_explain_are_complete() -> None:
    index = responses.openapi_document("/openapi/v3")
    third, second = (
        responses.openapi_document("/openapi/v3/apis/metrics.k8s.io/v1beta1"),
        responses.openapi_document("/openapi/v2"),
    )
    assert index is not None
    assert third is not None
    assert second is not None
    assert list(index["paths"]) == ["apis/metrics.k8s.io/v1", "apis/metrics.k8s.io/v1beta1"]
    places = (
        ("#/components/schemas/", third, third["components"]["schemas"]),
        ("#/definitions/", second, second["definitions"]),
    )
    for place, document, schemas in places:
        assert _references(document) <= {place + name for name in schemas}
        assert len(document["paths"]) == (5 if document is third else 10)
        # Go's clients leave empty parts out when they write what they have read.
        assert not re.search(rb"\[\]|\{\}", msgspec.json.encode(document))
    assert responses.openapi_document("/openapi/v3/apis/other/v1") is None


async def test_all_kubelets_share_the_pause_between_their_first_readings() -> None:
    machines = Machines(clock := ManualClock(START + 600))
    kubelets = KubeletScraper(machines, clock)  # type: ignore[arg-type]
    reading = asyncio.ensure_future(kubelets.get_usage({f"n{number}": f"s{number}" for number in range(100)}))
    await settled()
    assert len(machines.asked) == 100
    clock.advance(2.0)
    assert len(await reading) == 100


async def test_only_the_nodes_of_the_pods_are_read(kubelets: KubeletScraper) -> None:
    client = cluster().client()
    with patch.object(client, "get_bytes", wraps=client.get_bytes) as requested:
        await ResourceMetricsApi(client, kubelets.get_usage).handle("GET", "/apis/metrics.k8s.io/v1beta1/pods", {}, "")
    assert [call.args[1].get("fieldSelector") for call in requested.mock_calls[1:]] == ["metadata.name=n1"]
