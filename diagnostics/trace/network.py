"""The hops between a client and one endpoint: NetworkPolicies on both sides, and the path between nodes. Pure."""

from collections.abc import Mapping, Sequence

from apimachinery import Obj
from apimachinery.conditions import find_condition, is_condition_true
from apimachinery.selectors import from_labels
from contracts import pod_network
from diagnostics.trace import policies
from diagnostics.trace.model import Hop, Stage, blocked, join_names, not_checked, ok, title
from diagnostics.trace.policies import Peer

#: The source "any": no particular client.
ANY_CLIENT = Peer("any client", is_unknown=True)
POLICY_STAGES: dict[str, Stage] = {"Ingress": "ingress-policy", "Egress": "egress-policy"}
NODE_PATH_FIX = "run `skiff doctor` on both nodes, and check the firewalls between them"


def node_ips(node: Obj) -> tuple[str, ...]:
    addresses = (node.get("status") or {}).get("addresses") or ()
    return tuple(entry["address"] for entry in addresses if entry["type"] in ("InternalIP", "ExternalIP"))


def node_peer(node: Obj, backend: str) -> Peer:
    """Returns a node as pods on other nodes see it. `backend` is that of the pod network, or "" if unknown."""
    name = node["metadata"]["name"]
    tunnels = pod_network.tunnel_ips((node.get("spec") or {}).get("podCIDRs") or ())
    if backend == pod_network.HOST_GW:
        return Peer(f"node {name}", ips=node_ips(node), node=name)
    return Peer(f"node {name}", ips=tunnels if backend else (*tunnels, *node_ips(node)), node=name)


def policy_hop(
    candidates: Sequence[Obj], direction: str, source: Peer, destination: Peer, port: int, protocol: str
) -> Hop:
    """Explains the decision of the source's "Egress" or the destination's "Ingress" policies."""
    stage, noun = POLICY_STAGES[direction], direction.lower()
    subject, other = (destination, source) if direction == "Ingress" else (source, destination)
    if not (selecting := policies.isolating(candidates, direction, subject)):
        return ok(stage, "inferred", f"no NetworkPolicy restricts {noun} of {subject.name}")
    if source == ANY_CLIENT:
        decision = policies.admits_anybody(selecting, destination, port, protocol)
        client = "some clients" if decision.allowed else "all clients"
    else:
        decision = policies.evaluate(selecting, direction, source, destination, port, protocol)
        client = source.name
    traffic = f"{noun} from {client} to {destination.name} on {protocol} {port}"
    if decision.allowed and not decision.allowing:
        return ok(stage, "inferred", "NetworkPolicies do not apply between a pod and itself or its own node")
    if decision.allowed:
        allowing = [policy for policy in selecting if policy["metadata"]["name"] in decision.allowing]
        return ok(stage, "inferred", f"NetworkPolicy {join_names(decision.allowing)} allows {traffic}", *allowing)
    names = f"NetworkPolicy {join_names(decision.isolating)} in namespace {subject.namespace}"
    if decision.allowed is None:
        message = f"whether {names} allows {traffic} depends on an IP address or on labels that are not known"
        return not_checked(stage, message, *selecting)
    rules = ". ".join(f"{title(item)} {policies.describe_direction(item, direction).summary}" for item in selecting[:3])
    fix = f"add an {noun} rule for {_identify(other)} on {protocol} {port}. {rules}"
    return blocked(stage, "inferred", f"{names} denies {traffic}", fix, *selecting)


def _identify(peer: Peer) -> str:
    """Describes what a rule has to match."""
    if peer.namespace:
        return f"{peer.name} (namespace {peer.namespace}, labels: {str(from_labels(peer.labels)) or 'none'})"
    if peer.is_unknown:
        return "the clients"
    return f"{peer.name} (ipBlock with {join_names(peer.ips)})" if peer.ips else f"{peer.name} (an ipBlock)"


def node_path_hop(source: Peer, destination: Peer, nodes: Mapping[str, Obj], is_simulated: bool) -> Hop:
    """Evaluates the path between nodes from their conditions. Healthy nodes do not prove that packets pass."""
    for node in (nodes[name] for name in (source.node, destination.node) if name in nodes):
        if not is_condition_true(node, "Ready"):
            return not_checked("node-path", f"{title(node)} is not Ready, so its pods may be unreachable", node)
        for condition in ("NetworkUnavailable", pod_network.CONDITION):
            if source.node != destination.node and is_condition_true(node, condition):
                reason = find_condition(node, condition).get("message", "")
                return not_checked("node-path", f"{title(node)} reports {condition}: {reason}", node)
    if source.node and source.node == destination.node:
        return ok("node-path", "inferred", f"the traffic stays on node {source.node}")
    if is_simulated:
        return ok("node-path", "inferred", "simulated nodes have no network between them that could fail")
    start, end = (f"node {peer.node}" if peer.node else peer.name for peer in (source, destination))
    return not_checked("node-path", f"the path from {start} to {end} was not tested")
