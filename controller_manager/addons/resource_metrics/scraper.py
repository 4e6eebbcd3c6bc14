"""Reads resource usage from kubelets, only when a client requests it.

A rate needs two readings. Regular clients get the rate since the previous request; the first request after a pause
waits a moment for a second reading. Between requests nothing runs.
"""

import asyncio
import logging
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field

from component_base.clock import Clock
from component_base.lazy_httpx import httpx
from component_base.size_limits import SizeLimitExceededError, iter_chunks, read_limited
from kubeclient.connection_pool import ConnectionPool
from kubeclient.kubeconfig import KubeConfig, TokenSource

#: Without an earlier reading, the rate is computed from the container's start, if its age in seconds is between these.
MIN_FRESH_CONTAINER_AGE, MAX_FRESH_CONTAINER_AGE = 10.0, 60.0

#: A worker chooses its numbers. Larger ones could not be written as a quantity, or as a time with a four-digit year.
MAX_VALUE, MAX_TIMESTAMP = 1 << 63, 1 << 37

_CPU_METRICS = ("node_cpu_usage_seconds", "container_cpu_usage_seconds")
_MEMORY_METRICS = ("node_memory_working_set_bytes", "container_memory_working_set_bytes")


@dataclass(slots=True)
class MetricsPoint:
    """A CPU and memory sample. Times are in seconds by the node's clock; `cpu` is cumulative core-seconds."""

    timestamp: float = 0.0
    cpu: float | None = None
    memory: int | None = None
    start_time: float = 0.0


@dataclass(slots=True)
class ScrapeResult:
    node: MetricsPoint = field(default_factory=MetricsPoint)
    #: Points of containers, by namespace and name of their pod.
    pods: dict[tuple[str, str], dict[str, MetricsPoint]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ResourceUsage:
    """Resource usage: `cpu` in cores, averaged over the `window` seconds before `timestamp`; `memory` in bytes."""

    timestamp: float
    window: float
    cpu: float
    memory: int


def parse_resource_metrics(text: str, now: float) -> ScrapeResult:
    """Parses a kubelet's /metrics/resource. `now` is the default timestamp. Raises ValueError for invalid Prometheus
    text, and for a number that is out of range.
    """
    # Imported here, since it brings a web server with it, which a cluster without nodes need not keep in memory.
    from prometheus_client.parser import text_string_to_metric_families

    result = ScrapeResult()
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            labels = sample.labels
            if family.name.startswith("node_"):
                point = result.node
            elif family.name.startswith("container_"):
                pod = result.pods.setdefault((labels.get("namespace", ""), labels.get("pod", "")), {})
                point = pod.setdefault(labels.get("container", ""), MetricsPoint())
            else:
                continue
            if family.name in _CPU_METRICS:
                point.cpu = _in_range(sample.value, MAX_VALUE)
                timestamp = float(sample.timestamp) if sample.timestamp is not None else now
                # Without the rounding, a rate could be divided by almost zero.
                point.timestamp = round(_in_range(timestamp, MAX_TIMESTAMP), 3)
            elif family.name in _MEMORY_METRICS:
                point.memory = int(_in_range(sample.value, MAX_VALUE))
            elif family.name == "container_start_time_seconds":
                point.start_time = sample.value
    return result


def _in_range(value: float, limit: int) -> float:
    if not 0 <= value <= limit:  # also NaN
        raise ValueError("a sample is out of range")
    return value


def compute_usage(previous: MetricsPoint | None, latest: MetricsPoint) -> ResourceUsage | None:
    """Returns the usage between two samples, or None if they are equal, a counter was reset, or a value is missing."""
    if latest.cpu is None or not latest.memory:  # a finished container keeps its CPU time, but has no memory
        return None
    if previous is None or previous.cpu is None or previous.start_time != latest.start_time:
        if (
            not latest.start_time
            or not MIN_FRESH_CONTAINER_AGE <= latest.timestamp - latest.start_time <= MAX_FRESH_CONTAINER_AGE
        ):
            return None
        previous = MetricsPoint(latest.start_time, 0.0)
    assert previous.cpu is not None
    window = latest.timestamp - previous.timestamp
    if not 0 < window <= 2 * MAX_WINDOW or latest.cpu < previous.cpu:  # too long after a node suspend
        return None
    return ResourceUsage(latest.timestamp, window, (latest.cpu - previous.cpu) / window, latest.memory)


def compute_pod_usage(previous: ScrapeResult, latest: ScrapeResult) -> dict[tuple[str, str], dict[str, ResourceUsage]]:
    """Returns usage by pod and container. Omits pods that lack data for a container, as their sum would be too low."""
    by_pod = {}
    for pod, containers in latest.pods.items():
        earlier: Mapping[str, MetricsPoint] = previous.pods.get(pod, {})
        usages = {name: compute_usage(earlier.get(name), point) for name, point in containers.items()}
        complete = {name: usage for name, usage in usages.items() if usage is not None}
        if len(complete) == len(usages):
            by_pod[pod] = complete
    return by_pod


log = logging.getLogger(__name__)

#: Seconds between the two scrapes for the first request after a pause; kubelets cache their response for a second.
INITIAL_SCRAPE_INTERVAL = 1.2
#: A rate is reused for as long as it was measured, but at most for this time.
MAX_CACHE_SECONDS = 10.0
#: A container takes less than 1 KB.
MAX_METRICS_BYTES = 8 << 20
#: An older reading is not used for a rate.
MAX_WINDOW = 120.0
TIMEOUT_SECONDS = 5.0
MAX_CONCURRENCY = 32


class ScrapeError(Exception):
    """A request to a kubelet failed or timed out."""


class KubeletConnections:
    """An HTTP client for kubelets, with the credentials and CA bundle of `config`."""

    def __init__(self, config: KubeConfig, clock: Clock) -> None:
        self._config = config
        self._tokens = TokenSource(config)
        self._clock = clock
        self._tls: ssl.SSLContext | None = None
        self._pools: dict[str, ConnectionPool] = {}

    async def get(self, server: str, path: str) -> str:
        """Returns the response body for `path` from the kubelet at the URL `server`. Raises `ScrapeError`."""
        if self._tls is None:
            self._tls = self._config.ssl_context()
        pool = self._pools.get(server)
        if pool is None:
            pool = self._pools[server] = ConnectionPool(server, self._tls, max_idle=1)
        token = self._tokens.token(self._clock.monotonic())
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                response = await pool.send("GET", path, headers, None, TIMEOUT_SECONDS)
                try:
                    body = (await read_limited(iter_chunks(response.chunk), MAX_METRICS_BYTES)).decode(
                        "utf-8", "replace"
                    )
                finally:
                    await response.close()
        except TimeoutError:
            raise ScrapeError(f"{server} timed out after {TIMEOUT_SECONDS:g} s") from None
        except (httpx.TransportError, SizeLimitExceededError) as error:
            raise ScrapeError(f"{server}: {str(error) or type(error).__name__}") from error
        if response.status != 200:
            raise ScrapeError(f"{server}{path} returned HTTP {response.status}: {body[:200]}")
        return body

    async def disconnect(self, server: str) -> None:
        if (connections := self._pools.pop(server, None)) is not None:
            await connections.close()

    async def close(self) -> None:
        for server in list(self._pools):
            await self.disconnect(server)


@dataclass(slots=True)
class _Kubelet:
    server: str
    previous: ScrapeResult = field(default_factory=ScrapeResult)
    last: ScrapeResult | None = None
    #: When `last` was scraped, on the monotonic clock.
    scraped_at: float = 0.0
    cached_until: float = float("-inf")
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


@dataclass(frozen=True, slots=True)
class NodeUsage:
    """The resource usage of a node and its pods. `node` is None until its kubelet reports it."""

    node: ResourceUsage | None
    pods: Mapping[tuple[str, str], Mapping[str, ResourceUsage]]


class KubeletScraper:
    """Scrapes kubelets on demand and caches their last two samples."""

    def __init__(self, connections: KubeletConnections, clock: Clock) -> None:
        self._connections = connections
        self._clock = clock
        self._kubelets: dict[str, _Kubelet] = {}
        self._semaphore = asyncio.Semaphore(MAX_CONCURRENCY)

    async def get_usage(self, servers: Mapping[str, str]) -> dict[str, NodeUsage]:
        """Returns the usage of each node in `servers` (kubelet URLs by node name), omitting nodes that do
        not respond.
        """
        now = self._clock.monotonic()
        for name, kubelet in list(self._kubelets.items()):
            if now - max(kubelet.scraped_at, kubelet.cached_until) > MAX_WINDOW and not kubelet.lock.locked():
                del self._kubelets[name]
                await self._connections.disconnect(kubelet.server)
        for name, server in servers.items():
            if name not in self._kubelets or self._kubelets[name].server != server:
                self._kubelets[name] = _Kubelet(server)
        targets = [(name, self._kubelets[name]) for name in servers]
        await asyncio.gather(*(self._refresh(name, kubelet) for name, kubelet in targets))
        scraped = ((name, kubelet.previous, kubelet.last) for name, kubelet in targets if kubelet.last is not None)
        return {
            name: NodeUsage(compute_usage(old.node, new.node), compute_pod_usage(old, new))
            for name, old, new in scraped
        }

    async def _refresh(self, name: str, kubelet: _Kubelet) -> None:
        async with kubelet.lock:
            if self._clock.monotonic() < kubelet.cached_until:
                return
            try:
                if kubelet.last is None or self._clock.monotonic() - kubelet.scraped_at > MAX_WINDOW:
                    kubelet.previous, kubelet.last = ScrapeResult(), await self._scrape(kubelet)
                    await self._clock.sleep(INITIAL_SCRAPE_INTERVAL)
                result = await self._scrape(kubelet)
                window = result.node.timestamp - kubelet.last.node.timestamp
                if window:  # some kubelets measure every ten seconds only; negative after a node's clock was set back
                    kubelet.previous = kubelet.last
                    kubelet.last = result
                kubelet.cached_until = kubelet.scraped_at + min(MAX_CACHE_SECONDS, max(window, INITIAL_SCRAPE_INTERVAL))
            except (ScrapeError, ValueError, OverflowError) as error:  # the parser divides integers of any size
                log.info("failed to scrape node %s: %s", name, error)
                kubelet.last = None
                kubelet.cached_until = self._clock.monotonic() + MAX_CACHE_SECONDS

    async def _scrape(self, kubelet: _Kubelet) -> ScrapeResult:
        async with self._semaphore:
            text = await self._connections.get(kubelet.server, "/metrics/resource")
        kubelet.scraped_at = self._clock.monotonic()
        return parse_resource_metrics(text, self._clock.now())
