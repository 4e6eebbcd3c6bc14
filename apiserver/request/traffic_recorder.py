"""Serves `GET /debug/traffic`: a live record of requests and watches by client, for the dashboard's map.

Recording starts with the first poll and stops when polling does. Object names are omitted, so it reveals no more than
`/metrics`, apart from client names. Access is granted through `nonResourceURLs`.
"""

from collections import Counter, deque
from functools import partial
from typing import Any

from apimachinery import errors
from apiserver.request.exchange import HttpExchange
from apiserver.request.request_info import RequestInfo
from apiserver.storage.store import EtcdMetrics
from apiserver.storage.watchers import Watcher
from component_base.clock import Clock

PATH = "/debug/traffic"
#: Recording continues for this long after the last poll.
RECORDING_SECONDS = 10.0
#: Older records are dropped; the reader can tell from the sequence numbers.
MAX_RECORDS = 2000
#: Clients whose watches a response lists; `others` counts those that were left out.
MAXIMUM_CLIENTS = 300

#: The user name, and the product name from the User-Agent.
Client = tuple[str, str]


class TrafficRecorder:
    def __init__(self, clock: Clock, store: EtcdMetrics) -> None:
        self._clock = clock
        self._store = store
        self._until = 0.0
        #: Whether requests are noted at present.
        self.is_recording = False
        self._sequence = 0
        self._records: deque[tuple[int, float, str, str, str, str, int, float]] = deque(maxlen=MAX_RECORDS)
        self._watches: dict[Watcher, tuple[Client, str]] = {}

    def record_request(self, exchange: HttpExchange, seconds: float) -> None:
        """Records a completed request. Call it only if `is_recording`."""
        target = exchange.target
        if target.verb != "watch" and target.path != PATH:
            self._record(client_identity(exchange), target.verb, resource_label(target), exchange.status, seconds)

    def watch_opened(self, watcher: Watcher, exchange: HttpExchange) -> None:
        client = client_identity(exchange)
        resource = resource_label(exchange.target)
        self._watches[watcher] = client, resource
        if self.is_recording:
            self._record(client, "watch", resource, 200, 0.0)
            watcher.on_event = partial(self._record, client, "event", resource, 200, 0.0)

    def watch_closed(self, watcher: Watcher) -> None:
        del self._watches[watcher]

    def _record(self, client: Client, verb: str, resource: str, status: int, seconds: float) -> None:
        if self._clock.monotonic() > self._until:
            self.is_recording = False
            self._records.clear()
            for watcher in self._watches:
                watcher.on_event = None
            return
        self._sequence += 1
        milliseconds = round(seconds * 1000, 1)
        self._records.append(
            (self._sequence, round(self._clock.now(), 3), *client, verb, resource, status, milliseconds)
        )

    async def serve(self, exchange: HttpExchange) -> None:
        await exchange.respond_object(200, self.report(exchange.query.get("after", "0")))

    def report(self, after: str) -> dict[str, Any]:
        """Returns the open watches and the records with sequence numbers above `after`. Raises StatusError 400."""
        if not after.isascii() or not after.isdigit() or len(after) > 18:
            raise errors.bad_request("after must be the number of the last note that you have seen, 0 at first")
        self._until = self._clock.monotonic() + RECORDING_SECONDS
        if not self.is_recording:
            self.is_recording = True
            for watcher, (client, resource) in self._watches.items():
                watcher.on_event = partial(self._record, client, "event", resource, 200, 0.0)
        counts = Counter(self._watches.values())
        clients = dict.fromkeys(client for client, _ in counts)
        shown = set(list(clients)[:MAXIMUM_CLIENTS])
        return {
            "time": round(self._clock.now(), 3),
            "number": self._sequence,
            "watches": [[*client, resource, count] for (client, resource), count in counts.items() if client in shown],
            "others": len(clients) - len(shown),
            "notes": [record for record in self._records if record[0] > int(after)],
            "store": self._store.totals(),
        }


def client_identity(exchange: HttpExchange) -> Client:
    return exchange.user.name, exchange.headers.get("user-agent", "").partition("/")[0][:60]


def resource_label(target: RequestInfo) -> str:
    """Returns a request's resource, such as `pods/status` or `deployments.apps`, or a non-resource path's first
    segment.
    """
    if not target.resource:
        return "/" + target.path.strip("/").partition("/")[0]
    name = f"{target.resource}.{target.group}" if target.group else target.resource
    return f"{name}/{target.subresource}" if target.subresource else name
