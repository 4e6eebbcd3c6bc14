"""Differential tests against upstream's apiserver: `make compare UPSTREAM=DIR`.

`servers.py` starts both servers. `cases/` generates requests from a seed. `normalize.py` masks values that always
differ (UIDs, times, revisions), `differences.py` finds client-visible differences, `accepted.yaml` lists the accepted
ones with their reasons, and `report.py` groups the rest.
"""
