"""A server of restic's REST API on the loopback interface, which passes each request to the coordinator."""

import hmac
import itertools
import queue
import re
import secrets
import threading
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any

from skiff.operations.agent_connection import Connection
from skiff.operations.protocol import CHUNK_BYTES, REST_V2, Data, Message, StorageRequest, StorageResponse

#: For a connection that has not authenticated yet, which any local user can open.
IDLE_SECONDS = 30.0


@contextmanager
def serve(connection: Connection) -> Iterator[str]:
    """Yields the location of the repository for restic, with a password. Raises OSError."""
    with _Server(connection) as server:
        connection.divert = server.receive
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"rest:http://{server.credentials}@127.0.0.1:{server.server_address[1]}/"
        finally:
            server.shutdown()
            connection.divert = None


class _Server(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 64

    def __init__(self, connection: Connection) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.connection = connection
        self.credentials = f"skiff:{secrets.token_hex()}"
        self.send_lock = threading.Lock()
        self.identifiers = itertools.count()
        self.waiting: dict[int, queue.SimpleQueue[tuple[int, bytes]]] = {}
        self._chunks: list[bytes] = []

    def receive(self, message: Message) -> None:
        if isinstance(message, Data):
            self._chunks.append(message.content)
        elif isinstance(message, StorageResponse):
            with suppress(KeyError):
                self.waiting.pop(message.id).put((message.status, b"".join(self._chunks)))
            self._chunks.clear()

    def handle_error(self, *_: Any) -> None:
        """restic reports a broken connection, and closes some on purpose."""


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    protocol_version = "HTTP/1.1"
    timeout = IDLE_SECONDS
    disable_nagle_algorithm = True

    def _relay(self) -> None:
        expected = b"Basic " + b64encode(self.server.credentials.encode())
        if not hmac.compare_digest(self.headers.get("authorization", "").encode(), expected):
            self.send_error(HTTPStatus.UNAUTHORIZED)
            return
        self.connection.settimeout(None)
        span = re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers.get("range", ""))
        offset = int(span[1]) if span else 0
        length = int(span[2]) + 1 - offset if span and span[2] else 0
        status, body = self._forward(offset, length)
        is_head = self.command == "HEAD"
        self.send_response_only(HTTPStatus.PARTIAL_CONTENT if span and status == HTTPStatus.OK else status)
        self.send_header("content-type", REST_V2)
        self.send_header("content-length", str(int(body or 0) if is_head else len(body)))
        self.end_headers()
        self.wfile.write(b"" if is_head else body)

    def _forward(self, offset: int, length: int) -> tuple[int, bytes]:
        server, remaining = self.server, int(self.headers.get("content-length", 0))
        with server.send_lock:
            request = StorageRequest(next(server.identifiers), self.command, self.path, offset, length)
            response = server.waiting[request.id] = queue.SimpleQueue()
            with suppress(OSError):  # the coordinator rejects a truncated file by its checksum
                while chunk := self.rfile.read(min(remaining, CHUNK_BYTES)):
                    remaining -= len(chunk)
                    server.connection.send(Data(chunk))
            server.connection.send(request)
        return response.get()

    do_GET = do_HEAD = do_POST = do_DELETE = _relay

    def log_message(self, *_: Any) -> None:
        """The kubelet's log is not the place for each request."""
