"""A package index on loopback with tiny wheels, for real pip and uv."""

import base64
import hashlib
import ssl
import threading
import zipfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit


def write_wheel(directory: Path, name: str, version: str, files: Mapping[str, str]) -> Path:
    """Writes a wheel into `directory`. Files whose content starts with "#!" are executable."""
    stem = f"{name.replace('-', '_')}-{version}"
    contents = {
        **files,
        f"{stem}.dist-info/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n",
        f"{stem}.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    record = f"{stem}.dist-info/RECORD"
    contents[record] = "".join(f"{path},,\n" for path in (*contents, record))
    directory.mkdir(parents=True, exist_ok=True)
    wheel = directory / f"{stem}-py3-none-any.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        for path, content in contents.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (0o100755 if content.startswith("#!") else 0o100644) << 16
            archive.writestr(entry, content)
    return wheel


def pin(wheel: Path) -> str:
    """Returns the line of a requirements file that accepts only this wheel."""
    name, version, *_ = wheel.name.split("-")
    return f"{name}=={version} --hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}\n"


@dataclass
class Index:
    """A running index. Listings of directories are its pages, as PEP 503 allows."""

    port: int = 0
    #: "user:password", if the index requires them.
    credentials: str = ""
    #: Is called with the file name before a wheel is sent.
    before_download: Callable[[str], object] = lambda name: None
    #: The client, "pip" or "uv", and the file name of each request for a wheel.
    downloads: list[tuple[str, str]] = field(default_factory=list)

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}/"

    def clients(self, package: str) -> set[str]:
        return {client for client, name in self.downloads if name.startswith(f"{package}-")}


@contextmanager
def serve_index(directory: Path, tls: ssl.SSLContext | None = None) -> Iterator[Index]:
    """Serves `directory`, which has a subdirectory for each package. It also acts as the HTTP proxy for any host."""
    index = Index()

    class Handler(SimpleHTTPRequestHandler):
        def parse_request(self) -> bool:
            if not super().parse_request():
                return False
            self.path = urlsplit(self.path).path
            expected = "Basic " + base64.b64encode(index.credentials.encode()).decode()
            if index.credentials and self.headers["Authorization"] != expected:
                self.send_error(401)
                return False
            if self.path.endswith(".whl"):
                name = self.path.rpartition("/")[2]
                index.downloads.append((self.headers["User-Agent"].partition("/")[0], name))
                index.before_download(name)
            return True

        def log_message(self, format: str, *args: object) -> None:
            del format, args

    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Handler, directory=str(directory))) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        index.port = server.server_address[1]
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        try:
            yield index
        finally:
            server.shutdown()
            thread.join()
