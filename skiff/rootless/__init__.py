"""Runs the node of `skiff up` as an ordinary user, in namespaces that RootlessKit creates. See docs/rootless.md.

Begin with `lifecycle.py`, which starts and stops the namespaces. `init.py` is their first process, and `ports.py`
publishes Services on localhost.
"""
