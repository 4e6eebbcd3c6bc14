"""Creates, runs and removes the node on this host: settings, processes, membership, add-ons.

Start with `config/component_processes.py` (the components, their flags and their order), `supervisor/daemon.py` (keeps
them running) and the lists of phases at the end of `phases/startup.py`, `phases/join.py` and `phases/teardown.py`.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
