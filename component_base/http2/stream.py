"""One stream of an HTTP/2 connection: its flow-control window, and what waits to be read or sent."""

import asyncio
from collections import deque
from typing import Final

#: The estimated memory of an open stream, and of each message or buffer in its queues.
_STREAM_BYTES: Final = 4096
_ITEM_BYTES: Final = 200


class Http2Stream:
    """An HTTP/2 stream that carries one gRPC call.

    Received messages queue in `messages`; `ended` is set after the last.
    """

    __slots__ = (
        "_arrival",
        "drain_event",
        "ended",
        "head_memory",
        "id",
        "is_read_paused",
        "messages",
        "read_buffer",
        "trailing_frames",
        "uncredited",
        "unsent",
        "window",
    )  # fmt: skip

    #: Whether the body is plain bytes instead of gRPC messages.
    is_plain = False

    def __init__(self, stream_id: int, window: int) -> None:
        self.id = stream_id
        self.window = window
        #: The bytes received so far of the next message.
        self.read_buffer = bytearray()
        self.messages: deque[bytes] = deque()
        self.ended = False
        self.uncredited = 0
        #: Estimated bytes of the headers that it keeps; only known on unauthenticated connections.
        self.head_memory = 0
        #: Whether window updates are withheld because the reader of a non-gRPC stream is behind.
        self.is_read_paused = False
        self.unsent: deque[memoryview] = deque()
        self.trailing_frames = b""
        self.drain_event: asyncio.Event | None = None
        self._arrival: asyncio.Future[None] | None = None

    def wake_reader(self) -> None:
        """Wakes the task, if any, that is waiting for input on this HTTP/2 stream."""
        arrival = self._arrival
        if arrival is not None and not arrival.done():
            arrival.set_result(None)

    async def wait(self) -> None:
        """Waits until this HTTP/2 stream receives more input or ends."""
        self._arrival = asyncio.get_running_loop().create_future()
        try:
            await self._arrival
        finally:
            self._arrival = None

    def wake_writers(self) -> None:
        if self.drain_event is not None:
            self.drain_event.set()

    def memory(self) -> int:
        """Estimates the bytes that the stream holds. A partly sent buffer stays in memory as a whole."""
        unsent = sum([_ITEM_BYTES + memoryview(part.obj).nbytes for part in self.unsent])
        unread = sum([_ITEM_BYTES + len(message) for message in self.messages])
        return _STREAM_BYTES + self.head_memory + len(self.read_buffer) + unread + unsent
