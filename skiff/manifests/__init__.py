"""Keeps the objects and Helm charts of the manifests directory applied (decision 45).

The supervisor only watches the directory (`files`). It runs `skiff manifests apply` (`sync`), which leaves a `report`.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
