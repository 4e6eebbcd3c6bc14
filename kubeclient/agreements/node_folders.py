"""Volumes that are folders of a node: how the provisioner requests one from a kubelet, and how the kubelet answers.

While a volume is being made or removed, its Node has an annotation `volume.skiff.dev/VOLUME`. The provisioner writes
its request there, and the kubelet replaces it by the result. The request therefore survives restarts of both, and a
node that is down finds it when it returns. Nobody sends a path to a node: the kubelet chooses the folder.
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
#: Remove the folder and its contents.
REMOVE = "remove"
#: No pod has ever used the folder: remove it if it is empty, as it should be.
DISCARD = "discard"
ORDERS = frozenset({MAKE, REMOVE, DISCARD})

GONE = "gone"
_MADE = "made "
_FAILED = "failed "

#: `pvc-` and the claim's uid. Such a name cannot lead out of a folder.
VOLUME_NAME = re.compile(r"pvc-[0-9a-z]([-0-9a-z]{0,57}[0-9a-z])?")


def notes(annotations: Mapping[str, str]) -> dict[str, str]:
    """Requests and answers on a Node, by the volume's name. Names that the provisioner never uses are left out."""
    found = {key.removeprefix(PREFIX): text for key, text in annotations.items() if key.startswith(PREFIX)}
    return {name: text for name, text in found.items() if VOLUME_NAME.fullmatch(name)}


def made(path: str) -> str:
    return _MADE + path


def failed(reason: str) -> str:
    return _FAILED + reason


def place(note: str) -> str:
    """The path of the folder; "" if the note is not an answer, or if no volume may have this path."""
    path = note.removeprefix(_MADE)
    fine = note.startswith(_MADE) and path.startswith("/") and ".." not in PurePosixPath(path).parts
    return path if fine else ""


def failure(note: str) -> str:
    """Why the folder could not be made; "" if the note reports no failure."""
    return note.removeprefix(_FAILED) if note.startswith(_FAILED) else ""
