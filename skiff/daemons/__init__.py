"""The entry points of skiff's background programs. docs/architecture.md says what starts each of them.

A node keeps running while its code is replaced in place, by a newer version or by the previous one. So its processes
start these programs by the module names that all supported versions have, such as `skiff.storage.agent` and
`skiff.cluster.supervisor`. Those modules only lead here.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
