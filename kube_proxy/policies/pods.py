"""Tracks pod IPs from two sources: the apiserver, and this node's kubelet.

The kubelet reports a new pod's IPs before its containers start; the apiserver has them a moment later. An IP belongs to
the pod that got it last, since the old pod may still be in the API when its IP is reused.
"""

import msgspec

from kube_proxy.policies.isolation import PodIsolation
from kube_proxy.policies.peers import PeerSets
from kube_proxy.policies.views import PodAddress
from kube_proxy.rules.base import NetworkConfig
from kube_proxy.rules.desired_table import DesiredTable


class PodIPTracker:
    def __init__(self, draft: DesiredTable, network: NetworkConfig) -> None:
        #: All pods with an address, by namespace and name.
        self._known: dict[str, dict[str, PodAddress]] = {}
        self._holders: dict[str, tuple[str, str]] = {}
        self._network = network
        self.peers = PeerSets(draft, network, self._known)
        self.isolation = PodIsolation(draft, network, self.peers)

    def put(self, pod: PodAddress) -> None:
        namespace, name = pod.metadata.namespace, pod.metadata.name
        old = self._known.get(namespace, {}).get(name)
        pod = msgspec.structs.replace(pod, addresses=[one for one in pod.addresses if self._may_have(pod, one)])
        if old == pod:
            return
        if old is not None:
            self._take_out(old, pod)
        if not pod.addresses:
            return
        for address in pod.addresses:
            self._holders[address] = (namespace, name)
        self._known.setdefault(namespace, {})[name] = pod
        self.peers.join(pod)
        if pod.nodeName == self._network.node_name:
            self.isolation.put_pod(pod)

    def remove(self, namespace: str, name: str) -> None:
        old = self._known.get(namespace, {}).get(name)
        if old is not None:
            self._take_out(old, None)

    def is_free(self, address: str) -> bool:
        """Returns whether no pod has this IP; False for the other IP family."""
        return (":" in address) == self._network.v6 and address not in self._holders

    def _may_have(self, pod: PodAddress, address: str) -> bool:
        if (":" in address) != self._network.v6:
            return False
        holder = self._holders.get(address)
        if holder is None or holder == (pod.metadata.namespace, pod.metadata.name):
            return True
        here = self._network.node_name
        if pod.metadata.deletionTimestamp is not None:
            return False
        if pod.nodeName != here and self._known[holder[0]][holder[1]].nodeName == here:
            return False  # another node could forge its pod's IP to lift the isolation of a local pod
        self.remove(*holder)
        return True

    def _take_out(self, old: PodAddress, new: PodAddress | None) -> None:
        """Removes the old pod. Addresses that `new` has, too, are added again at once, so the kernel gets no change."""
        namespace, name = old.metadata.namespace, old.metadata.name
        del self._known[namespace][name]
        if not self._known[namespace]:
            del self._known[namespace]
        for address in old.addresses:
            del self._holders[address]
        self.peers.remove(old)
        if new is None or (old.addresses, old.nodeName) != (new.addresses, new.nodeName):
            self.isolation.remove_pod(old)
