"""The accepted differences between the OCI specs of our shim and of containerd's CRI plugin, each with its reason.

Each function removes one kind of difference from both specs. Whatever remains is unexplained.
"""

import difflib
import json
from pathlib import PurePosixPath
from typing import Any

Spec = dict[str, Any]
#: Each runtime writes these files for a pod.
SANDBOX_FILES = ("/etc/hostname", "/etc/hosts", "/etc/resolv.conf", "/dev/shm")


def unexplained_differences(ours: Spec, theirs: Spec) -> str:
    """Returns a unified diff from containerd's spec to ours; "" if all differences are accepted."""
    ours, theirs = _without_empty_fields(ours), _without_empty_fields(theirs)
    for spec in (ours, theirs):
        for accept in (_identifiers, _oci_version, _shim_group, _propagation, _unordered_lists, _repeated_variables):
            accept(spec)
    _mode_of_the_host(ours, theirs)
    texts = [json.dumps(spec, indent=1, sort_keys=True).splitlines() for spec in (theirs, ours)]
    return "\n".join(difflib.unified_diff(texts[0], texts[1], "containerd", "shim", lineterm=""))


def _without_empty_fields(value: Any) -> Any:
    """Go omits `false` and most empty lists and objects, which mean the same as a missing field. A zero does not."""
    if isinstance(value, list):
        return [_without_empty_fields(item) for item in value]
    if isinstance(value, dict):
        return {
            key: _without_empty_fields(item)
            for key, item in value.items()
            if item is not False and item not in ([], {})
        }
    return value


def _identifiers(spec: Spec) -> None:
    """Each runtime has its own IDs and directories. The shim pins namespaces to files, without a pause container."""
    spec["annotations"]["io.kubernetes.cri.sandbox-id"] = "ID"
    spec["linux"]["cgroupsPath"] = PurePosixPath(spec["linux"]["cgroupsPath"]).parent.name
    for namespace in spec["linux"]["namespaces"]:
        if "path" in namespace:
            namespace["path"] = "the pod's"
    for mount in spec["mounts"]:
        if mount["destination"] in SANDBOX_FILES:
            mount["source"] = PurePosixPath(mount["source"]).name


def _oci_version(spec: Spec) -> None:
    """The shim names the version of the oldest runc that it supports. Runtimes read newer fields regardless."""
    del spec["ociVersion"]


def _shim_group(spec: Spec) -> None:
    """Without a pause container, each container needs a containerd-shim of its own."""
    spec["annotations"].pop("io.containerd.runc.v2.group", None)


def _propagation(spec: Spec) -> None:
    """Unless a mount asks for propagation, the shim makes the root private. containerd leaves that to runc."""
    spec["linux"].setdefault("rootfsPropagation", "rprivate")


def _unordered_lists(spec: Spec) -> None:
    """Capabilities and namespaces are sets. The order of mounts matters only if one is below the other."""
    for names in spec["process"]["capabilities"].values():
        names.sort()
    spec["linux"]["namespaces"].sort(key=lambda namespace: namespace["type"])
    paths = [PurePosixPath(mount["destination"]) for mount in spec["mounts"]]
    for index, mount in enumerate(spec["mounts"]):
        mount["hiddenBy"] = sorted(str(later) for later in paths[index + 1 :] if paths[index].is_relative_to(later))
    spec["mounts"].sort(key=lambda mount: mount["destination"])


def _repeated_variables(spec: Spec) -> None:
    """containerd 2.1 appends a device's variable after the pod's of the same name. runc uses the last."""
    spec["process"]["env"] = dict(line.split("=", 1) for line in spec["process"]["env"])


def _mode_of_the_host(ours: Spec, theirs: Spec) -> None:
    """A device without `fileMode` has the host's mode since containerd 2.2.1 (CDI 1.1), and in the shim.

    Older versions set none, so runc makes it writable for everybody.
    """
    without_mode = {device["path"] for device in theirs["linux"].get("devices", ()) if "fileMode" not in device}
    for device in ours["linux"].get("devices", ()):
        if device["path"] in without_mode:
            device.pop("fileMode", None)
