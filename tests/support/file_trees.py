"""Compares directory trees."""

import hashlib
import os
import stat
from pathlib import Path


def describe(tree: Path) -> dict[Path, object]:
    """Returns the contents and metadata of everything below a directory."""
    described: dict[Path, object] = {}
    for path in tree.rglob("*"):
        found = path.lstat()
        content: object = os.readlink(path) if path.is_symlink() else found.st_rdev
        if stat.S_ISREG(found.st_mode):
            attributes = {name: os.getxattr(path, name) for name in os.listxattr(path)}
            content = hashlib.sha256(path.read_bytes()).digest(), attributes, found.st_nlink, found.st_mtime_ns
        described[path.relative_to(tree)] = found.st_mode, found.st_uid, found.st_gid, content
    return described
