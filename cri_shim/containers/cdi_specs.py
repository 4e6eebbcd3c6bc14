"""Finds a container's CDI devices (Container Device Interface) in the host's CDI spec files.

Drivers write these files, which map names such as `vendor/class=device` to edits of the OCI spec. They are read for
each container, since drivers also write them for single allocations.
"""

import json
import os
import stat
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

import msgspec
from msgspec.structs import replace

from cri_shim.oci.cdi_edits import CdiObject, ContainerEdits, DeviceNode
from skiff_pb.cri import runtime_pb2 as cri

ANNOTATION_PREFIX = "cdi.k8s.io/"
#: How many invalid files an error names.
MAX_REPORTED_FILES = 3
_FAILED = "CDI device injection failed"
_DEVICE_TYPES: dict[int, Literal["b", "c", "p"]] = {stat.S_IFBLK: "b", stat.S_IFCHR: "c", stat.S_IFIFO: "p"}


class _Device(CdiObject, frozen=True):
    #: GPUs are numbered, and YAML needs no quotes for that.
    name: str | int
    containerEdits: ContainerEdits
    annotations: dict[str, Any] | None = None


class _Spec(CdiObject, frozen=True):
    cdiVersion: str
    kind: str
    devices: tuple[_Device, ...]
    containerEdits: ContainerEdits = ContainerEdits()
    annotations: dict[str, Any] | None = None


#: Go matches field names in any case, so files with `additionalGIDs` work with other runtimes.
_FIELD_NAMES = {name.lower(): name for part in CdiObject.__subclasses__() for name in part.__struct_fields__}


@dataclass(frozen=True, slots=True)
class _Definition:
    """What one file says about one device."""

    path: Path
    file_edits: ContainerEdits
    device_edits: ContainerEdits


def requested_devices(config: cri.ContainerConfig) -> list[str]:
    """Returns the names of a container's CDI devices, each once.

    Only device plugins and the kubelet write a container's annotations. A pod's own are in the sandbox's config, and
    must never be read here: any tenant can set them.
    """
    names = [device.name for device in config.CDI_devices]
    for key, value in sorted(config.annotations.items()):
        if key.startswith(ANNOTATION_PREFIX):
            names += value.split(",")
    return list(dict.fromkeys(names))


def resolve_edits(names: Sequence[str], directories: Sequence[str]) -> list[ContainerEdits]:
    """Returns the edits for these devices. Those of a whole file come once, before its first device's.

    Files of later directories take precedence. Raises ValueError unless exactly one file defines each device.
    """
    definitions, invalid_files = _read_directories(directories)
    if unknown := [name for name in names if name not in definitions]:
        reasons = [f"no valid spec file in {' or '.join(directories)} has them", *invalid_files[:MAX_REPORTED_FILES]]
        raise ValueError(f"{_FAILED}: unresolvable CDI devices {', '.join(unknown)}: {'; '.join(reasons)}")
    selected = []
    used_files = set()
    for name in names:
        definition, *others = definitions[name]
        if others:
            reason = f"both {definition.path} and {others[0].path} define it"
            raise ValueError(f"{_FAILED}: unresolvable CDI devices {name}: {reason}")
        if definition.path not in used_files:
            used_files.add(definition.path)
            selected.append(definition.file_edits)
        selected.append(definition.device_edits)
    return [replace(edits, deviceNodes=tuple(map(_complete_device_node, edits.deviceNodes))) for edits in selected]


def _read_directories(directories: Sequence[str]) -> tuple[dict[str, list[_Definition]], list[str]]:
    """Returns the definitions by device name, and an error for each invalid file, which hides no other's devices."""
    definitions: dict[str, list[_Definition]] = {}
    errors = []
    for directory in map(Path, directories):
        in_directory = defaultdict(list)
        for path in sorted(filter(Path.is_file, [*directory.glob("*.json"), *directory.glob("*.yaml")])):
            try:
                spec = _parse(path.read_bytes())
            except (OSError, ValueError, RecursionError) as error:
                errors.append(f"{path} is invalid: {error}")
                continue
            for device in spec.devices:
                definition = _Definition(path, spec.containerEdits, device.containerEdits)
                in_directory[f"{spec.kind}={device.name}"].append(definition)
        definitions |= in_directory
    return definitions, errors


def _parse(data: bytes) -> _Spec:
    """Parses JSON or YAML, whatever the file's name. Raises ValueError."""
    try:
        document = json.loads(data)
    except ValueError:
        from apimachinery.schema import yaml_body  # late: its import takes long

        document, _ = yaml_body.parse(data)
    spec = msgspec.convert(_normalize(document), _Spec)
    for device in spec.devices:
        if device.containerEdits == ContainerEdits():
            raise ValueError(f"device {device.name} has no containerEdits")
    return spec


def _normalize(value: Any) -> Any:
    """Corrects the case of field names, and drops fields that are null."""
    if isinstance(value, list):
        return [_normalize(item) for item in value]
    if isinstance(value, dict):
        return {_FIELD_NAMES.get(key.lower(), key): _normalize(item) for key, item in value.items() if item is not None}
    return value


def _complete_device_node(node: DeviceNode) -> DeviceNode:
    """Takes the type, numbers and mode that a spec file omits from the host's device. Raises ValueError."""
    path = node.hostPath or node.path
    is_complete = node.type == "p" or (node.type != "" and node.major != 0)
    try:
        info = os.stat(path)
        host_type = _DEVICE_TYPES.get(stat.S_IFMT(info.st_mode))
        if host_type is None:
            raise OSError(0, "not a device")
    except OSError as error:
        if is_complete:  # the runtime creates it from its numbers
            return node
        raise ValueError(f"{_FAILED}: {path}: {error.strerror}") from error
    if node.fileMode is None:
        node = replace(node, fileMode=stat.S_IMODE(info.st_mode))
    if is_complete:
        return node
    if node.type not in ("", host_type):
        raise ValueError(f"{_FAILED}: {path} has the type {host_type}, but its CDI spec says {node.type}")
    if node.major == 0:
        node = replace(node, major=os.major(info.st_rdev), minor=os.minor(info.st_rdev))
    return replace(node, type=host_type)
