"""What client and server connections of HTTP/2 share: frames, flow control, pings, and closing.

Everything written in one event-loop iteration is sent at its end, so that calls share a system call.
"""

import asyncio
import logging
import struct
from typing import Any, Final, cast

from component_base.http2.headers import HeaderDecoder, Headers, HpackDecodingError
from component_base.http2.pings import KeepaliveSettings, KeepaliveState
from component_base.http2.stream import Http2Stream

log = logging.getLogger(__name__)

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, PUSH, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(10)
END_STREAM: Final = 1
ACK: Final = 1
END_HEADERS: Final = 4
PADDED: Final = 8
HAS_PRIORITY: Final = 32
NO_ERROR, PROTOCOL_ERROR, INTERNAL_ERROR, FLOW_CONTROL_ERROR = 0, 1, 2, 3
STREAM_CLOSED: Final = 5
FRAME_SIZE_ERROR: Final = 6
REFUSED_STREAM: Final = 7
CANCEL: Final = 8
COMPRESSION_ERROR: Final = 9
ENHANCE_YOUR_CALM: Final = 11
MAX_CONCURRENT_STREAMS: Final = 3
_INITIAL_WINDOW_SIZE: Final = 4
_MAX_FRAME_SIZE: Final = 5
MAX_HEADER_LIST_SIZE: Final = 6
_DEFAULT_FRAME: Final = 16384
#: The largest frame that we accept, and send if the peer does: members of the store send about 50 kB at a time.
_LARGEST_FRAME: Final = 128 * 1024
_DEFAULT_WINDOW: Final = 65535
_STREAM_WINDOW: Final = 4 * 1024 * 1024
_CONNECTION_WINDOW: Final = 64 * 1024 * 1024
_MAX_WINDOW: Final = 2**31 - 1
MAX_STREAM_ID: Final = 2**31 - 1
#: Frames that have one size only.
_FIXED_PAYLOAD_SIZES: Final = {PRIORITY: 5, RST_STREAM: 4, PING: 8, WINDOW_UPDATE: 4}
_FRAME_HEADER: Final = struct.Struct(">BHBBI")
_PACK_MESSAGE_HEADER: Final = struct.Struct(">BHBBIBI").pack
_SETTING: Final = struct.Struct(">HI")
_FLUSH_BYTES: Final = 256 * 1024
_RESETS_PER_SECOND: Final = 1000
#: Rate limit (burst, and per second) of frames without a request or data, while the connection makes no progress.
_OVERHEAD_BURST: Final = 1000
_OVERHEAD_PER_SECOND: Final = 100
#: Window updates and ends of streams count less: one for each of many streams may come at once.
_LIGHT_WEIGHT: Final = 0.1
#: Decoding a header block takes many times its size.
_BLOCK_FACTOR: Final = 16


def encode_frame(frame_type: int, flags: int, stream_id: int, payload: bytes = b"") -> bytes:
    size = len(payload)
    return _FRAME_HEADER.pack(size >> 16, size & 0xFFFF, frame_type, flags, stream_id) + payload


class Http2ProtocolError(Exception):
    """The peer violated the protocol; the connection closes with this code."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


def _strip_padding(payload: bytes) -> bytes:
    if not payload or payload[0] >= len(payload):
        raise Http2ProtocolError(PROTOCOL_ERROR, "padding exceeds the frame payload")
    return payload[1 : len(payload) - payload[0]]


class Http2Connection(asyncio.Protocol):
    """Base class of HTTP/2 client and server connections.

    Subclasses implement callbacks for headers, messages and resets, and send with `write` and `send_message`.
    """

    def __init__(
        self,
        max_message_bytes: int,
        keepalive: KeepaliveSettings,
        window: int = _STREAM_WINDOW,
        decoder: HeaderDecoder | None = None,
    ) -> None:
        """`window` is the receive window of each stream and the size limit of a header block, in bytes."""
        self._loop = asyncio.get_running_loop()
        self._max_message = max_message_bytes
        self._stream_window = window
        #: The SETTINGS to send in addition to frame and window sizes.
        self.settings: dict[int, int] = {}
        #: The peer's SETTINGS_MAX_CONCURRENT_STREAMS.
        self.max_streams = MAX_STREAM_ID
        self.pings = KeepaliveState(keepalive, self._loop)
        self.transport: asyncio.Transport
        self.streams: dict[int, Any] = {}
        self.is_closed = False
        self._buffer = b""
        self._decoder = decoder or HeaderDecoder()
        self._partial_headers: tuple[int, int, bytearray] | None = None
        self._write_queue: list[bytes] = []
        self._queued_bytes = 0
        self._window = _DEFAULT_WINDOW
        self.initial_window = _DEFAULT_WINDOW
        self._max_frame = _DEFAULT_FRAME
        self._uncredited = 0
        self._blocked: dict[int, Http2Stream] = {}
        self.is_paused = False
        self._resumed = asyncio.Event()
        self.has_received = True
        self._resets = 0.0
        self._reset_at = 0.0
        self._overhead = 0.0
        self._overhead_at = 0.0
        #: The sum of the peer's updates to the connection's window, and `count_overhead`'s last sign of progress.
        self._granted = 0
        self._progress = 0
        self.has_sent_data = False
        self._last_stream_id = 0
        self.bytes_received = 0
        self.bytes_sent = 0

    # -- Implemented by subclasses

    def on_headers(self, stream_id: int, headers: Headers, end_stream: bool) -> None: ...
    def on_reset(self, stream: Any, code: int) -> None: ...
    def on_too_large(self, stream: Any, size: int) -> None: ...
    def on_message(self, stream: Any) -> None:
        """Called when the stream has a new message, or has ended."""

    def on_goaway(self, last_stream_id: int) -> None:
        """Called on GOAWAY: the peer accepts no new streams."""

    def on_bytes(self, stream: Any, payload: bytes) -> None:
        """Called with more body bytes of a non-gRPC stream."""

    def on_compressed(self, stream: Any, message: bytes) -> bytes | None:
        """Decompresses a gRPC message, or returns None after rejecting the call because of it.

        This base implementation supports no compression and raises Http2ProtocolError.
        """
        raise Http2ProtocolError(PROTOCOL_ERROR, "compression was not negotiated")

    # -- Called by asyncio

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.transport.set_write_buffer_limits(high=1 << 20)
        all_settings = {_INITIAL_WINDOW_SIZE: self._stream_window, _MAX_FRAME_SIZE: _LARGEST_FRAME} | self.settings
        settings = b"".join([_SETTING.pack(name, value) for name, value in all_settings.items()])
        increment = (_CONNECTION_WINDOW - _DEFAULT_WINDOW).to_bytes(4, "big")
        self.write(encode_frame(SETTINGS, 0, 0, settings) + encode_frame(WINDOW_UPDATE, 0, 0, increment))
        self.pings.start(self)

    def connection_lost(self, error: Exception | None) -> None:
        self.is_closed = True
        self.pings.stop()
        self.resume_writing()
        self._blocked.clear()
        for stream in list(self.streams.values()):
            self._discard_unsent(stream)
            self.on_reset(stream, CANCEL)
        self.streams.clear()

    def pause_writing(self) -> None:
        self.is_paused = True

    def resume_writing(self) -> None:
        self.is_paused = False
        self._resumed.set()
        if not self.is_closed:
            self._resume_blocked_streams()

    def data_received(self, data: bytes) -> None:
        self.has_received = True
        self.bytes_received += len(data)
        buffer = self._buffer + data if self._buffer else data
        position = 0
        end = len(buffer)
        try:
            while end - position >= 9 and not self.is_closed:
                high, size, frame_type, flags, stream_id = _FRAME_HEADER.unpack_from(buffer, position)
                if high:
                    size += high << 16
                    if size > _LARGEST_FRAME:
                        raise Http2ProtocolError(FRAME_SIZE_ERROR, "a frame is too large")
                start = position + 9
                if start + size > end:
                    break
                position = start + size
                self._handle_frame(frame_type, flags, stream_id & 0x7FFFFFFF, buffer[start:position])
        except Http2ProtocolError as protocol_error:
            self.fail(protocol_error)
            return
        except HpackDecodingError as error:
            self.fail(Http2ProtocolError(COMPRESSION_ERROR, str(error)))
            return
        self._buffer = buffer[position:] if position < end else b""

    def fail(self, error: Http2ProtocolError) -> None:
        log.info("closing HTTP/2 connection: %s", error)
        self.go_away(self._last_stream_id, error.code, str(error))
        self.close()

    def go_away(self, last_id: int | None = None, code: int = NO_ERROR, text: str = "") -> None:
        """Sends GOAWAY. Streams after `last_id` (by default the latest one) are not served."""
        if not self.is_closed:
            numbers = struct.pack(">II", self._last_stream_id if last_id is None else last_id, code)
            self.write(encode_frame(GOAWAY, 0, 0, numbers + text.encode()))

    def close(self) -> None:
        self.flush()
        self.is_closed = True
        self.transport.close()

    # -- Frames

    def _handle_frame(self, frame_type: int, flags: int, stream_id: int, payload: bytes) -> None:
        if self._partial_headers is not None and (frame_type != CONTINUATION or stream_id != self._partial_headers[0]):
            raise Http2ProtocolError(PROTOCOL_ERROR, "a header block was interrupted")
        if (
            frame_type <= CONTINUATION
            and frame_type != WINDOW_UPDATE
            and (frame_type in (SETTINGS, PING, GOAWAY)) != (stream_id == 0)
        ):
            raise Http2ProtocolError(PROTOCOL_ERROR, "invalid stream ID for the frame type")
        if frame_type == DATA:
            self._handle_data(flags, stream_id, payload)
        elif frame_type == HEADERS:
            if flags & PADDED:
                payload = _strip_padding(payload)
            if flags & HAS_PRIORITY:
                payload = payload[5:]
            if flags & END_HEADERS:
                self.on_headers(stream_id, self._decoder.decode(payload), bool(flags & END_STREAM))
            else:
                self._partial_headers = (stream_id, flags, bytearray(payload))
        else:
            self._handle_control_frame(frame_type, flags, stream_id, payload)

    def _handle_control_frame(self, frame_type: int, flags: int, stream_id: int, payload: bytes) -> None:
        if len(payload) != _FIXED_PAYLOAD_SIZES.get(frame_type, len(payload)) or (
            frame_type == SETTINGS and len(payload) % 6
        ):
            raise Http2ProtocolError(FRAME_SIZE_ERROR, "invalid size for the frame type")
        if frame_type != RST_STREAM:
            self.count_overhead(_LIGHT_WEIGHT if frame_type == WINDOW_UPDATE else 1.0)
        if frame_type == WINDOW_UPDATE:
            self._handle_window_update(stream_id, payload)
        elif frame_type == PING:
            if not flags & ACK:
                self.pings.queue_ack(self, encode_frame(PING, ACK, 0, payload))
                if self.pings.exceeds_ping_limit(self):
                    raise Http2ProtocolError(ENHANCE_YOUR_CALM, "too_many_pings")
        elif frame_type == SETTINGS:
            if not flags & ACK:
                self._handle_settings(payload)
        elif frame_type == RST_STREAM:
            self.count_reset()
            stream = self.streams.pop(stream_id, None)
            if stream is not None:
                self._discard_unsent(stream)
                self.on_reset(stream, int.from_bytes(payload[:4], "big"))
        elif frame_type == GOAWAY:
            self.on_goaway(int.from_bytes(payload[:4], "big") & 0x7FFFFFFF)
        elif frame_type == CONTINUATION:
            self._handle_continuation(flags, payload)
        elif frame_type == PUSH:
            raise Http2ProtocolError(PROTOCOL_ERROR, "push is not accepted")

    def count_reset(self) -> None:
        """Counts a stream reset or similar wasted work; raises on a flood (Rapid Reset, CVE-2023-44487)."""
        now = self._loop.time()
        self._resets = max(0.0, self._resets - (now - self._reset_at) * _RESETS_PER_SECOND) + 1
        self._reset_at = now
        if self._resets > 2 * _RESETS_PER_SECOND:
            raise Http2ProtocolError(ENHANCE_YOUR_CALM, "too many calls were reset or refused, or settings changed")

    def count_overhead(self, weight: float) -> None:
        """Counts a frame without a request or data, and raises Http2ProtocolError for a flood of them.

        Go's gRPC pings after nearly every message, so new streams and data in either direction reset the count.
        """
        now = self._loop.time()
        progress = self._last_stream_id + self._uncredited + self._granted - self._window
        left = self._overhead - (now - self._overhead_at) * _OVERHEAD_PER_SECOND
        self._overhead = weight + (max(0.0, left) if progress == self._progress else 0.0)
        self._overhead_at = now
        self._progress = progress
        if self._overhead > _OVERHEAD_BURST:
            raise Http2ProtocolError(ENHANCE_YOUR_CALM, "too many control frames or empty frames")

    def buffered_bytes(self) -> int:
        """Estimates the connection's memory, without running handlers and the transport's buffer."""
        block = 0 if self._partial_headers is None else _BLOCK_FACTOR * len(self._partial_headers[2])
        streams: int = sum([stream.memory() for stream in self.streams.values()])
        return len(self._buffer) + block + self._decoder.memory() + self._queued_bytes + streams

    def _handle_continuation(self, flags: int, payload: bytes) -> None:
        if self._partial_headers is None:
            raise Http2ProtocolError(PROTOCOL_ERROR, "unexpected CONTINUATION frame")
        stream_id, first_flags, block = self._partial_headers
        block += payload
        if len(block) > self._stream_window:
            raise Http2ProtocolError(ENHANCE_YOUR_CALM, "a header block is too large")
        if flags & END_HEADERS:
            self._partial_headers = None
            self.on_headers(stream_id, self._decoder.decode(bytes(block)), bool(first_flags & END_STREAM))

    def _handle_data(self, flags: int, stream_id: int, payload: bytes) -> None:
        size = len(payload)
        self._uncredited += size
        if self._uncredited > _CONNECTION_WINDOW // 2:
            self.write(encode_frame(WINDOW_UPDATE, 0, 0, self._uncredited.to_bytes(4, "big")))
            self._uncredited = 0
        stream = self.streams.get(stream_id)
        if not size and (stream is None or stream.ended or not flags & END_STREAM):
            self.count_overhead(_LIGHT_WEIGHT if flags & END_STREAM else 1.0)
        if stream is None:
            return
        if flags & PADDED:
            payload = _strip_padding(payload)
        if size:
            stream.uncredited += size
            if stream.uncredited > self._stream_window:
                raise Http2ProtocolError(FLOW_CONTROL_ERROR, "flow-control window exceeded")
            if stream.is_plain:
                self.on_bytes(stream, payload)
            else:
                self._split_messages(stream, payload)
        if flags & END_STREAM:
            stream.ended = True
        self.replenish_window(stream)
        self.on_message(stream)

    def _split_messages(self, stream: Http2Stream, payload: bytes) -> None:
        """Splits the stream's bytes into messages: a flag for compression, a length, the message."""
        if not stream.read_buffer and len(payload) >= 5 and int.from_bytes(payload[1:5], "big") == len(payload) - 5:
            self._queue_message(stream, payload[0], payload[5:])
            return
        body = stream.read_buffer
        body += payload
        while len(body) >= 5:
            size = int.from_bytes(body[1:5], "big")
            if size > self._max_message:
                body.clear()
                self.on_too_large(stream, size)
                return
            if len(body) < 5 + size:
                return
            self._queue_message(stream, body[0], bytes(body[5 : 5 + size]))
            del body[: 5 + size]

    def _queue_message(self, stream: Http2Stream, compression: int, message: bytes) -> None:
        decompressed = self.on_compressed(stream, message) if compression else message
        if decompressed is not None:
            stream.messages.append(decompressed)

    def replenish_window(self, stream: Http2Stream) -> None:
        """Sends a WINDOW_UPDATE for the stream when due, unless its reader is far behind."""
        is_due = stream.uncredited > self._stream_window // 2
        if is_due and len(stream.messages) < 16 and not stream.is_read_paused and not stream.ended:
            self.write(encode_frame(WINDOW_UPDATE, 0, stream.id, stream.uncredited.to_bytes(4, "big")))
            stream.uncredited = 0

    def _handle_window_update(self, stream_id: int, payload: bytes) -> None:
        increment = int.from_bytes(payload[:4], "big") & 0x7FFFFFFF
        if stream_id:
            stream = self.streams.get(stream_id)
            if stream is not None:
                stream.window += increment
                if stream.window > _MAX_WINDOW:
                    raise Http2ProtocolError(FLOW_CONTROL_ERROR, "stream flow-control window overflow")
                if stream.unsent:
                    self._send_pending(stream)
            return
        self._window += increment
        self._granted += increment
        if self._window > _MAX_WINDOW:
            raise Http2ProtocolError(FLOW_CONTROL_ERROR, "connection flow-control window overflow")
        if self._window == increment:
            self._resume_blocked_streams()

    def _handle_settings(self, payload: bytes) -> None:
        if self._blocked:  # every blocked stream is retried, which is expensive
            self.count_reset()
        # The peer applies the new sizes from this acknowledgement on, so it comes before what uses them.
        self.write(encode_frame(SETTINGS, ACK, 0))
        for name, size in dict(_SETTING.iter_unpack(payload)).items():
            if name == _MAX_FRAME_SIZE:
                self._max_frame = min(max(size, _DEFAULT_FRAME), _LARGEST_FRAME)
            elif name == MAX_CONCURRENT_STREAMS:
                self.max_streams = max(1, size)
            elif name == _INITIAL_WINDOW_SIZE:
                if size > _MAX_WINDOW:
                    raise Http2ProtocolError(FLOW_CONTROL_ERROR, "the initial window is too large")
                delta = size - self.initial_window
                self.initial_window = size
                for stream in list(self.streams.values()):
                    stream.window += delta
                    if stream.unsent:
                        self._send_pending(stream)

    # -- Sending

    def write(self, data: bytes, immediately: bool = False) -> None:
        """Queues data until the end of this event-loop iteration, or sends it `immediately`."""
        if not (self._write_queue or immediately):
            self._loop.call_soon(self.flush)
        self._write_queue.append(data)
        self._queued_bytes += len(data)
        if immediately or self._queued_bytes > _FLUSH_BYTES:
            self.flush()

    def can_send_now(self, stream: Http2Stream, size: int) -> bool:
        """Returns whether a gRPC message of `size` bytes fits into one DATA frame that can be queued without waiting or
        flushing.
        """
        max_size = min(
            self._max_frame, stream.window, self._window, _FLUSH_BYTES - self._queued_bytes - _FRAME_HEADER.size
        )
        return size + 5 <= max_size and not stream.unsent and not self.is_paused

    def flush(self) -> None:
        if self._write_queue and (pongs := self.pings.pongs):
            self.pings.pongs = b""
            self._write_queue.insert(0, pongs)
            self._queued_bytes += len(pongs)
        if self._write_queue and not self.transport.is_closing():
            self.transport.write(b"".join(self._write_queue) if len(self._write_queue) > 1 else self._write_queue[0])
        self._write_queue.clear()
        self.bytes_sent += self._queued_bytes
        self._queued_bytes = 0

    def send_message(
        self,
        stream: Http2Stream,
        message: bytes,
        after: bytes = b"",
        end_stream: bool = False,
        immediately: bool = False,
    ) -> None:
        """Sends a gRPC message, followed by the frames in `after`. `end_stream` half-closes the stream."""
        self.has_sent_data = True
        size = len(message) + 5
        if not stream.unsent and size <= self._max_frame and size <= stream.window and size <= self._window:
            stream.window -= size
            self._window -= size
            flags = END_STREAM if end_stream else 0
            head = _PACK_MESSAGE_HEADER(size >> 16, size & 0xFFFF, DATA, flags, stream.id, 0, size - 5)
            self.write(b"".join((head, message, after)), immediately)
            return
        # Avoids copying the rest of a large message.
        first = self._max_frame - 5
        stream.unsent.append(memoryview(b"\0" + (size - 5).to_bytes(4, "big") + message[:first]))
        if size > self._max_frame:
            stream.unsent.append(memoryview(message)[first:])
        stream.trailing_frames += encode_frame(DATA, END_STREAM, stream.id) if end_stream else after
        self._blocked[stream.id] = stream
        self._send_pending(stream)
        if immediately:
            self.flush()

    def _resume_blocked_streams(self) -> None:
        for stream in list(self._blocked.values()):
            if self.is_paused or not self._window:
                return
            self._blocked[stream.id] = self._blocked.pop(stream.id, stream)  # next time, the others come first
            self._send_pending(stream)

    def send_headers(self, stream_id: int, block: bytes, end_stream: bool) -> None:
        frame_type = HEADERS
        flags = END_STREAM if end_stream else 0
        while len(block) > self._max_frame:
            self.write(encode_frame(frame_type, flags, stream_id, block[: self._max_frame]))
            frame_type = CONTINUATION
            flags = 0
            block = block[self._max_frame :]
        self.write(encode_frame(frame_type, flags | END_HEADERS, stream_id, block))

    def send_bytes(self, stream: Http2Stream, data: bytes, end_stream: bool = False) -> None:
        """Sends body bytes on a non-gRPC stream. `end_stream` half-closes it."""
        if data and self.can_send_now(stream, len(data)):  # fast path
            stream.window -= len(data)
            self._window -= len(data)
            self.has_sent_data = True
            self.write(encode_frame(DATA, END_STREAM if end_stream else 0, stream.id, data))
            stream.wake_writers()
            return
        if data:
            stream.unsent.append(memoryview(data))
            self._blocked[stream.id] = stream
        if end_stream:
            stream.trailing_frames = encode_frame(DATA, END_STREAM, stream.id)
        self._send_pending(stream)

    def send_after(self, stream: Http2Stream, frames: bytes) -> None:
        """Sends encoded HTTP/2 frames, such as trailers, after all data that is still queued on the stream."""
        self.has_sent_data = True
        if stream.unsent:
            stream.trailing_frames += frames
        else:
            self.write(frames)

    def _send_pending(self, stream: Http2Stream) -> None:
        """Sends as much as flow control and the socket allow."""
        while stream.unsent:
            part = stream.unsent[0]
            size = min(len(part), self._max_frame, stream.window, self._window)
            if size <= 0 or self.is_paused:
                return
            stream.window -= size
            self._window -= size
            self.has_sent_data = True
            self.write(encode_frame(DATA, 0, stream.id, bytes(part[:size])))
            if size == len(part):
                stream.unsent.popleft()
            else:
                stream.unsent[0] = part[size:]
        self._blocked.pop(stream.id, None)
        if stream.trailing_frames:
            self.write(stream.trailing_frames)
            stream.trailing_frames = b""
        stream.wake_writers()

    async def drain(self, stream: Http2Stream) -> None:
        """Waits until HTTP/2 flow control and the socket's write buffer allow more data to be sent on the stream."""
        while stream.unsent and not self.is_closed:
            stream.drain_event = stream.drain_event or asyncio.Event()  # several tasks may wait
            stream.drain_event.clear()
            await stream.drain_event.wait()
        await self.wait_writable()

    async def wait_writable(self) -> None:
        """Waits until the socket's write buffer has room again, or the connection is closed."""
        while self.is_paused and not self.is_closed:
            self._resumed.clear()
            await self._resumed.wait()

    def reset(self, stream: Http2Stream, code: int) -> None:
        self.streams.pop(stream.id, None)
        self._discard_unsent(stream)
        if not self.is_closed:
            self.write(encode_frame(RST_STREAM, 0, stream.id, code.to_bytes(4, "big")))

    def _discard_unsent(self, stream: Http2Stream) -> None:
        self._blocked.pop(stream.id, None)
        stream.unsent.clear()
        stream.trailing_frames = b""
        stream.wake_writers()

    # -- Used by `pings`

    def ping(self) -> None:
        self.write(encode_frame(PING, 0, 0, b"skiff-ka"))

    def abort(self) -> None:
        """Closes the connection without a message, since the peer is gone."""
        self.is_closed = True
        self.transport.abort()
