"""Finds out what an unrelated user of the host can do with files. Root lists them, so that mode 0711 hides nothing.

Run as a program, it reads a JSON list of paths, drops its privileges, and prints what it could do with each.
"""

import json
import os
import socket
import stat
import subprocess
import sys
from collections.abc import Iterable
from contextlib import suppress

UID = GID = 54321


def access_below(roots: Iterable[str]) -> dict[str, list[str]]:
    """Returns the paths in these trees that the user can use, each with some of: read, write, execute, connect.

    Whoever can read or write a file or directory can also lock it. Files that vanish meanwhile are skipped.
    """
    found: dict[str, list[str]] = {}
    level = sorted(set(roots))
    while level:
        command = [sys.executable, "-IS", __file__]
        tried = json.loads(subprocess.check_output(command, input=json.dumps(level), text=True, timeout=120))
        level = []
        for path, access in tried.items():
            if "search" in access:  # without it, no path leads to anything below
                access.remove("search")
                with suppress(FileNotFoundError):
                    level += [os.path.join(path, name) for name in os.listdir(path)]
            if access:
                found[path] = access
    return found


def _try(path: str) -> list[str]:
    try:
        mode = os.lstat(path).st_mode
    except (FileNotFoundError, PermissionError):
        return []
    if stat.S_ISLNK(mode):
        return []
    if stat.S_ISSOCK(mode):
        with socket.socket(socket.AF_UNIX) as client, suppress(FileNotFoundError, PermissionError):
            handle = os.open(path, os.O_PATH)  # the path may be too long for an address
            client.setblocking(False)
            with suppress(ConnectionRefusedError, BlockingIOError):  # permissions are checked first
                client.connect(f"/proc/self/fd/{handle}")
            return ["connect"]
        return []
    kinds = {"read": os.R_OK, "write": os.W_OK, "search" if stat.S_ISDIR(mode) else "execute": os.X_OK}
    return [kind for kind, flag in kinds.items() if os.access(path, flag)]


if __name__ == "__main__":
    os.setgroups([])
    os.setresgid(GID, GID, GID)
    os.setresuid(UID, UID, UID)
    json.dump({path: _try(path) for path in json.load(sys.stdin)}, sys.stdout)
