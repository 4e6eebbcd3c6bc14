"""mount(2) and its relatives, called directly, without mount(8)."""

import ctypes
import errno
import os
import struct

MS_RDONLY, MS_NOSUID, MS_NODEV, MS_NOEXEC, MS_REMOUNT, MS_BIND, MS_REC = 1, 2, 4, 8, 32, 4096, 16384
MS_PRIVATE, MS_SLAVE, MS_SHARED = 1 << 18, 1 << 19, 1 << 20
MNT_DETACH = 2
_MS_SLAVE, _CLONE_NEWNS = 1 << 19, 0x20000
#: Numbers of system calls, the same on all processors, and their flags.
_OPEN_TREE, _MOVE_MOUNT, _MOUNT_SETATTR = 428, 429, 442
_OPEN_TREE_CLONE, _AT_EMPTY_PATH, _MOVE_EMPTY_PATH, _MOUNT_ATTR_IDMAP, _AT_FDCWD = 1, 0x1000, 4, 0x100000, -100

_libc = ctypes.CDLL(None, use_errno=True)


def check_libc_result(result: int, operation: str) -> None:
    """Raises OSError with the C library's last error unless the result of its function is 0."""
    if result != 0:
        error_code = ctypes.get_errno()
        raise OSError(error_code, f"{operation}: {os.strerror(error_code)}")


def mount(source: str, target: str, fs_type: str, flags: int = 0, data: str = "") -> None:
    """Calls mount(2). Raises an OSError that names both paths."""
    arguments = source.encode(), target.encode(), fs_type.encode(), ctypes.c_ulong(flags), data.encode() or None
    check_libc_result(_libc.mount(*arguments), f"mount {source} on {target}")


def unmount(target: str) -> None:
    """Detaches a mount. Does nothing if the path is not a mount point or does not exist."""
    result = _libc.umount2(target.encode(), MNT_DETACH)
    if ctypes.get_errno() not in (errno.EINVAL, errno.ENOENT):
        check_libc_result(result, f"umount {target}")


def unshare_mounts() -> None:
    """Moves this process to a new mount namespace, whose mounts do not propagate to the host. Raises OSError."""
    check_libc_result(_libc.unshare(_CLONE_NEWNS), "create a mount namespace")
    mount("", "/", "", MS_REC | _MS_SLAVE)


def switch_root(root: str) -> None:
    """Makes a mount point the root of this mount namespace, and detaches the old root. Raises OSError."""
    os.chdir(root)
    if _libc.pivot_root(b".", b".") == 0:
        check_libc_result(_libc.umount2(b".", MNT_DETACH), "detach the old root")
    else:  # a host that runs from its initramfs cannot pivot; see pivot_root(2)
        os.chroot(".")
    os.chdir("/")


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
