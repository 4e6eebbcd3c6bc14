"""The node on this host: settings, processes, membership, add-ons. `skiff.lifecycle` creates and removes it.

Start with `config/component_processes.py` (the components, their flags and their order) and `supervisor/daemon.py`
(keeps them running).
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
