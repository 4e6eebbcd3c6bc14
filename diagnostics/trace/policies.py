"""Evaluates and describes NetworkPolicies. Pure.

The logic has three values: None means that the result depends on something unknown, such as the labels of a namespace
that the user may not read. It shares no code with kube-proxy, and a test compares the two with real packets.
"""

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_address, ip_network

from msgspec import Struct

from apimachinery import Obj
from apimachinery.selectors import from_label_selector

NAMESPACE_LABEL = "kubernetes.io/metadata.name"
_PEER_FIELDS = {"Ingress": "from", "Egress": "to"}


class Peer(Struct, frozen=True):
    """One end of a connection."""

    #: For messages, such as "pod web-1".
    name: str
    #: "" unless it is a pod in the pod network. A pod with hostNetwork counts as its node.
    namespace: str = ""
    labels: Mapping[str, str] = {}
    #: None if unknown.
    namespace_labels: Mapping[str, str] | None = None
    #: The addresses that its packets may have; empty if unknown.
    ips: tuple[str, ...] = ()
    node: str = ""
    #: Its named container ports, as (name, protocol, number).
    ports: tuple[tuple[str, str, int], ...] = ()
    #: It could be anything, including a pod.
    is_unknown: bool = False

    @classmethod
    def of_pod(cls, pod: Obj, namespace_labels: Mapping[str, str] | None = None) -> "Peer":
        metadata, spec = pod["metadata"], pod.get("spec") or {}
        name, node = f"pod {metadata['name']}", spec.get("nodeName", "")
        if spec.get("hostNetwork"):
            return cls(f"{name} (hostNetwork)", ips=pod_ips(pod), node=node)
        ports = tuple(port for port in container_ports(pod) if port[0])
        return cls(
            name, metadata["namespace"], metadata.get("labels") or {}, namespace_labels, pod_ips(pod), node, ports
        )


class Decision(Struct, frozen=True):
    allowed: bool | None
    #: The names of the policies that select the pod in this direction, and of those that allow the connection.
    isolating: tuple[str, ...] = ()
    allowing: tuple[str, ...] = ()


class Rule(Struct, frozen=True):
    """An ingress or egress rule in words. It allows any of `peers` on any of `ports`."""

    peers: tuple[str, ...]
    ports: tuple[str, ...]
    #: The pods that are known to match, as "namespace/name".
    pods: tuple[str, ...] = ()


class Direction(Struct, frozen=True):
    isolated: bool
    summary: str
    rules: tuple[Rule, ...] = ()


class PolicyDescription(Struct, frozen=True):
    selects: str
    #: The names of the selected pods.
    pods: tuple[str, ...]
    ingress: Direction
    egress: Direction


def pod_ips(pod: Obj) -> tuple[str, ...]:
    status = pod.get("status") or {}
    ips = [status.get("podIP"), *(entry.get("ip") for entry in status.get("podIPs") or ())]
    return tuple(dict.fromkeys(filter(None, ips)))


def serving_containers(pod: Obj) -> list[Obj]:
    """Returns a pod's regular and sidecar containers."""
    spec = pod.get("spec") or {}
    sidecars = [item for item in spec.get("initContainers") or () if item.get("restartPolicy") == "Always"]
    return [*(spec.get("containers") or ()), *sidecars]


def container_ports(pod: Obj) -> list[tuple[str, str, int]]:
    """Returns the ports that a pod declares, as (name, protocol, number)."""
    return [
        (port.get("name", ""), port.get("protocol", "TCP"), port["containerPort"])
        for container in serving_containers(pod)
        for port in container.get("ports") or ()
    ]


def isolating(policies: Iterable[Obj], direction: str, peer: Peer) -> list[Obj]:
    """Returns the policies that select a pod for "Ingress" or "Egress"."""
    return [policy for policy in policies if direction in _policy_types(policy) and _selects(policy, peer)]


def is_exempt(source: Peer, destination: Peer) -> bool:
    """Returns whether no policy applies: between a pod and itself or its own node."""
    if source.namespace and destination.namespace:
        return not set(source.ips).isdisjoint(destination.ips)
    return bool(source.node) and source.node == destination.node


def evaluate(
    policies: Iterable[Obj], direction: str, source: Peer, destination: Peer, port: int, protocol: str = "TCP"
) -> Decision:
    """Decides whether the source's "Egress" or the destination's "Ingress" policies allow a new connection.

    `destination` and `port` are those behind any Service. The destination's first IP determines the IP family.
    """
    subject, other = (destination, source) if direction == "Ingress" else (source, destination)
    selecting = isolating(policies, direction, subject)
    if not selecting or is_exempt(source, destination):
        return Decision(True, _names(selecting))
    is_v6 = ":" in (*destination.ips, *source.ips, "")[0]
    outcomes = set()
    allowing = []
    for ip in [ip for ip in other.ips if (":" in ip) == is_v6] or [""]:
        results = []
        for policy in selecting:
            rules = [rule for rule in _rules(policy, direction) if _matches_port(rule, destination, port, protocol)]
            results.append(_any(_matches_peers(policy, direction, rule, other, ip, is_v6) for rule in rules))
            if results[-1]:
                allowing.append(policy)
        outcomes.add(_any(results))
    return Decision(outcomes.pop() if len(outcomes) == 1 else None, _names(selecting), _names(allowing))


def admits_anybody(policies: Iterable[Obj], destination: Peer, port: int, protocol: str = "TCP") -> Decision:
    """Decides whether a pod's ingress policies allow a port for at least some clients."""
    selecting = isolating(policies, "Ingress", destination)
    allowing = [
        policy
        for policy in selecting
        if any(_matches_port(rule, destination, port, protocol) for rule in _rules(policy, "Ingress"))
    ]
    return Decision(bool(allowing or not selecting), _names(selecting), _names(allowing))


def describe_policy(
    policy: Obj, pods: Iterable[Obj] = (), namespaces: Iterable[Obj] | None = None
) -> PolicyDescription:
    """Describes what one policy selects and allows. Other policies can allow more, never less.

    `pods` may be of any namespaces. Without `namespaces`, only selectors of a namespace's name match pods.
    """
    labels = {item["metadata"]["name"]: item["metadata"].get("labels") or {} for item in namespaces or ()}
    peers = [
        (pod["metadata"], Peer.of_pod(pod, labels.get(pod["metadata"]["namespace"])))
        for pod in pods
        if (pod.get("status") or {}).get("phase") not in ("Succeeded", "Failed")
    ]
    return PolicyDescription(
        _describe_peer({"podSelector": policy["spec"].get("podSelector")}, policy["metadata"]["namespace"]),
        tuple(metadata["name"] for metadata, peer in peers if _selects(policy, peer)),
        describe_direction(policy, "Ingress", peers),
        describe_direction(policy, "Egress", peers),
    )


def describe_direction(policy: Obj, direction: str, peers: Sequence[tuple[Obj, Peer]] = ()) -> Direction:
    """Describes a policy's "Ingress" or "Egress" rules. `peers` are pods to match, each with its metadata."""
    field, noun = _PEER_FIELDS[direction], direction.lower()
    if direction not in _policy_types(policy):
        ignored = f"; its {noun} rules are ignored, since policyTypes lacks {direction}"
        return Direction(False, f"does not restrict {noun}{ignored if _rules(policy, direction) else ''}")
    rules = []
    for rule in _rules(policy, direction):
        texts = tuple(_describe_peer(entry, policy["metadata"]["namespace"]) for entry in rule.get(field) or ())
        ports = tuple(map(_describe_port, rule.get("ports") or ()))
        pods = tuple(
            f"{metadata['namespace']}/{metadata['name']}"
            for metadata, peer in peers
            if any(_matches_peers(policy, direction, rule, peer, ip, ":" in ip) for ip in peer.ips or [""])
        )
        rules.append(Rule(texts or ("anywhere",), ports or ("all ports",), pods))
    allowed = "; and ".join(f"{field} {' or '.join(rule.peers)} on {', '.join(rule.ports)}" for rule in rules)
    return Direction(True, f"allows {noun} {allowed}" if rules else f"allows no {noun}", tuple(rules))


def _names(policies: Iterable[Obj]) -> tuple[str, ...]:
    return tuple(sorted({policy["metadata"]["name"] for policy in policies}))


def _any(results: Iterable[bool | None]) -> bool | None:
    distinct = set(results)
    if True in distinct:
        return True
    return None if None in distinct else False


def _policy_types(policy: Obj) -> Sequence[str]:
    return policy["spec"].get("policyTypes") or (["Ingress", "Egress"] if _rules(policy, "Egress") else ["Ingress"])


def _rules(policy: Obj, direction: str) -> Sequence[Obj]:
    return policy["spec"].get(direction.lower()) or ()


def _selects(policy: Obj, peer: Peer) -> bool:
    if policy["metadata"]["namespace"] != peer.namespace:
        return False
    return from_label_selector(policy["spec"].get("podSelector") or {}).matches(peer.labels)


def _matches_port(rule: Obj, destination: Peer, port: int, protocol: str) -> bool:
    for entry in rule.get("ports") or ():
        start = entry.get("port")
        if entry.get("protocol", "TCP") != protocol:
            continue
        if isinstance(start, str):
            if destination.is_unknown or (start, protocol, port) in destination.ports:
                return True
        elif start is None or start <= port <= (entry.get("endPort") or start):
            return True
    return not rule.get("ports")


def _matches_peers(policy: Obj, direction: str, rule: Obj, peer: Peer, ip: str, is_v6: bool) -> bool | None:
    if not (entries := rule.get(_PEER_FIELDS[direction])):
        return True
    return _any(
        _matches_block(entry["ipBlock"], ip, is_v6)
        if entry.get("ipBlock")
        else _matches_selectors(entry, peer, policy["metadata"]["namespace"])
        for entry in entries
    )


def _matches_block(block: Obj, ip: str, is_v6: bool) -> bool | None:
    try:
        network = ip_network(block["cidr"], strict=False)
        exceptions = [ip_network(cidr, strict=False) for cidr in block.get("except") or ()]
        address = ip_address(ip) if ip else None
    except ValueError:  # older apiservers accept leading zeros
        return None
    if (network.version == 6) != is_v6:
        return False
    if address is None:
        return True if network.prefixlen == 0 and not exceptions else None
    return address in network and not any(address in excluded for excluded in exceptions)


def _matches_selectors(entry: Obj, peer: Peer, policy_namespace: str) -> bool | None:
    if peer.is_unknown:
        return None
    if not peer.namespace or not from_label_selector(entry.get("podSelector") or {}).matches(peer.labels):
        return False
    if entry.get("namespaceSelector") is None:
        return peer.namespace == policy_namespace
    terms = from_label_selector(entry["namespaceSelector"]).requirements
    known = [term for term in terms if peer.namespace_labels is not None or term.key == NAMESPACE_LABEL]
    labels = {**(peer.namespace_labels or {}), NAMESPACE_LABEL: peer.namespace}
    if not all(term.matches(labels) for term in known):
        return False
    return True if len(known) == len(terms) else None


def _describe_peer(entry: Obj, namespace: str) -> str:
    if block := entry.get("ipBlock"):
        return f"{block['cidr']} except {', '.join(block['except'])}" if block.get("except") else str(block["cidr"])
    labels = str(from_label_selector(entry.get("podSelector") or {}))
    pods = f"pods with {labels}" if labels else "all pods"
    if entry.get("namespaceSelector") is None:
        return f"{pods} in namespace {namespace}"
    labels = str(from_label_selector(entry["namespaceSelector"]))
    return f"{pods} in namespaces with {labels}" if labels else f"{pods} in all namespaces"


def _describe_port(entry: Obj) -> str:
    protocol = entry.get("protocol", "TCP")
    if entry.get("port") is None:
        return f"all {protocol} ports"
    return f"{protocol} {entry['port']}-{entry['endPort']}" if entry.get("endPort") else f"{protocol} {entry['port']}"
