"""The labels and annotations of ApplySets (KEP-3659), which kubectl, skiffctl and `skiff restore namespace` write."""

import hashlib
from base64 import urlsafe_b64encode

KINDS = "applyset.kubernetes.io/contains-group-kinds"
NAMESPACES = "applyset.kubernetes.io/additional-namespaces"
TOOLING = "applyset.kubernetes.io/tooling"
ID = "applyset.kubernetes.io/id"
PART_OF = "applyset.kubernetes.io/part-of"


def applyset_id(name: str, namespace: str, kind: str, group: str) -> str:
    """Returns the ID of the set with this parent object."""
    digest = hashlib.sha256(f"{name}.{namespace}.{kind}.{group}".encode()).digest()
    return f"applyset-{urlsafe_b64encode(digest).decode().rstrip('=')}-v1"
