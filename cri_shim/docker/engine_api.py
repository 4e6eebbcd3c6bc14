"""The Docker Engine's HTTP API on its unix socket: JSON calls, long responses, and connections for standard streams.

https://docs.docker.com/reference/api/engine/

Each request has its own connection and uses HTTP 1.0, for which Docker sends no chunks. Otherwise every line of a log
would be a chunk, and following a busy container would cost much more.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Mapping
from typing import Any, Literal
from urllib.parse import urlencode

from component_base.rpc import Code, RpcError

GRPC_CODE_BY_STATUS = {400: Code.INVALID_ARGUMENT, 404: Code.NOT_FOUND, 409: Code.FAILED_PRECONDITION}
READ_SIZE = 256 << 10
#: Creating and starting take long on a busy disk; nothing that is requested here takes longer.
TIMEOUT_SECONDS = 240.0
Method = Literal["GET", "POST", "DELETE"]
Parameters = Mapping[str, str | int] | None
Headers = Mapping[str, str] | None
Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class DockerEngineClient:
    """A Docker Engine API client. Raises RpcError with Docker's message. Unversioned paths select the newest API."""

    def __init__(self, socket: str) -> None:
        """`socket` is the path of the engine's unix socket."""
        self._socket = socket

    async def call(self, method: Method, path: str, parameters: Parameters = None, *, body: Any = None) -> Any:
        """Sends a request and returns the decoded JSON response; None if it is empty."""
        content = json.dumps(body).encode() if body is not None else b""
        response = await self.raw(method, path, parameters, content, {"Content-Type": "application/json"})
        return json.loads(response) if response else None

    async def raw(
        self, method: Method, path: str, parameters: Parameters = None, content: bytes = b"", headers: Headers = None
    ) -> bytes:
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                chunks = [chunk async for chunk in self.stream(method, path, parameters, content, headers)]
        except TimeoutError:
            raise RpcError(Code.DEADLINE_EXCEEDED, f"timed out waiting for {method} {path}") from None
        return b"".join(chunks)

    async def stream(
        self, method: Method, path: str, parameters: Parameters = None, content: bytes = b"", headers: Headers = None
    ) -> AsyncIterator[bytes]:
        """Sends a Docker API request and yields the response body in chunks.

        The first chunk is empty and signals that the response has started.
        """
        reader, writer = await self._request(method, path, parameters, content, headers or {})
        try:
            yield b""
            while chunk := await reader.read(READ_SIZE):
                yield chunk
        except OSError as error:
            raise self._unreachable(error) from error
        finally:
            writer.close()

    async def connect(self, path: str, parameters: Parameters = None, body: Any = None) -> Connection:
        """Sends a POST that Docker upgrades to a bidirectional stream, as for attach and exec, and returns that
        connection.
        """
        content = json.dumps(body).encode() if body is not None else b""
        headers = {"Connection": "Upgrade", "Upgrade": "tcp", "Content-Type": "application/json"}
        return await self._request("POST", path, parameters, content, headers)

    async def _request(
        self, method: Method, path: str, parameters: Parameters, content: bytes, headers: Mapping[str, str]
    ) -> Connection:
        """Sends a request, and returns the connection positioned after the headers of a successful response."""
        version = "1.1" if "Upgrade" in headers else "1.0"
        lines = [
            f"{method} {path}?{urlencode(parameters or {})} HTTP/{version}",
            "Host: docker",
            f"Content-Length: {len(content)}",
            *(f"{name}: {value}" for name, value in headers.items()),
        ]
        writer: asyncio.StreamWriter | None = None
        try:
            reader, writer = await asyncio.open_unix_connection(self._socket, limit=READ_SIZE)
            writer.write("\r\n".join([*lines, "", ""]).encode() + content)
            head = await reader.readuntil(b"\r\n\r\n")
            status = int(head.split(b" ", 2)[1])
            if status >= 400:
                raise response_error(status, await reader.read(READ_SIZE))
        except BaseException as error:  # whatever happens, the connection is closed
            if writer is not None:
                writer.close()
            if isinstance(error, OSError | EOFError | asyncio.LimitOverrunError | ValueError | IndexError):
                raise self._unreachable(error) from error
            raise
        return reader, writer

    def _unreachable(self, error: Exception) -> RpcError:
        reason = (error.strerror if isinstance(error, OSError) else None) or str(error) or type(error).__name__
        return RpcError(Code.UNAVAILABLE, f"Docker is not responding on {self._socket}: {reason}")


def response_error(status: int, body: bytes) -> RpcError:
    try:
        message = str(json.loads(body)["message"])
    except (ValueError, KeyError, TypeError):
        message = body.decode("utf-8", "replace").strip()[:500] or f"status {status}"
    return RpcError(GRPC_CODE_BY_STATUS.get(status, Code.UNKNOWN), message)
