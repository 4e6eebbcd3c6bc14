"""Runs a node's networking.

- `services/` makes Services reachable. Begin with `rules/`, its pure core, which turns them into nftables rules.
- `network_policy/` enforces NetworkPolicies.
- `ingress/` runs HAProxy for Ingresses and Gateways.
- `pod_network/` connects the pods of different nodes, by routes or tunnels.
"""
