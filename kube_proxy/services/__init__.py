"""Makes Services reachable, as upstream's kube-proxy does. `proxier.py` is the loop that applies their rules."""
