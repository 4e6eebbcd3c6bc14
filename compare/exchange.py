"""Sends a request to one server. References to earlier responses are resolved per server."""

import http.client
import json
import re
import ssl
import time
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

HANG_SECONDS = 60.0
SERVED_SECONDS = 30.0
#: Servers close connections that nobody uses.
IDLE_SECONDS = 30.0
KEPT = ("uid", "resourceVersion", "continue")
#: `@name.uid@` stands for the uid in the response that was saved as `name`.
REFERENCE = re.compile(rf"@([a-z]+)\.({'|'.join(KEPT)})@")
JSON = "application/json"
_NOT_YET = (404, 429)


@dataclass(frozen=True)
class ComparedRequest:
    """A request for both servers.

    `body` is sent as JSON unless it is bytes; `save_as` names the response for later references.
    """

    method: str
    path: str
    body: Any = None
    media: str = JSON
    accept: str = JSON
    keep: str = ""
    #: For a watch: the name of the object whose deletion is the last event to read.
    until: str = ""
    #: For a watch: compares each event, not only the last one of each object.
    stepwise: bool = True
    #: Sent even after the servers have diverged, since it deletes what the case has created.
    cleans: bool = False
    #: Retried on 404 or 429: a custom resource is served a moment after its CRD is created.
    awaited: bool = False

    def text(self) -> str:
        if isinstance(self.body, bytes):
            return self.body.decode("latin-1")
        return "" if self.body is None else json.dumps(self.body, separators=(",", ":"))

    def __str__(self) -> str:
        extra = [self.accept] if self.accept != JSON else []
        extra += [self.media] if self.body is not None and self.media != JSON else []
        return " ".join([self.method, self.path, *extra, self.text()])


@dataclass
class ComparedResponse:
    #: 0 if the connection ended instead.
    status: int
    headers: dict[str, list[str]]
    #: Parsed JSON; of a watch the list of events; text if it is neither.
    body: Any


class Peer:
    """A connection to one server, with values saved from its responses. Not thread-safe."""

    def __init__(self, name: str, port: int, tls: ssl.SSLContext) -> None:
        self.name = name
        self.kept: dict[str, dict[str, str]] = {}
        #: After `close`, the next request opens it again.
        self._connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=HANG_SECONDS, context=tls)
        self._used = 0.0

    def send(self, request: ComparedRequest) -> ComparedResponse:
        answer = self._sent(request)
        deadline = time.monotonic() + SERVED_SECONDS
        while request.awaited and answer.status in _NOT_YET and time.monotonic() < deadline:
            time.sleep(0.02)
            answer = self._sent(request)
        return answer

    def _sent(self, request: ComparedRequest) -> ComparedResponse:
        connection, now = self._connection, time.monotonic()
        if now - self._used > IDLE_SECONDS:
            connection.close()
        self._used = now
        path, data = self._filled(request.path, quoted=True), self._filled(request.text()).encode("latin-1")
        if "&resourceVersion=&" in path:  # the object was rejected, so nothing will end the watch early
            path = path.replace("&timeoutSeconds=2&", "&timeoutSeconds=1&")
        headers = {"Accept": request.accept, "User-Agent": "compare/1"}
        if request.body is not None:
            headers["Content-Type"] = request.media
        try:
            connection.request(request.method, path, data or None, headers)
            response = connection.getresponse()
        except (http.client.HTTPException, ConnectionError) as error:
            connection.close()
            return ComparedResponse(0, {}, f"no response: {type(error).__name__}")
        if request.until and response.status == 200:
            body: Any = _events(response, request.until)
            connection.close()
        else:
            body = _parsed(response.read())
        if request.keep:
            metadata = body.get("metadata") if isinstance(body, dict) else None
            known = metadata if isinstance(metadata, dict) else {}
            self.kept[request.keep] = {name: str(known.get(name, "")) for name in KEPT}
        found = {name.lower(): response.headers.get_all(name, []) for name in response.headers}
        return ComparedResponse(response.status, found, body)

    def _filled(self, text: str, quoted: bool = False) -> str:
        def value(match: re.Match[str]) -> str:
            known = self.kept.get(match[1], {}).get(match[2], "")
            return quote(known) if quoted else known

        return REFERENCE.sub(value, text)


def _parsed(data: bytes) -> Any:
    try:
        return json.loads(data)
    except ValueError:
        return data.decode(errors="replace")


def _events(response: http.client.HTTPResponse, until: str) -> list[Any]:
    """The events up to the deletion of `until`, or until the server ends the watch."""
    events: list[Any] = []
    while line := response.readline():
        event = _parsed(line)
        events.append(event)
        if isinstance(event, dict) and event.get("type") == "DELETED":
            obj = event["object"]
            obj = obj["rows"][0]["object"] or {"metadata": {}} if obj.get("kind") == "Table" else obj
            if obj["metadata"].get("name") == until:
                break
    return events
