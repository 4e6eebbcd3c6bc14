"""Which pods of this node are isolated, and which policies decide for them.

A policy has chains while it selects a pod of this node; of the others nothing is written. Pods that the same policies
select share a chain, so a new pod of a Deployment costs one element per direction. The chain jumps to those of the
policies by way of groups, so one policy more changes few rules even if there are thousands.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby

from kube_proxy.policies import matches
from kube_proxy.policies.peers import PeerSets
from kube_proxy.policies.table import EGRESS, INGRESS, ITSELF
from kube_proxy.policies.views import NetworkPolicy, NetworkPolicyRule, PodAddress
from kube_proxy.rules.base import NetworkConfig
from kube_proxy.rules.desired_table import DesiredTable
from kube_proxy.rules.ruleset import NAME_LIMIT
from kubeclient.selector_index import SelectorIndex

#: The verdict map for each policyType.
MAPS = {"Ingress": INGRESS, "Egress": EGRESS}
#: The number of consecutively created policy chains that form a group.
GROUP = 32


@dataclass(slots=True, eq=False)
class PolicyInUse:
    made: NetworkPolicy
    #: How many pods of this node it selects.
    users: int = 0
    #: The chain with its rules, by direction.
    chains: dict[str, str] = field(default_factory=dict)
    groups: list[bytes] = field(default_factory=list)
    ports: list[tuple[str, str]] = field(default_factory=list)


@dataclass(slots=True, eq=False)
class IsolatedPod:
    """A pod of this node. `policy_chains` has the chains of its policies, by direction."""

    pod: PodAddress
    policies: set[str] = field(default_factory=set)
    decided_by: dict[str, tuple[str, ...]] = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class PolicyChain:
    """The chain for all pods with the same policies in one direction, or for a group of their policies."""

    chain: str
    #: The last part of a key is "drop" for a pod's chain, and "" for a group's.
    groups: list[tuple[str, ...]]
    users: int = 0


class PodIsolation:
    """Maintains the nftables chains of the NetworkPolicies that select this node's pods."""

    def __init__(self, draft: DesiredTable, network: NetworkConfig, peers: PeerSets) -> None:
        self._draft = draft
        self._network = network
        self._peers = peers
        #: By namespace and name.
        self._policies: dict[str, dict[str, PolicyInUse]] = {}
        #: The names of policies, by namespace.
        self._selections = SelectorIndex[str]()
        self._pods: dict[str, dict[str, IsolatedPod]] = {}
        self._verdicts: dict[tuple[str, ...], PolicyChain] = {}
        self._made: Counter[str] = Counter()
        #: Pods whose policies have changed since the rules were last read.
        self._undecided: dict[IsolatedPod, None] = {}
        draft.settle = self._settle

    def put_pod(self, pod: PodAddress) -> None:
        """Adds a local pod, or updates a pod whose IPs are unchanged."""
        namespace, name = pod.metadata.namespace, pod.metadata.name
        found = self._pods.setdefault(namespace, {}).setdefault(name, IsolatedPod(pod))
        found.pod = pod
        self._select(found, set(self._selections.matching(namespace, pod.metadata.labels)))

    def remove_pod(self, pod: PodAddress) -> None:
        found = self._pods.get(pod.metadata.namespace, {}).pop(pod.metadata.name, None)
        if found is not None:
            self._select(found, set())
            self._decide(found, {})  # at once, since another pod may get the address
            self._undecided.pop(found)

    def _select(self, found: IsolatedPod, names: set[str]) -> None:
        policies = self._policies.get(found.pod.metadata.namespace, {})
        for name in names - found.policies:
            policies[name].users += 1
            if policies[name].users == 1:
                self._write(policies[name], {})
        left, found.policies = found.policies - names, names
        self._undecided[found] = None
        for name in left:
            policies[name].users -= 1
            if not policies[name].users:
                self._forget(policies[name], {})

    def put_policy(self, policy: NetworkPolicy) -> None:
        namespace, name = policy.metadata.namespace, policy.metadata.name
        selector, all_of_namespace = policy.spec.podSelector, self._policies.setdefault(namespace, {})
        old = all_of_namespace.get(name)
        self._selections.put(namespace, name, selector.matchLabels.items(), selector.matches)
        new = all_of_namespace[name] = PolicyInUse(policy)
        pods = [(one, selector.matches(one.pod.metadata.labels)) for one in self._pods.get(namespace, {}).values()]
        new.users = sum(is_chosen for _, is_chosen in pods)
        if new.users:
            self._write(new, old.chains if old is not None else {})
        if old is None or old.made.spec.podSelector != selector or old.chains != new.chains:
            for found, is_chosen in pods:
                if is_chosen or name in found.policies:
                    (found.policies.add if is_chosen else found.policies.discard)(name)
                    self._undecided[found] = None
        if old is not None:
            self._forget(old, new.chains)

    def remove_policy(self, namespace: str, name: str) -> None:
        old = self._policies[namespace].pop(name)
        self._selections.remove(namespace, name)
        if not self._policies[namespace]:
            del self._policies[namespace]
        for found in self._pods.get(namespace, {}).values():
            if name in found.policies:
                found.policies.remove(name)
                self._undecided[found] = None
        self._forget(old, {})

    def _write(self, policy: PolicyInUse, chains: dict[str, str]) -> None:
        """Writes the policy's chains, under the `reusable` names where given."""
        metadata, spec = policy.made.metadata, policy.made.spec
        for direction in dict.fromkeys(spec.policyTypes):  # the API accepts one twice
            chain = policy.chains[direction] = chains.get(direction) or self._chain(direction, metadata.key)
            rules = spec.ingress if direction == "Ingress" else spec.egress
            self._draft.put_chain(chain, self._accepted(policy, direction, rules, metadata.namespace))

    def _chain(self, kind: str, text: str) -> str:
        """Returns a unique chain name. It is numbered, since the suffix may be truncated."""
        self._made[kind] += 1
        return f"{kind.lower()}-{self._made[kind]}-{text}"[:NAME_LIMIT]

    def _forget(self, old: PolicyInUse, chains: dict[str, str]) -> None:
        """Removes the old chains and sets of a policy, except chains that are used again."""
        for direction, chain in old.chains.items():
            if direction not in chains:
                self._draft.drop_chain(chain)
        for group in old.groups:
            self._peers.leave(group)
        for name, protocol in old.ports:
            self._peers.leave_port(name, protocol)
        old.chains, old.groups, old.ports = {}, [], []

    def _accepted(
        self, policy: PolicyInUse, direction: str, rules: Sequence[NetworkPolicyRule], namespace: str
    ) -> tuple[str, ...]:
        """Returns the rules of the policy's chain, and records in `policy` the sets that they use."""
        family, v6 = self._network.family, self._network.v6
        field_name = f"{family} {'saddr' if direction == 'Ingress' else 'daddr'}"

        def named(name: str, protocol: str) -> str:
            policy.ports.append((name, protocol))
            return self._peers.named_port(name, protocol)

        written: list[str] = []
        for rule in rules:
            peers = rule.sources if direction == "Ingress" else rule.targets
            who = matches.blocks([one.ipBlock for one in peers if one.ipBlock is not None], field_name, v6)
            for peer in peers:
                if peer.ipBlock is None:
                    policy.groups.append(self._peers.group(peer, namespace))
                    who.append(f"{field_name} @{self._peers.name(policy.groups[-1])}")
            what = matches.ports(rule.ports, family, named)
            for one in who if peers else [""]:
                written += [" ".join(filter(None, (one, port, "accept"))) for port in what]
        return tuple(dict.fromkeys(written))

    def _settle(self) -> None:
        known: dict[tuple[str, frozenset[str]], dict[str, tuple[str, ...]]] = {}
        while self._undecided:
            found = self._undecided.popitem()[0]
            key = found.pod.metadata.namespace, frozenset(found.policies)
            if key not in known:
                # By direction, in the order in which they were made.
                chains = [self._policies[key[0]][name].chains for name in found.policies]
                known[key] = {way: tuple(sorted((c[way] for c in chains if way in c), key=_number)) for way in MAPS}
            self._decide(found, known[key])

    def _decide(self, found: IsolatedPod, chains: Mapping[str, tuple[str, ...]]) -> None:
        pod = found.pod
        for direction, where in MAPS.items():
            wanted, current = chains.get(direction, ()), found.decided_by.get(direction, ())
            if wanted == current:
                continue
            target = self._join((*wanted, "drop")) if wanted else ""
            for address in pod.addresses:
                if target:
                    self._draft.put(where, address, f"goto {target}")
                else:
                    self._draft.drop(where, address)
            if current:
                self._leave((*current, "drop"))
            found.decided_by[direction] = wanted
        for address in pod.addresses:
            if any(found.decided_by.values()):
                self._draft.put(ITSELF, f"{address} . {address}")
            else:
                self._draft.drop(ITSELF, f"{address} . {address}")

    def _join(self, key: tuple[str, ...]) -> str:
        """Acquires a reference to the chain that jumps to all chains in `key`, and returns its name."""
        found = self._verdicts.get(key)
        if found is None:
            *chains, end = key
            groups = []
            if len(chains) > GROUP:
                groups = [(*some, "") for _, some in groupby(chains, lambda one: _number(one) // GROUP)]
                chains = [self._join(group) for group in groups]
            name = self._chain("isolated", key[0].partition("-")[0])
            found = self._verdicts[key] = PolicyChain(name, groups)
            self._draft.put_chain(found.chain, (*(f"jump {chain}" for chain in chains), *filter(None, [end])))
        found.users += 1
        return found.chain

    def _leave(self, key: tuple[str, ...]) -> None:
        found = self._verdicts[key]
        found.users -= 1
        if not found.users:
            del self._verdicts[key]
            self._draft.drop_chain(found.chain)
            for group in found.groups:
                self._leave(group)


def _number(chain: str) -> int:
    """Returns the sequence number in a chain's name."""
    return int(chain.split("-", 2)[1])
