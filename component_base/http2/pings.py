"""HTTP/2 keepalive: pings a silent peer, and acknowledges and rate-limits the peer's pings."""

from __future__ import annotations

import asyncio
import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from component_base.http2.connection import Http2Connection

log = logging.getLogger(__name__)

_MAX_PING_STRIKES: Final = 2
_IDLE_SECONDS: Final = 7200.0
#: How long, and up to which size, PING acknowledgements wait to be sent with other data.
_ACK_DELAY_SECONDS: Final = 0.02
_MAX_DELAYED_ACK_BYTES: Final = 1000


@dataclass(frozen=True, slots=True)
class KeepaliveSettings:
    """How a side checks whether its peer is alive, and how often the peer may ping (gRFC A8 and A9).

    A peer gets a strike if it pings again within `min_ping_seconds`, or within two hours while it has no calls. Data
    sent for a call reset the strikes; the third in a row closes the connection with `too_many_pings`. With 0 a peer may
    ping as often as it likes.
    """

    #: Seconds without incoming data before a ping is sent.
    ping_seconds: float = 7200.0
    #: Seconds to wait after a ping before the connection is closed.
    pong_seconds: float = 10.0
    #: Whether to ping while no call is running. Servers count strikes for clients that do.
    ping_when_idle: bool = True
    min_ping_seconds: float = 0.0


class KeepaliveState:
    """The keepalive state of one connection, driven by its `has_received` and `has_sent_data` flags.

    The connection is passed to each method. A reference cycle would keep a closed connection and its TLS state in
    memory until the garbage collector runs.
    """

    __slots__ = ("_is_waiting", "_keepalive", "_loop", "_pinged_at", "_strikes", "_timer", "pongs")

    def __init__(self, keepalive: KeepaliveSettings, loop: asyncio.AbstractEventLoop) -> None:
        self._keepalive = keepalive
        self._loop = loop
        self._timer: asyncio.TimerHandle | None = None
        self._pinged_at = float("-inf")
        self._strikes = 0
        self._is_waiting = False
        #: PING acknowledgements to send with the next data.
        self.pongs = b""

    # -- Our pings

    def start(self, connection: Http2Connection) -> None:
        self._timer = self._loop.call_later(self._keepalive.ping_seconds, self._ping_if_silent, connection)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _ping_if_silent(self, connection: Http2Connection) -> None:
        """Pings a silent connection, and closes it if the silence continues."""
        if connection.has_received or not (connection.streams or self._keepalive.ping_when_idle):
            connection.has_received = False
            self.start(connection)
            return
        connection.ping()
        self._timer = self._loop.call_later(self._keepalive.pong_seconds, self._on_ping_timeout, connection)

    def _on_ping_timeout(self, connection: Http2Connection) -> None:
        if connection.has_received:
            self.start(connection)
        else:
            log.info("closing connection: keepalive ping not acknowledged within %g s", self._keepalive.pong_seconds)
            connection.abort()

    # -- The peer's pings

    def queue_ack(self, connection: Http2Connection, pong: bytes) -> None:
        """Queues a PING acknowledgement.

        Go clients ping after nearly every response to estimate bandwidth. While calls are running, the acknowledgement
        waits for the next data: alone it would cost both sides a system call and a wake-up.
        """
        self.pongs += pong
        if not connection.streams or len(self.pongs) > _MAX_DELAYED_ACK_BYTES:
            connection.write(b"")
        elif not self._is_waiting:
            self._is_waiting = True
            self._loop.call_later(_ACK_DELAY_SECONDS, self._flush_ping_acks, connection)

    def _flush_ping_acks(self, connection: Http2Connection) -> None:
        self._is_waiting = False
        if self.pongs and not connection.is_closed:
            connection.write(b"")

    def exceeds_ping_limit(self, connection: Http2Connection) -> bool:
        """Records an HTTP/2 PING from the peer.

        Returns True if it pings too often, so that the connection must be closed.
        """
        now = self._loop.time()
        pinged_at = self._pinged_at
        self._pinged_at = now
        min_interval = self._keepalive.min_ping_seconds
        if connection.has_sent_data or not min_interval:
            connection.has_sent_data = False
            self._strikes = 0
        elif now - pinged_at < (min_interval if connection.streams else _IDLE_SECONDS):
            self._strikes += 1
        return self._strikes > _MAX_PING_STRIKES
