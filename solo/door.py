"""The apiserver as clients outside the process see it: notes what they ask, and refuses what the test wants refused.

The cluster's own services do not come through this door.
"""

import asyncio
import gzip
from collections import deque
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Any

import orjson

from apimachinery import Obj, errors, protobuf
from apiserver.request.head import RequestHead, RequestTarget
from apiserver.request.traffic import subject
from component_base.rng import Rng
from serving.cycle import Header
from serving.host import App
from serving.protocol import ServiceProtocol

READS = ("get", "list", "watch")
WRITES = ("create", "update", "patch", "delete", "deletecollection")
#: Older requests are forgotten, since `skiff dev` may run for days.
MOST_REQUESTS = 100_000
#: With chaos, the share of requests that have a trouble, and of those after which all connections break.
TROUBLED, BROKEN = 0.1, 0.02


@dataclass(slots=True)
class NotedRequest:
    """`code` is 0 if there was no answer, `changed` whether the request has changed something in the cluster."""

    client: str
    verb: str
    resource: str
    namespace: str
    name: str
    code: int = 0
    changed: bool = False

    def note_answer(self, body: bytes, revision: int) -> None:
        """`revision` is the store's before the request. The answer to a write that changed nothing has an older one."""
        answer = _read(body)
        meta = answer.get("metadata") or {}
        self.name = self.name or meta.get("name", "")
        if self.verb == "deletecollection":
            self.changed = bool(answer.get("items", True))
        else:
            self.changed = answer.get("kind") == "Status" or int(meta.get("resourceVersion") or 0) > revision


@dataclass(slots=True)
class Trouble:
    """Which requests it meets, and what happens to them. An empty text means any."""

    verb: str = ""
    resource: str = ""
    client: str = ""
    #: None: the apiserver answers as always; 0: the connection breaks.
    code: int | None = None
    #: How long the answer takes.
    seconds: float = 0.0
    #: For how many more requests; None: without end.
    times: int | None = None
    #: By which the test ends it.
    number: int = 0

    def meets(self, one: NotedRequest) -> bool:
        return (
            self.times != 0
            and (self.verb in ("", one.verb) or (self.verb == "write" and one.verb in WRITES))
            and (self.resource in ("", one.resource) or one.resource.startswith(f"{self.resource}/"))
            and self.client in one.client
        )


class NotedResponse:
    """Both ways to answer, that of `serving.cycle.Cycle` and ASGI's. Each answer is noted before the client gets it."""

    def __init__(self, door: "Door", request: NotedRequest, cycle: Any, is_dry: bool) -> None:
        self._door = door
        self._request = request
        self._cycle = cycle
        self.cohort: int = cycle.cohort
        self.gathered = cycle.gathered
        self._may_change = request.verb in WRITES and not is_dry
        self._revision = door.revision()
        self._body = b""

    @property
    def is_paused(self) -> bool:
        return bool(self._cycle.is_paused)

    @property
    def more_body(self) -> bool:
        return bool(self._cycle.more_body)

    def respond(self, status: int, headers: Sequence[Header], body: bytes) -> None:
        self._note(status, body, True)
        self._cycle.respond(status, headers, body)

    def stream(self, data: bytes) -> None:
        self._door.hear()
        self._cycle.stream(data)

    async def send(self, message: Any) -> None:
        is_end = "status" not in message and not message.get("more_body")
        self._note(message.get("status", self._request.code), message.get("body", b""), is_end)
        await self._cycle.send(message)

    def _note(self, status: int, body: bytes, is_end: bool) -> None:
        self._door.hear()
        if not self._request.code:
            self._door.requests.append(self._request)
        self._request.code = status
        if self._may_change and status < 300:
            self._body += body
            if is_end:
                self._request.note_answer(self._body, self._revision)


class Door:
    def __init__(self, app: App, revision: Callable[[], int]) -> None:
        self._app = app
        self.revision = revision
        #: All that are open at present.
        self.connections: Collection[Any] = ()
        #: Each from its answer on, or from its end without one.
        self.requests: deque[NotedRequest] = deque(maxlen=MOST_REQUESTS)
        self.troubles: list[Trouble] = []
        #: Draws the troubles while there is chaos.
        self.dice: Rng | None = None
        self._watches: list[tuple[NotedRequest, Any]] = []
        #: When a client has asked or been told something last, by the loop's time; later if an answer is delayed.
        self.heard_at = 0.0

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        head = RequestHead.of(scope) if scope["type"] == "http" else None
        if head is None or not head.target.resource:
            await self._app(scope, receive, send)
            return
        target = head.target
        cycle = scope["extensions"]["skiff.answer"]
        client = head.headers.get("user-agent", "")
        one = NotedRequest(client, target.verb, subject(target), target.namespace, target.name)
        trouble = self._trouble(one)
        self.hear(trouble.seconds if trouble is not None else 0.0)
        if trouble is not None:
            await asyncio.sleep(trouble.seconds)
            if trouble.code == 0:
                self.requests.append(one)
                self.break_connections(cycle)
                return
        answer = scope["extensions"]["skiff.answer"] = NotedResponse(self, one, cycle, "dryRun" in head.query)
        if trouble is not None and trouble.code:
            await _refuse(trouble.code, target, answer.send)
            return
        watch = one, cycle
        if one.verb == "watch":
            self._watches.append(watch)
        try:
            await self._app(scope, receive, answer.send)
        finally:
            if not one.code:  # the client has not waited for the answer
                self.requests.append(one)
            if one.verb == "watch":
                self._watches.remove(watch)

    def hear(self, delay: float = 0.0) -> None:
        self.heard_at = max(self.heard_at, asyncio.get_running_loop().time() + delay)

    def _trouble(self, one: NotedRequest) -> Trouble | None:
        for trouble in self.troubles:
            if trouble.meets(one):
                if trouble.times is not None:
                    trouble.times -= 1
                return trouble
        if self.dice is None:
            return None
        if self.dice.random() < BROKEN:
            self.break_connections()
        if self.dice.random() >= TROUBLED:
            return None
        codes = [500, 503, 429, 0, None, *([409] if one.verb in ("update", "patch") else [])]
        return Trouble(code=self.dice.choice(codes), seconds=self.dice.random())

    # Connections

    def begin(self, trouble: Trouble) -> None:
        """Watches that are open already break, if it meets them."""
        self.troubles.append(trouble)
        for one, cycle in list(self._watches):
            if trouble.code is not None and trouble.meets(one):
                self.break_connections(cycle)

    def break_connections(self, cycle: Any = None) -> None:
        """All of them, or only that of one request."""
        for connection in list(self.connections):
            if isinstance(connection, ServiceProtocol) and (cycle is None or connection.cycle is cycle):
                connection.abandon()


def _read(body: bytes) -> Obj:
    if body.startswith(b"\x1f\x8b"):
        body = gzip.decompress(body)
    if body.startswith(b"{"):
        return orjson.loads(body)
    if body.startswith(b"k8s\0"):
        return protobuf.decode(body)
    from apimachinery.schema import yaml_body  # few clients ask for it

    return yaml_body.parse(body)[0]


async def _refuse(code: int, target: RequestTarget, send: Any) -> None:
    if code == 409:
        error = errors.modified(target.resource, target.group, target.name)
    elif code == 410:
        error = errors.expired("too old resource version")  # clients must list again
    else:
        error = errors.from_body(code, "the test refuses this request")
    body: Obj = error.body()
    if code == 410 and target.verb == "watch":  # the apiserver, too, says this in an event
        code, body = 200, {"type": "ERROR", "object": body}
    headers = [(b"content-type", b"application/json")]
    if code == 429:
        headers.append((b"retry-after", b"1"))
    await send({"type": "http.response.start", "status": code, "headers": headers})
    await send({"type": "http.response.body", "body": orjson.dumps(body) + b"\n"})
