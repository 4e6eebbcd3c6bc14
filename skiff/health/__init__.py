"""The health checks of `skiff status` and `skiff doctor`. To add one, see `registry.py`."""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
