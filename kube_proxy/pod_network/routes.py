"""Maintains our routes in the kernel's main table.

They have a protocol number of their own, by which a restarted proxy finds them and leaves all others alone.
"""

import socket
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from component_base.links import RouteSocket
from kube_proxy.entry import ROUTE_PROTOCOL
from kube_proxy.pod_network.peers import is_ip_in_cidrs

MAIN_TABLE = 254  # RT_TABLE_MAIN
ONLINK = 4  # RTNH_F_ONLINK


@dataclass(frozen=True, slots=True)
class Route:
    gateway: str = ""
    #: The index of a tunnel device, and this host's address on it. For direct routes, the kernel chooses both.
    device: int = 0
    source: str = ""
    mtu: int = 0
    #: Leave it out if the host has any route to the destination other than its default route.
    is_fallback: bool = field(default=False, compare=False)


def reconcile_routes(kernel: RouteSocket, desired: Mapping[str, Route]) -> set[str]:
    """Updates the kernel's pod network routes to match `desired`, which is keyed by destination CIDR.

    Returns an error message for each route that failed.
    """
    ours, foreign = _read(kernel)
    routes, errors = dict(desired), set[str]()
    for cidr, route in desired.items():
        if route.is_fallback and is_ip_in_cidrs(cidr.partition("/")[0], foreign):
            del routes[cidr]
        elif cidr in foreign:
            del routes[cidr]
            errors.add(f"no route to the pods {cidr}: another program has a route to them")
    changes = [("del", cidr, Route()) for cidr in ours if cidr not in routes]
    changes += [("replace", cidr, route) for cidr, route in routes.items() if ours.get(cidr) != route]
    for command, cidr, route in changes:
        try:
            kernel.request("route", command, dst=cidr, proto=ROUTE_PROTOCOL, **_arguments(route))
        except OSError as error:
            text = f"cannot {'delete' if command == 'del' else 'set'} the route to the pods {cidr}: {error.args[-1]}"
            if route.gateway and not route.device:
                text += f"; host-gw needs {route.gateway} in the same subnet, otherwise use --network-backend=vxlan"
            errors.add(text)
    return errors


def _read(kernel: RouteSocket) -> tuple[dict[str, Route], set[str]]:
    """Returns our routes, and the destinations of all others except default routes."""
    ours, foreign = dict[str, Route](), set[str]()
    for family in (socket.AF_INET, socket.AF_INET6):
        for entry in kernel.dump("routes", family=family, table=MAIN_TABLE):
            cidr = f"{entry.get_attr('RTA_DST')}/{entry['dst_len']}"
            if entry["proto"] == ROUTE_PROTOCOL and entry["dst_len"]:
                source, metrics = entry.get_attr("RTA_PREFSRC") or "", entry.get_attr("RTA_METRICS")
                device = entry.get_attr("RTA_OIF") if source else 0
                mtu = metrics.get_attr("RTAX_MTU") if metrics else 0
                ours[cidr] = Route(entry.get_attr("RTA_GATEWAY") or "", device, source, mtu)
            elif entry["dst_len"]:
                foreign.add(cidr)
    return ours, foreign


def _arguments(route: Route) -> dict[str, Any]:
    arguments = {
        "gateway": route.gateway,
        "oif": route.device,
        "prefsrc": route.source,
        "flags": ONLINK if route.device and "." in route.gateway else 0,
        "metrics": {"mtu": route.mtu} if route.mtu else None,
    }
    return {name: value for name, value in arguments.items() if value}
