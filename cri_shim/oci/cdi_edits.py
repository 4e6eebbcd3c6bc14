"""The `containerEdits` of the Container Device Interface (CDI 1.1), and how they change an OCI spec. Pure.

Source: SPEC.md of cncf-tags/container-device-interface. `tests/devices` compares the result with containerd's.
"""

import posixpath
from collections.abc import Sequence
from typing import Annotated, Any, Literal

from msgspec import Meta, Struct, to_builtins

_Required = Annotated[str, Meta(min_length=1)]
_Variable = Annotated[str, Meta(pattern="^[^=]+=")]
_Unsigned = Annotated[int, Meta(ge=0, lt=2**32)]


class CdiObject(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A part of a CDI spec file. An unknown field is an error, since the device might not work without it."""


class DeviceNode(CdiObject, frozen=True):
    path: _Required
    hostPath: str = ""
    #: Block, character, unbuffered character, or FIFO.
    type: Literal["", "b", "c", "u", "p"] = ""
    major: int = 0
    minor: int = 0
    fileMode: _Unsigned | None = None
    permissions: Annotated[str, Meta(pattern="^[rwm]*$")] = ""
    uid: _Unsigned | None = None
    gid: _Unsigned | None = None


class Mount(CdiObject, frozen=True):
    hostPath: _Required
    containerPath: _Required
    options: tuple[str, ...] = ()
    type: str = ""


class Hook(CdiObject, frozen=True):
    hookName: Literal["prestart", "createRuntime", "createContainer", "startContainer", "poststart", "poststop"]
    path: _Required
    args: tuple[str, ...] = ()
    env: tuple[_Variable, ...] = ()
    timeout: int | None = None


class NetDevice(CdiObject, frozen=True):
    hostInterfaceName: _Required
    name: _Required


class IntelRdt(CdiObject, frozen=True):
    closID: Annotated[str, Meta(pattern=r"^(/|(?!\.\.?$)[^/\n]*)\Z")] = ""
    l3CacheSchema: str = ""
    memBwSchema: str = ""
    schemata: tuple[str, ...] = ()
    enableMonitoring: bool = False


class ContainerEdits(CdiObject, frozen=True):
    env: tuple[_Variable, ...] = ()
    deviceNodes: tuple[DeviceNode, ...] = ()
    netDevices: tuple[NetDevice, ...] = ()
    hooks: tuple[Hook, ...] = ()
    mounts: tuple[Mount, ...] = ()
    intelRdt: IntelRdt | None = None
    additionalGids: tuple[_Unsigned, ...] = ()


def apply_cdi_edits(spec: dict[str, Any], all_edits: Sequence[ContainerEdits]) -> None:
    """Changes an OCI spec in place. Later edits win. Device nodes must have their type and numbers."""
    process = spec["process"]
    linux = spec["linux"]
    for edits in all_edits:
        variables = {line.partition("=")[0]: line for line in (*process["env"], *edits.env)}
        process["env"] = list(variables.values())
        for node in edits.deviceNodes:
            _add_device_node(linux, node, process["user"])
        for device in edits.netDevices:
            linux.setdefault("netDevices", {})[device.hostInterfaceName] = {"name": device.name}
        for mount in edits.mounts:
            _add_mount(spec, mount)
        for hook in edits.hooks:
            fields = to_builtins(hook)
            spec.setdefault("hooks", {}).setdefault(fields.pop("hookName"), []).append(fields)
        if edits.intelRdt is not None:
            linux["intelRdt"] = to_builtins(edits.intelRdt)
        for gid in edits.additionalGids:
            if gid != 0 and gid not in process["user"].get("additionalGids", ()):
                process["user"].setdefault("additionalGids", []).append(gid)
    if any(edits.mounts for edits in all_edits):
        # Parents come first, so that they hide no mount below them.
        spec["mounts"].sort(key=lambda mount: posixpath.normpath(mount["destination"]).count("/"))


def _add_device_node(linux: dict[str, Any], node: DeviceNode, user: dict[str, Any]) -> None:
    numbers = {"type": node.type, "major": node.major, "minor": node.minor}
    device: dict[str, Any] = {"path": node.path, **numbers}
    if node.fileMode is not None:
        device["fileMode"] = node.fileMode
    for field, owner in (("uid", node.uid), ("gid", node.gid)):
        if owner is not None:
            device[field] = owner
        elif user[field] != 0:  # so that a container without root can open it
            device[field] = user[field]
    linux["devices"] = [other for other in linux["devices"] if other["path"] != node.path] + [device]
    if node.type in ("b", "c"):
        linux["resources"]["devices"].append({"allow": True, **numbers, "access": node.permissions or "rwm"})


def _add_mount(spec: dict[str, Any], mount: Mount) -> None:
    """Adds a mount, which replaces the container's own one at the same path."""
    entry = {"destination": mount.containerPath, "source": mount.hostPath, "options": list(mount.options)}
    if mount.type:
        entry["type"] = mount.type
    spec["mounts"] = [other for other in spec["mounts"] if other["destination"] != mount.containerPath]
    spec["mounts"].append(entry)
