"""The diagnostics worker process. Its standard input is a socket to the server; it exits when that is closed."""

import asyncio
import contextlib
import itertools
import logging
import signal
import socket
from collections.abc import Iterator, Mapping

import msgspec

from apimachinery import errors
from apimachinery.errors import StatusError
from apiserver.dashboard.diagnostics.protocol import (
    QUERY_TIMEOUT_SECONDS,
    ApiRequest,
    ApiResponse,
    Query,
    Result,
    read_message,
    write_message,
)
from apiserver.dashboard.diagnostics.queries import run_query
from component_base.processes import limit_as_helper
from component_base.size_limits import SizeLimitExceededError
from component_base.tasks import spawn
from kubeclient.rest import RestResponse, error_from_response

log = logging.getLogger(__name__)

MAX_MEMORY_BYTES = 512 * 1024 * 1024


class _RelayedClient:
    """Implements `diagnostics.client.Client` for one query, by passing requests to the server."""

    def __init__(self, writer: asyncio.StreamWriter, ids: Iterator[int]) -> None:
        self._writer = writer
        self._ids = ids
        self.pending: dict[int, asyncio.Future[ApiResponse]] = {}
        #: Once set, tasks that outlive their query cannot send requests as the next user.
        self.is_closed = False

    async def request(
        self,
        method: str,
        path: str,
        *,
        content: bytes | None = None,
        params: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        max_bytes: int | None = None,
    ) -> RestResponse:
        if self.is_closed:
            raise OSError("the query has finished")
        accept = (headers or {}).get("Accept", "application/json")
        request = ApiRequest(next(self._ids), method, path, dict(params or {}), accept, max_bytes)
        future = self.pending[request.id] = asyncio.get_running_loop().create_future()
        write_message(self._writer, request)
        response = await future
        if response.exceeded_limit:
            raise SizeLimitExceededError(response.exceeded_limit)
        if not response.status:
            raise OSError(response.body.decode())
        if response.status >= 400:
            raise error_from_response(response.status, response.body)
        return RestResponse(response.status, response.body, [])


async def _respond(query: Query, client: _RelayedClient, writer: asyncio.StreamWriter) -> None:
    signal.alarm(QUERY_TIMEOUT_SECONDS + 5)  # terminates a busy worker even if its server has died
    try:
        result = Result(200, msgspec.json.encode(await run_query(client, query)))
    except StatusError as error:
        result = Result(error.code, msgspec.json.encode(error.body()))
    except Exception as error:  # an object that a rule did not expect fails only its own query
        log.exception("dashboard query %r failed", query)
        result = Result(500, msgspec.json.encode(errors.internal(type(error).__name__).body()))
    signal.alarm(0)
    client.is_closed = True
    write_message(writer, result)


async def _serve() -> None:
    reader, writer = await asyncio.open_unix_connection(sock=socket.socket(fileno=0))
    decode = msgspec.msgpack.Decoder(Query | ApiResponse).decode
    ids = itertools.count()
    client = _RelayedClient(writer, ids)
    with contextlib.suppress(EOFError, ConnectionError):
        while True:
            message = decode(await read_message(reader))
            if not isinstance(message, ApiResponse):
                client = _RelayedClient(writer, ids)
                spawn(_respond(message, client, writer), "query")
            elif (future := client.pending.pop(message.id, None)) and not future.done():
                future.set_result(message)


def main() -> None:
    limit_as_helper(MAX_MEMORY_BYTES)
    asyncio.run(_serve())


if __name__ == "__main__":
    main()
