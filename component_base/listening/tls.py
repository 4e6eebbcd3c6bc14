"""A server's side of TLS, between a plain transport of the event loop and a protocol (decision 32).

The loop's own TLS gives each connection a buffer of 256 KB, and OpenSSL's two buffers stay as large as the most that
they ever held. Here these hold one record at a time, so a node's connection is small again after its first lists.
"""

import asyncio
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any

#: The maximum plaintext size of a TLS record (RFC 8446, 5.1).
MAX_RECORD_BYTES = 16 * 1024
#: Records per system call. The client decrypts them while the next ones are encrypted.
RECORDS_PER_WRITE = 4
#: How long a client may take for the handshake, and to read the rest after `close`. The event loop has the same limits.
HANDSHAKE_SECONDS, CLOSING_SECONDS = 60.0, 30.0
_NO_TLS = b"HTTP/1.0 400 Bad Request\r\n\r\nThis port speaks HTTPS: begin the URL with https://\n"


class TlsConnection(asyncio.Protocol, asyncio.Transport):
    """A server-side TLS transport.

    After the handshake, `protocol_factory` gets the ALPN protocol, if any (RFC 7301).
    """

    def __init__(self, context: ssl.SSLContext, protocol_factory: Callable[[str | None], asyncio.Protocol]) -> None:
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._protocol_factory = protocol_factory
        self._protocol: Any = None
        self._is_closed = False

    # -- As the protocol of the plain transport

    def connection_made(self, transport: Any) -> None:
        self._transport: asyncio.Transport = transport
        self._timer = asyncio.get_running_loop().call_later(HANDSHAKE_SECONDS, self.abort)

    def data_received(self, data: bytes) -> None:
        pieces = []
        has_ended = False
        for start in range(0, len(data), MAX_RECORD_BYTES):
            if has_ended or self._is_closed:
                break
            self._incoming.write(data[start : start + MAX_RECORD_BYTES])
            try:
                if self._protocol is None:
                    self._do_handshake()
                while self._incoming.pending and not has_ended:
                    pieces.append(piece := self._tls.read(MAX_RECORD_BYTES))
                    has_ended = not piece
            except ssl.SSLWantReadError:
                pass  # OpenSSL has the start of a record
            except ssl.SSLError as error:
                has_ended = True
                if error.reason == "HTTP_REQUEST":  # OpenSSL knows GET, HEAD, POST and PUT
                    self._transport.write(_NO_TLS)
            # Responses to key updates go with the next data (RFC 8446, 4.6.3), but must not pile up.
            # In TLS 1.2, OpenSSL has refused to renegotiate, after which Go closes, too.
            if (unsent := self._outgoing.pending) and (unsent > MAX_RECORD_BYTES or self._tls.version() != "TLSv1.3"):
                has_ended = True
        if data := b"".join(pieces):
            self._protocol.data_received(data)
        if has_ended:
            self.eof_received()
            if self._protocol is not None:  # its requests must end now, even if the client keeps its socket
                self._transport.close()

    def _do_handshake(self) -> None:
        try:
            self._tls.do_handshake()
        finally:
            self._transport.write(self._outgoing.read())  # also an alert, which tells the client what is wrong
        self._timer.cancel()
        self._protocol = self._protocol_factory(self._tls.selected_alpn_protocol())
        self._protocol.connection_made(self)

    def eof_received(self) -> None:
        if self._protocol is not None and not self._is_closed:
            self._protocol.eof_received()
        self.close()

    def connection_lost(self, error: Exception | None) -> None:
        self._timer.cancel()
        protocol, self._protocol = self._protocol, None  # breaks the reference cycle
        if protocol is not None:
            # A client that has gone answers close_notify with a reset, for which a stream would drop its unread data.
            protocol.connection_lost(None if self._is_closed else error)

    def pause_writing(self) -> None:
        if self._protocol is not None:
            self._protocol.pause_writing()

    def resume_writing(self) -> None:
        if self._protocol is not None:
            self._protocol.resume_writing()

    # -- As the transport of the protocol

    def write(self, data: bytes | bytearray | memoryview) -> None:
        records = []
        rest = memoryview(data) if len(data) > MAX_RECORD_BYTES else data
        try:
            while rest and not (self._is_closed or self._transport.is_closing()):
                rest = rest[self._tls.write(rest[:MAX_RECORD_BYTES]) :]
                records.append(self._outgoing.read())
                if not rest or len(records) == RECORDS_PER_WRITE:
                    self._transport.write(b"".join(records))
                    records.clear()
        except ssl.SSLError:
            self.abort()

    def close(self) -> None:
        """Closes the TLS connection gracefully.

        Input is discarded until the client also closes, since a TCP reset could destroy the last response.
        """
        if self.is_closing():
            return
        self._is_closed = True
        self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(CLOSING_SECONDS, self.abort)
        with suppress(ssl.SSLError):  # it would wait for the client's close_notify
            self._tls.unwrap()
        self._transport.write(self._outgoing.read())
        self._transport.resume_reading()
        with suppress(OSError):
            self._transport.write_eof()

    def write_eof(self) -> None:
        """Closes the TLS connection gracefully, leaving the timeout for the client's close to the caller.

        This is not a half-close: further input is discarded.
        """
        if not self.is_closing():
            self.close()
            self._timer.cancel()

    def abort(self) -> None:
        self._transport.abort()

    def is_closing(self) -> bool:
        return self._is_closed or self._transport.is_closing()

    def can_write_eof(self) -> bool:
        return False

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        tls_info = {"ssl_object": self._tls, "sslcontext": self._tls.context}
        return tls_info.get(name) or self._transport.get_extra_info(name, default)

    def pause_reading(self) -> None:
        if not self._is_closed:
            self._transport.pause_reading()

    def resume_reading(self) -> None:
        self._transport.resume_reading()

    def get_write_buffer_size(self) -> int:
        return self._transport.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._transport.set_write_buffer_limits(high, low)
