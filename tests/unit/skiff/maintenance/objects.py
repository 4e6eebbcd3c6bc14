"""API objects and package files for the tests of reboots and upgrades."""

import io
import tarfile
from pathlib import Path
from typing import Any

from apimachinery import Obj

HOST_DATA: Obj = {
    "containers": [{"name": "app", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
    "volumes": [{"name": "data", "hostPath": {"path": "/data"}}],
}


def set_ready(obj: Obj, is_ready: bool) -> Obj:
    obj["status"]["conditions"] = [{"type": "Ready", "status": str(is_ready)}]
    return obj


def node(name: str, **spec: Any) -> Obj:
    metadata = {"name": name, "resourceVersion": "1", "labels": {"kubernetes.io/hostname": name}}
    return set_ready({"metadata": metadata, "spec": spec, "status": {"allocatable": {"pods": "110"}}}, True)


def controller(name: str, replicas: int) -> Obj:
    metadata = {"name": name, "namespace": "shop", "uid": name}
    return {"kind": "StatefulSet", "metadata": metadata, "spec": {"replicas": replicas}}


def pod(name: str, node_name: str, kind: str = "StatefulSet", **spec: Any) -> Obj:
    """Returns a Ready pod. Its name is its controller's, a dash and anything."""
    app = name.partition("-")[0]
    owners = [{"apiVersion": "apps/v1", "kind": kind, "name": app, "uid": app, "controller": True}] if kind else []
    metadata = {"name": name, "namespace": "shop", "uid": name, "labels": {"app": app}, "ownerReferences": owners}
    spec = {"nodeName": node_name, "containers": [{"name": "app"}], **spec}
    return set_ready(
        {"metadata": metadata, "spec": spec, "status": {"containerStatuses": [{"containerID": name}]}}, True
    )


def budget(app: str, expected: int, desired: int, allowed: int) -> Obj:
    status = {"expectedPods": expected, "desiredHealthy": desired, "disruptionsAllowed": allowed}
    spec = {"selector": {"matchLabels": {"app": app}}}
    return {"metadata": {"name": app, "namespace": "shop"}, "spec": spec, "status": status}


def package_contents(machine: int = 62) -> dict[str, bytes]:
    return {"VERSION": b"2\n", "bin/python3.11": bytes(18) + bytes([machine, 0]), "lib/skiff/maintenance/plan.py": b""}


def tarball(directory: Path, contents: dict[str, bytes] | None = None) -> Path:
    with tarfile.open(file := directory / "skiff.tgz", "w:gz") as archive:
        for name, content in (contents or package_contents()).items():
            member = tarfile.TarInfo(f"skiff-2/{name}")
            member.mode = 0o755
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return file
