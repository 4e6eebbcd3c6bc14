"""The API for the access log and the request statistics of Ingresses and Gateways.

Each node's kube-proxy keeps both in memory. An apiserver collects them through the kubelets for each request.
A route is an Ingress, HTTPRoute or GRPCRoute, written as `KIND/NAMESPACE/NAME`.
"""

from typing import Annotated, Literal

from msgspec import Meta, Struct

GROUP, VERSION = "ingress.skiff.dev", "v1alpha1"
ACCESS_LOG, TRAFFIC = "accesslog", "traffic"
#: Takes a `NodeQuery` as URL parameters. It needs permission on nodes/proxy.
KUBELET_PATH = "/ingress"
#: In kube-proxy's `--http-proxy-dir`. It takes those parameters as one line, and responds with a `NodeReport`.
SOCKET = "traffic.sock"
#: The upper bounds of the latency histograms, in seconds.
LATENCY_BOUNDS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
#: Statistics are kept for this many minutes.
MINUTES = 60
#: Limits for one node's response.
MAX_LINES, MAX_LINE_BYTES, MAX_REPORT_BYTES = 1000, 4096, 1 << 20

_Count = Annotated[int, Meta(ge=0, le=1 << 50)]
_Buckets = Annotated[list[_Count], Meta(min_length=len(LATENCY_BOUNDS) + 1, max_length=len(LATENCY_BOUNDS) + 1)]
#: Only printable ASCII, so that no node can send control sequences to a terminal.
_Text = Annotated[str, Meta(pattern=r"\A[ -~]*\Z", max_length=MAX_LINE_BYTES)]


class NodeQuery(Struct, frozen=True, kw_only=True):
    resource: Literal["accesslog", "traffic"]
    #: "" selects all namespaces, and also the requests that no route has served.
    namespace: str = ""
    #: `KIND/NAME` of a route in `namespace`; "" selects all.
    object: str = ""
    #: Only lines after this `NodeReport.position`.
    after: str = ""
    #: Only the newest lines.
    limit: Annotated[int, Meta(ge=0, le=MAX_LINES)] = MAX_LINES


class LogLine(Struct, frozen=True, array_like=True):
    #: When the node received it, in Unix time.
    time: float
    text: _Text


class Minute(Struct):
    """The requests that ended in one minute."""

    #: Its start, in Unix time.
    time: _Count
    requests: _Count
    #: Responses with status 4xx and 5xx.
    clientErrors: _Count
    serverErrors: _Count
    #: One count for each of `LATENCY_BOUNDS`, and one for slower requests.
    latencies: _Buckets

    @classmethod
    def empty(cls, time: int) -> "Minute":
        return cls(time, 0, 0, 0, [0] * (len(LATENCY_BOUNDS) + 1))

    def add(self, other: "Minute") -> None:
        self.requests += other.requests
        self.clientErrors += other.clientErrors
        self.serverErrors += other.serverErrors
        self.latencies = [own + more for own, more in zip(self.latencies, other.latencies, strict=True)]


class NodeReport(Struct, frozen=True, kw_only=True):
    """A node's response to a `NodeQuery`. A worker's is untrusted input."""

    lines: Annotated[list[LogLine], Meta(max_length=MAX_LINES)] = []
    position: Annotated[str, Meta(pattern=r"\A[\w-]{0,32}\Z")] = ""
    #: Lines after `NodeQuery.after` may be missing.
    hasGap: bool = False
    minutes: Annotated[list[Minute], Meta(max_length=MINUTES)] = []
    #: For how many of the last `MINUTES` this kube-proxy has been running.
    countedMinutes: Annotated[int, Meta(ge=0, le=MINUTES)] = MINUTES


class AccessLogEntry(Struct, frozen=True):
    node: str
    line: str


class AccessLog(Struct, frozen=True, kw_only=True):
    #: Oldest first.
    entries: list[AccessLogEntry]
    #: Pass it as the parameter `after` to get only newer lines.
    position: str
    warnings: list[str]


class TrafficPoint(Struct, frozen=True, kw_only=True):
    """One minute, as in `Minute`."""

    time: int
    requests: int
    clientErrors: int
    serverErrors: int
    #: The 95th percentile in seconds, estimated from the histogram; None without requests.
    latency: float | None


class Traffic(Struct, frozen=True, kw_only=True):
    #: Oldest first. The last minute has not ended.
    points: list[TrafficPoint]
    warnings: list[str]


def route_name(kind: str, key: str) -> str:
    """Returns the name of a route in the access log. `key` is `namespace/name`."""
    return f"{kind}/{key}"


def api_path(resource: str, namespace: str = "") -> str:
    scope = f"/namespaces/{namespace}" if namespace else ""
    return f"/apis/{GROUP}/{VERSION}{scope}/{resource}"
