"""Resolves host devices and CDI devices (Container Device Interface 1.0) for a container's OCI spec.

Drivers write CDI spec files, which map `vendor/class=device` names to edits of the OCI spec.
"""

import json
import os
import stat
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from cri_shim.oci.oci_spec import CdiEdits, HostDevice
from skiff_pb.cri import runtime_pb2 as cri

# A container gets its own versions of these.
PER_CONTAINER_PATHS = {
    "/dev/pts",
    "/dev/shm",
    "/dev/fd",
    "/dev/mqueue",
    "/dev/console",
    "/dev/.lxc",
    "/dev/.lxd-mounts",
    "/dev/.udev",
}


def host_device(path: str) -> HostDevice | None:
    """Returns the OCI description of a device file; None if the path is not a device."""
    info = os.stat(path)
    device_type = "c" if stat.S_ISCHR(info.st_mode) else "b" if stat.S_ISBLK(info.st_mode) else ""
    if not device_type:
        return None
    permissions = {"fileMode": stat.S_IMODE(info.st_mode), "uid": info.st_uid, "gid": info.st_gid}
    return {
        "path": path,
        "type": device_type,
        "major": os.major(info.st_rdev),
        "minor": os.minor(info.st_rdev),
        **permissions,
    }


def all_host_devices(root: str = "/dev") -> list[HostDevice]:
    """Returns all devices of the host, for privileged containers."""
    devices: list[HostDevice] = []
    for entry in sorted(os.scandir(root), key=lambda item: item.name):
        if entry.path in PER_CONTAINER_PATHS or entry.is_symlink():
            continue
        if entry.is_dir():
            devices += all_host_devices(entry.path)
        elif device := host_device(entry.path):
            devices.append(device)
    return devices


def resolve_devices(devices: list[cri.Device]) -> list[tuple[HostDevice, str, str]]:
    """Returns (device, container path, permissions) for each CRI device. A directory expands to all devices in it."""
    resolved: list[tuple[HostDevice, str, str]] = []
    for request in devices:
        if set(request.permissions) - set("rwm"):
            raise ValueError(f"device {request.host_path}: permissions {request.permissions!r} may only have r, w, m")
        try:
            path = os.path.realpath(request.host_path, strict=True)
            if os.path.isdir(path):
                for device in all_host_devices(path):
                    target = request.container_path.rstrip("/") + device["path"][len(path) :]
                    resolved.append((device, target, request.permissions))
                continue
            single_device = host_device(path)
        except OSError as error:
            raise ValueError(f"device {request.host_path} cannot be read: {error.strerror}") from error
        if single_device is None:
            raise ValueError(f"{request.host_path} is not a device")
        resolved.append((single_device, request.container_path, request.permissions))
    return resolved


#: Files of the later directory take precedence.
CDI_SPEC_DIRS = (Path("/etc/cdi"), Path("/var/run/cdi"))
#: Without these, an edit cannot be applied.
REQUIRED_FIELDS = {"deviceNodes": ("path",), "mounts": ("hostPath", "containerPath"), "hooks": ("hookName", "path")}


def cdi_edits(names: Sequence[str], directories: Iterable[Path] = CDI_SPEC_DIRS) -> list[CdiEdits]:
    """Resolves CDI device names to containerEdits, with file-wide edits first.

    Raises ValueError unless exactly one CDI spec file describes each device.
    """
    if not names:
        return []
    registry: dict[str, list[tuple[Path, CdiEdits, CdiEdits]]] = {}
    for directory in directories:
        in_directory: dict[str, list[tuple[Path, CdiEdits, CdiEdits]]] = {}
        for path in sorted([*directory.glob("*.json"), *directory.glob("*.yaml")]):
            for name, file_edits, device_edits in _load_cdi_spec(path):
                in_directory.setdefault(name, []).append((path, file_edits, device_edits))
        registry |= in_directory
    if unknown := [name for name in names if len(registry.get(name, ())) != 1]:
        raise ValueError(f"CDI device injection failed: unresolvable CDI devices {', '.join(unknown)}")
    selected = [registry[name][0] for name in dict.fromkeys(names)]
    files = {path: file_edits for path, file_edits, _ in selected}
    return [
        {**edits, "deviceNodes": [_complete_device_node(device_node) for device_node in edits.get("deviceNodes") or ()]}
        for edits in (*files.values(), *(device_edits for _, _, device_edits in selected))
    ]


def _load_cdi_spec(path: Path) -> list[tuple[str, CdiEdits, CdiEdits]]:
    """Returns (name, file-wide edits, device edits) for each device in a CDI spec file; empty if it is invalid."""
    try:
        text = path.read_text()
        if path.suffix == ".json":
            spec = json.loads(text)
        else:
            import yaml  # only here: few drivers write YAML, and its import takes long

            spec = yaml.safe_load(text)
        file_edits = spec.get("containerEdits") or {}
        devices = [
            (f"{spec['kind']}={entry['name']}", file_edits, entry.get("containerEdits") or {})
            for entry in spec["devices"]
        ]
        for edits in (file_edits, *(device_edits for _, _, device_edits in devices)):
            for section, keys in REQUIRED_FIELDS.items():
                for entry in edits.get(section) or ():
                    if missing := [key for key in keys if key not in entry]:
                        raise ValueError(f"{section} without {', '.join(missing)}")
        return devices
    except Exception:  # noqa: BLE001 - one driver's invalid file must not hide the devices of others
        return []


def _complete_device_node(device_node: dict[str, Any]) -> dict[str, Any]:
    """Fills in a CDI device node's type and major and minor numbers, which spec files may omit."""
    path = device_node.get("hostPath") or device_node["path"]
    if "major" in device_node and device_node.get("type"):
        return device_node
    try:
        file_stat = os.stat(path)
    except OSError as error:
        raise ValueError(f"CDI device injection failed: {path}: {error.strerror}") from error
    device_type = "b" if stat.S_ISBLK(file_stat.st_mode) else "c"
    return {
        "type": device_type,
        "major": os.major(file_stat.st_rdev),
        "minor": os.minor(file_stat.st_rdev),
        **device_node,
    }
