"""Gives a rootless node cgroups of its own, so that the limits of its pods are enforced.

With cgroup v2, the user's systemd delegates a scope. With v1, an administrator has created skiff-UID in each hierarchy.
As a program, this module joins cgroups and executes a command; see `wrap`.
"""

import contextlib
import json
import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from component_base import subprocesses

MOUNT = Path("/sys/fs/cgroup")
CONTROLLERS = ("cpu", "memory", "pids")
_REQUEST_VARIABLE = "SKIFF_ROOTLESS_COMMAND"


def is_v2(mount: Path = MOUNT) -> bool:
    return (mount / "cgroup.controllers").exists()


def v1_hierarchies(mount: Path = MOUNT) -> list[Path]:
    """Returns the mount points of all v1 hierarchies, since runc uses each of them."""
    return sorted({file.parent.resolve() for file in mount.glob("*/tasks")})


def delegated_v1(uid: int, mount: Path = MOUNT) -> list[Path]:
    """Returns the v1 cgroups that an administrator gives to a user."""
    return [hierarchy / f"skiff-{uid}" for hierarchy in v1_hierarchies(mount)]


def create(name: str) -> list[Path]:
    """Creates and returns a node's v1 cgroups. With v2, there is nothing to create."""
    directories = [parent / name for parent in delegated_v1(os.geteuid())]
    for directory in directories:
        directory.mkdir(exist_ok=True)
        for cgroup in (directory.parent, directory):
            for file in (cgroup / "cpuset.cpus", cgroup / "cpuset.mems"):
                if file.exists() and not file.read_text().strip():  # an empty cpuset accepts no processes
                    file.write_text((cgroup.parent / file.name).read_text())
    return directories


def remove(name: str) -> None:
    """Removes what `create` and the node have created. systemd removes a scope by itself."""
    for parent in delegated_v1(os.geteuid()):
        for directory, _, _ in os.walk(parent / name, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(directory)


def of_node(name: str, init_pid: int) -> list[Path]:
    """Returns the cgroups of a running node's components."""
    if not is_v2():
        return create(name)
    return [MOUNT / Path(f"/proc/{init_pid}/cgroup").read_text().partition("0::/")[2].strip()]


def wrap(
    command: Sequence[str], environment: Mapping[str, str], cgroups: Sequence[Path]
) -> tuple[list[str], dict[str, str]]:
    """Returns the command line and environment that run `command`, given by its path, in `cgroups`.

    With v2, it starts in a new delegated scope: a process may not move itself out of a login session's cgroup.
    """
    scope = ["systemd-run", "--user", "--scope", "--quiet", "--collect", "--property=Delegate=yes"] if is_v2() else []
    # Not as arguments, in which systemd-run may expand variables.
    request = json.dumps([list(map(str, cgroups)), command])
    variables = {**environment, _REQUEST_VARIABLE: request}
    if scope:
        variables["XDG_RUNTIME_DIR"] = f"/run/user/{os.geteuid()}"  # su and CI runners do not set it
    return [*scope, *subprocesses.python_command("skiff.rootless.cgroups")], variables


def _join_and_execute() -> None:
    cgroups, command = json.loads(os.environ.pop(_REQUEST_VARIABLE))
    for cgroup in cgroups:
        Path(cgroup, "cgroup.procs").write_text(str(os.getpid()))
    # With these, runc and buildah would use the host's systemd, and share their state with other nodes.
    for name in ("XDG_RUNTIME_DIR", "DBUS_SESSION_BUS_ADDRESS", "INVOCATION_ID", "NOTIFY_SOCKET"):
        os.environ.pop(name, None)
    subprocesses.replace_process(command, for_user=True)


if __name__ == "__main__":
    _join_and_execute()
