"""Proxies exactly one HTTP/1.1 request over a raw connection. All components join connections through this module.

The backend connection is authenticated as the proxy, and only this one request was authorized. So no further byte of
the client reaches the backend unless that has responded with 101 Switching Protocols, and no longer speaks HTTP.
Upstream: k8s.io/apimachinery/pkg/util/proxy/upgradeaware.go.
"""

import asyncio
import json
from collections.abc import Iterable
from contextlib import closing, suppress

import h11

from apimachinery.errors import StatusError
from component_base.http1_messages import encode_response
from component_base.tasks import wait_for_first
from serving.byte_streams import CHUNK, BackendStream, ClientStream, Connection
from serving.splice import splice

Header = tuple[bytes, bytes]
MAX_HEAD_BYTES = 1024 * 1024
#: After an upgrade to one of these, the backend would still accept requests.
_HTTP_PROTOCOLS = (b"h2", b"http", b"tls")
_BODY_HEADERS = (b"content-length", b"transfer-encoding", b"expect")


class InvalidUpgradeError(Exception):
    """The backend neither switched to a stream protocol nor responded with an error."""


async def proxy_request(
    connection: Connection, backend: BackendStream, method: str, target: str, host: str, headers: Iterable[Header]
) -> None:
    """Forwards a request whose head was read from `connection`, relays the response, and closes both connections.

    With an Upgrade header, the request is sent without a body, and status 101 starts a session in both directions.
    Errors of the backend are relayed; any other response to an upgrade, such as a redirect, becomes status 500.
    Failures are reported to the client, not raised: as a Status, or as a response that lacks its end.
    """
    with closing(ClientStream(connection)) as client:
        with closing(backend):
            exchange = _ProxiedRequest(client, backend)
            try:
                await exchange.run(_build_request(method, target, host, headers))
            except h11.LocalProtocolError:  # its text may quote a credential
                await exchange.fail(StatusError(400, "BadRequest", "the request has an invalid header or URL"))
            except InvalidUpgradeError as error:
                await exchange.fail(StatusError(500, "", f"invalid upgrade response: {error}"))
            except (OSError, h11.RemoteProtocolError) as error:
                await exchange.fail(StatusError(502, "", f"error proxying the request: {error}"))
        await client.finish()


def _build_request(method: str, target: str, host: str, headers: Iterable[Header]) -> h11.Request:
    fields = [(name, value.strip(b" \t")) for name, value in headers if name.lower() != b"host"]
    if any(name.lower() == b"upgrade" for name, _ in fields):
        fields = [(name, value) for name, value in fields if name.lower() not in _BODY_HEADERS]
    return h11.Request(method=method.encode(), target=target.encode(), headers=[(b"Host", host.encode()), *fields])


def _upgrade_protocols(message: h11.Request | h11.InformationalResponse) -> list[bytes]:
    return [
        protocol.strip().lower()
        for name, value in message.headers
        if name == b"upgrade"
        for protocol in value.split(b",")
    ]


class _ProxiedRequest:
    def __init__(self, client: ClientStream, backend: BackendStream) -> None:
        self._client = client
        self._backend = backend
        self._client_http = h11.Connection(h11.SERVER, MAX_HEAD_BYTES)
        self._backend_http = h11.Connection(h11.CLIENT, MAX_HEAD_BYTES)
        #: What the client has sent after its request, without waiting for the response.
        self._early_data = bytearray()
        self._has_responded = False

    async def run(self, request: h11.Request) -> None:
        head = self._backend_http.send(request) or b""
        self._client_http.receive_data(head)  # tells the parser where the body ends
        self._client_http.next_event()
        await self._backend.write(head)
        switch = await wait_for_first(
            self._forward_body(), self._relay_response(is_upgrade=bool(_upgrade_protocols(request)))
        )
        if switch is None:
            return
        if any(
            protocol.startswith(_HTTP_PROTOCOLS)
            for protocol in _upgrade_protocols(switch) or _upgrade_protocols(request)
        ):
            raise InvalidUpgradeError("upgrades to another version of HTTP are not proxied")
        self._has_responded = True
        await self._client.write((self._client_http.send(switch) or b"") + self._backend_http.trailing_data[0])
        await splice(self._client, self._backend, bytes(self._early_data))

    async def fail(self, error: StatusError) -> None:
        """Responds with `error`, unless a response has begun."""
        if self._has_responded:
            return
        body = json.dumps(error.body()).encode()
        with suppress(OSError):
            await self._client.write(encode_response(error.code, "application/json", body))

    async def _forward_body(self) -> None:
        """Forwards the request's body and holds back what follows it. Returns when the client disconnects."""
        while self._client_http.their_state is h11.SEND_BODY:
            data = self._backend_http.send(await _next_event(self._client_http, self._client))
            with suppress(OSError):  # a backend may respond and close before it has read the body
                await self._backend.write(data or b"")
        while data := await self._client.read():
            self._early_data += data
            if len(self._early_data) > CHUNK:
                await asyncio.Event().wait()

    async def _relay_response(self, *, is_upgrade: bool) -> h11.InformationalResponse | None:
        """Returns a response with status 101 without relaying it; relays any other to its end."""
        while True:
            event = await _next_event(self._backend_http, self._backend)
            if isinstance(event, h11.InformationalResponse):
                if event.status_code == 101:  # h11 accepts it only if the request proposed an upgrade
                    return h11.InformationalResponse(status_code=101, headers=event.headers, reason=event.reason)
                if is_upgrade:
                    continue
            elif isinstance(event, h11.Response):
                if is_upgrade and event.status_code < 400:
                    raise InvalidUpgradeError(f"status code {event.status_code}")
                headers = [field for field in event.headers.raw_items() if field[0].lower() != b"connection"]
                headers.append((b"Connection", b"close"))
                event = h11.Response(status_code=event.status_code, headers=headers, reason=event.reason)
                self._has_responded = True
            await self._client.write(self._client_http.send(event) or b"")
            if isinstance(event, h11.EndOfMessage):
                return None


async def _next_event(parser: h11.Connection, source: ClientStream | BackendStream) -> h11.Event:
    while (event := parser.next_event()) is h11.NEED_DATA:
        data = await source.read()
        if not data and parser.their_state is h11.SEND_RESPONSE:
            raise ConnectionResetError("the server closed the connection without a response")
        parser.receive_data(data)
    if not isinstance(event, h11.Event):
        raise ConnectionAbortedError("CONNECT tunnels are not proxied")
    return event
