"""Validation of endpoint and load balancer IPs, and warnings about ambiguous IP and CIDR notations."""

import ipaddress

from apimachinery import Obj, features, names
from apimachinery.fields import STATUS, Errors, Path, forbidden, invalid, not_supported, quote, required
from component_base.string_cache import cached_if_short


def ip_warnings(text: str, path: Path) -> list[str]:
    """Warns if a valid IP address has leading zeros, is IPv4-mapped or is not canonical."""
    parsed = _parse_ip_leniently(text)
    if parsed is None:
        return []
    mapped = isinstance(parsed, ipaddress.IPv6Address) and parsed.ipv4_mapped
    if mapped or (parsed.version == 4 and str(parsed) != text):
        return [f"{path}: non-standard IP address {quote(text)} {_verdict()}: use {quote(str(mapped or parsed))}"]
    if str(parsed) != text:
        canonical = quote(str(parsed))
        return [f"{path}: IPv6 address {quote(text)} should be in RFC 5952 canonical format ({canonical})"]
    return []


def _verdict() -> str:
    return "will be considered invalid in a future Kubernetes release" if features.is_before("1.36") else "is invalid"


def _parse_ip_leniently(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    """The address, with leading zeros read as decimal numbers."""
    if ":" not in text:
        text = ".".join(part.lstrip("0") or "0" for part in text.split("."))
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None


def cidr_warnings(text: str, path: Path) -> list[str]:
    """Warns if a CIDR is not canonical, or is ambiguous because it has bits set beyond the prefix."""
    first, _, length = text.partition("/")
    start = _parse_ip_leniently(first)
    if start is None or not length.isdecimal():
        return []
    mapped = start.ipv4_mapped if isinstance(start, ipaddress.IPv6Address) else None
    if mapped is not None:
        start = mapped
        length = str(max(0, int(length) - 96))
    subnet = ipaddress.ip_network(f"{start}/{length}", strict=False)
    warnings = []
    if subnet.network_address != start:
        host_cidr = quote(f"{start}/{subnet.max_prefixlen}")
        detail = f"is ambiguous in this context (should be {quote(str(subnet))} or {host_cidr}?)"
        warnings.append(f"{path}: CIDR value {quote(text)} {detail}")
    if mapped is not None or (start.version == 4 and f"{start}/{int(length)}" != text):
        warnings.append(f"{path}: non-standard CIDR value {quote(text)} {_verdict()}: use {quote(str(subnet))}")
    if not warnings and str(subnet) != text:
        detail = f"should be in RFC 5952 canonical format ({quote(str(subnet))})"
        warnings.append(f"{path}: IPv6 CIDR value {quote(text)} {detail}")
    return warnings


#: These controllers write valid addresses, in many large objects, so their objects are not checked.
TRUSTED_CONTROLLERS = frozenset(
    {"endpoint-controller", "endpointslice-controller.k8s.io", "endpointslicemirroring-controller.k8s.io"}
)


def validate_endpoint_ip(text: str, path: Path) -> Errors:
    """Validates that an endpoint IP is not unspecified, loopback or link-local."""
    return [invalid(path, text, message) for message in _special_ip_errors(text)]


@cached_if_short(8192)
def _special_ip_errors(text: str) -> tuple[str, ...]:
    if (address := _parse_ip_leniently(text)) is None:
        return ("must be a valid IP address",)
    mapped = getattr(address, "ipv4_mapped", None)
    address = mapped or address
    messages: list[str] = []
    if address.is_unspecified:
        messages.append(f"may not be unspecified ({text})")
    if address.is_loopback:
        messages.append("may not be in the loopback range (127.0.0.0/8, ::1/128)")
    if address.is_link_local:
        messages.append("may not be in the link-local range (169.254.0.0/16, fe80::/10)")
    group = ipaddress.ip_network("224.0.0.0/24" if address.version == 4 else "ff02::/16")
    if address in group:
        messages.append("may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)")
    return tuple(messages)


def validate_load_balancer_status(new: Obj, old: Obj, service: str | None = None) -> Errors:
    """Validates `status.loadBalancer`. `service` is the Service's type; None for an Ingress, which has no `ipMode`."""
    ingress_path = STATUS.child("loadBalancer", "ingress")
    entries, old_entries = (
        ((obj.get("status") or {}).get("loadBalancer") or {}).get("ingress") or () for obj in (new, old)
    )
    old_ips = {ingress.get("ip") for ingress in old_entries}
    if entries and service not in {None, "LoadBalancer"}:
        yield forbidden(ingress_path, "may only be used when `spec.type` is 'LoadBalancer'")
        return
    for item_path, ingress in ingress_path.items(entries):
        address = ingress.get("ip") or ""
        mode = ingress.get("ipMode")
        host = ingress.get("hostname") or ""
        if address and address not in old_ips:
            yield from [invalid(item_path.child("ip"), address, text) for text in names.legacy_ip_address(address)]
        if mode is None and address and service:
            yield required(item_path.child("ipMode"), "must be specified when `ip` is set")
        elif mode is not None and not address:
            yield forbidden(item_path.child("ipMode"), "may not be specified when `ip` is not set")
        elif mode not in {None, "VIP", "Proxy"}:
            yield not_supported(item_path.child("ipMode"), mode, ("Proxy", "VIP"))
        if host:
            yield from [invalid(item_path.child("hostname"), host, text) for text in names.dns1123_subdomain(host)]
            if not names.ip_address(host):
                yield invalid(item_path.child("hostname"), host, "must be a DNS name, not an IP address")


def format_load_balancer_addresses(status: Obj) -> str:
    """Formats the IPs or hostnames in `status.loadBalancer.ingress` as a sorted, comma-separated list."""
    entries = (status.get("loadBalancer") or {}).get("ingress") or ()
    addresses = {ingress.get("ip") or ingress.get("hostname") or "" for ingress in entries}
    return ",".join(sorted(addresses - {""}))
