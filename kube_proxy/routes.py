"""Routes to the pods on other nodes: each podCIDR through its node's address. Only for nodes on the same network.

Our routes have a protocol number of their own, by which a restarted proxy finds them and leaves all others alone.
"""

import bisect
import ipaddress
import logging
import socket
from collections.abc import Iterable, Mapping

from kube_proxy.entry import ROUTE_PROTOCOL
from kube_proxy.intervals import Span, cidr_span
from kube_proxy.views import Node

log = logging.getLogger(__name__)
MAIN_TABLE = 254  # RT_TABLE_MAIN


def desired_routes(nodes: Iterable[Node], node_name: str, cluster_cidr: str) -> tuple[dict[str, str], set[str]]:
    """Returns the routes to other nodes as {podCIDR: gateway}, and a warning for each rejected CIDR.

    Anyone who can write a Node could claim any CIDR, so only subnets of the cluster CIDR count. On overlap, this node
    wins, then the older Node.
    """
    v6 = ":" in cluster_cidr
    cluster = cidr_span(cluster_cidr, v6)
    routes = dict[str, str]()
    used = list[Span]()
    warnings = set[str]()
    oldest_first = sorted(nodes, key=lambda n: (n.metadata.creationTimestamp, n.metadata.name))
    for node in sorted(oldest_first, key=lambda n: n.metadata.name != node_name):
        for cidr in node.spec.podCIDRs or [node.spec.podCIDR]:
            bounds = cidr_span(cidr, v6)
            if bounds is None:
                continue
            index = bisect.bisect(used, bounds)
            is_free = not any(
                other[0] <= bounds[1] and bounds[0] <= other[1] for other in used[max(index - 1, 0) : index + 1]
            )
            if cluster is None or not cluster[0] <= bounds[0] <= bounds[1] <= cluster[1] or not is_free:
                reason = "it overlaps another node's" if not is_free else f"it is not in --cluster-cidr={cluster_cidr}"
                warnings.add(f"no route to pod CIDR {cidr} of node {node.metadata.name}: {reason}")
                continue
            used.insert(index, bounds)
            gateway = node.internal_ip(v6)
            if gateway is not None and node.metadata.name != node_name:
                routes[str(ipaddress.ip_network(cidr, strict=False))] = gateway
    return routes, warnings


class RouteTable:
    """Our routes of one IP family in the kernel's main table. Calls block for a few milliseconds."""

    def __init__(self, v6: bool = False) -> None:
        self._family = socket.AF_INET6 if v6 else socket.AF_INET
        #: The errors of the last call.
        self.errors: set[str] = set()

    def reconcile(self, routes: Mapping[str, str], warnings: Iterable[str] = ()) -> None:
        """Updates the kernel's pod routes to match `routes`.

        Errors and `warnings` are logged when they first appear.
        """
        from pyroute2 import IPRoute  # imported late: large, and not needed on a single node
        from pyroute2.netlink.exceptions import NetlinkError

        errors = set(warnings)
        try:
            with IPRoute() as iproute:
                managed: dict[str, str] = {}
                foreign: set[str] = set()
                for route in iproute.get_routes(family=self._family, table=MAIN_TABLE):
                    destination = f"{route.get_attr('RTA_DST')}/{route['dst_len']}"
                    if route["proto"] == ROUTE_PROTOCOL:
                        managed[destination] = str(route.get_attr("RTA_GATEWAY"))
                    else:
                        foreign.add(destination)
                changes = [("del", {"dst": d}) for d in managed if d not in routes or d in foreign]
                for d, gateway in routes.items():
                    if d in foreign:
                        errors.add(f"no route to pod CIDR {d} via {gateway}: a conflicting route exists")
                    elif managed.get(d) != gateway:
                        changes.append(("replace" if d in managed else "add", {"dst": d, "gateway": gateway}))
                for command, args in changes:
                    try:
                        iproute.route(command, proto=ROUTE_PROTOCOL, **args)
                    except (NetlinkError, OSError) as error:  # OSError: invalid gateway address
                        errors.add(f"cannot {command} the route to pod CIDR {' via '.join(args.values())}: {error}")
        except (NetlinkError, OSError) as error:
            errors.add(f"failed to list routes: {error}")
        for message in sorted(errors - self.errors):
            log.warning("%s", message)
        self.errors = errors
