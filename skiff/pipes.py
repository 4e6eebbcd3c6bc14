"""Wraps stdout and stderr to escape control characters and to handle broken pipes, as in `skiff status | head -1`.

After a broken pipe, output is dropped. Mutating commands run to completion, so that nothing is left half done. All
others exit at once with code 0.
"""

import io
import os
import re
import sys
from collections.abc import Callable
from typing import Any, TextIO

_CONTROL = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f]")


def visible(text: str) -> str:
    """Replaces control characters by caret notation such as `^[`, to prevent terminal escape injection from objects."""

    def show(found: re.Match[str]) -> str:
        code = ord(found[0])
        return f"^[{chr(code - 64)}" if code >= 128 else f"^{chr(code ^ 64)}"

    return _CONTROL.sub(show, text)


class _Text(io.TextIOWrapper):
    """Escapes control characters in text. Bytes written to `buffer`, such as logs and exec output, pass unchanged."""

    def write(self, text: str, /) -> int:
        super().write(visible(text))
        return len(text)


class _Pipe(io.FileIO):
    def __init__(self, descriptor: int, goes_on: Callable[[], bool]) -> None:
        super().__init__(descriptor, "w", closefd=False)
        self._goes_on = goes_on

    def write(self, data: Any, /) -> int:
        try:
            return super().write(data)
        except BrokenPipeError:
            nowhere = os.open(os.devnull, os.O_WRONLY)
            os.dup2(nowhere, self.fileno())  # for what follows, and for what child processes print
            os.close(nowhere)
            if self._goes_on():
                return len(data)
            # SystemExit unwinds tasks and event loops cleanly, and `except Exception` does not catch it.
            raise SystemExit(0) from None


def accept_lost_readers(goes_on: Callable[[], bool]) -> None:
    """Installs the wrappers; call it once, before any output.

    `should_continue` decides what happens when stdout's pipe breaks.
    """
    sys.stdout = _wrapped(sys.stdout, goes_on)
    sys.stderr = _wrapped(sys.stderr, lambda: True)


def _wrapped(stream: TextIO, goes_on: Callable[[], bool]) -> TextIO:
    raw = _Pipe(stream.fileno(), goes_on)
    return _Text(
        io.BufferedWriter(raw), stream.encoding, stream.errors, line_buffering=getattr(stream, "line_buffering", False)
    )
