"""Creates, runs and removes a cluster on this host: settings, certificates, processes, add-ons.

Start with `config/plan.py` (which processes, with which flags, in which order)
and `supervisor/daemon.py` (keeps them running).
"""

from skiff import packages  # noqa: F401 - finds those that stand beside this one in a wheel
