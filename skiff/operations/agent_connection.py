"""The agent's end of a coordinator's connection. When that ends, the main thread gets a KeyboardInterrupt."""

import queue
import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass

import h11

from component_base.http1_messages import encode_response
from component_base.logs import escape_control_chars
from skiff.node.config.settings import Layout
from skiff.operations import protocol
from skiff.operations.protocol import CHUNK_BYTES, Message, Progress

POLL_SECONDS = 1.0


def printable(text: str) -> str:
    """Returns a bounded, single line of valid UTF-8 for a text that may contain a tenant's file names."""
    return escape_control_chars(text[:2000].encode(errors="backslashreplace").decode())


class Connection:
    """Accepts the upgrade request on a socket. Raises ConnectionError."""

    def __init__(self, peer: socket.socket) -> None:
        self._socket = peer
        self._messages: queue.Queue[Message] = queue.Queue(16)
        self._send_lock = threading.Lock()
        self._is_busy = False
        #: If set, it gets the messages instead of `receive`, in another thread.
        self.divert: Callable[[Message], None] | None = None
        # A write may wait for a slow peer, so only the reader's copy has a timeout.
        self._socket.settimeout(86_400)
        self._reader = peer.dup()
        self._reader.settimeout(protocol.TIMEOUT_SECONDS)
        self._accept_upgrade()
        self._threads = [
            threading.Thread(target=_interrupt_after, args=(work,), daemon=True)
            for work in (self._read, self._send_heartbeats)
        ]
        for thread in self._threads:
            thread.start()

    def _accept_upgrade(self) -> None:
        http = h11.Connection(h11.SERVER)
        while (request := http.next_event()) is h11.NEED_DATA:
            http.receive_data(self._reader.recv(CHUNK_BYTES))
        if not isinstance(request, h11.Request) or dict(request.headers).get(b"upgrade") != protocol.PROTOCOL:
            self._socket.sendall(encode_response(404, "text/plain", b"unknown protocol\n"))
            raise ConnectionError
        headers = [(b"connection", b"upgrade"), (b"upgrade", protocol.PROTOCOL)]
        self._socket.sendall(http.send(h11.InformationalResponse(status_code=101, headers=headers)))

    def receive(self) -> Message:
        """Returns the next message. Raises ConnectionError if the connection has ended and the interrupt was lost.

        Python misses a signal that arrives just before a wait for a lock, and ignores what a finalizer raises.
        """
        while True:
            with suppress(queue.Empty):
                return self._messages.get(timeout=POLL_SECONDS)
            if not all(thread.is_alive() for thread in self._threads):
                raise ConnectionError("the connection was closed")

    def send(self, message: Message) -> None:
        with self._send_lock:
            self._socket.sendall(protocol.encode(message))

    def report(self, text: str) -> None:
        with suppress(OSError):  # post hooks must run after the coordinator has gone
            self.send(Progress(printable(text)))

    @contextmanager
    def busy(self) -> Iterator[None]:
        """Sends heartbeats meanwhile. Between calls, the coordinator would not read them."""
        self._is_busy = True
        yield
        self._is_busy = False

    def _read(self) -> None:
        received = bytearray()
        while data := self._reader.recv(CHUNK_BYTES):
            received += data
            while message := protocol.take_message(received):
                if not isinstance(message, Progress):
                    (self.divert or self._messages.put)(message)

    def _send_heartbeats(self) -> None:
        while True:
            time.sleep(protocol.HEARTBEAT_SECONDS)
            if self._is_busy:
                self.send(Progress())


_interrupted = threading.Lock()


def _interrupt_after(work: Callable[[], None]) -> None:
    with suppress(OSError):
        work()
    if _interrupted.acquire(blocking=False):  # a second interrupt would break off the cleanup
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)


@dataclass
class AgentSession:
    """What all services of an agent share."""

    layout: Layout
    connection: Connection
    #: Unwound when the connection ends.
    cleanup: ExitStack
