"""What `skiff` uses of the apiserver: the supervisor rotates the audit log of an unprivileged apiserver."""

from apiserver.audit.log_file import BROKER_VARIABLE

__all__ = ["BROKER_VARIABLE"]
