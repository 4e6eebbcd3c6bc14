"""Collects logs and state for a bug report. Files, object fields and words of free text all pass an allow-list."""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
