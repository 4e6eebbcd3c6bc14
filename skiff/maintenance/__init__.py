"""Reboots or upgrades the nodes one at a time; see docs/decisions/0064-rolling-maintenance.md.

`plan.py` and `steps.py` decide, from a `snapshot.py`, without I/O. The command prepares all nodes (`submission.py`),
and a coordinator takes the steps (`execution.py`). A node's part is `agent_service.py`, and `maintenance_job.py`.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
