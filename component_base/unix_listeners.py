"""Binds unix sockets, or takes those that a privileged launcher has bound before it executed this program."""

import os
import socket
from collections.abc import Iterable

#: Lines of `DESCRIPTOR PATH`.
LISTENERS_ENV_VAR = "SKIFF_UNIX_LISTENERS"


def bind(path: str) -> socket.socket:
    """Returns a bound socket that only its owner can connect to. It does not listen yet. Raises OSError."""
    for line in os.environ.get(LISTENERS_ENV_VAR, "").splitlines():
        descriptor, _, inherited = line.partition(" ")
        if inherited == os.path.normpath(path):
            return socket.socket(fileno=int(descriptor))
    listener = socket.socket(socket.AF_UNIX)
    if os.path.exists(path):
        os.unlink(path)
    listener.bind(path)
    os.chmod(path, 0o600)  # nobody can connect before the socket listens
    return listener


def bind_for_exec(paths: Iterable[str]) -> None:
    """Binds sockets so that `bind` finds them after exec(2). Raises OSError."""
    lines = []
    for path in paths:
        listener = bind(path)
        listener.set_inheritable(True)
        lines.append(f"{listener.detach()} {path}")
    os.environ[LISTENERS_ENV_VAR] = "\n".join(lines)
