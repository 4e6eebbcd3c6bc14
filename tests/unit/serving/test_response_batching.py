"""Responses from one turn of the loop are sent together, in order with all other data."""

from __future__ import annotations

import asyncio

from serving.response_batching import ResponseBatcher


class Wire(asyncio.Transport):
    """Records its own writes among those of other connections."""

    def __init__(self, written: list[bytes]) -> None:
        super().__init__()
        self._written = written
        self.closing = False

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self._written.append(bytes(data))

    def is_closing(self) -> bool:
        return self.closing


async def test_lone_response_is_sent_immediately() -> None:
    written: list[bytes] = []
    ResponseBatcher().send(Wire(written), b"one")
    assert written == [b"one"]


async def test_batched_responses_flush_in_order() -> None:
    written: list[bytes] = []
    outbox = ResponseBatcher()
    for left, response in ((2, b"one"), (1, b"two"), (0, b"three")):
        outbox.in_flight = left
        outbox.send(Wire(written), response)
    assert written == []
    await asyncio.sleep(0)
    assert written == [b"one", b"two", b"three"]


async def test_flush_skips_sent_data_and_closed_clients() -> None:
    written: list[bytes] = []
    outbox, gone = ResponseBatcher(), Wire(written)
    outbox.in_flight = 1
    outbox.send(gone, b"one")
    outbox.send(Wire(written), b"two")
    gone.closing = True
    outbox.flush()
    await asyncio.sleep(0)
    assert written == [b"two"]
