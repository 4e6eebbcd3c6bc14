"""The rules of all Services. The cost of a change does not depend on the number of other Services."""

from collections import Counter, defaultdict
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address

from kube_proxy.rules import base, ruleset
from kube_proxy.rules.base import NetworkConfig
from kube_proxy.rules.desired_table import DesiredTable
from kube_proxy.rules.ruleset import Ruleset
from kube_proxy.rules.service_map import ServicePort

#: The keys of these maps contain the cluster IP, so no other Service can claim them.
_OWN = frozenset(base.ENDPOINTS + protocol for protocol in base.PROTOCOLS)

#: The precedence of a claim: load balancer IPs before externalIPs, then the older Service, then by name.
ExternalIPClaim = tuple[int, str, str]


class ServiceRules:
    def __init__(self, network: NetworkConfig) -> None:
        self.network = network
        self.draft = DesiredTable()
        for name, declaration in base.map_types(network).items():
            self.draft.put_set(name, declaration)
        for name, rules in base.chains(network).items():
            self.draft.put_chain(name, rules)
        #: By `namespace/name` of the Service.
        self.ports: dict[str, tuple[ServicePort, ...]] = {}
        #: Like `ports`, without the external IPs that other Services have won.
        self.served: dict[str, tuple[ServicePort, ...]] = {}
        #: The claims on each (external IP, protocol, port). The smallest wins.
        self._wishes: dict[tuple[str, str, int], set[ExternalIPClaim]] = {}
        self._users: Counter[str] = Counter()
        #: Verdicts by map, key and Service: a node port may still belong to two for a moment.
        self._claims: defaultdict[str, dict[str, dict[str, str]]] = defaultdict(dict)
        self._node_addresses = frozenset[str]()

    def set_node_ips(self, addresses: frozenset[str]) -> None:
        """Sets the hosts that may connect to pods through a firewall. Ignores host names and the other IP family."""
        # Control-plane nodes without pods have no Node object.
        addresses |= {endpoint.ip for port in self.ports.get("default/kubernetes", ()) for endpoint in port.endpoints}
        if addresses == self._node_addresses:
            return
        self._node_addresses = addresses
        desired = set()
        for address in addresses:
            with suppress(ValueError):
                if (":" in address) == self.network.v6 and "%" not in address:
                    desired.add(str(ip_address(address)))
        for address in self.draft.rules.elements[base.NODE_IPS].keys() - desired:
            self.draft.drop(base.NODE_IPS, address)
        for address in sorted(desired):
            self.draft.put(base.NODE_IPS, address)

    def limit(self, service_cidrs: tuple[str, ...]) -> None:
        """Sets the Service CIDRs, in which traffic to unallocated IPs is dropped."""
        self.network = replace(self.network, service_cidrs=service_cidrs)
        self.draft.put_chain("cluster-ips-check", base.cluster_ips_check(self.network))

    def put(self, name: str, ports: Iterable[ServicePort]) -> tuple[ServicePort, ...]:
        """Replaces the ports of a Service, and returns the old ones. Without ports it is gone.

        If this raises, its old rules stay, and the next call replaces them.
        """
        before, after = self.ports.get(name, ()), tuple(ports)
        if before != after:
            self.ports[name] = after
            for one in self._contend(name, before, after):
                served = tuple(self._won(one, port) for port in self.ports[one])
                self._change(one, self._part(self.served.get(one, ())), self._part(served))
                self.served[one] = served
            if not after:
                del self.ports[name]
                self.served.pop(name, None)
        return before

    def _contend(self, name: str, before: Iterable[ServicePort], after: Iterable[ServicePort]) -> list[str]:
        """Updates the external IP claims. Returns the Services that may win or lose an IP, this one last."""
        concerned: set[str] = set()
        for ports, change in ((before, set[ExternalIPClaim].discard), (after, set[ExternalIPClaim].add)):
            for port in ports:
                for is_chosen, addresses in enumerate((port.load_balancer_ips, port.external_ips)):
                    for address in addresses:
                        key = (address, port.protocol, port.port)
                        claimants = self._wishes.setdefault(key, set())
                        if claimants:
                            concerned.add(min(claimants)[2])
                        change(claimants, (is_chosen, port.created, name))
                        if claimants:
                            concerned.add(min(claimants)[2])
                        else:
                            del self._wishes[key]
        return [*sorted(concerned - {name}), name]

    def _won(self, name: str, port: ServicePort) -> ServicePort:
        def won(addresses: tuple[str, ...]) -> tuple[str, ...]:
            return tuple(one for one in addresses if min(self._wishes[one, port.protocol, port.port])[2] == name)

        if not port.external_ips and not port.load_balancer_ips:
            return port
        return replace(port, external_ips=won(port.external_ips), load_balancer_ips=won(port.load_balancer_ips))

    def _part(self, ports: tuple[ServicePort, ...]) -> Ruleset:
        part = Ruleset(elements=defaultdict(dict))
        for port in ports:
            ruleset.add_service(part, port, self.network)
        return part

    def _change(self, name: str, before: Ruleset, after: Ruleset) -> None:
        draft = self.draft
        for new_set in after.sets.keys() - before.sets.keys():
            draft.put_set(new_set, after.sets[new_set])
        for chain, rules in after.chains.items():
            self._users[chain] += 1
            draft.put_chain(chain, rules)
        for where, elements in after.elements.items():
            known = before.elements[where]
            for key, verdict in elements.items():
                if known.get(key) != verdict:
                    self._claim(where, key, name, verdict)
        for where, elements in before.elements.items():
            for key in elements.keys() - after.elements[where].keys():
                self._claim(where, key, name, None)
        for chain in before.chains:
            self._users[chain] -= 1
            if not self._users[chain] and not chain.startswith(ruleset.BALANCE):  # shared chains are kept for reuse
                del self._users[chain]
                draft.drop_chain(chain)
        for old_set in before.sets.keys() - after.sets.keys():
            draft.drop_set(old_set)

    def _claim(self, where: str, key: str, name: str, verdict: str | None) -> None:
        winner = verdict
        if where not in _OWN:
            claims = self._claims[where].setdefault(key, {})
            if verdict is None:
                claims.pop(name, None)
            else:
                claims[name] = verdict
            winner = claims[min(claims)] if claims else None
            if not claims:
                del self._claims[where][key]
        if winner is None:
            self.draft.drop(where, key)
        else:
            self.draft.put(where, key, winner)
