"""`skiffctl`: a client for any Kubernetes API server, with kubectl's commands and output."""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
