"""Finds a hung filesystem before a process that must go on, or exit, uses it. A blocked thread would prevent both."""

import subprocess
from pathlib import Path

from component_base import subprocesses

TIMEOUT_SECONDS = 15.0


def make_responsive_directory(directory: Path) -> None:
    """Creates a private directory if it is missing. Raises TimeoutError if a write to it hangs, and other OSErrors."""
    # NFS can reject the first from its cache, but must send the second to its server.
    for command in (("mkdir", "-m700"), ("touch", "-c")):
        null = subprocess.DEVNULL
        process = subprocesses.start([*command, str(directory.absolute())], stdin=null, stdout=null, stderr=null)
        try:
            process.wait(TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()  # it may exit only when the filesystem returns
            raise TimeoutError(f"the filesystem of {directory} is not responding") from None
    directory.mkdir(0o700, exist_ok=True)  # raises the reason if they have failed
