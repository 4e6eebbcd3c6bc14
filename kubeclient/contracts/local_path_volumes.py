"""The Node annotations through which the provisioner asks a kubelet to create or delete a volume's directory.

The provisioner writes its request to `volume.skiff.dev/VOLUME`, and the kubelet replaces it with the result. A request
therefore survives restarts of both, and node downtime. No path is ever sent to a node: the kubelet chooses the
directory.
"""

import re
from collections.abc import Mapping
from pathlib import PurePosixPath

PROVISIONER = "skiff.dev/node-folder"
PREFIX = "volume.skiff.dev/"
#: What makes a StorageClass one of this provisioner.
STORAGE_CLASS = {
    "provisioner": PROVISIONER,
    "reclaimPolicy": "Delete",
    "volumeBindingMode": "WaitForFirstConsumer",
    "allowVolumeExpansion": True,
}

MAKE = "make"
#: Remove the directory and its contents.
REMOVE = "remove"
#: No pod has used the directory: remove it only if it is empty.
DISCARD = "discard"
ORDERS = frozenset({MAKE, REMOVE, DISCARD})

GONE = "gone"
_MADE = "made "
_FAILED = "failed "

#: `pvc-` and the PVC's UID. Such a name allows no path traversal.
VOLUME_NAME = re.compile(r"pvc-[0-9a-z]([-0-9a-z]{0,57}[0-9a-z])?")


def notes(annotations: Mapping[str, str]) -> dict[str, str]:
    """Returns the provisioning requests and responses among a Node's annotations, by volume name. Ignores names that
    the provisioner never generates.
    """
    found = {key.removeprefix(PREFIX): text for key, text in annotations.items() if key.startswith(PREFIX)}
    return {name: text for name, text in found.items() if VOLUME_NAME.fullmatch(name)}


def made(path: str) -> str:
    return _MADE + path


def failed(reason: str) -> str:
    return _FAILED + reason


def place(note: str) -> str:
    """Returns the volume directory in a kubelet's response; "" for any other annotation value or an unsafe path."""
    path = note.removeprefix(_MADE)
    fine = note.startswith(_MADE) and path.startswith("/") and ".." not in PurePosixPath(path).parts
    return path if fine else ""


def failure(note: str) -> str:
    """Returns the provisioning error in a kubelet's response, or ""."""
    return note.removeprefix(_FAILED) if note.startswith(_FAILED) else ""
