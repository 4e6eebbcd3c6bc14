"""Addresses as etcd's flags and members write them: `http://host:port`, `https://host:port`, and `unix:///path`."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from component_base import hosts

MAX_FILE_BYTES = 64 * 1024


@dataclass(frozen=True, slots=True)
class Address:
    """A parsed client or peer URL: host and port, or a unix socket path."""

    #: A unix socket has its absolute path here.
    host: str
    port: int
    is_tls: bool

    @property
    def target(self) -> str:
        return f"unix://{self.host}" if self.is_path else hosts.join_host_port(self.host, self.port)

    @property
    def is_path(self) -> bool:
        return self.host.startswith("/")

    @property
    def is_loopback(self) -> bool:
        return self.is_path or self.host in ("localhost", "::1") or self.host.startswith("127.")

    def __str__(self) -> str:
        return self.target if self.is_path else f"{'https' if self.is_tls else 'http'}://{self.target}"


def parse_url(url: str) -> Address:
    """Parses `http(s)://host:port`. Raises ValueError with a message that names the URL."""
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https"):
        raise ValueError(f"{url!r} does not begin with http:// or https://")
    if parts.path not in ("", "/") or parts.query or parts.fragment or parts.username:
        raise ValueError(f"{url!r} has more than a host and a port")
    try:
        port = parts.port
    except ValueError:
        port = None
    if not parts.hostname or port is None:
        raise ValueError(f"{url!r} is not of the form https://host:port")
    return Address(parts.hostname, port, parts.scheme == "https")


def hosts_of(urls: Sequence[str]) -> list[str]:
    """Returns the hosts of the valid URLs, in order."""
    found = []
    for url in urls:
        with suppress(ValueError):
            found.append(parse_url(url).host)
    return found


def read_other_peer_hosts(path: Path | None, own_urls: Sequence[str]) -> list[str]:
    """Reads a file with one peer URL per line and returns their hosts, excluding `own_urls`.

    Returns an empty list if the file is missing or malformed.
    """
    if path is None:
        return []
    try:
        with path.open("rb") as file:
            hostnames = [urlsplit(listed_url).hostname for listed_url in file.read(MAX_FILE_BYTES).decode().split()]
    except (OSError, ValueError):
        return []
    own_hosts = {parse_url(url).host for url in own_urls}
    return [host for host in hostnames if host and host not in own_hosts]
