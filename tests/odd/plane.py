"""`python -m tests.odd.plane FD FOLDER`: like `python -m solo`, with the services' logs on standard error."""

from __future__ import annotations

import shutil
import socket
import sys
import tempfile
from pathlib import Path

from component_base import logs
from solo.fork_server import Original


def main() -> None:
    logs.setup("solo")
    with tempfile.TemporaryDirectory(prefix="keys-", dir=sys.argv[2]) as folder:
        original = Original(Path(folder))
        original.make()
        original.serve(socket.socket(fileno=int(sys.argv[1])))
    shutil.rmtree(sys.argv[2])


if __name__ == "__main__":
    main()
