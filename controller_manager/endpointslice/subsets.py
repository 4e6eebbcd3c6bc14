"""Packs addresses into the subsets of Endpoints (upstream's pkg/api/v1/endpoints)."""

from collections.abc import Iterable, Sequence

from controller_manager.views import EndpointAddress, EndpointPort, EndpointSubset

#: An address, whether it is ready, and its ports.
Offer = tuple[EndpointAddress, bool, Sequence[EndpointPort]]


def packed(offers: Iterable[Offer]) -> list[EndpointSubset]:
    """Groups addresses into Endpoints subsets, one for all ports with the same addresses, regardless of input order.

    An address whose port is listed as ready and as not ready is not ready.
    """
    known: dict[tuple[str, str], EndpointAddress] = {}
    by_port: dict[EndpointPort | None, dict[tuple[str, str], bool]] = {}
    for address, is_ready, ports in offers:
        key = address.ip, address.targetRef.uid if address.targetRef else ""
        known.setdefault(key, address)
        for port in ports or (None,):
            there = by_port.setdefault(port, {})
            there[key] = is_ready and there.get(key, True)
    by_addresses: dict[tuple[tuple[tuple[str, str], bool], ...], list[EndpointPort]] = {}
    for one, there in by_port.items():
        by_addresses.setdefault(tuple(sorted(there.items())), []).extend([one] if one else [])
    found = []
    for addresses, offered in by_addresses.items():
        ready = [known[key] for key, is_ready in addresses if is_ready]
        others = [known[key] for key, is_ready in addresses if not is_ready]
        found.append(EndpointSubset(ready or None, others or None, sorted(offered, key=repr) or None))
    return sorted(found, key=lambda subset: repr(subset.ports))
