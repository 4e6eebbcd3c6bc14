"""Enforces NetworkPolicies on the pods of this node, with a table of its own in nftables.

`table.py` shows a packet's path. `pods.py`, `peers.py` and `isolation.py` maintain the rules: they get each changed
policy, pod and namespace, and change only what depends on it. `nft_matches.py` writes the matches of one rule. All of
them are pure; `service.py` watches the apiserver and updates the kernel, and `new_pod_notifications.py` serves the
kubelet.
"""
