"""Reads the output of a blocking command while it runs."""

import os
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import IO

BUFFER_BYTES = 1 << 20


@contextmanager
def output_of(write: Callable[[int], object], *symptoms: type[Exception]) -> Iterator[IO[bytes]]:
    """Calls `write` with a file descriptor in a thread, and yields what it writes. In the end, raises its error.

    That error also replaces the reader's `symptoms` of a truncated stream. A reader that stops early causes SIGPIPE.
    """
    reader, writer = os.pipe()

    def run() -> None:
        try:
            write(writer)
        finally:
            os.close(writer)

    with ThreadPoolExecutor(1) as thread:
        result = thread.submit(run)
        try:
            with open(reader, "rb", BUFFER_BYTES) as stream:
                yield stream
        except symptoms:
            result.result()
            raise
        result.result()
