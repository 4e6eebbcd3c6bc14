"""The differences between Linux and macOS, for the test cluster, `skiffctl` and the lessons. Nodes need Linux.

`tests/portable` runs the other branch of each of these on Linux.
"""

import contextlib
import selectors
import signal
import socket
import sys
from collections.abc import Iterator

IS_LINUX: bool = sys.platform == "linux"
_PR_SET_PDEATHSIG = 1
#: Pythons that are built against old headers, such as conda-forge's, lack the name. The default is Linux's value.
TCP_NOTSENT_LOWAT: int = getattr(socket, "TCP_NOTSENT_LOWAT", 25)
#: A selector that a forked child can close. A kqueue, the default on macOS, is not inherited.
ForkSafeSelector = selectors.DefaultSelector if IS_LINUX else selectors.PollSelector


def keepalive_options(idle: int, interval: int, timeout: int) -> tuple[tuple[int, int, int], ...]:
    """Returns the arguments of the `setsockopt` calls that detect a dead TCP peer after `timeout` seconds.

    Probes start after `idle` seconds of silence and repeat every `interval` seconds. Only on Linux does the timeout
    also apply to unacknowledged data.
    """
    if IS_LINUX:
        values = {"TCP_KEEPIDLE": idle, "TCP_KEEPINTVL": interval, "TCP_USER_TIMEOUT": 1000 * timeout}
    else:
        values = {"TCP_KEEPALIVE": idle, "TCP_KEEPINTVL": interval, "TCP_KEEPCNT": max(1, (timeout - idle) // interval)}
    tcp = [(socket.IPPROTO_TCP, getattr(socket, name), values[name]) for name in values if hasattr(socket, name)]
    return ((socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1), *tcp)


@contextlib.contextmanager
def private_file(content: bytes) -> Iterator[str]:
    """Yields the path of a temporary file that only this user can read. On Linux it is never on a disk."""
    if IS_LINUX:
        from component_base.linux import create_memfd

        with open(create_memfd(content), "rb") as memory_file:
            yield f"/proc/self/fd/{memory_file.fileno()}"
    else:
        import tempfile

        with tempfile.NamedTemporaryFile() as file:
            file.write(content)
            file.flush()
            yield file.name


def exit_with_parent(number: signal.Signals = signal.SIGTERM) -> None:
    """Asks Linux to send a signal when the parent process exits. Does nothing elsewhere."""
    if IS_LINUX:
        import ctypes

        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, number)


def terminal_command(*command: str) -> list[str]:
    """Returns a command line that runs `command` in a new session, with stdin as its controlling terminal.

    macOS has no `setsid`. Ignored signals are reset: under `nohup`, a shell would outlive its terminal.
    """
    script = """
import os, signal, sys
for number in (signal.SIGHUP, signal.SIGPIPE, signal.SIGXFSZ):
    signal.signal(number, signal.SIG_DFL)
os.login_tty(os.dup(0))
os.execvp(sys.argv[1], sys.argv[1:])
"""
    return [sys.executable, "-I", "-S", "-c", script, *command]
