"""The sets of addresses that rules name: the pods that a peer selects, and the pods with a named port.

Policies with the same peer share its set. A changed pod changes one element in each set that it joins or leaves.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

import msgspec

from kube_proxy.policies.views import Peer, PodAddress
from kube_proxy.rules.base import NetworkConfig
from kube_proxy.rules.desired_table import DesiredTable
from kubeclient.selector_index import SelectorIndex
from kubeclient.views import LabelSelector

Labels = dict[str, str]


@dataclass(slots=True, eq=False)
class PeerPods:
    """The pods that one peer selects."""

    name: str
    pods: LabelSelector
    #: None if the group belongs to one namespace.
    namespaces: LabelSelector | None
    #: The namespaces with its pods, at present.
    scope: set[str] = field(default_factory=set)
    users: int = 0


@dataclass(slots=True, eq=False)
class NamedPort:
    """An nftables set of the pod IPs and port numbers for a named port."""

    name: str
    users: int = 0


class PeerSets:
    def __init__(
        self, draft: DesiredTable, network: NetworkConfig, pods: Mapping[str, Mapping[str, PodAddress]]
    ) -> None:
        """`pods` are all pods with addresses, by namespace and name; their owner keeps them up to date."""
        self._draft = draft
        self._network = network
        self._pods = pods
        self._labels: dict[str, Labels] = {}
        self._groups: dict[bytes, PeerPods] = {}
        #: The groups that select namespaces.
        self._wide: dict[str, PeerPods] = {}
        #: All groups whose scope has a namespace, by its name.
        self._around = SelectorIndex[PeerPods]()
        self._ports: dict[tuple[str, str], NamedPort] = {}
        #: All pods with a label, by namespace, key and value of the label, and the pod's name.
        self._labelled: defaultdict[tuple[str, str, str], dict[str, PodAddress]] = defaultdict(dict)
        #: The set elements for all pods' named ports, by (protocol, name).
        self._offers: defaultdict[tuple[str, str], dict[str, None]] = defaultdict(dict)
        self._made = 0

    def group(self, peer: Peer, namespace: str) -> bytes:
        """Acquires a reference to the IP set of a NetworkPolicy peer and returns its key. `namespace` is
        the policy's.
        """
        own = peer.namespaceSelector is None
        parts = (namespace if own else None, peer.namespaceSelector, peer.podSelector)
        key = msgspec.json.encode(parts, order="sorted")
        found = self._groups.get(key)
        if found is None:
            self._made += 1
            name = f"pods-{self._made}-{namespace if own else 'of-namespaces'}"
            found = self._groups[key] = PeerPods(name, peer.podSelector or LabelSelector(), peer.namespaceSelector)
            self._draft.put_set(name, f"set {name} {{ type {self._network.address_type} ; }}")
            if found.namespaces is None:
                self._widen(found, namespace)
            else:
                self._wide[name] = found
                for one, labels in self._labels.items():
                    if found.namespaces.matches(labels):
                        self._widen(found, one)
        found.users += 1
        return key

    def name(self, key: bytes) -> str:
        return self._groups[key].name

    def leave(self, key: bytes) -> None:
        """Releases a reference to a peer's IP set. The last release deletes the set, so no rule may still use it."""
        found = self._groups[key]
        found.users -= 1
        if found.users:
            return
        del self._groups[key]
        self._wide.pop(found.name, None)
        for namespace in found.scope:
            self._around.remove(namespace, found)
        self._draft.drop_set(found.name)

    def named_port(self, name: str, protocol: str) -> str:
        """Acquires a reference to the set for a named port and returns the set's name."""
        found = self._ports.get((protocol, name))
        if found is None:
            self._made += 1
            found = self._ports[protocol, name] = NamedPort(f"port-{self._made}-{protocol.lower()}-{name}")
            kind = self._network.address_type
            self._draft.put_set(found.name, f"set {found.name} {{ type {kind} . inet_service ; }}")
            for element in self._offers.get((protocol, name), ()):
                self._draft.put(found.name, element)
        found.users += 1
        return found.name

    def leave_port(self, name: str, protocol: str) -> None:
        found = self._ports[protocol, name]
        found.users -= 1
        if not found.users:
            del self._ports[protocol, name]
            self._draft.drop_set(found.name)

    def _widen(self, group: PeerPods, namespace: str) -> None:
        group.scope.add(namespace)
        self._around.put(namespace, group, group.pods.matchLabels.items(), group.pods.matches)
        for pod in self._candidates(namespace, group.pods):
            if group.pods.matches(pod.metadata.labels):
                for address in pod.addresses:
                    self._draft.put(group.name, address)

    def _candidates(self, namespace: str, selector: LabelSelector) -> Iterable[PodAddress]:
        """Returns the smallest indexed superset of the selected pods, so that policies need not scan all pods."""
        labelled = (self._labelled.get((namespace, *label), {}) for label in selector.matchLabels.items())
        return min((self._pods.get(namespace, {}), *labelled), key=len).values()

    def label(self, namespace: str, labels: Labels | None) -> None:
        """Updates the sets after a namespace's labels changed. None means the namespace was deleted."""
        if labels is None:
            self._labels.pop(namespace, None)
        else:
            self._labels[namespace] = labels
        for group in self._wide.values():
            selects = labels is not None and group.namespaces is not None and group.namespaces.matches(labels)
            if selects and namespace not in group.scope:
                self._widen(group, namespace)
            elif not selects and namespace in group.scope:
                group.scope.remove(namespace)
                self._around.remove(namespace, group)
                for pod in self._candidates(namespace, group.pods):
                    for address in pod.addresses:
                        self._draft.drop(group.name, address)

    def join(self, pod: PodAddress) -> None:
        for label in pod.metadata.labels.items():
            self._labelled[pod.metadata.namespace, *label][pod.metadata.name] = pod
        for group in self._groups_of(pod):
            for address in pod.addresses:
                self._draft.put(group.name, address)
        for key, element in _offers(pod):
            self._offers[key][element] = None
            if key in self._ports:
                self._draft.put(self._ports[key].name, element)

    def remove(self, pod: PodAddress) -> None:
        """Removes a pod's IPs from all sets. `pod` must equal the value passed to `add_pod`."""
        for label in pod.metadata.labels.items():
            alike = self._labelled[pod.metadata.namespace, *label]
            del alike[pod.metadata.name]
            if not alike:
                del self._labelled[pod.metadata.namespace, *label]
        for group in self._groups_of(pod):
            for address in pod.addresses:
                self._draft.drop(group.name, address)
        for key, element in _offers(pod):
            self._offers[key].pop(element, None)
            if not self._offers[key]:
                del self._offers[key]
            if key in self._ports:
                self._draft.drop(self._ports[key].name, element)

    def _groups_of(self, pod: PodAddress) -> list[PeerPods]:
        return self._around.matching(pod.metadata.namespace, pod.metadata.labels)


def _offers(pod: PodAddress) -> Iterator[tuple[tuple[str, str], str]]:
    """The pod's named ports: protocol and name, and the element with address and number."""
    for port in pod.ports:
        for address in pod.addresses:
            yield (port.protocol, port.name), f"{address} . {port.port}"
