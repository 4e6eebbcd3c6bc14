"""Networks for tests with real packets: each is that of a node or a pod."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from pyroute2 import netns

T = TypeVar("T")


class Place:
    """A network namespace. A thread that never leaves it does the work, so the tests' own network stays unchanged."""

    def __init__(self, name: str) -> None:
        self.name = name
        subprocess.run(["ip", "netns", "add", name], check=True)
        self._thread = ThreadPoolExecutor(1, initializer=netns.setns, initargs=(name,))

    def do(self, work: Callable[[], T]) -> T:
        return self._thread.submit(work).result()

    def run(self, *command: str, text: str = "") -> None:
        self.do(lambda: subprocess.run(command, input=text, check=True, text=True))

    def open(self, v6: bool = False, port: int = 7000) -> socket.socket:
        """A UDP socket on all addresses of one family in this namespace."""

        def bound() -> socket.socket:
            sock = socket.socket(socket.AF_INET6 if v6 else socket.AF_INET, socket.SOCK_DGRAM)
            sock.settimeout(30)
            sock.bind(("", port))
            return sock

        return self.do(bound)

    def close(self) -> None:
        self._thread.shutdown()
        subprocess.run(["ip", "netns", "delete", self.name], check=True)
