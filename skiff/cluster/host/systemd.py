"""The systemd unit that starts this host's part of a cluster at boot, and how commands work with it.

The unit runs `skiff up --foreground`, which becomes the supervisor. Where the unit is installed, `skiff up` and `skiff
down` ask systemd to start and stop it; so there is one supervisor, and systemd knows about it.
"""

import os
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from skiff.cluster.config.settings import Layout, SettingsError

UNIT = "skiff.service"
FOLDER = Path("/etc/systemd/system")
NOTIFY_SOCKET = "NOTIFY_SOCKET"


def text(layout: Layout, python: str = sys.executable) -> str:
    skiff, settings = f"{_quoted(python)} -m skiff", _quoted(layout.settings, in_command=False)
    template = Path(__file__).with_name("unit.txt").read_text()
    return template.format(settings=settings, skiff=skiff, state=_quoted(layout.state))


def _quoted(path: Path | str, *, in_command: bool = True) -> str:
    """Systemd replaces `%x` everywhere, and `$x` and spaces in commands. Raises SettingsError."""
    written = str(path).replace("%", "%%")
    if any(character in written for character in "\"'\\\n"):
        raise SettingsError(f"systemd takes no path with quotes: {path}")
    if not in_command:
        return written
    written = written.replace("$", "$$")
    return f'"{written}"' if " " in written else written


def is_installed(layout: Layout, folder: Path = FOLDER) -> bool:
    """Whether there is a unit that starts this cluster."""
    try:
        return f"--state-dir={_quoted(layout.state)}\n" in (folder / UNIT).read_text()
    except (OSError, SettingsError):
        return False


def install(layout: Layout, folder: Path = FOLDER) -> None:
    """Writes the unit and enables it. Raises SettingsError, OSError."""
    unit = folder / UNIT
    if unit.exists() and not is_installed(layout, folder):
        raise SettingsError(f"{unit} starts another cluster; `skiff uninstall` with its --state-dir removes it")
    folder.mkdir(parents=True, exist_ok=True)
    part = unit.with_suffix(".part")
    part.write_text(text(layout))
    part.replace(unit)
    if folder == FOLDER:
        _systemctl("enable", UNIT)
        if systemd_runs():
            _systemctl("daemon-reload")


def uninstall(layout: Layout, folder: Path = FOLDER) -> bool:
    """Disables and removes the unit; running services continue. False if there is no unit of this cluster."""
    if not is_installed(layout, folder):
        return False
    if folder == FOLDER:
        _systemctl("disable", UNIT)
    (folder / UNIT).unlink()
    if folder == FOLDER and systemd_runs():
        _systemctl("daemon-reload")
    return True


def systemd_runs() -> bool:
    """As `sd_booted` finds out."""
    return Path("/run/systemd/system").is_dir()


def is_in_charge(layout: Layout) -> bool:
    """Whether systemd runs this cluster's supervisor and is not stopping it: then the unit's own `skiff down` asks."""
    if not systemd_runs() or not is_installed(layout):
        return False
    state = subprocess.run(["systemctl", "is-active", UNIT], capture_output=True, text=True, check=False).stdout.strip()
    return state in ("active", "activating", "reloading")


def start(*, wait: bool) -> None:
    """With `wait` it returns when all services are ready. Raises SettingsError."""
    _systemctl("reset-failed", UNIT, check=False)
    _systemctl("start", *([] if wait else ["--no-block"]), UNIT)


def stop() -> None:
    """Returns when everything has ended. Raises SettingsError."""
    _systemctl("stop", UNIT)


def _systemctl(*words: str, check: bool = True) -> None:
    try:
        done = subprocess.run(["systemctl", *words], capture_output=True, text=True, check=False)
    except OSError as error:
        raise SettingsError(f"systemctl cannot be run ({error.strerror}); starting at boot needs systemd") from error
    if done.returncode and check:
        raise SettingsError(f"`systemctl {' '.join(words)}` failed: {done.stderr.strip()}")


def notify(state: str) -> None:
    """Sends a message to systemd, if it has started this process and waits for one (sd_notify)."""
    address = os.environ.get(NOTIFY_SOCKET, "")
    if not address:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel, suppress(OSError):
        channel.sendto(state.encode(), "\0" + address[1:] if address.startswith("@") else address)
