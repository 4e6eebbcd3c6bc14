"""Identifies a version of skiff by its sources: a clone may have changed without a new version number."""

import hashlib
import importlib.util
from collections.abc import Iterator
from functools import cache
from pathlib import Path

PACKAGES = (
    "component_base", "skiff_pb", "apimachinery", "kinds", "kubeclient", "contracts", "diagnostics", "serving",
    "apiserver", "scheduler", "controller_manager", "kubelet", "cri_shim", "kube_proxy", "cluster_dns", "etcd_raft",
    "skiff",
)  # fmt: skip


@cache
def source_hash() -> str:
    """Returns a hash of this installation's sources at the first call, which serves as its version."""
    sums = sorted(hashlib.sha256(path.read_bytes()).digest() for path in source_files())
    return hashlib.sha256(b"".join(sums)).hexdigest()[:12]


def source_files() -> Iterator[Path]:
    """Yields the Python files of this installation."""
    for name in PACKAGES:
        spec = importlib.util.find_spec(name)
        directory = Path(spec.origin).parent if spec is not None and spec.origin else None
        for path in directory.rglob("*.py") if directory else ():
            if "_packages" not in path.parts or name != "skiff":  # where a wheel has the other packages
                yield path
