"""The connectivity test of `skiff join` and `skiff doctor`, and the advice for the host's firewall.

Start with `checks.py`. It gets its targets from `targets.py` and sends the packets of `probes.py`.
"""
