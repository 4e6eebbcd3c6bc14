"""Keeps the recent lines of HAProxy's access log, and counts their requests by route. No I/O.

Lines arrive in batches. One regular expression and a Counter reduce a batch, so no Python code runs for each request.
Only published routes have statistics; nothing that a client sends becomes a label.
"""

import re
from bisect import bisect_left
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from component_base.distribution import HistogramBuckets
from component_base.metrics_text import MetricFamily, format_labels
from contracts import ingress_traffic
from contracts.ingress_traffic import LATENCY_BOUNDS, MINUTES, LogLine, Minute, NodeQuery, NodeReport

#: For all routes together: about 20,000 lines.
MAX_RECENT_BYTES = 4 << 20
#: What Python needs for a batch besides its text.
_BATCH_OVERHEAD = 200
#: Stands in the log for a request that no route has served.
NO_ROUTE = "-"
#: The `log-format` in `haproxy.txt`; the groups are status, route and milliseconds. HAProxy encodes a client's quotes.
#: A request that it cannot parse has neither a user agent nor a host.
_LINE = re.compile(
    r'^\S+ - - \[[^]]{26}\] "[^"]*" (-?\d{1,3}) \d+ "-"(?: "[^"]*" "[^"]*")? (\S+) (-?\d{1,12}) \S\S$', re.MULTILINE
)
#: A request without a route. The groups are its line up to the method, the rest up to the host, status and host.
_UNROUTED = re.compile(r'^([^"\n]*"\S*) \S*( [^"]*" (-?\d+) \d+ "-" "[^"]*") "([^"]*)"(?= - )', re.MULTILINE)
_AUTHORITY = re.compile(r"([\w.~-]+|\[[\w:.%]+\])(:\d*)?")
#: Java's servers put the session's ID into the path until they have seen a cookie.
_SESSION_ID = re.compile(r';(?:jsessionid|JSESSIONID)=[^ "/;]*')
#: The route is the third field from the end of a line.
_ROUTE_FIELD = -3
_PRINTABLE = bytes(byte if 32 <= byte < 127 or byte == ord("\n") else ord("?") for byte in range(256))
_SWITCHING_PROTOCOLS = 101
_LABELS = "route_kind", "route_namespace", "route_name"


class _Batch(NamedTuple):
    number: int
    time: float
    text: str


@dataclass(slots=True)
class _RouteStatistics:
    #: Earlier batches may have lines of a deleted route with this name, and so of another tenant.
    first_batch: int
    #: By class of status, such as "2xx".
    requests: Counter[str] = field(default_factory=Counter)
    latencies: HistogramBuckets = field(default_factory=lambda: HistogramBuckets(LATENCY_BOUNDS))
    minutes: list[Minute] = field(default_factory=list)

    def add(self, status: int, seconds: float, count: int, minute_start: int) -> None:
        if not self.minutes or self.minutes[-1].time != minute_start:
            self.minutes = [*self.minutes[1 - MINUTES :], Minute.empty(minute_start)]
        minute = self.minutes[-1]
        self.requests[f"{status // 100}xx" if 100 <= status < 600 else "other"] += count
        minute.requests += count
        if 400 <= status < 500:
            minute.clientErrors += count
        elif status >= 500:
            minute.serverErrors += count
        if status != _SWITCHING_PROTOCOLS and seconds >= 0:  # the lifetime of a WebSocket is no latency
            bucket = bisect_left(LATENCY_BOUNDS, seconds)
            minute.latencies[bucket] += count
            self.latencies.counts[bucket] += count
            self.latencies.sum += seconds * count


class TrafficStore:
    def __init__(self, run_id: str) -> None:
        """`run_id` tells the positions of this process from those of an earlier one."""
        self._run_id = run_id
        self._batches = deque[_Batch]()
        self._bytes = 0
        self._next_batch = 0
        self._routes = {NO_ROUTE: _RouteStatistics(0)}

    def set_routes(self, names: Iterable[str]) -> None:
        """Sets the published routes. The others lose their statistics, and their namespaces the lines."""
        self._routes = {
            name: self._routes.get(name) or _RouteStatistics(self._next_batch) for name in (NO_ROUTE, *names)
        }

    def add(self, output: bytes, now: float) -> str:
        """Records whole lines of HAProxy's output. Returns those of requests, as printable ASCII."""
        text = output.translate(_PRINTABLE).decode()
        requests = _LINE.findall(text)
        # HAProxy also reports failed handshakes, reloads and errors of Lua.
        if len(requests) != text.count("\n") or not text.endswith("\n"):
            text = "".join([f"{line}\n" for line in text.split("\n") if _LINE.match(line)])
            requests = _LINE.findall(text)
        if not requests:
            return ""
        text = _without_credentials(text)
        for (status, route, milliseconds), count in Counter(requests).items():
            statistics = self._routes.get(route) or self._routes[NO_ROUTE]
            statistics.add(int(status), int(milliseconds) / 1000, count, _minute_start(now))
        self._batches.append(_Batch(self._next_batch, now, text))
        self._next_batch += 1
        self._bytes += len(text) + _BATCH_OVERHEAD
        while self._bytes > MAX_RECENT_BYTES and len(self._batches) > 1:
            self._bytes -= len(self._batches.popleft().text) + _BATCH_OVERHEAD
        return text

    def report(self, query: NodeQuery, now: float) -> NodeReport:
        if query.resource == ingress_traffic.TRAFFIC:
            return NodeReport(minutes=self._minutes(query, now))
        run_id, _, number = query.after.partition("-")
        start = int(number) if run_id == self._run_id and number.isdecimal() else 0
        is_incomplete = bool(self._batches) and self._batches[0].number > start
        lines: list[LogLine] = []
        size = 0
        for line in self._newest_lines(query, start):
            size += len(line.text)
            if len(lines) == query.limit or size > ingress_traffic.MAX_REPORT_BYTES // 3:  # JSON may double a line
                is_incomplete = True
                break
            lines.append(line)
        position = f"{self._run_id}-{self._next_batch}"
        return NodeReport(lines=lines[::-1], position=position, hasGap=is_incomplete and bool(query.after))

    def _selected_routes(self, query: NodeQuery) -> dict[str, _RouteStatistics]:
        if not query.namespace:
            return self._routes
        selected = {}
        for route, statistics in self._routes.items():
            kind, namespace, name = _split_route(route)
            if namespace == query.namespace and query.object in ("", f"{kind}/{name}"):
                selected[route] = statistics
        return selected

    def _newest_lines(self, query: NodeQuery, start: int) -> Iterator[LogLine]:
        """Yields the selected lines, newest first, back to the batch with the number `start`."""
        routes = self._selected_routes(query)
        marker = f"/{query.namespace}/" if query.namespace else ""
        for batch in reversed(self._batches):
            if batch.number < start or not routes:
                return
            if marker not in batch.text:
                continue
            for line in reversed([line for line in batch.text.splitlines() if marker in line]):
                route = routes.get(line.rsplit(" ", -_ROUTE_FIELD)[_ROUTE_FIELD])
                if not query.namespace or (route is not None and route.first_batch <= batch.number):
                    yield LogLine(batch.time, line)

    def _minutes(self, query: NodeQuery, now: float) -> list[Minute]:
        last = _minute_start(now)
        sums = {start: Minute.empty(start) for start in range(last, last - 60 * MINUTES, -60)}
        for statistics in self._selected_routes(query).values():
            for minute in statistics.minutes:
                if minute.time in sums:
                    sums[minute.time].add(minute)
        return [minute for minute in sums.values() if minute.requests]

    def metric_families(self) -> list[MetricFamily]:
        """Returns the Prometheus metrics. It may be called from another thread."""
        requests = MetricFamily("skiff_ingress_requests_total", "counter", "HTTP requests, by route and status class")
        help_text = "Time from the first byte of a request to the last byte of its response"
        durations = MetricFamily("skiff_ingress_request_duration_seconds", "histogram", help_text)
        for route, statistics in sorted(self._routes.items()):
            if counts := dict(statistics.requests):
                labels = format_labels(_LABELS, _split_route(route))
                # rate() misses the first errors of a series that does not begin at 0.
                for status_class, count in sorted(({"4xx": 0, "5xx": 0} | counts).items()):
                    requests.add(f'{labels},code="{status_class}"', count)
                durations.add_distribution(labels, statistics.latencies)
        return [requests, durations]


def _without_credentials(text: str) -> str:
    """Removes what HAProxy's own omission of queries and users misses."""
    if f'" {NO_ROUTE} ' in text:
        text = _UNROUTED.sub(_without_malformed_url, text)
    return _SESSION_ID.sub("", text)


def _without_malformed_url(match: re.Match[str]) -> str:
    """Omits path and host if a client has split its URL wrongly, since either may then hold a password or query."""
    start, middle, status, host = match.groups()
    if _AUTHORITY.fullmatch(host) or (not host and status != "400"):
        return match[0]
    return f'{start} -{middle} "-"'


def _minute_start(now: float) -> int:
    return int(now // 60 * 60)


def _split_route(route: str) -> list[str]:
    """Returns a route's kind, namespace and name, which are empty for `NO_ROUTE`."""
    return ["", "", ""] if route == NO_ROUTE else route.split("/", 2)
