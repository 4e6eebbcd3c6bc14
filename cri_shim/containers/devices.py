"""Resolves host devices and CDI devices (Container Device Interface 1.0) for a container's OCI spec.

Drivers write CDI spec files, which map `vendor/class=device` names to edits of the OCI spec.
"""

import json
import os
import stat
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from cri_shim.oci.oci_spec import Edits, HostDevice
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
    kind = "c" if stat.S_ISCHR(info.st_mode) else "b" if stat.S_ISBLK(info.st_mode) else ""
    if not kind:
        return None
    own = {"fileMode": stat.S_IMODE(info.st_mode), "uid": info.st_uid, "gid": info.st_gid}
    return {"path": path, "type": kind, "major": os.major(info.st_rdev), "minor": os.minor(info.st_rdev), **own}


def all_host_devices(root: str = "/dev") -> list[HostDevice]:
    """Returns all devices of the host, for privileged containers."""
    found: list[HostDevice] = []
    for entry in sorted(os.scandir(root), key=lambda each: each.name):
        if entry.path in PER_CONTAINER_PATHS or entry.is_symlink():
            continue
        if entry.is_dir():
            found += all_host_devices(entry.path)
        elif device := host_device(entry.path):
            found.append(device)
    return found


def requested(devices: list[cri.Device]) -> list[tuple[HostDevice, str, str]]:
    """Returns (device, container path, permissions) for each CRI device. A directory expands to all devices in it."""
    chosen: list[tuple[HostDevice, str, str]] = []
    for wanted in devices:
        if set(wanted.permissions) - set("rwm"):
            raise ValueError(f"device {wanted.host_path}: permissions {wanted.permissions!r} may only have r, w, m")
        try:
            path = os.path.realpath(wanted.host_path, strict=True)
            if os.path.isdir(path):
                for device in all_host_devices(path):
                    target = wanted.container_path.rstrip("/") + device["path"][len(path) :]
                    chosen.append((device, target, wanted.permissions))
                continue
            found = host_device(path)
        except OSError as error:
            raise ValueError(f"device {wanted.host_path} cannot be read: {error.strerror}") from error
        if found is None:
            raise ValueError(f"{wanted.host_path} is not a device")
        chosen.append((found, wanted.container_path, wanted.permissions))
    return chosen


#: Files of the later directory take precedence.
CDI_SPEC_DIRS = (Path("/etc/cdi"), Path("/var/run/cdi"))
#: Without these, an edit cannot be applied.
REQUIRED_FIELDS = {"deviceNodes": ("path",), "mounts": ("hostPath", "containerPath"), "hooks": ("hookName", "path")}


def cdi_edits(names: Sequence[str], directories: Iterable[Path] = CDI_SPEC_DIRS) -> list[Edits]:
    """Resolves CDI device names to containerEdits, with file-wide edits first.

    Raises ValueError unless exactly one CDI spec file describes each device.
    """
    if not names:
        return []
    known: dict[str, list[tuple[Path, Edits, Edits]]] = {}
    for directory in directories:
        own: dict[str, list[tuple[Path, Edits, Edits]]] = {}
        for path in sorted([*directory.glob("*.json"), *directory.glob("*.yaml")]):
            for name, general, special in _described(path):
                own.setdefault(name, []).append((path, general, special))
        known |= own
    if unknown := [name for name in names if len(known.get(name, ())) != 1]:
        raise ValueError(f"CDI device injection failed: unresolvable CDI devices {', '.join(unknown)}")
    chosen = [known[name][0] for name in dict.fromkeys(names)]
    files = {path: general for path, general, _ in chosen}
    return [
        {**edits, "deviceNodes": [_node(one) for one in edits.get("deviceNodes") or ()]}
        for edits in (*files.values(), *(special for _, _, special in chosen))
    ]


def _described(path: Path) -> list[tuple[str, Edits, Edits]]:
    """Returns (name, file-wide edits, device edits) for each device in a CDI spec file; empty if it is invalid."""
    try:
        text = path.read_text()
        if path.suffix == ".json":
            spec = json.loads(text)
        else:
            import yaml  # only here: few drivers write YAML, and its import takes long

            spec = yaml.safe_load(text)
        general = spec.get("containerEdits") or {}
        found = [(f"{spec['kind']}={one['name']}", general, one.get("containerEdits") or {}) for one in spec["devices"]]
        for edits in (general, *(special for _, _, special in found)):
            for part, keys in REQUIRED_FIELDS.items():
                for one in edits.get(part) or ():
                    if missing := [key for key in keys if key not in one]:
                        raise ValueError(f"{part} without {', '.join(missing)}")
        return found
    except Exception:  # noqa: BLE001 - one driver's invalid file must not hide the devices of others
        return []


def _node(given: dict[str, Any]) -> dict[str, Any]:
    """Fills in a CDI device node's type and major and minor numbers, which spec files may omit."""
    path = given.get("hostPath") or given["path"]
    if "major" in given and given.get("type"):
        return given
    try:
        facts = os.stat(path)
    except OSError as error:
        raise ValueError(f"CDI device injection failed: {path}: {error.strerror}") from error
    kind = "b" if stat.S_ISBLK(facts.st_mode) else "c"
    return {"type": kind, "major": os.major(facts.st_rdev), "minor": os.minor(facts.st_rdev), **given}
