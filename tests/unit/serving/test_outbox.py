"""Answers from one turn of the loop are sent together, in order with all other data."""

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


async def test_an_answer_that_nobody_waits_beside_leaves_at_once() -> None:
    written: list[bytes] = []
    ResponseBatcher().send(Wire(written), b"one")
    assert written == [b"one"]


async def test_while_others_wait_answers_leave_at_the_end_of_the_turn_in_their_order() -> None:
    written: list[bytes] = []
    outbox = ResponseBatcher()
    for left, answer in ((2, b"one"), (1, b"two"), (0, b"three")):
        outbox.unanswered = left
        outbox.send(Wire(written), answer)
    assert written == []
    await asyncio.sleep(0)
    assert written == [b"one", b"two", b"three"]


async def test_what_is_flushed_is_not_written_again_and_nothing_to_who_has_gone() -> None:
    written: list[bytes] = []
    outbox, gone = ResponseBatcher(), Wire(written)
    outbox.unanswered = 1
    outbox.send(gone, b"one")
    outbox.send(Wire(written), b"two")
    gone.closing = True
    outbox.flush()
    await asyncio.sleep(0)
    assert written == [b"two"]
