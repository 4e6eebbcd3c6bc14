"""Tells the code of a node whether it runs in the namespaces that `skiff.rootless` has created."""

import os

#: Set for processes in a rootless node's namespaces, to its state directory.
INSIDE_VARIABLE = "SKIFF_ROOTLESS_NODE"


def is_rootless() -> bool:
    return bool(os.environ.get(INSIDE_VARIABLE))
