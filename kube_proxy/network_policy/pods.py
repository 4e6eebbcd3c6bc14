"""Tracks pod IPs from two sources: the apiserver, and this node's kubelet.

The kubelet reports a new pod's IPs before its containers start; the apiserver has them a moment later. An IP belongs to
the pod that got it last, since the old pod may still be in the API when its IP is reused.
"""

import msgspec

from kube_proxy.network_policy.isolation import PodIsolation
from kube_proxy.network_policy.peers import PeerSets
from kube_proxy.network_policy.views import PodAddress
from kube_proxy.rules.base import NetworkConfig
from kube_proxy.rules.desired_table import DesiredTable


class PodIPTracker:
    def __init__(self, desired: DesiredTable, network: NetworkConfig) -> None:
        #: All pods with an address, by namespace and name.
        self._pods: dict[str, dict[str, PodAddress]] = {}
        self._ip_owners: dict[str, tuple[str, str]] = {}
        self._network = network
        self.peers = PeerSets(desired, network, self._pods)
        self.isolation = PodIsolation(desired, network, self.peers)

    def put(self, pod: PodAddress) -> None:
        namespace = pod.metadata.namespace
        name = pod.metadata.name
        old = self._pods.get(namespace, {}).get(name)
        pod = msgspec.structs.replace(pod, addresses=[ip for ip in pod.addresses if self._try_claim_ip(pod, ip)])
        if old == pod:
            return
        if old is not None:
            self._remove_pod(old, pod)
        if not pod.addresses:
            return
        for address in pod.addresses:
            self._ip_owners[address] = (namespace, name)
        self._pods.setdefault(namespace, {})[name] = pod
        self.peers.add_pod(pod)
        if pod.nodeName == self._network.node_name:
            self.isolation.put_pod(pod)

    def remove(self, namespace: str, name: str) -> None:
        old = self._pods.get(namespace, {}).get(name)
        if old is not None:
            self._remove_pod(old, None)

    def is_free(self, address: str) -> bool:
        """Returns whether no pod has this IP; False for the other IP family."""
        return (":" in address) == self._network.v6 and address not in self._ip_owners

    def _try_claim_ip(self, pod: PodAddress, address: str) -> bool:
        if (":" in address) != self._network.v6:
            return False
        owner = self._ip_owners.get(address)
        if owner is None or owner == (pod.metadata.namespace, pod.metadata.name):
            return True
        local_node = self._network.node_name
        if pod.metadata.deletionTimestamp is not None:
            return False
        if pod.nodeName != local_node and self._pods[owner[0]][owner[1]].nodeName == local_node:
            return False  # another node could forge its pod's IP to lift the isolation of a local pod
        self.remove(*owner)
        return True

    def _remove_pod(self, old: PodAddress, new: PodAddress | None) -> None:
        """Removes the old pod. Addresses that `new` has, too, are added again at once, so the kernel gets no change."""
        namespace = old.metadata.namespace
        name = old.metadata.name
        del self._pods[namespace][name]
        if not self._pods[namespace]:
            del self._pods[namespace]
        for address in old.addresses:
            del self._ip_owners[address]
        self.peers.remove_pod(old)
        if new is None or (old.addresses, old.nodeName) != (new.addresses, new.nodeName):
            self.isolation.remove_pod(old)
