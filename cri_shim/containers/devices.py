"""Resolves the host devices that CRI names by path for a container's OCI spec. `cdi_specs.py` has those of CDI."""

import os
import stat

from cri_shim.oci.oci_spec import HostDevice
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
