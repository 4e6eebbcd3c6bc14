"""mount(2) and its relatives, called directly, without mount(8)."""

import ctypes
import errno
import os
import struct

from component_base import mount_table

MS_RDONLY, MS_NOSUID, MS_NODEV, MS_NOEXEC, MS_REMOUNT, MS_BIND, MS_REC = 1, 2, 4, 8, 32, 4096, 16384
MS_PRIVATE, MS_SLAVE, MS_SHARED = 1 << 18, 1 << 19, 1 << 20
MS_NOSYMFOLLOW, MNT_DETACH = 256, 2
_CLONE_NEWNS = 0x20000
#: Numbers of system calls, the same on all processors, and their flags.
_OPEN_TREE, _MOVE_MOUNT, _MOUNT_SETATTR = 428, 429, 442
_OPEN_TREE_CLONE, _AT_EMPTY_PATH, _MOVE_EMPTY_PATH, _MOUNT_ATTR_IDMAP, _AT_FDCWD = 1, 0x1000, 4, 0x100000, -100
_AT_RECURSIVE, _MOUNT_ATTR_NOSYMFOLLOW = 0x8000, 0x200000

_libc = ctypes.CDLL(None, use_errno=True)


def check_libc_result(result: int, operation: str) -> None:
    """Raises OSError with the C library's last error unless the result of its function is 0."""
    if result != 0:
        error_code = ctypes.get_errno()
        raise OSError(error_code, f"{operation}: {os.strerror(error_code)}")


def mount(source: str, target: str, fs_type: str, flags: int = 0, data: str = "") -> None:
    """Calls mount(2). Raises an OSError that names both paths."""
    arguments = os.fsencode(source), os.fsencode(target), fs_type.encode(), ctypes.c_ulong(flags), data.encode() or None
    check_libc_result(_libc.mount(*arguments), f"mount {source} on {target}")


def unmount(target: str) -> None:
    """Detaches a mount. Does nothing if the path is not a mount point or does not exist."""
    result = _libc.umount2(target.encode(), MNT_DETACH)
    if ctypes.get_errno() not in (errno.EINVAL, errno.ENOENT):
        check_libc_result(result, f"umount {target}")


def unshare_mounts() -> None:
    """Moves this process to a new mount namespace, whose mounts do not propagate to the host. Raises OSError."""
    check_libc_result(_libc.unshare(_CLONE_NEWNS), "create a mount namespace")
    mount("", "/", "", MS_REC | MS_SLAVE)


def switch_root(root: str) -> None:
    """Makes a mount point the root of this mount namespace, and detaches the old root. Raises OSError."""
    os.chdir(root)
    if _libc.pivot_root(b".", b".") == 0:
        check_libc_result(_libc.umount2(b".", MNT_DETACH), "detach the old root")
    else:  # a host that runs from its initramfs cannot pivot; see pivot_root(2)
        os.chroot(".")
    os.chdir("/")


def restrict_tree(target: str, *, read_only: bool) -> None:
    """Makes a new bind mount and its submounts `nosymfollow,nodev,nosuid,noexec`, and stops mounts from propagating in.

    Raises OSError unless the kernel confirms this: before Linux 5.10, it silently ignores `nosymfollow`.
    """
    mount("", target, "", MS_REC | MS_PRIVATE)
    flags = MS_NOSUID | MS_NODEV | MS_NOEXEC | (MS_RDONLY if read_only else 0)  # equal to their MOUNT_ATTR_ values
    if not _set_attributes(target, flags | _MOUNT_ATTR_NOSYMFOLLOW):
        for point, options in mount_table.options_under(target, mount_table.read()):
            mount("", point, "", MS_REMOUNT | MS_BIND | MS_NOSYMFOLLOW | flags | (MS_RDONLY if "ro" in options else 0))
    mounts = mount_table.options_under(target, mount_table.read())
    if not mounts or any("nosymfollow" not in options for _, options in mounts):
        raise OSError(errno.ENOTSUP, "the kernel did not apply the mount option nosymfollow, which needs Linux 5.10")


def _set_attributes(target: str, attributes: int) -> bool:
    """Calls mount_setattr(2) recursively. Returns False if that fails, as it does for nosymfollow before Linux 5.14."""
    packed = struct.pack("4Q", attributes, 0, 0, 0)
    return _libc.syscall(_MOUNT_SETATTR, _AT_FDCWD, os.fsencode(target), _AT_RECURSIVE, packed, len(packed)) == 0


def bind_idmapped(source: str, target: str, namespace: str) -> None:
    """Creates an ID-mapped bind mount of a directory. `namespace` is the path of the user namespace."""
    tree_fd = _libc.syscall(_OPEN_TREE, _AT_FDCWD, source.encode(), _OPEN_TREE_CLONE | os.O_CLOEXEC)
    userns_fd = os.open(namespace, os.O_RDONLY | os.O_CLOEXEC)
    try:
        mount_attr = struct.pack("4Q", _MOUNT_ATTR_IDMAP, 0, 0, userns_fd)
        operation = f"bind {source} on {target} with ID mapping"
        check_libc_result(tree_fd < 0, operation)
        check_libc_result(
            _libc.syscall(_MOUNT_SETATTR, tree_fd, b"", _AT_EMPTY_PATH, mount_attr, len(mount_attr)), operation
        )
        check_libc_result(
            _libc.syscall(_MOVE_MOUNT, tree_fd, b"", _AT_FDCWD, target.encode(), _MOVE_EMPTY_PATH), operation
        )
    finally:
        os.close(userns_fd)
        if tree_fd >= 0:
            os.close(tree_fd)
