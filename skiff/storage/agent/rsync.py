"""Runs one end of rsync, version 3.2 or later, confined by `volume_access`, on the coordinator's connection.

Each node chooses its own options and paths, as with a forced command of sshd. Only rsync's stream comes from the other.
"""

import os
import re
import shutil
import subprocess
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO

from skiff.errors import CommandError
from skiff.node.sandbox import volume_access
from skiff.node.sandbox.volume_access import Confinement
from skiff.storage.agent.connection import CHUNK_BYTES, Connection
from skiff.storage.protocol import Data

#: Owners, modes, times, links, devices, ACLs, all extended attributes and holes. Compression makes holes cheap to send.
_OPTIONS = "-lHogDtpAXXSz", "--compress-level=1", "--numeric-ids"
#: Compares by content, and also sets times that differ by less than a second.
_EXACT = "--ignore-times", "--modify-window=-1"
#: Exactly the listed paths; or a whole tree.
_LISTED, _WHOLE = ("--dirs", "--relative", *_EXACT), ("--recursive", "--delete")
#: What a client of version 3.2 tells its server, except for incremental recursion.
_CAPABILITIES = "-e.LfxCIv"
#: A client insists on starting a remote shell. This one leads to the client's own standard input and output.
_KEEP_STDIO = 'exec 8<&0 9>&1 </dev/null >&2; exec "$@"'
_REMOTE_SHELL = "sh -c 'exec 7<&0; cat <&7 >&9 & exec cat <&8'"
_PARTIAL_TRANSFER = 23, 24
_WRITE_ERROR = re.compile(rb"(?i)rsync: \[(receiver|generator)\]")
CHECK_SECONDS = 0.25
MAX_ERROR_LINES = 3


def require() -> str:
    """Returns the real path of rsync. Raises CommandError."""
    if (path := shutil.which("rsync")) is None:
        raise CommandError("transfers of volumes need rsync; install it, for example with `apt install rsync`")
    return os.path.realpath(path)


def send(connection: Connection, tree: Path, listing: Path | None, is_final: bool) -> None:
    """Sends a tree, or those of its paths that `listing` has, separated by NUL. Raises CommandError, OSError.

    The paths begin with the name of the tree, since rsync would take "." for all of its entries.
    Unless `is_final`, files may vanish or change meanwhile.
    """
    tree = tree.resolve()
    selection = [*_LISTED, "--from0", f"--files-from={listing}"] if listing else _whole(is_final)
    options = *_OPTIONS, *selection, "--no-inc-recursive", "--blocking-io", f"--rsh={_REMOTE_SHELL}"
    readable = [Path(require()), *filter(None, [listing])]
    confinement = Confinement(sources=[tree], readable=readable, working_directory=tree.parent if listing else tree)
    _run(connection, ["sh", "-c", _KEEP_STDIO, "sh", require(), *options, "./", "peer:."], confinement, is_final)


def receive(
    connection: Connection, target: Path, basis: Path | None, is_final: bool, check: Callable[[], None]
) -> None:
    """Receives listed paths as differences from `basis`, or without one a whole tree. Raises CommandError, OSError.

    `check` is called periodically, and ends the transfer by raising CommandError.
    """
    target, sources = target.resolve(), [basis.resolve()] if basis else []
    selection = [*_LISTED, f"--copy-dest={sources[0]}"] if basis else _whole(is_final)
    confinement = Confinement(sources=sources, targets=[target], working_directory=target)
    command = require(), "--server", _CAPABILITIES, *_OPTIONS, *selection, ".", "."
    _run(connection, command, confinement, is_final, check)


def _whole(is_final: bool) -> list[str]:
    return [*_WHOLE, *(_EXACT if is_final else ())]


def _run(
    connection: Connection,
    command: Sequence[str],
    confinement: Confinement,
    is_final: bool,
    check: Callable[[], None] = lambda: None,
) -> None:
    pipe, errors = subprocess.PIPE, list[bytes]()
    environment = {"PATH": os.environ.get("PATH", os.defpath), "PYTHONPATH": os.environ.get("PYTHONPATH", "")}
    process = volume_access.start(command, confinement, stdin=pipe, stdout=pipe, stderr=pipe, env=environment)
    feeder, *readers = threads = [
        threading.Thread(target=_feed, args=(connection, process.stdin), daemon=True),
        threading.Thread(target=_forward, args=(process.stdout, connection), daemon=True),
        threading.Thread(target=_collect_errors, args=(process.stderr, errors), daemon=True),
    ]
    try:
        for thread in threads:
            thread.start()
        for reader in readers:
            while reader.is_alive():
                check()
                reader.join(CHECK_SECONDS)
        code = process.wait()
    finally:
        process.kill()
        process.wait()
    if code and (is_final or code not in _PARTIAL_TRANSFER or any(map(_WRITE_ERROR.match, errors))):
        raise CommandError(f"rsync failed with code {code}: {b'; '.join(errors).decode(errors='replace')}")
    connection.send(Data(b""))  # only now, so that the coordinator reports the cause of a failure, not its effect
    feeder.join()


def _feed(connection: Connection, stdin: IO[bytes]) -> None:
    while isinstance(message := connection.receive(), Data) and message.content:
        with suppress(OSError):
            stdin.write(message.content)
            stdin.flush()
    with suppress(OSError):
        stdin.close()


def _forward(stdout: IO[bytes], connection: Connection) -> None:
    with suppress(OSError), stdout:
        while content := os.read(stdout.fileno(), CHUNK_BYTES):
            connection.send(Data(content))


def _collect_errors(stderr: IO[bytes], errors: list[bytes]) -> None:
    """Keeps a few lines. An error in writing displaces the others."""
    with stderr:
        while line := stderr.readline(600):
            errors.append(line.strip())
            errors.sort(key=lambda error: not _WRITE_ERROR.match(error))
            del errors[MAX_ERROR_LINES:]
