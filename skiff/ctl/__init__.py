"""`skiffctl`: a client for any Kubernetes API server, with kubectl's commands and output."""

from skiff import packages  # noqa: F401 - makes sibling packages importable in a wheel
