"""Hides from every Python process what macOS lacks. `make test SUITE=portable` puts this directory on PYTHONPATH."""

import mmap
import os
import resource
import select
import selectors
import signal
import socket
import sys
import time
from typing import Any

#: Prefixes of names, by module.
LINUX_ONLY = {
    os: "memfd_create MFD_ pidfd_open P_PIDFD O_PATH O_TMPFILE O_NOATIME splice SPLICE_ pipe2 eventfd sched_getaff "
    "sched_setaff fdatasync posix_fa getrandom waitid getres setres getxattr setxattr listxattr copy_file_range",
    socket: "TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_INFO TCP_CORK TCP_QUICKACK TCP_DEFER_ACCEPT SO_PEERCRED SO_MARK "
    "SO_PASSCRED SO_PRIORITY SO_DOMAIN SOCK_NONBLOCK SOCK_CLOEXEC AF_NETLINK AF_PACKET MSG_MORE IP_TRANSPARENT",
    select: "epoll EPOLL POLLRDHUP",
    signal: "pidfd_send_signal SIGRTM SIGPWR sigwaitinfo sigtimedwait",
    resource: "prlimit RUSAGE_THREAD",
    time: "CLOCK_BOOTTIME",
    mmap: "MAP_POPULATE MADV_HUGEPAGE",
}
LINUX_FUNCTIONS = ("prctl", "inotify_init1", "memfd_create", "mallopt", "malloc_trim", "syncfs", "syscall")
MAX_SOCKET_PATH = 103


def deny(event: str, arguments: tuple[Any, ...]) -> None:
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith(("/proc", "/sys")):
        raise FileNotFoundError(2, "No such file or directory", arguments[0])
    if event == "ctypes.dlsym" and arguments[1] in LINUX_FUNCTIONS:
        raise AttributeError(arguments[1])
    if event == "socket.bind" and arguments[0].family == socket.AF_UNIX:
        path = os.fsencode(arguments[1])
        if len(path) > MAX_SOCKET_PATH or path.startswith(b"\0"):
            raise OSError(f"macOS cannot bind {path!r}")


for module, prefixes in LINUX_ONLY.items():
    for name in [name for name in vars(module) if name.startswith(tuple(prefixes.split()))]:
        delattr(module, name)
vars(selectors)["DefaultSelector"] = selectors.PollSelector
sys.addaudithook(deny)
# The fork server starts Python with -S, which would skip this file.
os.environ.setdefault("REAL_PYTHON", sys.executable)
os.environ["PATH"] += os.pathsep + os.path.dirname(sys.executable)
sys.executable = os.path.join(os.path.dirname(__file__), "python")
# Only for this import: the standard library would look for modules that only macOS has.
sys.platform = "darwin"
__import__("component_base.portability")
sys.platform = "linux"
