"""WebSocket connections to the apiserver, and the channel protocol of exec, attach and port-forward."""

import contextlib
from collections.abc import AsyncIterator
from typing import Any
from urllib.parse import urlsplit

from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import InvalidStatus, WebSocketException
from websockets.typing import Subprotocol

from apimachinery import Obj
from component_base.http_proxies import with_remote_dns
from kubeclient.exec_credentials import ExecAuthClient
from kubeclient.rest import error_from_response

STDIN, STDOUT, STDERR, ERROR, RESIZE, CLOSE = 0, 1, 2, 3, 4, 255
V5, V4 = Subprotocol("v5.channel.k8s.io"), Subprotocol("v4.channel.k8s.io")
_PROTOCOL_HEADER = "Sec-WebSocket-Protocol"
_MAX_MESSAGE = 16 * 1024 * 1024


class StreamError(OSError):
    """A WebSocket could not be opened, or has failed."""


class _Connection(ClientConnection):
    """Accepts subprotocols with a slash in their name, which Kubernetes uses and RFC 6455 does not allow."""

    def __init__(self, protocol: Any, **options: Any) -> None:
        protocol.process_subprotocol = lambda headers: headers.get(_PROTOCOL_HEADER)
        super().__init__(protocol, **options)


@contextlib.asynccontextmanager
async def connect_websocket(
    client: ExecAuthClient, path: str, *protocols: Subprotocol
) -> AsyncIterator[ClientConnection]:
    """Opens a WebSocket with the client's credentials. Raises StatusError if it is rejected, and StreamError."""
    config = await client.refresh_credentials()
    url = "ws" + config.server.removeprefix("http") + path
    stage = "unable to upgrade connection"
    try:
        async with connect(
            url,
            ssl=client.ssl_context() if url.startswith("wss") else None,
            server_hostname=(config.tls_server_name or urlsplit(url).hostname) if url.startswith("wss") else None,
            create_connection=_Connection,
            additional_headers={**client.auth_headers(), _PROTOCOL_HEADER: ", ".join(protocols)},
            max_size=_MAX_MESSAGE,
            proxy=with_remote_dns(config.proxy),
            open_timeout=client.read_timeout,  # as for any request: admission webhooks and the node may be slow
            compression=None,
            ping_timeout=None,  # pings and pongs queue behind data that a slow reader has not consumed
        ) as socket:
            stage = "the stream failed"
            try:
                yield socket
            except BaseException:  # a closing handshake would wait behind data that nobody reads any more
                socket.transport.abort()
                raise
    except InvalidStatus as rejection:
        if rejection.response.status_code == 401:
            await client.refresh_credentials(config)  # refresh the credentials for the next connection
        raise error_from_response(rejection.response.status_code, bytes(rejection.response.body or b"")) from None
    except (WebSocketException, OSError) as error:
        raise StreamError(f"{stage}: {error}") from None


def encode_channel_message(channel: int, data: bytes) -> bytes:
    return bytes((channel,)) + data


def decode_channel_message(message: bytes | str) -> tuple[int, bytes]:
    """Splits a WebSocket message into channel number and payload. Raises ValueError if it is empty."""
    data = message.encode() if isinstance(message, str) else message
    if not data:
        raise ValueError("the server sent a message without a channel")
    return data[0], data[1:]


def exit_code(status: Obj) -> tuple[int, str]:
    """Returns the remote process's exit code from the Status that ends an exec session, together with an error message
    if the process never ran.
    """
    if status.get("status") == "Success":
        return 0, ""
    if status.get("reason") == "NonZeroExitCode":
        for cause in (status.get("details") or {}).get("causes") or ():
            if cause.get("reason") == "ExitCode":
                code = str(cause.get("message") or "")
                if code.isdigit():
                    return int(code), f"command terminated with exit code {code}"
    return 1, str(status.get("message") or "the command failed with no message from the server")
