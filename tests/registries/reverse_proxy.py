"""A reverse proxy in front of a real registry, with which a test imitates hosted registries and faults."""

import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import TCPServer
from urllib.parse import parse_qs, urlsplit


@dataclass
class Response:
    status: int
    body: bytes = b""
    headers: list[tuple[str, str]] = field(default_factory=list)
    #: The connection is closed after so many bytes of the body.
    cut_after: int | None = None


@dataclass
class Request:
    method: str
    path: str
    query: dict[str, list[str]]
    #: With lower-case names.
    headers: dict[str, str]
    body: bytes
    registry: str

    @property
    def authorization(self) -> str:
        return self.headers.get("authorization", "")

    def forward(self) -> Response:
        """Returns the real registry's response."""
        headers = {name: value for name, value in self.headers.items() if name in ("accept", "range")}
        with closing(HTTPConnection(self.registry)) as connection:
            connection.request("GET", self.path, headers=headers)
            response = connection.getresponse()
            names = ("Content-Type", "Content-Range", "Docker-Content-Digest")
            forwarded = [header for header in response.getheaders() if header[0] in names]
            return Response(response.status, response.read(), forwarded)


Handler = Callable[[Request], Response]


@dataclass
class Front:
    address: str = ""
    requests: list[Request] = field(default_factory=list)

    def count(self, method: str, part: str) -> int:
        return sum(request.method == method and part in request.path for request in self.requests)


class _Server(ThreadingHTTPServer):
    def server_bind(self) -> None:
        TCPServer.server_bind(self)  # without HTTPServer's reverse DNS lookup


@contextmanager
def serve(registry: str, handler: Handler, host: str, tls: ssl.SSLContext | None) -> Iterator[Front]:
    front = Front()

    class RequestHandler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            url = urlsplit(self.path)
            headers = {name.lower(): value for name, value in self.headers.items()}
            body = self.rfile.read(int(headers.get("content-length", 0)))
            request = Request(self.command, url.path, parse_qs(url.query), headers, body, registry)
            front.requests.append(request)
            response = handler(request)
            with suppress(OSError):
                self.send_response(response.status)
                for name, value in [*response.headers, ("Content-Length", str(len(response.body)))]:
                    self.send_header(name, value)
                self.end_headers()
                if self.command != "HEAD":
                    self.wfile.write(response.body[: response.cut_after])

        do_HEAD = do_POST = do_GET

    with _Server((host, 0), RequestHandler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        front.address = f"{host}:{server.server_address[1]}"
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield front
        finally:
            server.shutdown()
