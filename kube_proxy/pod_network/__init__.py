"""Connects this host to the pods of other nodes by VXLAN, WireGuard or direct routes (docs/networking.md).

Start with `plan.py`, which chooses the path to each of the hosts from `peers.py`. `dataplane.py` applies a plan to the
kernel, and `controller.py` repeats both whenever something changes.
"""
