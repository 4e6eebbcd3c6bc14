"""Packs addresses into the subsets of Endpoints (upstream's pkg/api/v1/endpoints)."""

from collections.abc import Iterable, Sequence

from controller_manager.views import EndpointAddress, EndpointPort, EndpointSubset

#: An address, whether it is ready, and its ports.
AddressEntry = tuple[EndpointAddress, bool, Sequence[EndpointPort]]


def repack_subsets(entries: Iterable[AddressEntry]) -> list[EndpointSubset]:
    """Groups addresses into Endpoints subsets, one for all ports with the same addresses, regardless of input order.

    An address whose port is listed as ready and as not ready is not ready.
    """
    by_key: dict[tuple[str, str], EndpointAddress] = {}
    by_port: dict[EndpointPort | None, dict[tuple[str, str], bool]] = {}
    for address, is_ready, ports in entries:
        key = address.ip, address.targetRef.uid if address.targetRef else ""
        by_key.setdefault(key, address)
        for port in ports or (None,):
            readiness = by_port.setdefault(port, {})
            readiness[key] = is_ready and readiness.get(key, True)
    by_addresses: dict[tuple[tuple[tuple[str, str], bool], ...], list[EndpointPort]] = {}
    for endpoint_port, readiness in by_port.items():
        by_addresses.setdefault(tuple(sorted(readiness.items())), []).extend([endpoint_port] if endpoint_port else [])
    subsets = []
    for addresses, subset_ports in by_addresses.items():
        ready = [by_key[key] for key, is_ready in addresses if is_ready]
        not_ready = [by_key[key] for key, is_ready in addresses if not is_ready]
        subsets.append(EndpointSubset(ready or None, not_ready or None, sorted(subset_ports, key=repr) or None))
    return sorted(subsets, key=lambda subset: repr(subset.ports))
