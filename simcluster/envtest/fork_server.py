"""The fork server for envtest clusters: every cluster after the first starts with all modules imported.

It holds no ports, files or output streams of the tests, and exits some seconds after the last fork.
"""

import importlib
import os
import signal
import socket
import sys
from pathlib import Path
from typing import NoReturn

from simcluster.__main__ import speed_up_imports
from simcluster.envtest.program import peer_credentials

#: Imports are delayed, since the first test needs the CPU more.
IMPORT_DELAY_SECONDS, IDLE_TIMEOUT_SECONDS = 1.0, 15.0


def serve(listener_fd: int) -> NoReturn:
    """Forks a cluster for each connection to the listening socket."""
    os.setsid()
    os.chdir("/")
    devnull = os.open(os.devnull, os.O_RDWR)
    for output in range(3):
        os.dup2(devnull, output)
    os.closerange(3, listener_fd)
    os.closerange(listener_fd + 1, 1 << 20)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel reaps exited clusters
    import_cache = speed_up_imports()
    from simcluster.envtest import process

    listener = socket.socket(fileno=listener_fd)
    listener.settimeout(IMPORT_DELAY_SECONDS)
    while True:
        try:
            stub, _ = listener.accept()
        except TimeoutError:
            if "simcluster.envtest.cluster" in sys.modules:
                os._exit(0)
            importlib.import_module("simcluster.envtest.cluster")
            listener.settimeout(IDLE_TIMEOUT_SECONDS)
            continue
        pid, user = peer_credentials(stub)
        if user == os.geteuid() and os.fork() == 0:
            listener.close()
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            os.chdir(f"/proc/{pid}/cwd")
            variables = Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")
            os.environb.clear()
            os.environb.update(dict(item.split(b"=", 1) for item in variables if b"=" in item))
            process.run(stub, import_cache)
        stub.close()
