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
    if host == "localhost" or _is_in("127.0.0.0/8", host) or _is_in("::1/128", host):
        return None
    excluded = _value(environ, "NO_PROXY").replace(" ", "").lower().split(",")
    if any(_covers(one, host, f"{host}:{url.port}") for one in excluded if one):
        return None
    found = _value(environ, f"{url.scheme.upper()}_PROXY")
    if not found:
        return None
    return found if "://" in found else f"http://{found}"


def _value(environ: Mapping[str, str], name: str) -> str:
    return environ.get(name) or environ.get(name.lower()) or ""


def _covers(entry: str, host: str, with_port: str) -> bool:
    if entry in ("*", host, with_port) or _is_in(entry, host):
        return True
    return host.endswith(entry if entry.startswith(".") else f".{entry}")


def _is_in(network: str, host: str) -> bool:
    try:
        return ip_address(host) in ip_network(network, strict=False)
    except ValueError:
        return False
