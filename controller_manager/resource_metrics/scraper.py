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
from component_base.late_httpx import httpx
from component_base.size_limits import TooLarge, chunks_of, read_limited
from kubeclient.connection_pool import ConnectionPool
from kubeclient.kubeconfig import KubeConfig, TokenSource

#: Without an earlier reading, the rate is computed from the container's start, if its age in seconds is between these.
YOUNGEST, OLDEST = 10.0, 60.0

_CPU = ("node_cpu_usage_seconds", "container_cpu_usage_seconds")
_MEMORY = ("node_memory_working_set_bytes", "container_memory_working_set_bytes")


@dataclass(slots=True)
class MetricsPoint:
    """A CPU and memory sample. Times are in seconds by the node's clock; `cpu` is cumulative core-seconds."""

    at: float = 0.0
    cpu: float | None = None
    memory: int | None = None
    started: float = 0.0


@dataclass(slots=True)
class ScrapeResult:
    node: MetricsPoint = field(default_factory=MetricsPoint)
    #: Points of containers, by namespace and name of their pod.
    pods: dict[tuple[str, str], dict[str, MetricsPoint]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ResourceUsage:
    """Resource usage: `cpu` in cores, averaged over the `window` seconds before `timestamp`; `memory` in bytes."""

    at: float
    window: float
    cpu: float
    memory: int


def read(text: str, now: float) -> ScrapeResult:
    """Parses a kubelet's /metrics/resource. `now` is the default timestamp. Raises ValueError for invalid Prometheus
    text.
    """
    # Imported here, since it brings a web server with it, which a cluster without nodes need not keep in memory.
    from prometheus_client.parser import text_string_to_metric_families

    found = ScrapeResult()
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            labels = sample.labels
            if family.name.startswith("node_"):
                point = found.node
            elif family.name.startswith("container_"):
                pod = found.pods.setdefault((labels.get("namespace", ""), labels.get("pod", "")), {})
                point = pod.setdefault(labels.get("container", ""), MetricsPoint())
            else:
                continue
            if family.name in _CPU:
                point.cpu = sample.value
                point.at = float(sample.timestamp) if sample.timestamp is not None else now
            elif family.name in _MEMORY:
                point.memory = int(sample.value)
            elif family.name == "container_start_time_seconds":
                point.started = sample.value
    return found


def used(before: MetricsPoint | None, now: MetricsPoint) -> ResourceUsage | None:
    """Returns the usage between two samples, or None if they are equal, a counter was reset, or a value is missing."""
    if now.cpu is None or not now.memory:  # a finished container keeps its CPU time, but has no memory
        return None
    if before is None or before.cpu is None or before.started != now.started:
        if not now.started or not YOUNGEST <= now.at - now.started <= OLDEST:
            return None
        before = MetricsPoint(now.started, 0.0)
    assert before.cpu is not None
    window = now.at - before.at
    if not 0 < window <= 2 * LONGEST_WINDOW or now.cpu < before.cpu:  # too long after a node suspend
        return None
    return ResourceUsage(now.at, window, (now.cpu - before.cpu) / window, now.memory)


def used_by_pods(before: ScrapeResult, now: ScrapeResult) -> dict[tuple[str, str], dict[str, ResourceUsage]]:
    """Returns usage by pod and container. Omits pods that lack data for a container, as their sum would be too low."""
    found = {}
    for pod, containers in now.pods.items():
        earlier: Mapping[str, MetricsPoint] = before.pods.get(pod, {})
        uses = {name: used(earlier.get(name), point) for name, point in containers.items()}
        whole = {name: use for name, use in uses.items() if use is not None}
        if len(whole) == len(uses):
            found[pod] = whole
    return found


log = logging.getLogger(__name__)

#: Seconds between the two scrapes for the first request after a pause; kubelets cache their response for a second.
FIRST_GAP = 1.2
#: A rate is reused for as long as it was measured, but at most for this time.
FRESH_SECONDS = 10.0
#: A container takes less than 1 KB.
MAX_METRICS_BYTES = 8 << 20
#: An older reading is not used for a rate.
LONGEST_WINDOW = 120.0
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
        self._servers: dict[str, ConnectionPool] = {}

    async def get(self, server: str, path: str) -> str:
        """Returns the response body for `path` from the kubelet at the URL `server`. Raises `ScrapeError`."""
        if self._tls is None:
            self._tls = self._config.ssl_context()
        connections = self._servers.get(server)
        if connections is None:
            connections = self._servers[server] = ConnectionPool(server, self._tls, idle=1)
        token = self._tokens.token(self._clock.monotonic())
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                reply = await connections.send("GET", path, headers, None, TIMEOUT_SECONDS)
                try:
                    body = (await read_limited(chunks_of(reply.chunk), MAX_METRICS_BYTES)).decode("utf-8", "replace")
                finally:
                    await reply.close()
        except TimeoutError:
            raise ScrapeError(f"{server} timed out after {TIMEOUT_SECONDS:g} s") from None
        except (httpx.TransportError, TooLarge) as error:
            raise ScrapeError(f"{server}: {str(error) or type(error).__name__}") from error
        if reply.status != 200:
            raise ScrapeError(f"{server}{path} returned HTTP {reply.status}: {body[:200]}")
        return body

    async def forget(self, server: str) -> None:
        if (connections := self._servers.pop(server, None)) is not None:
            await connections.close()

    async def close(self) -> None:
        for server in list(self._servers):
            await self.forget(server)


@dataclass(slots=True)
class _Kubelet:
    server: str
    before: ScrapeResult = field(default_factory=ScrapeResult)
    last: ScrapeResult | None = None
    #: When `last` was scraped, on the monotonic clock.
    read: float = 0.0
    good_until: float = float("-inf")
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)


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
        self._known: dict[str, _Kubelet] = {}
        self._slots = asyncio.Semaphore(MAX_CONCURRENCY)

    async def uses(self, servers: Mapping[str, str]) -> dict[str, NodeUsage]:
        """Returns the usage of each node in `servers` (kubelet URLs by node name), omitting nodes that do
        not respond.
        """
        now = self._clock.monotonic()
        for name, one in list(self._known.items()):
            if now - max(one.read, one.good_until) > LONGEST_WINDOW and not one.turn.locked():
                del self._known[name]
                await self._connections.forget(one.server)
        for name, server in servers.items():
            if name not in self._known or self._known[name].server != server:
                self._known[name] = _Kubelet(server)
        known = [(name, self._known[name]) for name in servers]
        await asyncio.gather(*(self._renew(name, one) for name, one in known))
        read = ((name, one.before, one.last) for name, one in known if one.last is not None)
        return {name: NodeUsage(used(old.node, new.node), used_by_pods(old, new)) for name, old, new in read}

    async def _renew(self, name: str, one: _Kubelet) -> None:
        async with one.turn:
            if self._clock.monotonic() < one.good_until:
                return
            try:
                if one.last is None or self._clock.monotonic() - one.read > LONGEST_WINDOW:
                    one.before, one.last = ScrapeResult(), await self._ask(one)
                    await self._clock.sleep(FIRST_GAP)
                result = await self._ask(one)
                window = result.node.at - one.last.node.at
                if window:  # some kubelets measure every ten seconds only; negative after a node's clock was set back
                    one.before, one.last = one.last, result
                one.good_until = one.read + min(FRESH_SECONDS, max(window, FIRST_GAP))
            except (ScrapeError, ValueError) as error:
                log.info("failed to scrape node %s: %s", name, error)
                one.last = None
                one.good_until = self._clock.monotonic() + FRESH_SECONDS

    async def _ask(self, one: _Kubelet) -> ScrapeResult:
        async with self._slots:
            text = await self._connections.get(one.server, "/metrics/resource")
        one.read = self._clock.monotonic()
        return read(text, self._clock.now())
