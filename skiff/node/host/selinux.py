"""Asks the SELinux policy whether a node that runs in a login session would also run as a service.

A service has another context than an administrator's shell. From there, a policy may start containerd and HAProxy in
domains of their own, which cannot read skiff's files. The queries are those of security_compute_av(3).
"""

import os
import shutil
import sys
from pathlib import Path

from component_base.processes import read_text_or_empty
from skiff.errors import CommandError
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import executables, systemd

FILESYSTEM = Path("/sys/fs/selinux")
HINT = 'allow that in your policy, or give the service another context; see "SELinux" in docs/distributions.md'
QUERY_HINT = "reboot while you can still reach this host, and run `skiff status`"
#: A flag in the response to a query for access: this domain's denials are only logged.
_PERMISSIVE = 1


class QueryError(Exception):
    """The policy gave no answer, so it is unknown what it allows."""


def is_enforcing() -> bool:
    return read_text_or_empty(FILESYSTEM / "enforce") == "1"


def describe_denials_at_boot(node: ClusterSettings, layout: Layout) -> str:
    """Returns which programs could not read the node's files if its unit started them, or "" if all could.

    Raises QueryError if the policy cannot be asked.
    """
    if not (is_enforcing() and node.pods and systemd.is_booted() and systemd.is_installed(layout)):
        return ""
    names = ["haproxy"] if node.container_runtime == "docker" else ["containerd", "haproxy"]
    paths = [shutil.which(name, path=executables.search_path(layout)) for name in names]
    try:
        service = _service_context()
        denied = [path for path in paths if path and not _may_read(_context_after_exec(service, path), layout.settings)]
    except (OSError, CommandError) as error:
        raise QueryError(f"SELinux could not be asked whether {systemd.UNIT} can start this node: {error}") from error
    if not denied:
        return ""
    return f"when {systemd.UNIT} starts this node, SELinux denies its files to {' and '.join(denied)}"


def _service_context() -> str:
    if context := systemd.show(systemd.UNIT, "SELinuxContext").strip().removeprefix("-"):
        return context
    init = Path("/proc/1/attr/current").read_text().rstrip("\0\n")
    return _context_after_exec(init, systemd.unit_python() or sys.executable)


def _context_after_exec(context: str, program: Path | str) -> str:
    return _query("create", context, program, "process")


def _may_read(context: str, file: Path) -> bool:
    allowed, *_, flags = _query("access", context, file, "file").split()
    permission = 1 << (int((FILESYSTEM / "class/file/perms/read").read_text()) - 1)
    return bool(int(allowed, 16) & permission or int(flags, 16) & _PERMISSIVE)


def _query(name: str, context: str, path: Path | str, object_class: str) -> str:
    label = os.getxattr(path, "security.selinux").rstrip(b"\0").decode()
    index = (FILESYSTEM / "class" / object_class / "index").read_text()
    with (FILESYSTEM / name).open("r+b", buffering=0) as transaction:
        transaction.write(f"{context} {label} {index}".encode())
        return transaction.read(4096).rstrip(b"\0").decode()
