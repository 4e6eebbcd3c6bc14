"""Moves the peer connections to a second thread with its own event loop.

That thread owns the peer port and each `_Peer`: sockets, TLS and its certificates, HTTP/2, outboxes, encoding, decoding
and the send metrics. The main thread owns the node, `PeerHandler` and `PeerQueries`, and makes the rare unary calls
(`call_peer`). Worker threads read and write snapshot files. Data passed between the threads is never modified and goes
through a `CrossThreadMailbox`; otherwise the node only reads the attributes that `_Peer` lists. The HTTP/2 and task
modules share only constants, `lru_cache`s and a set whose operations are atomic.

If the main thread falls behind, the peer thread blocks and TCP applies backpressure. The main thread never waits: it
drops messages, as for a slow peer. Heartbeats, receipts and responses all originate in the main thread, so a member
whose node hangs goes silent.
"""

import asyncio
import logging
import threading
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from functools import partial
from typing import Any

from component_base.http2.server import GrpcServer
from component_base.http2.streaming import iter_messages
from component_base.rpc import CallContext, DirectStream, RpcService, handler_name
from component_base.tasks import new_loop, spawn
from etcd_raft.transport.mailbox import CrossThreadMailbox
from etcd_raft.transport.outgoing import OUTBOX_BYTES, PeerTransport
from etcd_raft.transport.receiving import DecodedEnvelope, decode_envelope

log = logging.getLogger(__name__)

INBOX_BYTES = 8 << 20


class PeerThread:
    """Runs the peer connections on a second thread. Call its public methods from the main thread."""

    def __init__(self, transport: PeerTransport) -> None:
        self._transport = transport
        #: Either thread sets it to end the second one.
        self._stop_requested: Future[None] = Future()
        self._exited = asyncio.Event()
        self._has_failed = False

    def start(self, server: GrpcServer, services: Sequence[RpcService]) -> None:
        """Starts the Raft peer thread, and hands it the transport and the listening port of `server`.

        The transport must have no peers yet. Existing clients of `server` reconnect.
        """
        main_loop = asyncio.get_running_loop()
        to_node, to_peers = (
            CrossThreadMailbox(main_loop, INBOX_BYTES, self._request_stop),
            CrossThreadMailbox(new_loop(), OUTBOX_BYTES, self._request_stop),
        )
        thread_server = server.clone_with_listeners(
            [RpcService(service.descriptor, _Relay(service, to_node, to_peers)) for service in services]
        )
        spawn(server.stop(0), "leaving the peers' port")
        threading.Thread(
            target=self._run, args=(thread_server, to_peers.loop, main_loop), name="peers", daemon=True
        ).start()
        self._transport.to_node = to_node
        self._transport.to_peers = to_peers
        log.info("connections between members run on a second thread")

    async def wait_for_exit(self) -> bool:
        """Waits until the thread exits, and returns whether it failed."""
        await self._exited.wait()
        return self._has_failed

    async def stop(self) -> None:
        """Closes the transport, also if the thread has never started. Running calls of peers may finish."""
        self._request_stop(None)
        await (self._transport.close() if self._transport.to_peers is None else self._exited.wait())

    def _request_stop(self, error: Exception | None) -> None:
        with suppress(InvalidStateError):  # the first reason counts
            if error is None:
                self._stop_requested.set_result(None)
            else:
                self._stop_requested.set_exception(error)

    def _run(self, server: GrpcServer, loop: asyncio.AbstractEventLoop, main_loop: asyncio.AbstractEventLoop) -> None:
        try:
            with asyncio.Runner(loop_factory=lambda: loop) as runner:
                runner.run(self._serve(server))
        except BaseException:  # whatever it is, the member must not go on without its peers
            log.exception("the peer transport thread failed")
            self._has_failed = True
        main_loop.call_soon_threadsafe(self._exited.set)

    async def _serve(self, server: GrpcServer) -> None:
        try:
            await server.start()
            await asyncio.wrap_future(self._stop_requested)
        finally:
            await server.stop(0.5)
            await self._transport.close()


class _Relay:
    """Stands in for a handler on the second thread. Handlers must not use the context of their calls."""

    def __init__(self, service: RpcService, to_node: CrossThreadMailbox, to_peers: CrossThreadMailbox) -> None:
        self._handler: Any = service.handler
        self._to_node = to_node
        self._to_peers = to_peers
        for method in service.descriptor.methods:
            setattr(self, handler_name(method.name), partial(self._call, handler_name(method.name)))

    async def _call(self, name: str, request: Any, context: CallContext) -> Any:
        async def next_part() -> Any:
            return await anext(request, None)

        is_stream = isinstance(request, AsyncIterator)
        self._to_node.post(lambda: None, 0 if is_stream else request.ByteSize(), block=True)  # calls need room, too
        argument = iter_messages(lambda: self._to_peers.call(next_part())) if is_stream else request
        return await self._to_node.call(getattr(self._handler, name)(argument, None))

    def open_exchange(self, stream: DirectStream) -> Callable[[bytes], None]:
        on_envelope = self._handler.receiver(lambda receipt: self._to_peers.post(partial(stream.send, receipt)))
        has_failed = False

        def deliver_to_node(envelope: DecodedEnvelope) -> None:
            nonlocal has_failed
            try:
                if not has_failed:  # more may have been read before the stream ends
                    on_envelope(envelope)
            except Exception as error:  # noqa: BLE001 - the request boundary
                has_failed = True
                self._to_peers.post(partial(stream.fail, error))

        return lambda data: self._to_node.post(partial(deliver_to_node, decode_envelope(data)), len(data), block=True)
