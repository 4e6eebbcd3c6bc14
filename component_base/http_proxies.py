"""The HTTP proxy between this host and a server, from the variables that kubectl and containerd read."""

from collections.abc import Mapping
from ipaddress import ip_address, ip_network
from urllib.parse import urlsplit


def from_environment(server: str, environ: Mapping[str, str]) -> str | None:
    """Returns the proxy URL for a server from HTTPS_PROXY or HTTP_PROXY, or None to connect directly.

    NO_PROXY may list the server's name, a parent domain, its IP, a CIDR, or `*`. Loopback is never proxied.
    """
    url = urlsplit(server)
    host = (url.hostname or "").rstrip(".")
    if host == "localhost" or _cidr_contains("127.0.0.0/8", host) or _cidr_contains("::1/128", host):
        return None
    excluded = _getenv(environ, "NO_PROXY").replace(" ", "").lower().split(",")
    if any(_matches_no_proxy(entry, host, f"{host}:{url.port}") for entry in excluded if entry):
        return None
    proxy = _getenv(environ, f"{url.scheme.upper()}_PROXY")
    if not proxy:
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def _getenv(environ: Mapping[str, str], name: str) -> str:
    return environ.get(name) or environ.get(name.lower()) or ""


def _matches_no_proxy(entry: str, host: str, with_port: str) -> bool:
    if entry in ("*", host, with_port) or _cidr_contains(entry, host):
        return True
    return host.endswith(entry if entry.startswith(".") else f".{entry}")


def _cidr_contains(network: str, host: str) -> bool:
    try:
        return ip_address(host) in ip_network(network, strict=False)
    except ValueError:
        return False
