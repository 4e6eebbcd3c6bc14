"""Makes Services reachable on a node, with nftables and routes between nodes, and enforces NetworkPolicies.

Begin with `rules/`, which turns Services into text and does nothing else; `proxier.py` is the loop that applies it.
`policies/` does the same for NetworkPolicies.
"""
