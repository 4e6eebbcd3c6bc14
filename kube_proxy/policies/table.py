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
INGRESS, EGRESS = "isolated-ingress", "isolated-egress"
#: Pairs of each isolated address with itself, which are accepted: no policy keeps a pod from its own address.
ITSELF = "itself"


def prepare(network: NetworkConfig) -> DesiredTable:
    draft = DesiredTable()
    ip, kind = network.family, network.address_type
    for name in (INGRESS, EGRESS):
        draft.put_set(name, f"map {name} {{ type {kind} : verdict ; }}")
    draft.put_set(ITSELF, f"set {ITSELF} {{ type {kind} . {kind} ; }}")
    known = ("ct state { established, related } accept", f"{ip} saddr . {ip} daddr @{ITSELF} accept")
    draft.put_chain("ingress", ("{ type filter hook forward priority -90 ; }", *known, f"{ip} daddr vmap @{INGRESS}"))
    draft.put_chain("egress", ("{ type filter hook forward priority -89 ; }", *known, f"{ip} saddr vmap @{EGRESS}"))
    return draft
