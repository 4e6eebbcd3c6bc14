"""The steps of the lifecycle commands: up, join, down, delete and upgrade.

Start with the lists of phases at the end of `startup.py`, `join.py` and `teardown.py`.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
