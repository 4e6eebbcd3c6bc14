"""The CEL libraries for IP addresses, CIDRs and URLs."""

import ipaddress
from dataclasses import dataclass
from typing import Any, ClassVar
from urllib.parse import parse_qs, quote, unquote

from apimachinery import fields, urls
from apimachinery.cel import types
from apimachinery.cel.errors import CelError
from apimachinery.cel.libraries.standard import can_parse, first_arg_cost, string_scan_cost
from apimachinery.cel.library import Library
from apimachinery.cel.types import Type
from apimachinery.cel.values import Opaque

IP_TYPE, CIDR_TYPE, URL_TYPE = types.opaque("net.IP"), types.opaque("net.CIDR"), types.struct("kubernetes.URL")
NETWORK = Library({"IP": IP_TYPE, "CIDR": CIDR_TYPE, "URL": URL_TYPE})
_LOCAL_GROUPS = (ipaddress.ip_network("224.0.0.0/24"), ipaddress.ip_network("ff02::/16"))
_SAFE_PATH = "$&+,/:;=@-_.~!*'()"


@dataclass(frozen=True, slots=True)
class IP(Opaque):
    """An IP address as a CEL value. It is never an IPv4-mapped IPv6 address and never has a zone."""

    cel_type: ClassVar[Type] = IP_TYPE
    address: ipaddress.IPv4Address | ipaddress.IPv6Address

    def cel_size(self) -> int:
        return self.address.max_prefixlen // 8


@dataclass(frozen=True, slots=True)
class CIDR(Opaque):
    """An address with the length of its network prefix; bits after the prefix may be set."""

    cel_type: ClassVar[Type] = CIDR_TYPE
    interface: ipaddress.IPv4Interface | ipaddress.IPv6Interface

    def cel_size(self) -> int:
        return (self.interface.network.prefixlen + 7) // 8


@dataclass(frozen=True, slots=True)
class URL(Opaque):
    """An absolute URL, or an absolute path."""

    cel_type: ClassVar[Type] = URL_TYPE
    scheme: str
    host: str
    path: str
    query: str


def parse_ip(text: str) -> IP:
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        reason = f'ParseAddr("{text}"): unable to parse IP'
        raise CelError(f'IP Address "{text}" parse error during conversion from string: {reason}') from None
    if isinstance(address, ipaddress.IPv6Address):
        if address.scope_id is not None:
            raise CelError(f'IP address "{text}" with zone value is not allowed')
        if address.ipv4_mapped is not None:
            raise CelError(f'IPv4-mapped IPv6 address "{text}" is not allowed')
    return IP(address)


def parse_cidr(text: str) -> CIDR:
    context = "network address parse error during conversion from string: "
    head, slash, bits = text.rpartition("/")
    reason = ""
    if not slash:
        reason = "no '/'"
    elif not (bits.isascii() and bits.isdigit()) or (len(bits) > 1 and bits[0] == "0"):
        reason = f'bad bits after slash: "{bits}"'
    elif "%" in head:
        reason = "IPv6 zones cannot be present in a prefix"
    if not reason:
        try:
            interface = ipaddress.ip_interface(text)
        except ipaddress.NetmaskValueError:
            reason = "prefix length out of range"
        except ValueError:
            reason = f'ParseAddr("{head}"): unable to parse IP'
    if reason:
        raise CelError(f'{context}{context}netip.ParsePrefix("{text}"): {reason}')
    if isinstance(interface, ipaddress.IPv6Interface) and interface.ip.ipv4_mapped is not None:
        raise CelError(f'{context}IPv4-mapped IPv6 address "{text}" is not allowed')
    return CIDR(interface)


def parse_url(text: str) -> URL:
    """Parses an absolute URL or absolute path. Raises ValueError with Go's message."""
    try:
        urls.parse_request_uri(text)
    except ValueError as error:
        raise ValueError(f"parse {fields.quote(text)}: {error}") from None
    without_fragment = text.partition("#")[0]
    if without_fragment.startswith("//") and not without_fragment.startswith("///"):
        return URL(*urls.parse_request_uri(f"x:{without_fragment}")._replace(scheme=""))
    return URL(*urls.parse_request_uri(without_fragment))


def _register_ip_functions() -> None:
    NETWORK.function("ip(string) -> IP", "string_to_ip", first_arg_cost)(parse_ip)
    NETWORK.function("isIP(string) -> bool", "is_ip", first_arg_cost)(lambda text: can_parse(parse_ip, text))
    NETWORK.function("ip.isCanonical(string) -> bool", "ip_is_canonical", lambda args, _: (len(args[0]) * 2 + 9) // 10)(
        lambda text: str(parse_ip(text).address) == text
    )
    NETWORK.method("family(IP) -> int", "ip_family")(lambda ip: ip.address.version)
    NETWORK.function("string(IP) -> string", "ip_to_string")(lambda ip: str(ip.address))
    tests: tuple[tuple[str, str, Any], ...] = (
        ("isUnspecified", "ip_is_unspecified", lambda address: address.is_unspecified),
        ("isLoopback", "ip_is_loopback", lambda address: address.is_loopback),
        (
            "isLinkLocalMulticast",
            "ip_is_link_local_multicast",
            lambda address: any(address in net for net in _LOCAL_GROUPS),
        ),
        ("isLinkLocalUnicast", "ip_is_link_local_unicast", lambda address: address.is_link_local),
        ("isGlobalUnicast", "ip_is_global_unicast", _is_global_unicast),
    )
    for name, overload_id, test in tests:
        NETWORK.method(f"{name}(IP) -> bool", overload_id)(lambda ip, test=test: bool(test(ip.address)))


def _is_global_unicast(address: Any) -> bool:
    """As in Go: private addresses count as global, too."""
    if address == ipaddress.ip_address("255.255.255.255"):
        return False
    return not (address.is_unspecified or address.is_loopback or address.is_multicast or address.is_link_local)


def _prefix_cost(args: tuple[Any, ...], _result: Any) -> int:
    cost = string_scan_cost(args[0].cel_size() * 2)
    return cost + (string_scan_cost(len(args[1])) if isinstance(args[1], str) else 0)


def _network_cost(args: tuple[Any, ...], result: Any) -> int:
    return _prefix_cost(args, result) + string_scan_cost(args[0].cel_size()) + 1


def _contains_ip(cidr: CIDR, ip: IP) -> bool:
    return ip.address.version == cidr.interface.version and ip.address in cidr.interface.network


def _contains_cidr(cidr: CIDR, other: CIDR) -> bool:
    outer = cidr.interface.network
    inner = other.interface.network
    return (
        cidr.interface.version == other.interface.version
        and outer.prefixlen <= inner.prefixlen
        and outer.overlaps(inner)
    )


def _register_cidr_functions() -> None:
    NETWORK.function("cidr(string) -> CIDR", "string_to_cidr", first_arg_cost)(parse_cidr)
    NETWORK.function("isCIDR(string) -> bool", "is_cidr", first_arg_cost)(lambda text: can_parse(parse_cidr, text))
    NETWORK.method("containsIP(CIDR, string) -> bool", "cidr_contains_ip_string", _prefix_cost)(
        lambda cidr, text: _contains_ip(cidr, parse_ip(text))
    )
    NETWORK.method("containsIP(CIDR, IP) -> bool", "cidr_contains_ip_ip", _prefix_cost)(_contains_ip)
    NETWORK.method("containsCIDR(CIDR, string) -> bool", "cidr_contains_cidr_string", _network_cost)(
        lambda cidr, text: _contains_cidr(cidr, parse_cidr(text))
    )
    NETWORK.method("containsCIDR(CIDR, CIDR) -> bool", "cidr_contains_cidr", _network_cost)(_contains_cidr)
    NETWORK.method("ip(CIDR) -> IP", "cidr_ip")(lambda cidr: IP(cidr.interface.ip))
    NETWORK.method("prefixLength(CIDR) -> int", "cidr_prefix_length")(lambda cidr: cidr.interface.network.prefixlen)
    NETWORK.method("masked(CIDR) -> CIDR", "cidr_masked")(
        lambda cidr: CIDR(ipaddress.ip_interface(cidr.interface.network))
    )
    NETWORK.function("string(CIDR) -> string", "cidr_to_string")(lambda cidr: str(cidr.interface))


def _url(text: str) -> URL:
    try:
        return parse_url(text)
    except ValueError as error:
        raise CelError(f"URL parse error during conversion from string: {error}") from None


def _hostname(host: str) -> str:
    if host.startswith("["):
        return host[1:].partition("]")[0]
    return host.rpartition(":")[0] if _port(host) or host.endswith(":") else host


def _port(host: str) -> str:
    tail = host.rpartition("]")[2]
    return tail.rpartition(":")[2] if ":" in tail else ""


def _register_url_functions() -> None:
    NETWORK.function("url(string) -> URL", "string_to_url", first_arg_cost)(_url)
    NETWORK.function("isURL(string) -> bool", "is_url_string")(lambda text: can_parse(parse_url, text))
    NETWORK.method("getScheme(URL) -> string", "url_get_scheme")(lambda url: url.scheme)
    NETWORK.method("getHost(URL) -> string", "url_get_host")(lambda url: url.host)
    NETWORK.method("getHostname(URL) -> string", "url_get_hostname")(lambda url: _hostname(url.host))
    NETWORK.method("getPort(URL) -> string", "url_get_port")(lambda url: _port(url.host))
    NETWORK.method("getEscapedPath(URL) -> string", "url_get_escaped_path")(
        lambda url: quote(unquote(url.path), _SAFE_PATH) if " " in url.path or not url.path.isascii() else url.path
    )
    NETWORK.method("getQuery(URL) -> map<string, list<string>>", "url_get_query")(
        lambda url: parse_qs(url.query, keep_blank_values=True)
    )


for _register in (_register_ip_functions, _register_cidr_functions, _register_url_functions):
    _register()
