"""The commands of `skiff`, one file each."""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
