"""Reads from the API what the connectivity test probes. kube-proxy's credentials suffice."""

from collections import defaultdict
from dataclasses import dataclass, field
from itertools import zip_longest

from apimachinery import Obj
from apimachinery.conditions import is_condition_true
from apimachinery.errors import tolerate
from apimachinery.selectable import PEER_ANNOTATION
from contracts.pod_network import PeerRecord, is_unicast, parse_record
from kubeclient.rest import RestClient


@dataclass(frozen=True, slots=True)
class NodeInfo:
    """The fields of a Node that the connectivity test needs, such as its addresses and kubelet port."""

    name: str
    ips: tuple[str, ...]
    kubelet_port: int
    is_ready: bool
    record: PeerRecord | None


@dataclass(slots=True)
class ConnectivityTargets:
    """The nodes, API servers and DNS service that the connectivity test probes.

    All addresses are validated, since they appear in firewall commands that are suggested to root.
    """

    nodes: dict[str, NodeInfo] = field(default_factory=dict)
    apiserver_ips: set[str] = field(default_factory=set)
    has_dns: bool = False
    nodes_with_pods: set[str] = field(default_factory=set)
    #: By node and namespace: the IPs of pods in namespaces without NetworkPolicies.
    open_pod_ips: dict[str, dict[str, list[str]]] = field(default_factory=lambda: defaultdict(dict))

    def sample_pod_ips(self, node: str, limit: int) -> list[str]:
        """Returns up to `limit` of a node's open pod IPs, from as many namespaces as possible."""
        rounds = zip_longest(*self.open_pod_ips.get(node, {}).values())
        return [address for addresses in rounds for address in addresses if address][:limit]

    @property
    def host_ips(self) -> set[str]:
        """The IP addresses from which the cluster's API servers and nodes send traffic.

        Nodes behind NAT are left out, since they use the tunnel.
        """
        direct = (node for node in self.nodes.values() if not (node.record and node.record.behindNAT))
        return self.apiserver_ips.union(*(node.ips for node in direct))


async def read(client: RestClient) -> ConnectivityTargets:
    """Fetches from the API the nodes and addresses that the connectivity test should probe.

    API errors are passed on.
    """

    async def items(path: str, name: str = "") -> list[Obj]:
        response = await client.get(path, {"fieldSelector": f"metadata.name={name}"} if name else None)
        return list(response.get("items") or ())

    targets = ConnectivityTargets({node.name: node for node in map(_node_info, await items("/api/v1/nodes"))})
    targets.has_dns = bool(await items("/api/v1/namespaces/kube-system/services", "kube-dns"))
    for endpoint_slice in await items("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", "kubernetes"):
        for endpoint in endpoint_slice.get("endpoints") or ():
            targets.apiserver_ips.update(filter(is_unicast, endpoint["addresses"]))
    with tolerate(404):  # these APIs can be disabled
        isolated = {
            policy["metadata"]["namespace"] for policy in await items("/apis/networking.k8s.io/v1/networkpolicies")
        }
        for pod in await items("/apis/networking.skiff.dev/v1/podaddresses"):
            if ips := list(filter(is_unicast, pod.get("addresses") or ())):
                targets.nodes_with_pods.add(pod.get("nodeName", ""))
                namespace = pod["metadata"]["namespace"]
                if namespace not in isolated and not pod["metadata"].get("deletionTimestamp"):
                    targets.open_pod_ips[pod.get("nodeName", "")].setdefault(namespace, []).append(ips[0])
    return targets


def _node_info(node: Obj) -> NodeInfo:
    metadata, status = node["metadata"], node.get("status") or {}
    ips = (entry["address"] for entry in status.get("addresses") or () if entry["type"] == "InternalIP")
    return NodeInfo(
        metadata["name"],
        tuple(filter(is_unicast, ips)),
        status.get("daemonEndpoints", {}).get("kubeletEndpoint", {}).get("Port", 0),
        is_condition_true(node, "Ready"),
        parse_record((metadata.get("annotations") or {}).get(PEER_ANNOTATION, "")),
    )
