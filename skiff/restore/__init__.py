"""Restores a node (`node/`), a namespace (`namespace/`), PVCs (`pvc/`) or files (`files/`), and `rollback/`.

`restore_phases.py` is the workflow of `skiff restore`, and `restore_source.py` selects its backup.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
