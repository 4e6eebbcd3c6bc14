"""The names that kube_proxy uses on its host, by which `skiff` finds and removes what is left after a stop."""

import contextlib
import os
from pathlib import Path

from component_base.processes import server_of, start_ticks

#: Marks our routes and IPv6 addresses in the kernel: a number above RTPROT_STATIC that nobody else uses.
PROTOCOL = 157

#: The file with HAProxy's process id and its `component_base.processes.start_ticks`, in the folder of
#: `--http-proxy-dir`.
HTTP_PROXY_PID = "pid"
#: Where its worker takes commands, in the same folder.
SOCKET = "admin.sock"


def http_proxy_pid(folder: Path) -> int:
    """Returns the PID of the HAProxy that uses this directory, or 0 if none is running."""
    with contextlib.suppress(OSError, ValueError):
        pid, began = (folder / HTTP_PROXY_PID).read_text().split()
        if start_ticks(int(pid)) == began:
            return int(pid)
    with contextlib.suppress(OSError):  # kube_proxy may have ended before it noted the id; the master leads a session
        if (server := server_of(str(folder / SOCKET))) and start_ticks(master := os.getsid(server)):
            return master
    return 0
