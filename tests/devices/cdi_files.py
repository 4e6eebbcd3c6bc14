"""CDI spec files in the shapes that vendors' tools write, with the devices and libraries that they name."""

import json
import os
import stat
from pathlib import Path
from typing import Any

import yaml

#: Groups that own the host's device files.
VIDEO, RENDER = 44, 105
#: The minor numbers of /dev/zero and /dev/full, whose major number is 1.
ZERO, FULL = 5, 7


def write_all(root: Path) -> list[Path]:
    """Creates a host's files below `root`, and returns its two CDI directories."""
    for name, minor, mode, gid in (
        ("nvidiactl", ZERO, 0o666, 0),
        ("nvidia0", ZERO, 0o666, 0),
        ("nvidia1", FULL, 0o666, 0),
        ("dri/card0", ZERO, 0o660, VIDEO),
        ("dri/renderD128", FULL, 0o660, RENDER),
    ):
        path = root / "dev" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        os.mknod(path, stat.S_IFCHR, os.makedev(1, minor))
        os.chown(path, 0, gid)
        path.chmod(mode)
    (root / "dev/by-id").symlink_to("nvidia0")
    os.mkfifo(root / "dev/fifo")
    (root / "libcuda.so").write_text("driver\n")
    (root / "hook").write_text(f'#!/bin/sh\necho "$1 $DEBUG" >>{root}/hooks.log\n')
    (root / "hook").chmod(0o755)
    static, dynamic = root / "etc", root / "run"
    static.mkdir()
    dynamic.mkdir()
    (static / "nvidia.yaml").write_text("---\n" + yaml.safe_dump(_nvidia(root)))
    (dynamic / "intel.json").write_text(json.dumps(_intel(root)))
    for name, text in _odd_files(root).items():
        (root / name).write_text(text)
    return [static, dynamic]


def _nvidia(root: Path) -> dict[str, Any]:
    """As from `nvidia-ctk cdi generate`: libraries and hooks for the file, and each GPU by number and in `all`."""

    def hook(*args: str) -> dict[str, Any]:
        return {"hookName": "createContainer", "path": f"{root}/hook", "args": ["hook", *args], "env": ["DEBUG=false"]}

    def node(name: str, **more: Any) -> dict[str, Any]:
        return {"path": f"/dev/{name}", "hostPath": f"{root}/dev/{name}", **more}

    card = node("dri/card0", major=1, minor=ZERO, fileMode=0o660, permissions="rwm", gid=VIDEO)
    first = {"deviceNodes": [node("nvidia0"), card], "hooks": [hook("create-symlinks")], "additionalGids": [VIDEO]}
    second = {"deviceNodes": [node("nvidia1", fileMode=0o666)]}
    both = first | {"deviceNodes": [node("nvidia0"), card, node("nvidia1")]}
    options = ["ro", "nosuid", "nodev", "rbind", "rprivate"]
    libraries = ("/usr/lib/x86_64-linux-gnu/libcuda.so.580.1", "/usr/bin/nvidia-smi")
    return {
        "cdiVersion": "0.7.0",
        "kind": "nvidia.com/gpu",
        "devices": [
            {"name": name, "containerEdits": edits} for name, edits in {"0": first, "1": second, "all": both}.items()
        ],
        "containerEdits": {
            "env": ["NVIDIA_VISIBLE_DEVICES=void"],
            "deviceNodes": [node("nvidiactl")],
            "hooks": [hook("enable-cuda-compat"), hook("update-ldcache")],
            "mounts": [{"hostPath": f"{root}/libcuda.so", "containerPath": to, "options": options} for to in libraries],
        },
    }


def _intel(root: Path) -> dict[str, Any]:
    """As from Intel's GPU plugin: one file for each card, whose nodes have no owner."""
    nodes = [
        {"path": f"/dev/dri/{name}", "hostPath": f"{root}/dev/dri/{name}", "permissions": "rw"}
        for name in ("card0", "renderD128")
    ]
    by_path = {
        "hostPath": f"{root}/dev/dri/renderD128",
        "containerPath": "/dev/dri/by-path/pci-0000:00:02.0-render",
        "type": "none",
        "options": ["bind", "ro"],
    }
    device = {"name": "card0", "containerEdits": {"deviceNodes": nodes, "mounts": [by_path]}}
    return {"cdiVersion": "0.5.0", "kind": "intel.cdi.k8s.io/gpu", "devices": [device], "containerEdits": {}}


def _odd_files(root: Path) -> dict[str, str]:
    """Each file has the device `odd.dev/NAME=a`, where NAME is the file's, up to a dot."""
    stages = ("prestart", "createRuntime", "createContainer", "startContainer", "poststart", "poststop")
    hooks = ", ".join(f"{{hookName: {stage}, path: /bin/true, timeout: 5}}" for stage in stages)
    fifo = f"{{path: /dev/p, hostPath: {root}/dev/fifo}}"
    edits = {
        "etc/override.yaml": "env: [FROM=etc]",
        "run/override.yaml": "env: [FROM=run]",
        "etc/conflict.1.yaml": "env: [A=1]",
        "etc/conflict.2.yaml": "env: [A=2]",
        "etc/hooks.yaml": f"hooks: [{hooks}]",
        "etc/owner.yaml": "deviceNodes: [{path: /dev/x, type: c, major: 240, uid: 0, gid: 7, fileMode: 0640}]",
        "etc/types.yaml": f"deviceNodes: [{fifo}, {{path: /dev/u, type: u, major: 1}}]",
        "etc/tmpfs.yaml": "mounts: [{hostPath: tmpfs, containerPath: /dev/shm, type: tmpfs}]",
        "etc/case.yaml": "additionalGIDs: [0, 9, 3, 9], Env: [A=1], hooks: null",
        "etc/rdt.yaml": "intelRdt: {closID: gold, l3CacheSchema: 'L3:0=f'}",
        "etc/symlink.yaml": f"deviceNodes: [{{path: /dev/x, hostPath: {root}/dev/by-id}}]",
        "etc/absent.yaml": "deviceNodes: [{path: /dev/absent}]",
        "etc/regular.yaml": "deviceNodes: [{path: /etc/passwd}]",
        "etc/mismatch.yaml": "deviceNodes: [{path: /dev/null, type: b}]",
        "etc/unknown.yaml": "env: [A=1], devices: []",
        "etc/stage.yaml": "hooks: [{hookName: later, path: /bin/true}]",
        "etc/variable.yaml": "env: [A]",
        "etc/empty.yaml": "",
        "etc/suffix.yml": "env: [A=1]",
        "etc/version.yaml": "additionalGids: [9]",
    }
    files = {"run/half-written.json": '{"cdiVersion": "0.'}
    for name, text in edits.items():
        kind = Path(name).name.partition(".")[0]
        version = "0.3.0" if kind == "version" else "0.7.0"
        files[name] = f"cdiVersion: {version}\nkind: odd.dev/{kind}\ndevices: [{{name: a, containerEdits: {{{text}}}}}]"
    return files
