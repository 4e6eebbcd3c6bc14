"""Linux system calls that Python lacks: unshare and setns; and network namespaces pinned to files.

A namespace change affects the calling thread, so each one runs in a new thread that ends afterwards. A pooled thread
would stay in the pod's namespace.
"""

import asyncio
import ctypes
import fcntl
import os
import socket
import struct
import subprocess
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

from component_base import subprocesses
from component_base.linux import open_pidfd
from component_base.mounting import MS_BIND, check_libc_result, mount, unmount

CLONE_NEWNET = 0x40000000
#: By their names in /proc/PID/ns.
NAMESPACES = {"net": CLONE_NEWNET, "ipc": 0x08000000, "uts": 0x04000000, "user": 0x10000000}
CLONE_FS = 0x200
SIOCGIFFLAGS, SIOCSIFFLAGS, IFF_UP = 0x8913, 0x8914, 1

_libc = ctypes.CDLL(None, use_errno=True)
T = TypeVar("T")


async def in_fresh_thread(work: Callable[[], T]) -> T:
    """Runs `work` in a single-use thread and returns its result, so that Linux namespace changes do not leak into
    pooled threads.
    """
    thread = ThreadPoolExecutor(1, "namespace")
    try:
        return await asyncio.get_running_loop().run_in_executor(thread, work)
    finally:
        thread.shutdown(wait=False)


def chdir_thread(directory: str) -> None:
    """Changes the working directory of the calling thread only; see `in_fresh_thread`."""
    check_libc_result(_libc.unshare(CLONE_FS), "unshare the working directory")
    os.chdir(directory)


async def create_namespaces(
    paths: Mapping[str, str], hostname: str = "", sysctls: Mapping[str, str] | None = None, id_map: str = ""
) -> None:
    """Creates namespaces and pins each at its path in `paths`, which is keyed by the names in NAMESPACES.

    A "user" namespace owns the others; `id_map` then holds the lines for /proc/PID/uid_map. The loopback interface of a
    new network namespace is brought up. `sysctls` maps files below /proc/sys to values; they must belong to the new
    namespaces, or they would change the host. Everything is cleaned up on failure.
    """
    for path in paths.values():
        os.makedirs(os.path.dirname(path), exist_ok=True)
        os.close(os.open(path, os.O_RDONLY | os.O_CREAT, 0o444))

    def create() -> None:
        operation = f"create namespaces ({', '.join(paths)})"
        clone_flags = sum(NAMESPACES[kind] for kind in paths)
        if id_map:
            # A multithreaded process cannot unshare a user namespace, so a helper does; its echo signals readiness.
            command = ["unshare", *(f"--{kind}" for kind in paths), "cat"]
            with subprocesses.start(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as helper:
                assert helper.stdin is not None
                assert helper.stdout is not None
                helper.stdin.write(b"?")
                if not helper.stdout.read(1):
                    raise OSError(f"{operation}: unshare failed")
                for kind in ("uid", "gid"):
                    Path(f"/proc/{helper.pid}/{kind}_map").write_text(id_map)
                mount(f"/proc/{helper.pid}/ns/user", paths["user"], "none", MS_BIND)
                pidfd = open_pidfd(helper.pid)
                try:
                    check_libc_result(_libc.setns(pidfd, clone_flags & ~NAMESPACES["user"]), operation)
                finally:
                    os.close(pidfd)
        else:
            check_libc_result(_libc.unshare(clone_flags), operation)
        if "net" in paths:
            _bring_loopback_up()
        if hostname:
            encoded = hostname.encode()
            check_libc_result(
                _libc.sethostname(encoded, ctypes.c_size_t(len(encoded))), f"set the host name {hostname}"
            )
        for name, value in (sysctls or {}).items():
            _set_sysctl(name, value)
        for kind, path in paths.items():
            if kind != "user":
                mount(f"/proc/self/task/{threading.get_native_id()}/ns/{kind}", path, "none", MS_BIND)

    try:
        await in_fresh_thread(create)
    except OSError:
        for path in paths.values():
            remove_namespace(path)
        raise


def _set_sysctl(name: str, value: str) -> None:
    try:
        Path(f"/proc/sys/{name}").write_text(value, "utf-8")
    except OSError as error:
        raise OSError(error.errno, f"set sysctl {name.replace('/', '.')} to {value!r}: {error.strerror}") from error


async def anonymous_netns() -> int:
    """Creates a network namespace and returns its file descriptor. It disappears when that is closed."""

    def work() -> int:
        check_libc_result(_libc.unshare(CLONE_NEWNET), "create a network namespace")
        return os.open("/proc/thread-self/ns/net", os.O_RDONLY)

    return await in_fresh_thread(work)


def _bring_loopback_up() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        name = b"lo".ljust(16, b"\0")
        request = fcntl.ioctl(control, SIOCGIFFLAGS, name + b"\0" * 24)
        (flags,) = struct.unpack_from("H", request, 16)
        fcntl.ioctl(control, SIOCSIFFLAGS, name + struct.pack("H", flags | IFF_UP) + b"\0" * 22)


def pin_netns(pid: int, path: str) -> None:
    """Bind-mounts the network namespace of process `pid` at `path`, so that it outlives the process."""
    os.makedirs(os.path.dirname(path), exist_ok=True)
    os.close(os.open(path, os.O_RDONLY | os.O_CREAT, 0o444))
    mount(f"/proc/{pid}/ns/net", path, "none", MS_BIND)


def is_namespace_pinned(path: str) -> bool:
    """Returns whether a namespace is mounted at `path`; after an unmount, a plain file is left."""
    try:
        return os.stat(path).st_dev == os.stat("/proc/self/ns/net").st_dev
    except FileNotFoundError:
        return False


def remove_namespace(path: str) -> None:
    if is_namespace_pinned(path):
        unmount(path)
    if os.path.exists(path):
        os.unlink(path)


async def in_netns(path: str, work: Callable[[], T]) -> T:
    """Runs `work` in a thread in the network namespace that is pinned at `path`."""

    def enter() -> T:
        with open(path, "rb", buffering=0) as namespace:
            check_libc_result(_libc.setns(namespace.fileno(), CLONE_NEWNET), f"enter the network namespace {path}")
        return work()

    return await in_fresh_thread(enter)


async def socket_in_netns(path: str, family: int, kind: int = socket.SOCK_STREAM) -> socket.socket:
    """Returns a socket in the namespace that is pinned at `path`."""
    return await in_netns(path, lambda: socket.socket(family, kind | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC))
