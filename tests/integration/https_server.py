"""An HTTPS server on loopback whose responses a test chooses: webhooks and extension servers for tests.

with HttpsServer(lambda request: Answer(200, {...}), dns=["w.ns.svc"]) as server: server.url, server.authority
"""

from __future__ import annotations

import json
import ssl
import tempfile
import threading
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Self

from apimachinery import Obj
from component_base.pki import CertificateAuthority, CertificateUsage


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    headers: dict[str, str]
    body: bytes
    #: The connection's number: requests with the same number came on the same connection.
    connection: int

    @property
    def object(self) -> Obj:
        body: Obj = json.loads(self.body)
        return body


@dataclass(frozen=True)
class StubResponse:
    """With `pieces`, the body is sent in chunks, each as soon as the iterator returns it."""

    status: int = 200
    body: Obj | bytes = b""
    headers: dict[str, str] = field(default_factory=dict)
    pieces: Iterable[bytes] | None = None


class HttpsServer:
    """`requests` has everything that was received, `ended` the numbers of closed connections."""

    def __init__(self, answer: Callable[[Request], StubResponse], dns: Sequence[str] = ()) -> None:
        self.requests: list[Request] = []
        self.ended: list[int] = []
        ca = CertificateAuthority.create("test-webhooks")
        self.authority = ca.certificate_pem
        pair = ca.issue("server", dns=list(dns), ips=["127.0.0.1"], usages=CertificateUsage.SERVER)
        self.certificate = pair.certificate
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), _handler(self.requests, self.ended, answer))
        self._server.daemon_threads = True
        with tempfile.TemporaryDirectory() as directory:
            certificate, key = Path(directory) / "c", Path(directory) / "k"
            pair.write(certificate, key)
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate, key)
        self._server.socket = context.wrap_socket(self._server.socket, server_side=True, do_handshake_on_connect=False)
        self.port: int = self._server.server_address[1]
        self.url = f"https://127.0.0.1:{self.port}"

    def __enter__(self) -> Self:
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()


def _handler(
    requests: list[Request], ended: list[int], answer: Callable[[Request], StubResponse]
) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def handle(self) -> None:
            try:
                super().handle()
            except OSError:  # the client rejected the certificate or disconnected
                self.close_connection = True

        def _do(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length") or 0))
            headers = {name.lower(): value for name, value in self.headers.items()}
            request = Request(self.command, self.path, headers, body, self.client_address[1])
            requests.append(request)
            if headers.get("upgrade", "unsupported") != "unsupported":
                self._echo(headers["upgrade"])
                return
            reply = answer(request)
            if reply.pieces is not None:
                self._stream(reply)
                return
            data = reply.body if isinstance(reply.body, bytes) else json.dumps(reply.body).encode()
            self.send_response(reply.status)
            for name, value in {"content-type": "application/json", **reply.headers}.items():
                self.send_header(name, value)
            self.send_header("content-length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

        def _stream(self, reply: StubResponse) -> None:
            self.send_response(reply.status)
            self.send_header("content-type", "application/json")
            self.send_header("transfer-encoding", "chunked")
            self.end_headers()
            for piece in reply.pieces or ():
                self.wfile.write(b"%x\r\n%b\r\n" % (len(piece), piece))
            self.wfile.write(b"0\r\n\r\n")

        def finish(self) -> None:
            super().finish()
            ended.append(self.client_address[1])

        def _echo(self, protocol: str) -> None:
            """Echoes the lines of an upgraded connection."""
            self.send_response(101)
            self.send_header("connection", "Upgrade")
            self.send_header("upgrade", protocol)
            self.end_headers()
            while line := self.rfile.readline():
                self.wfile.write(line)
            self.close_connection = True

        do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = _do

        def log_message(self, format: str, *args: object) -> None:
            del format, args

    return Handler
