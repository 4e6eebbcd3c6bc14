"""Routes to the pods on other nodes: each podCIDR through its node's address. Only for nodes on the same network.

Our routes have a protocol number of their own, by which a restarted proxy finds them and leaves all others alone.
"""

import bisect
import ipaddress
import logging
import socket
from collections.abc import Iterable, Mapping

from kube_proxy.entry import PROTOCOL
from kube_proxy.intervals import Span, span
from kube_proxy.views import Node

log = logging.getLogger(__name__)
MAIN_TABLE = 254  # RT_TABLE_MAIN


def desired_routes(nodes: Iterable[Node], own_name: str, cluster_cidr: str) -> tuple[dict[str, str], set[str]]:
    """Returns the routes to other nodes as {podCIDR: gateway}, and a warning for each rejected CIDR.

    Anyone who can write a Node could claim any CIDR, so only subnets of the cluster CIDR count. On overlap, this node
    wins, then the older Node.
    """
    v6 = ":" in cluster_cidr
    cluster, routes, taken, refused = span(cluster_cidr, v6), dict[str, str](), list[Span](), set[str]()
    oldest_first = sorted(nodes, key=lambda one: (one.metadata.creationTimestamp, one.metadata.name))
    for node in sorted(oldest_first, key=lambda one: one.metadata.name != own_name):
        for cidr in node.spec.podCIDRs or [node.spec.podCIDR]:
            part = span(cidr, v6)
            if part is None:
                continue
            place = bisect.bisect(taken, part)
            is_free = not any(one[0] <= part[1] and part[0] <= one[1] for one in taken[max(place - 1, 0) : place + 1])
            if cluster is None or not cluster[0] <= part[0] <= part[1] <= cluster[1] or not is_free:
                why = "it overlaps another node's" if not is_free else f"it is not in --cluster-cidr={cluster_cidr}"
                refused.add(f"no route to pod CIDR {cidr} of node {node.metadata.name}: {why}")
                continue
            taken.insert(place, part)
            gateway = node.internal_ip(v6)
            if gateway is not None and node.metadata.name != own_name:
                routes[str(ipaddress.ip_network(cidr, strict=False))] = gateway
    return routes, refused


class RouteTable:
    """Our routes of one IP family in the kernel's main table. Calls block for a few milliseconds."""

    def __init__(self, v6: bool = False) -> None:
        self._family = socket.AF_INET6 if v6 else socket.AF_INET
        #: The errors of the last call.
        self.troubles: set[str] = set()

    def reconcile(self, routes: Mapping[str, str], refused: Iterable[str] = ()) -> None:
        """Updates the kernel's pod routes to match `routes`.

        Errors and `warnings` are logged when they first appear.
        """
        from pyroute2 import IPRoute  # imported late: large, and not needed on a single node
        from pyroute2.netlink.exceptions import NetlinkError

        errors = set(refused)
        try:
            with IPRoute() as kernel:
                ours: dict[str, str] = {}
                others: set[str] = set()
                for route in kernel.get_routes(family=self._family, table=MAIN_TABLE):
                    destination = f"{route.get_attr('RTA_DST')}/{route['dst_len']}"
                    if route["proto"] == PROTOCOL:
                        ours[destination] = str(route.get_attr("RTA_GATEWAY"))
                    else:
                        others.add(destination)
                changes = [("del", {"dst": d}) for d in ours if d not in routes or d in others]
                for d, gateway in routes.items():
                    if d in others:
                        errors.add(f"no route to pod CIDR {d} via {gateway}: a conflicting route exists")
                    elif ours.get(d) != gateway:
                        changes.append(("replace" if d in ours else "add", {"dst": d, "gateway": gateway}))
                for command, words in changes:
                    try:
                        kernel.route(command, proto=PROTOCOL, **words)
                    except (NetlinkError, OSError) as error:  # OSError: invalid gateway address
                        errors.add(f"cannot {command} the route to pod CIDR {' via '.join(words.values())}: {error}")
        except (NetlinkError, OSError) as error:
            errors.add(f"failed to list routes: {error}")
        for message in sorted(errors - self.troubles):
            log.warning("%s", message)
        self.troubles = errors
