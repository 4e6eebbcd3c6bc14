"""The sets of addresses that rules name: the pods that a peer selects, and the pods with a named port.

Policies with the same peer share its set. A changed pod changes one element in each set that it joins or leaves.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Generic, TypeVar

import msgspec

from kube_proxy.policies.views import Peer, PodAddress
from kube_proxy.rules.base import Network
from kube_proxy.rules.draft import Draft
from kubeclient.views import LabelSelector

T = TypeVar("T", bound=Hashable)


class Selections(Generic[T]):
    """Selectors, each with its value. Those that require a label are only compared with pods that have it."""

    def __init__(self) -> None:
        self._by_label: dict[tuple[str, str] | None, dict[T, LabelSelector]] = {}

    def __len__(self) -> int:
        return len(self._by_label)

    def add(self, one: T, selector: LabelSelector) -> None:
        self._by_label.setdefault(_label(selector), {})[one] = selector

    def remove(self, one: T, selector: LabelSelector) -> None:
        """`selector` is the one that it was added with."""
        label = _label(selector)
        del self._by_label[label][one]
        if not self._by_label[label]:
            del self._by_label[label]

    def matching(self, labels: dict[str, str]) -> list[T]:
        near = (known for label in (None, *labels.items()) for known in self._by_label.get(label, {}).items())
        return [one for one, selector in near if selector.matches(labels)]


def _label(selector: LabelSelector) -> tuple[str, str] | None:
    return next(iter(selector.matchLabels.items()), None)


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
    """Addresses with the number that each pod gives to a port's name."""

    name: str
    users: int = 0


class PeerSets:
    def __init__(self, draft: Draft, network: Network, pods: Mapping[str, Mapping[str, PodAddress]]) -> None:
        """`pods` are all pods with addresses, by namespace and name; their owner keeps them up to date."""
        self._draft = draft
        self._network = network
        self._pods = pods
        self._labels: dict[str, Labels] = {}
        self._groups: dict[bytes, PeerPods] = {}
        #: The groups that select namespaces.
        self._wide: dict[str, PeerPods] = {}
        #: All groups whose scope has a namespace, by its name.
        self._around: defaultdict[str, Selections[PeerPods]] = defaultdict(Selections)
        self._ports: dict[tuple[str, str], NamedPort] = {}
        #: All pods with a label, by namespace, key and value of the label, and the pod's name.
        self._labelled: defaultdict[tuple[str, str, str], dict[str, PodAddress]] = defaultdict(dict)
        #: What all pods have, as elements of such a set: by protocol and name.
        self._offers: defaultdict[tuple[str, str], dict[str, None]] = defaultdict(dict)
        self._made = 0

    def group(self, peer: Peer, namespace: str) -> bytes:
        """The key of the peer's group, with one more user. `namespace` is the policy's."""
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
        """Removes the set after its last user; no rule may name it any more."""
        found = self._groups[key]
        found.users -= 1
        if found.users:
            return
        del self._groups[key]
        self._wide.pop(found.name, None)
        for namespace in found.scope:
            self._part(namespace, found)
        self._draft.drop_set(found.name)

    def named_port(self, name: str, protocol: str) -> str:
        """The set of a port's name, with one more user."""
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
        self._around[namespace].add(group, group.pods)
        for pod in self._candidates(namespace, group.pods):
            if group.pods.matches(pod.metadata.labels):
                for address in pod.addresses:
                    self._draft.put(group.name, address)

    def _candidates(self, namespace: str, selector: LabelSelector) -> Iterable[PodAddress]:
        """All pods that it may select: thousands of policies must not compare all pods with each."""
        label = _label(selector)
        found = self._pods.get(namespace) if label is None else self._labelled.get((namespace, *label))
        return found.values() if found is not None else ()

    def _part(self, namespace: str, group: PeerPods) -> None:
        self._around[namespace].remove(group, group.pods)
        if not self._around[namespace]:
            del self._around[namespace]

    def label(self, namespace: str, labels: Labels | None) -> None:
        """The namespace has these labels now, or None: it is gone."""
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
                self._part(namespace, group)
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
        """`pod` is the same as when it joined."""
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
        around = self._around.get(pod.metadata.namespace)
        return around.matching(pod.metadata.labels) if around is not None else []


def _offers(pod: PodAddress) -> Iterator[tuple[tuple[str, str], str]]:
    """The pod's named ports: protocol and name, and the element with address and number."""
    for port in pod.ports:
        for address in pod.addresses:
            yield (port.protocol, port.name), f"{address} . {port.port}"
