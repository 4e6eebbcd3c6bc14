"""Validation of endpoint and load balancer IPs, and warnings about ambiguous IP and CIDR notations."""

import ipaddress

from apimachinery import Obj, names
from apimachinery.fields import STATUS, Errors, Path, forbidden, invalid, not_supported, quote, required
from component_base.string_cache import cached_if_short


def address(text: str, path: Path) -> list[str]:
    """Warns if a valid IP address has leading zeros, is IPv4-mapped or is not canonical."""
    parsed = _plain(text)
    if parsed is None:
        return []
    mapped = isinstance(parsed, ipaddress.IPv6Address) and parsed.ipv4_mapped
    if mapped or (parsed.version == 4 and str(parsed) != text):
        return [f"{path}: non-standard IP address {quote(text)} is invalid: use {quote(str(mapped or parsed))}"]
    if str(parsed) != text:
        shown = quote(str(parsed))
        return [f"{path}: IPv6 address {quote(text)} should be in RFC 5952 canonical format ({shown})"]
    return []


def _plain(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    """The address, with leading zeros read as decimal numbers."""
    if ":" not in text:
        text = ".".join(part.lstrip("0") or "0" for part in text.split("."))
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None


def network(text: str, path: Path) -> list[str]:
    """Warns if a CIDR is not canonical, or is ambiguous because it has bits set beyond the prefix."""
    first, _, length = text.partition("/")
    start = _plain(first)
    if start is None or not length.isdecimal():
        return []
    mapped = start.ipv4_mapped if isinstance(start, ipaddress.IPv6Address) else None
    if mapped is not None:
        start, length = mapped, str(max(0, int(length) - 96))
    whole = ipaddress.ip_network(f"{start}/{length}", strict=False)
    found = []
    if whole.network_address != start:
        alone = quote(f"{start}/{whole.max_prefixlen}")
        detail = f"is ambiguous in this context (should be {quote(str(whole))} or {alone}?)"
        found.append(f"{path}: CIDR value {quote(text)} {detail}")
    if mapped is not None or (start.version == 4 and f"{start}/{int(length)}" != text):
        found.append(f"{path}: non-standard CIDR value {quote(text)} is invalid: use {quote(str(whole))}")
    if not found and str(whole) != text:
        detail = f"should be in RFC 5952 canonical format ({quote(str(whole))})"
        found.append(f"{path}: IPv6 CIDR value {quote(text)} {detail}")
    return found


#: These controllers write valid addresses, in many large objects, so their objects are not checked.
CONTROLLERS = frozenset(
    {"endpoint-controller", "endpointslice-controller.k8s.io", "endpointslicemirroring-controller.k8s.io"}
)


def endpoint_address(text: str, path: Path) -> Errors:
    """Validates that an endpoint IP is not unspecified, loopback or link-local."""
    return [invalid(path, text, wrong) for wrong in _unreachable(text)]


@cached_if_short(8192)
def _unreachable(text: str) -> tuple[str, ...]:
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return ("must be a valid IP address",)
    mapped = getattr(address, "ipv4_mapped", None)
    address = mapped or address
    found: list[str] = []
    if address.is_unspecified:
        found.append(f"may not be unspecified ({text})")
    if address.is_loopback:
        found.append("may not be in the loopback range (127.0.0.0/8, ::1/128)")
    if address.is_link_local:
        found.append("may not be in the link-local range (169.254.0.0/16, fe80::/10)")
    group = ipaddress.ip_network("224.0.0.0/24" if address.version == 4 else "ff02::/16")
    if address in group:
        found.append("may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)")
    return tuple(found)


def load_balancer_status(new: Obj, old: Obj, service: str | None = None) -> Errors:
    """Validates `status.loadBalancer`. `service` is the Service's type; None for an Ingress, which has no `ipMode`."""
    place = STATUS.child("loadBalancer", "ingress")
    entries, before = (((obj.get("status") or {}).get("loadBalancer") or {}).get("ingress") or () for obj in (new, old))
    known = {one.get("ip") for one in before}
    if entries and service not in {None, "LoadBalancer"}:
        yield forbidden(place, "may only be used when `spec.type` is 'LoadBalancer'")
        return
    for where, one in place.items(entries):
        address, mode, host = one.get("ip") or "", one.get("ipMode"), one.get("hostname") or ""
        if address and address not in known:
            yield from [invalid(where.child("ip"), address, text) for text in names.ip_address(address)]
        if mode is None and address and service:
            yield required(where.child("ipMode"), "must be specified when `ip` is set")
        elif mode is not None and not address:
            yield forbidden(where.child("ipMode"), "may not be specified when `ip` is not set")
        elif mode not in {None, "VIP", "Proxy"}:
            yield not_supported(where.child("ipMode"), mode, ("Proxy", "VIP"))
        if host:
            yield from [invalid(where.child("hostname"), host, text) for text in names.dns1123_subdomain(host)]
            if not names.ip_address(host):
                yield invalid(where.child("hostname"), host, "must be a DNS name, not an IP address")


def balancer_addresses(status: Obj) -> str:
    """The addresses or host names of a load balancer, in order."""
    entries = (status.get("loadBalancer") or {}).get("ingress") or ()
    found = {one.get("ip") or one.get("hostname") or "" for one in entries}
    return ",".join(sorted(found - {""}))
