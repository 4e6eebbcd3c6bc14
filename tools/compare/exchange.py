"""Sends a request to one server. References to earlier responses are resolved per server."""

import http.client
import json
import re
import ssl
import time
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

REQUEST_TIMEOUT = 60.0
RETRY_TIMEOUT = 30.0
#: Servers close connections that nobody uses.
IDLE_SECONDS = 30.0
SAVED_FIELDS = ("uid", "resourceVersion", "continue")
#: `@name.uid@` stands for the uid in the response that was saved as `name`.
REFERENCE = re.compile(rf"@([a-z]+)\.({'|'.join(SAVED_FIELDS)})@")
JSON = "application/json"
_RETRY_CODES = (404, 429)


@dataclass(frozen=True)
class ComparedRequest:
    """A request for both servers.

    `body` is sent as JSON unless it is bytes; `save_as` names the response for later references.
    """

    method: str
    path: str
    body: Any = None
    content_type: str = JSON
    accept: str = JSON
    save_as: str = ""
    #: For a watch: the name of the object whose deletion is the last event to read.
    until: str = ""
    #: For a watch: compares each event, not only the last one of each object.
    stepwise: bool = True
    #: Sent even after the servers have diverged, since it deletes what the case has created.
    is_cleanup: bool = False
    #: Retried on 404 or 429: a custom resource is served a moment after its CRD is created.
    retry_until_served: bool = False

    def text(self) -> str:
        if isinstance(self.body, bytes):
            return self.body.decode("latin-1")
        return "" if self.body is None else json.dumps(self.body, separators=(",", ":"))

    def __str__(self) -> str:
        extra = [self.accept] if self.accept != JSON else []
        extra += [self.content_type] if self.body is not None and self.content_type != JSON else []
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
        self.saved: dict[str, dict[str, str]] = {}
        #: After `close`, the next request opens it again.
        self._connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=REQUEST_TIMEOUT, context=tls)
        self._last_used = 0.0

    def send(self, request: ComparedRequest) -> ComparedResponse:
        response = self._send_once(request)
        deadline = time.monotonic() + RETRY_TIMEOUT
        while request.retry_until_served and response.status in _RETRY_CODES and time.monotonic() < deadline:
            time.sleep(0.02)
            response = self._send_once(request)
        return response

    def _send_once(self, request: ComparedRequest) -> ComparedResponse:
        connection = self._connection
        now = time.monotonic()
        if now - self._last_used > IDLE_SECONDS:
            connection.close()
        self._last_used = now
        path = self._resolve_references(request.path, quoted=True)
        data = self._resolve_references(request.text()).encode("latin-1")
        if "&resourceVersion=&" in path:  # the object was rejected, so nothing will end the watch early
            path = path.replace("&timeoutSeconds=2&", "&timeoutSeconds=1&")
        headers = {"Accept": request.accept, "User-Agent": "compare/1"}
        if request.body is not None:
            headers["Content-Type"] = request.content_type
        try:
            connection.request(request.method, path, data or None, headers)
            response = connection.getresponse()
        except (http.client.HTTPException, ConnectionError) as error:
            connection.close()
            return ComparedResponse(0, {}, f"no response: {type(error).__name__}")
        if request.until and response.status == 200:
            body: Any = _read_events(response, request.until)
            connection.close()
        else:
            body = _parse_body(response.read())
        if request.save_as:
            metadata = body.get("metadata") if isinstance(body, dict) else None
            saved = metadata if isinstance(metadata, dict) else {}
            self.saved[request.save_as] = {name: str(saved.get(name, "")) for name in SAVED_FIELDS}
        response_headers = {name.lower(): response.headers.get_all(name, []) for name in response.headers}
        return ComparedResponse(response.status, response_headers, body)

    def _resolve_references(self, text: str, quoted: bool = False) -> str:
        def value(match: re.Match[str]) -> str:
            saved = self.saved.get(match[1], {}).get(match[2], "")
            return quote(saved) if quoted else saved

        return REFERENCE.sub(value, text)


def _parse_body(data: bytes) -> Any:
    try:
        return json.loads(data)
    except ValueError:
        return data.decode(errors="replace")


def _read_events(response: http.client.HTTPResponse, until: str) -> list[Any]:
    """The events up to the deletion of `until`, or until the server ends the watch."""
    events: list[Any] = []
    while line := response.readline():
        event = _parse_body(line)
        events.append(event)
        if isinstance(event, dict) and event.get("type") == "DELETED":
            obj = event["object"]
            obj = obj["rows"][0]["object"] or {"metadata": {}} if obj.get("kind") == "Table" else obj
            if obj["metadata"].get("name") == until:
                break
    return events
