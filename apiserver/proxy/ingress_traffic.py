"""Serves `accesslog` and `traffic` of ingress.skiff.dev, for one namespace or all, by querying every node.

The server has authorized `list`. As with history.skiff.dev, the group is not in discovery.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from itertools import islice
from urllib.parse import urlencode

import msgspec
from msgspec.structs import asdict, replace

from apimachinery import errors, timestamps
from apiserver.interfaces import InternalObjectClient
from apiserver.proxy.options import ProxyHandlers
from apiserver.request.exchange import HttpExchange
from component_base.clock import Clock
from component_base.lazy_httpx import httpx
from component_base.size_limits import read_response
from component_base.tasks import for_each_concurrently
from contracts import ingress_traffic as api
from contracts.ingress_traffic import LATENCY_BOUNDS, Minute, NodeQuery, NodeReport
from kinds.resources import require

MAX_NODES = 100
CONCURRENCY = 25
TIMEOUT_SECONDS = 3.0
#: Requests for one namespace that may be in progress.
MAX_RUNNING = 8


class NodeUnavailableError(Exception):
    """The message completes a sentence about the node. Tenants see it, so it has no addresses."""


async def query_node(proxies: ProxyHandlers, node: str, query: NodeQuery) -> NodeReport:
    """Raises NodeUnavailableError."""
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            target = await proxies.resolver.kubelet(node)
            client = await proxies.transport.client(target)
            request = target.request(client, "GET", f"{api.KUBELET_PATH}?{urlencode(asdict(query))}")
            response = await read_response(await client.send(request, stream=True), api.MAX_REPORT_BYTES)
    except (OSError, errors.StatusError, httpx.HTTPError) as error:
        raise NodeUnavailableError("it does not respond") from error
    if response.status_code == 404:
        raise NodeUnavailableError("it keeps no access log, and may need an upgrade")
    try:
        return msgspec.json.decode(response.content, type=NodeReport)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise NodeUnavailableError("its kube-proxy does not respond properly") from error


class IngressTrafficApi:
    def __init__(
        self, objects: InternalObjectClient, query: Callable[[str, NodeQuery], Awaitable[NodeReport]], clock: Clock
    ) -> None:
        self._objects = objects
        self._query = query
        self._clock = clock
        self._running = Counter[str]()

    async def __call__(self, exchange: HttpExchange) -> None:
        target = exchange.target
        if target.version != api.VERSION or target.resource not in (api.ACCESS_LOG, api.TRAFFIC):
            raise errors.path_not_found()
        if target.verb != "list" or target.name:  # a permission for one name must not return everything
            raise errors.method_not_allowed(target.resource, api.GROUP, target.verb)
        created = self._creation_time(target.namespace) if target.namespace else 0.0
        query = _parse_query(target.resource, target.namespace, exchange.query)
        positions = {}
        for entry in filter(None, exchange.query.get("after", "").split(",")):
            node, _, positions[node] = entry.partition(":")
        if self._running[query.namespace] >= MAX_RUNNING:
            raise errors.StatusError(429, "TooManyRequests", "too many requests for this traffic; try again later")
        self._running[query.namespace] += 1
        try:
            reports, warnings = await self._collect(query, positions)
        finally:
            self._running -= Counter([query.namespace])
        reports = {node: since(report, created) for node, report in reports.items()}
        if query.resource == api.TRAFFIC:
            body = msgspec.json.encode(merge_traffic(reports, warnings, self._clock.now()))
        else:
            body = msgspec.json.encode(merge_access_logs(reports, warnings, positions, query.limit))
        await exchange.respond(200, body + b"\n")  # unlike `respond_json`, this keeps the lines out of the audit log

    def _creation_time(self, name: str) -> float:
        """Raises StatusError 404."""
        namespace = self._objects.get(require("v1", "namespaces"), "", name)
        if namespace is None:
            raise errors.not_found("namespaces", "", name)
        return timestamps.parse_or(namespace["metadata"].get("creationTimestamp"), 0.0)

    async def _collect(self, query: NodeQuery, positions: Mapping[str, str]) -> tuple[dict[str, NodeReport], list[str]]:
        """Returns the reports by node, and a warning for each node without one."""
        count, nodes = self._objects.list_lazily(require("v1", "nodes"), "")
        reports: dict[str, NodeReport] = {}
        warnings = [f"only {MAX_NODES} of {count} nodes are included"] if count > MAX_NODES else []

        async def add_report(node: str) -> None:
            try:
                reports[node] = await self._query(node, replace(query, after=positions.get(node, "")[:64]))
            except NodeUnavailableError as error:
                warnings.append(f"node {node} is left out: {error}")

        names = [node["metadata"]["name"] for node in islice(nodes, MAX_NODES)]
        await for_each_concurrently(names, add_report, CONCURRENCY)
        return reports, sorted(warnings)


def _parse_query(resource: str, namespace: str, parameters: Mapping[str, str]) -> NodeQuery:
    """Raises StatusError 400."""
    object_ = parameters.get("object", "")
    if object_ and not (namespace and "/" in object_ and len(object_) <= 320):
        raise errors.bad_request("object needs a namespace, and must be KIND/NAME, such as Ingress/web")
    limit = parameters.get("tailLines", api.MAX_LINES)
    fields = {"resource": resource, "namespace": namespace, "object": object_, "limit": limit}
    try:
        return msgspec.convert(fields, NodeQuery, strict=False)
    except msgspec.ValidationError:
        raise errors.bad_request(f"tailLines must be between 0 and {api.MAX_LINES}") from None


def since(report: NodeReport, created: float) -> NodeReport:
    """Returns a report without the requests from before its namespace was created.

    Routes are logged by name. A node that was cut off while the namespace was replaced has kept the earlier tenant's.
    """
    lines = [line for line in report.lines if line.time >= created]
    return replace(report, lines=lines, minutes=[minute for minute in report.minutes if minute.time + 60 > created])


def merge_access_logs(
    reports: Mapping[str, NodeReport], warnings: list[str], positions: Mapping[str, str], limit: int
) -> api.AccessLog:
    """Returns at most `limit` lines, oldest first. A node without a report keeps its entry in `positions`.

    The nodes take turns with their newest lines. A cut by time would let one node displace all others with its clock.
    """
    ranked = []
    for node, report in reports.items():
        for turn, line in enumerate(reversed(report.lines)):
            ranked.append((turn, node, line))
    ranked.sort(key=lambda item: (item[0], -item[2].time, item[1]))
    kept = sorted(ranked[:limit], key=lambda item: (item[2].time, item[1], -item[0]))
    if (len(ranked) > limit and positions) or any(report.hasGap for report in reports.values()):
        warnings = [*warnings, "some lines are left out, since requests arrive faster than they can be shown"]
    latest = {**positions, **{node: report.position for node, report in reports.items()}}
    return api.AccessLog(
        entries=[api.AccessLogEntry(node, line.text) for _, node, line in kept],
        position=",".join(f"{node}:{position}" for node, position in sorted(latest.items())),
        warnings=warnings,
    )


def merge_traffic(reports: Mapping[str, NodeReport], warnings: list[str], now: float) -> api.Traffic:
    """Returns the sums of all nodes for each of the last minutes; none if no node has responded."""
    last = int(now // 60)
    sums = {60 * number: Minute.empty(60 * number) for number in range(last - api.MINUTES + 1, last + 1)}
    for minute in (minute for report in reports.values() for minute in report.minutes):
        if minute.time in sums:
            sums[minute.time].add(minute)
    points = [
        api.TrafficPoint(
            time=minute.time,
            requests=minute.requests,
            clientErrors=minute.clientErrors,
            serverErrors=minute.serverErrors,
            latency=_quantile(0.95, minute.latencies),
        )
        for minute in sums.values()
    ]
    if (counted := min((report.countedMinutes for report in reports.values()), default=api.MINUTES)) < api.MINUTES:
        warnings = [*warnings, f"a node's kube-proxy started {counted} min ago, and has no earlier requests"]
    return api.Traffic(points=points if reports else [], warnings=warnings)


def _quantile(share: float, counts: list[int]) -> float | None:
    """Estimates a quantile in seconds as Prometheus' histogram_quantile does. Returns None for an empty histogram."""
    rank = share * sum(counts)
    if not rank:
        return None
    for low, high, count in zip((0.0, *LATENCY_BOUNDS), LATENCY_BOUNDS, counts, strict=False):
        if rank <= count:
            return low + (high - low) * rank / count
        rank -= count
    return LATENCY_BOUNDS[-1]
