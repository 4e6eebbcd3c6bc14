"""The fixed part of the table for NetworkPolicies.

A packet between a pod of this node and another pod or host passes two chains, and both must let it through:

    forward -90  ingress: the map `isolated-ingress` has a chain for each address that policies isolate
    forward -89  egress: the same by the source address, with `isolated-egress`

Such a chain jumps to those of the policies that select the pod, and drops what none of them has accepted. At this point
addresses have been translated: a policy sees the pod behind a Service, and a client outside of the cluster as itself.

Traffic between a pod and its own node passes other hooks, so probes and the node's DNS server always work, as the API
promises. On other nodes the pod's peers are filtered there.
"""

from kube_proxy.rules.base import NetworkConfig
from kube_proxy.rules.desired_table import DesiredTable

TABLE = "network-policies"
INGRESS_MAP, EGRESS_MAP = "isolated-ingress", "isolated-egress"
#: Pairs of each isolated address with itself, which are accepted: no policy keeps a pod from its own address.
SELF_TRAFFIC_SET = "itself"


def base_table(network: NetworkConfig) -> DesiredTable:
    desired = DesiredTable()
    ip = network.family
    address_type = network.address_type
    for name in (INGRESS_MAP, EGRESS_MAP):
        desired.put_set(name, f"map {name} {{ type {address_type} : verdict ; }}")
    desired.put_set(SELF_TRAFFIC_SET, f"set {SELF_TRAFFIC_SET} {{ type {address_type} . {address_type} ; }}")
    always_allowed = ("ct state { established, related } accept", f"{ip} saddr . {ip} daddr @{SELF_TRAFFIC_SET} accept")
    desired.put_chain(
        "ingress", ("{ type filter hook forward priority -90 ; }", *always_allowed, f"{ip} daddr vmap @{INGRESS_MAP}")
    )
    desired.put_chain(
        "egress", ("{ type filter hook forward priority -89 ; }", *always_allowed, f"{ip} saddr vmap @{EGRESS_MAP}")
    )
    return desired
