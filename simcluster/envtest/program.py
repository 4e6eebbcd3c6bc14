"""The `etcd` and `kube-apiserver` stubs: they pass flags and output streams to another process and wait for it.

Usage: `python -I -S program.py PACKAGES PROGRAM FLAGS…`. PACKAGES is a colon-separated list of package directories, see
`simcluster/__main__.py`. PROGRAM is the executable that envtest started. Few imports keep the start fast.
"""

import os
import re
import select
import signal
import sys
import time
from _socket import AF_UNIX, SCM_RIGHTS, SHUT_WR, SO_PEERCRED, SOCK_SEQPACKET, SOL_SOCKET, socket
from contextlib import suppress

#: Exit statuses. RESTART: another process must take over. NO_LISTENER: no process accepted the flags.
STOPPED, FAILED, RESTART, NO_LISTENER = range(4)


def main(packages: str, executable: str, *flags: str) -> int:
    parent_pid = os.getppid()
    sys.path.insert(0, __file__.removesuffix("/simcluster/envtest/program.py"))
    from component_base.linux import open_pidfd

    parent_fd = open_pidfd(parent_pid)
    if os.getsid(0) not in (os.getsid(parent_pid), os.getpid()):
        return FAILED  # The tests have already exited, and this process was reparented.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    found = re.search(r"--?(?:etcd-servers|listen-client-urls)[=\0][^\0,]*(:\d+)", "\0".join(flags))
    etcd_port = found[1] if found else ":2379"  # Abstract socket names are per network namespace, like ports.
    if executable.endswith("kube-apiserver"):
        for _ in range(100):  # Java's kube-api-test starts both at once
            if (status := delegate_to_cluster_process(etcd_port, flags, parent_fd)) != NO_LISTENER:
                break
            time.sleep(0.05)
        else:
            sys.stderr.write("kube-apiserver: --etcd-servers: no `etcd` from `skiff envtest` listens at this address\n")
        return status
    apiservers = listen(etcd_port)  # stays open while one process follows another
    # Each run of `skiff envtest`, which rewrites the stubs, and each container gets its own fork server.
    file_stat = os.stat(executable)
    tries = 0
    fork_server_name = (
        f"{os.stat('/proc/self/ns/mnt').st_ino}-{file_stat.st_dev}-{file_stat.st_ino}-{file_stat.st_mtime_ns}"
    )
    while (status := delegate_to_cluster_process(fork_server_name, flags, parent_fd, apiservers.fileno())) in (
        RESTART,
        NO_LISTENER,
    ) and tries < 5:
        tries = tries + 1 if status == NO_LISTENER else 0
        if tries:
            try:
                listener = listen(fork_server_name)
            except OSError:
                time.sleep(0.1)  # another test starts it, or it has just ended
                continue
            if os.fork() == 0:
                sys.path += packages.split(os.pathsep)
                from simcluster.envtest.fork_server import serve

                serve(listener.detach())
            listener.close()
    return status


def listen(name: str) -> socket:
    listener = socket(AF_UNIX, SOCK_SEQPACKET)
    listener.bind(f"\0skiff-envtest-{name}")
    listener.listen(64)
    return listener


def delegate_to_cluster_process(name: str, flags: tuple[str, ...], parent_fd: int, *extra_fds: int) -> int:
    """Sends flags and file descriptors to the process that listens on the socket `name`.

    Returns an exit status once that process or the test process has exited.
    """
    connection = socket(AF_UNIX, SOCK_SEQPACKET)
    descriptors = b"".join(fd.to_bytes(4, sys.byteorder) for fd in (1, 2, *extra_fds))
    try:
        connection.connect(f"\0skiff-envtest-{name}")
        if peer_credentials(connection)[1] != os.geteuid():
            return FAILED
        connection.sendmsg(["\0".join(flags).encode()], [(SOL_SOCKET, SCM_RIGHTS, descriptors)])
        if connection.recv(1):  # it has taken the flags
            ready: list[int] = select.select([connection.fileno(), parent_fd], [], [])[0]
            return RESTART if parent_fd not in ready and connection.recv(1) else FAILED
    except OSError:
        pass
    except KeyboardInterrupt:
        with suppress(OSError):
            connection.shutdown(SHUT_WR)
            while connection.recv(1):
                pass
        return STOPPED
    return NO_LISTENER


def peer_credentials(connection: socket) -> tuple[int, int]:
    """Returns the PID and UID of a Unix socket's peer (SO_PEERCRED)."""
    ucred = connection.getsockopt(SOL_SOCKET, SO_PEERCRED, 12)
    return int.from_bytes(ucred[:4], sys.byteorder), int.from_bytes(ucred[4:8], sys.byteorder)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
