"""`python -m skiff.node.sandbox.volume_launcher SPEC EXECUTABLE ARGV…`: runs a program for `volume_access`.

SPEC is a `Confinement` as JSON. There are three processes: this one, its child as init of the new PID namespace,
and the program. When one exits or is killed, the others follow.
"""

import contextlib
import ctypes
import errno
import json
import os
import resource
import signal
import socket
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from component_base import mounting, portability, privileges, subprocesses
from component_base.mounting import MS_NODEV, MS_NOEXEC, MS_NOSUID, MS_RDONLY
from skiff.node.sandbox import admin_syscalls
from skiff.node.sandbox.rootfs import DEVICES, SYSTEM_TREES, TEMPORARY, RootFilesystem, host_path, make_directory

#: The exit code if the program did not run, as with env(1) and chroot(1).
NOT_STARTED = 125
#: How long an interrupted program may clean up, for example to release its lock on a repository.
GRACE_SECONDS = 2
_CLONE_NEWUTS, _CLONE_NEWIPC, _CLONE_NEWPID, _CLONE_NEWNET = 0x4000000, 0x8000000, 0x20000000, 0x40000000
#: Where the new root is assembled. It exists on every host and hides nothing that is needed, so no file is created.
_ROOT = Path("/sys")
_SYSTEM_FILES = ("/etc/passwd", "/etc/group", "/etc/nsswitch.conf", "/etc/localtime", "/etc/ld.so.cache")
_NETWORK_FILES = (
    *("/etc/hosts", "/etc/resolv.conf", "/etc/host.conf", "/etc/gai.conf", "/etc/mdns.allow", "/etc/services"),
    *("/run/systemd/resolve", "/run/avahi-daemon", "/var/run/avahi-daemon", "/var/run/nscd"),
    *("/etc/ssl/cert.pem", "/etc/ssl/ca-bundle.pem"),
)
#: Not CAP_DAC_READ_SEARCH, with which open_by_handle_at(2) reaches files outside of the mounts.
_TO_READ = (privileges.CAP_DAC_OVERRIDE,)
#: For owners; modes, times and ACLs; set-group-ID bits; device files; and file capabilities.
_TO_WRITE = (
    privileges.CAP_CHOWN,
    privileges.CAP_FOWNER,
    privileges.CAP_FSETID,
    privileges.CAP_MKNOD,
    privileges.CAP_SETFCAP,
)


def _enter_root_filesystem(spec: dict[str, Any], executable: str) -> None:
    mounting.unshare_mounts()
    if spec["host_files"]:
        mounting.mount("/", str(_ROOT), "", mounting.MS_BIND | mounting.MS_REC)
    else:
        mounting.mount("tmpfs", str(_ROOT), "tmpfs", MS_NOSUID | MS_NODEV, "mode=755")
    filesystem = RootFilesystem(_ROOT)
    if not spec["host_files"]:
        network_files = _NETWORK_FILES if spec["network"] else ()
        _share_trusted(filesystem, [*SYSTEM_TREES, *_SYSTEM_FILES, *network_files, *spec["readable"], executable])
    read_only = dict.fromkeys(spec["sources"], True) | dict.fromkeys(spec["targets"], False)
    for name in sorted(read_only):  # parents first
        path = Path(name)
        # Mounted by its descriptor, since whoever can write to its parent could put a link there after a check.
        descriptor = os.open(path, os.O_PATH)
        opened = Path(f"/proc/self/fd/{descriptor}")
        if opened.readlink() != path:
            raise OSError(errno.ELOOP, "not a real path", name)
        filesystem.bind(opened, path, read_only=False)
        os.close(descriptor)
        mounting.restrict_tree(str(host_path(_ROOT, path)), read_only=read_only[name])
    mounting.mount("proc", str(make_directory(_ROOT / "proc")), "proc", MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC)
    if not spec["host_files"]:
        mounting.mount("tmpfs", str(make_directory(host_path(_ROOT, TEMPORARY))), "tmpfs", MS_NOSUID | MS_NODEV)
        os.environ["TMPDIR"] = str(TEMPORARY)
        # Otherwise a write to a path that was not declared would succeed, and its data would be lost.
        mounting.mount("", str(_ROOT), "", mounting.MS_REMOUNT | mounting.MS_BIND | MS_RDONLY | MS_NOSUID | MS_NODEV)
    mounting.switch_root(str(_ROOT))


def _share_trusted(filesystem: RootFilesystem, names: Sequence[str]) -> None:
    for path in filter(Path.exists, map(Path, names)):
        for alias in (path, path.resolve()):
            if not os.path.lexists(host_path(_ROOT, alias)):
                filesystem.bind(path, alias)
    for device in map(Path, DEVICES):
        filesystem.bind(device, device, read_only=False)


def _start_program(spec: dict[str, Any], executable: str, argv: Sequence[str]) -> subprocesses.Process:
    """Runs in init. Raises OSError."""
    os.setsid()  # a signal to the process group would reach the caller, also across PID namespaces
    socket.sethostname(spec["hostname"])
    if limit := spec.get("max_memory_bytes"):
        inherited = resource.getrlimit(resource.RLIMIT_DATA)[0]
        if inherited == resource.RLIM_INFINITY or inherited > limit:
            resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))
        Path("/proc/self/oom_score_adj").write_text("1000")
    _enter_root_filesystem(spec, executable)
    for _ in range(2, spec["pid"]):
        if os.fork() == 0:
            os._exit(0)
        os.wait()
    capabilities = [*_TO_READ, *(_TO_WRITE if spec["targets"] else ())]
    # A caller that has been running since before an upgrade sends no such key, and relies on the attributes.
    if spec.get("privileged_xattrs", True):
        admin_syscalls.deny()
        capabilities.append(privileges.CAP_SYS_ADMIN)
    privileges.keep_only(capabilities)
    return subprocesses.start(argv, executable=executable, cwd=spec["working_directory"])


def _wait_for(child: int) -> int:
    """Returns the exit code of a child, or 128 plus its signal. SIGINT and SIGTERM interrupt it, and then kill it."""

    def interrupt(*_: object) -> None:
        signal.alarm(GRACE_SECONDS)
        with contextlib.suppress(ProcessLookupError):
            os.kill(child, signal.SIGINT)

    signal.signal(signal.SIGALRM, lambda *_: os.kill(child, signal.SIGKILL))
    signal.signal(signal.SIGINT, interrupt)
    signal.signal(signal.SIGTERM, interrupt)
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    return code if code >= 0 else 128 - code


def main() -> int:
    encoded, executable, *argv = sys.argv[1:]
    spec = json.loads(encoded)
    namespaces = _CLONE_NEWPID | _CLONE_NEWIPC | _CLONE_NEWUTS | (0 if spec["network"] else _CLONE_NEWNET)
    try:
        mounting.check_libc_result(ctypes.CDLL(None, use_errno=True).unshare(namespaces), "create namespaces")
        if init := os.fork():
            return _wait_for(init)
        portability.exit_with_parent(signal.SIGKILL)
        program = _start_program(spec, executable, argv)
    except OSError as error:
        print(
            f"cannot confine {argv[0]}: {error}; see Requirements in docs/backup-reference.md",
            file=sys.stderr,
            flush=True,
        )
        return NOT_STARTED
    return _wait_for(program.pid)


if __name__ == "__main__":
    os._exit(main())
