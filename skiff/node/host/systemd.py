"""The systemd unit that starts this host's part of a cluster at boot, and how commands work with it.

The unit runs `skiff up --foreground`, which becomes the supervisor. Where the unit is installed, `skiff up` and `skiff
down` ask systemd to start and stop it; so there is one supervisor, and systemd knows about it.
"""

import os
import re
import socket
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from component_base import subprocesses
from component_base.durability import write_file
from component_base.processes import environment_of, read_text_or_empty
from component_base.suggested_commands import shell_command
from skiff.errors import CommandError
from skiff.node.config.settings import Layout
from skiff.node.host import created_resources, storage_checks

UNIT = "skiff.service"
UNIT_DIRECTORY = Path("/etc/systemd/system")
NOTIFY_SOCKET = "NOTIFY_SOCKET"
#: These name files that are removed at logout. Shims write to XDG_RUNTIME_DIR for each exec, hook and exec probe.
SESSION_VARIABLES = ("XDG_RUNTIME_DIR", "DBUS_SESSION_BUS_ADDRESS")
ROOT_RUNTIME_DIRECTORY = Path("/run/user/0")
TEMPLATE = Path(__file__).with_name("unit.txt")
CALL_TIMEOUT_SECONDS = 30.0


def render_unit(layout: Layout, python: str = sys.executable) -> str:
    """Returns the unit file. Raises CommandError for a path that systemd does not support."""
    mounts = " ".join(sorted(f'"{_escape(path, in_command=False)}"' for path in required_paths(layout, python)))
    return TEMPLATE.read_text().format(mounts=mounts, python=_escape(python), state=_escape(layout.state))


def required_paths(layout: Layout, python: str) -> set[str]:
    """Returns the paths whose filesystems must be mounted while the node runs."""
    paths = {
        *(path.resolve() for path in storage_checks.data_directories(layout)),
        *created_resources.names(layout, created_resources.REQUIRED_MOUNT),
    }
    return {str(path) for path in (*paths, Path(python).parent)}


def _escape(path: Path | str, *, in_command: bool = True) -> str:
    """Escapes a path for a unit file: `%` everywhere, `$` and spaces in commands. Raises CommandError."""
    escaped = str(path).replace("%", "%%")
    if any(character in escaped for character in "\"'\\\n"):
        raise CommandError(f"systemd does not support paths with quotes: {path}")
    if not in_command:
        return escaped
    escaped = escaped.replace("$", "$$")
    return f'"{escaped}"' if " " in escaped else escaped


def is_installed(layout: Layout, directory: Path = UNIT_DIRECTORY) -> bool:
    """Whether there is a unit that starts this cluster."""
    try:
        return f"--state-dir={_escape(layout.state)}\n" in (directory / UNIT).read_text()
    except (OSError, CommandError):
        return False


def install(layout: Layout, directory: Path = UNIT_DIRECTORY, *, enable: bool = True) -> None:
    """Writes the unit, and with `enable` has it start at boot. Raises CommandError, OSError."""
    unit = directory / UNIT
    if unit.exists() and not is_installed(layout, directory):
        raise CommandError(f"{unit} starts another cluster; `skiff uninstall` with its --state-dir removes it")
    write_file(unit, render_unit(layout).encode(), 0o644)
    if directory == UNIT_DIRECTORY:
        if enable:
            _systemctl("enable", UNIT)
        if is_booted():
            _systemctl("daemon-reload")


def unit_python(directory: Path = UNIT_DIRECTORY) -> Path | None:
    """Returns the interpreter that the installed unit starts. Raises OSError."""
    found = re.search(r'^ExecStart="?(.*?)"? -m skiff ', (directory / UNIT).read_text(), re.MULTILINE)
    return Path(found[1].replace("%%", "%").replace("$$", "$")) if found else None


def other_installation(layout: Layout, python: str, directory: Path = UNIT_DIRECTORY) -> Path | None:
    """Returns the interpreter of this node's unit, if it belongs to another installation than `python`."""
    started = unit_python(directory) if is_installed(layout, directory) else None
    if started is None or started.parent == Path(python).parent:
        return None
    return started


def refresh(layout: Layout, directory: Path = UNIT_DIRECTORY) -> bool:
    """Updates an installed unit for a new template, other disks or a moved installation. Returns whether it changed.

    A unit that runs another existing installation is left to `launch.switch_unit`. A disabled unit stays disabled.
    """
    if not is_installed(layout, directory):
        return False
    python = unit_python(directory)
    if python is None or (python.exists() and python.parent != Path(sys.executable).parent):
        return False
    changed = write_file(
        directory / UNIT, render_unit(layout, str(python) if python.exists() else sys.executable).encode(), 0o644
    )
    if changed and directory == UNIT_DIRECTORY and is_booted():
        _systemctl("daemon-reload")
    return changed


def uninstall(layout: Layout, directory: Path = UNIT_DIRECTORY) -> bool:
    """Disables and removes the unit; running components continue. False if there is no unit of this cluster."""
    if not is_installed(layout, directory):
        return False
    if directory == UNIT_DIRECTORY:
        _systemctl("disable", UNIT)
    (directory / UNIT).unlink()
    if directory == UNIT_DIRECTORY and is_booted():
        _systemctl("daemon-reload")
    return True


def is_booted() -> bool:
    """Returns whether the host was booted with systemd, like sd_booted(3)."""
    return Path("/run/systemd/system").is_dir()


def manages(pid: int) -> bool:
    """Returns whether a process may be put into a system service, which needs root.

    A rootless node or one in another network namespace may not: its ExecStop would change the host's network.
    """
    if not is_booted() or os.geteuid() != 0 or read_text_or_empty(Path("/proc/1/comm")) != "systemd":
        return False
    try:
        return os.path.samefile(f"/proc/{pid}/ns/net", "/proc/1/ns/net")
    except OSError:
        return False


def uses_session_directory(pid: int) -> bool:
    """Returns whether a process has inherited the runtime directory of root's login, as in earlier versions."""
    try:
        return environment_of(pid).get("XDG_RUNTIME_DIR") == str(ROOT_RUNTIME_DIRECTORY)
    except OSError:
        return False


def cgroup_of(pid: int) -> str:
    """Returns the cgroup by which systemd tracks a process, with cgroup v1 or v2, or "" if the process is gone."""
    # Both hierarchies may exist although systemd uses only one.
    uses_v2 = _cgroups(1).get("", "").endswith("/init.scope")
    return _cgroups(pid).get("" if uses_v2 else "name=systemd", "")


def _cgroups(pid: int) -> dict[str, str]:
    """Returns the cgroups of a process by their hierarchies' controllers, which are "" for v2; see cgroups(7)."""
    lines = read_text_or_empty(Path(f"/proc/{pid}/cgroup")).splitlines()
    return dict(line.split(":", 2)[1:] for line in lines)


def unit_of(cgroup: str) -> str:
    """Returns the system's service or scope that contains a cgroup, or "". Like sd_pid_get_unit(3)."""
    relative = cgroup.removeprefix(cgroup_of(1).removesuffix("/init.scope"))  # a container may see its host's paths
    return next((name for name in relative.split("/") if name.endswith((".service", ".scope"))), "")


def show(unit: str, name: str) -> str:
    """Returns a property of a unit. Raises CommandError."""
    return call("systemctl", "show", "--value", f"--property={name}", unit)


def attach(unit: str, pids: Sequence[int]) -> None:
    """Moves processes into an active unit with Delegate=yes, in all cgroup hierarchies. Raises CommandError."""
    manager = "org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager"
    call("busctl", "call", *manager, "AttachProcessesToUnit", "ssau", unit, "", str(len(pids)), *map(str, pids))


def call(*command: str) -> str:
    """Runs a tool of systemd for a request that takes only a moment, and returns its output. Raises CommandError."""
    try:
        result = subprocesses.run(command, capture_output=True, text=True, check=False, timeout=CALL_TIMEOUT_SECONDS)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise CommandError(f"{command[0]} failed: {error}") from error
    if result.returncode:
        raise CommandError(f"{command[0]} failed: {result.stderr.strip()}")
    return result.stdout.strip()


def is_unit_active(layout: Layout) -> bool:
    """Returns whether systemd is running this node's supervisor, and is not stopping it."""
    return _state(layout) in ("active", "activating", "reloading")


def is_exec_stop(layout: Layout) -> bool:
    """Returns whether this process is the unit's ExecStop or ExecStopPost, for which systemd sets SERVICE_RESULT."""
    return "SERVICE_RESULT" in os.environ and _state(layout) == "deactivating"


def is_restarting() -> bool:
    """Returns whether the unit is stopping for a restart. In doubt it is not, so that pods are stopped gracefully."""
    jobs = _query("list-jobs", "--no-legend", "--full", UNIT).splitlines()
    return any(job.split()[1:3] in ([UNIT, "restart"], [UNIT, "try-restart"]) for job in jobs)


def _state(layout: Layout) -> str:
    return _query("is-active", UNIT) if is_booted() and is_installed(layout) else ""


def _query(*args: str) -> str:
    return subprocesses.run(["systemctl", *args], capture_output=True, text=True, check=False).stdout.strip()


def start(*, wait: bool) -> None:
    """Starts the unit. With `wait`, blocks until all components are ready. Raises CommandError."""
    reset_failed()
    _systemctl("start", *([] if wait else ["--no-block"]), UNIT)


def reset_failed() -> None:
    _systemctl("reset-failed", UNIT, check=False)


def stop() -> None:
    """Stops the unit and waits for its processes to exit. Raises CommandError."""
    _systemctl("stop", UNIT)


def _systemctl(*args: str, check: bool = True) -> None:
    try:
        result = subprocesses.run(["systemctl", *args], capture_output=True, text=True, check=False)
    except OSError as error:
        raise CommandError(f"systemctl cannot be run ({error.strerror}); starting at boot needs systemd") from error
    if result.returncode and check:
        raise CommandError(f"`{shell_command('systemctl', *args)}` failed: {result.stderr.strip()}")


def notify(state: str) -> None:
    """Sends a message to systemd, if it has started this process and waits for one (sd_notify)."""
    address = os.environ.get(NOTIFY_SOCKET, "")
    if not address:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel, suppress(OSError):
        channel.sendto(state.encode(), "\0" + address[1:] if address.startswith("@") else address)
