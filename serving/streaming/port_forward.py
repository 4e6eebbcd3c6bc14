"""Port-forward: copies bytes between the client's streams and a port in the pod's network namespace.

SPDY (bare, or tunnelled in WebSocket messages): each connection is a pair of streams, `data` and `error`, matched by
their request id. WebSocket channels: the ports are named up front and each has two channels, data and error.
"""

import contextlib
import struct
from asyncio import StreamReader, StreamWriter
from collections.abc import Awaitable, Callable, Sequence

from component_base.task_groups import background_tasks
from component_base.tasks import wait_for_first
from serving.streaming.pipes import READ_SIZE, WebSocketPipe, reset_tcp_connection, write_and_drain
from serving.streaming.spdy_session import SpdySession, SpdyStream

Connect = Callable[[int], Awaitable[tuple[StreamReader, StreamWriter]]]
TUNNEL_PROTOCOL = "SPDY/3.1+portforward.k8s.io"
#: A stream header of skiffctl: the upload goes on after the pod's end of file. kubectl ends the connection there.
HALF_CLOSE = "skiff-half-close"
WEBSOCKET_VERSIONS = (TUNNEL_PROTOCOL, "v4.channel.k8s.io", "v4.base64.channel.k8s.io")


async def serve_spdy(session: SpdySession, connect: Connect) -> None:
    """Serves port-forwarding over SPDY until the client disconnects.

    Each forwarded connection consists of a data stream and an error stream, and is served in its own task.
    """
    unpaired: dict[str, SpdyStream] = {}
    async with background_tasks() as start:  # cancelled on exit, since a pod may never close its connection
        start(session.run())
        while (stream := await session.accept()) is not None:
            stream_type = stream.headers.get("streamtype", "")
            # Old clients send no id; they open the error stream before the data stream, with consecutive ids.
            error_stream_id = stream.stream_id if stream_type == "error" else stream.stream_id - 2
            request_id = stream.headers.get("requestid") or f"stream-{error_stream_id}"
            partner = unpaired.pop(request_id, None)
            if stream_type not in ("data", "error"):
                await stream.reset()
            elif partner is None:
                unpaired[request_id] = stream
            elif partner.headers.get("streamtype") == stream_type:
                await stream.reset()
                await partner.reset()
            else:
                data, error = (stream, partner) if stream_type == "data" else (partner, stream)
                start(_forward_pair(data, error, connect))


async def _forward_pair(data: SpdyStream, error: SpdyStream, connect: Connect) -> None:
    try:
        reader, writer = await connect(int(data.headers.get("port", "")))
    except (OSError, ValueError) as failure:
        await error.write(f"error forwarding port {data.headers.get('port', '')}: {failure}".encode())
    else:
        await wait_for_first(_copy(data, error, reader, writer), data.was_reset.wait())
    await data.finish()
    await error.finish()
    # Input that nobody takes would stop the whole session, and a stream counts as open until its end was read.
    while await data.read() or await error.read():
        pass


async def _copy(data: SpdyStream, error: SpdyStream, reader: StreamReader, writer: StreamWriter) -> None:
    """Returns when the pod has closed the connection. If the client is lost before, the pod sees a reset."""

    async def upload() -> bool:
        with contextlib.suppress(OSError, RuntimeError):
            while chunk := await data.read():
                await write_and_drain(writer, chunk)
            if data.is_complete:
                writer.write_eof()
                return True
        return False

    try:
        async with background_tasks() as start:
            uploading = start(upload())
            while chunk := await reader.read(READ_SIZE):
                await data.write(chunk)
            if HALF_CLOSE in data.headers:
                await data.finish()
                if not await uploading:
                    raise BrokenPipeError("the pod closed the connection before it had read everything")
        writer.close()
    except ConnectionError as failure:
        await error.write(str(failure).encode())
    finally:
        reset_tcp_connection(writer)


async def serve_websocket_channels(pipe: WebSocketPipe, ports: Sequence[int], connect: Connect) -> None:
    """Serves port-forwarding over WebSocket channels.

    For the i-th port, channel 2i carries data and channel 2i+1 errors; each begins with the port number. Channels
    cannot be closed individually, so this returns when the client leaves or the pod has closed all connections.
    """

    writers: dict[int, StreamWriter] = {}

    async def downstream(channel: int, reader: StreamReader) -> None:
        try:
            while chunk := await reader.read(READ_SIZE):
                await pipe.send_channel(channel, chunk)
        except ConnectionError as failure:
            await pipe.send_channel(channel + 1, f"error forwarding port {ports[channel // 2]}: {failure}".encode())

    async def upstream() -> None:
        while message := await pipe.receive_channel():
            channel, payload = message
            if writer := writers.get(channel):
                with contextlib.suppress(ConnectionError):  # this port has ended, others may go on
                    await write_and_drain(writer, payload)
        for writer in writers.values():
            writer.close()  # which also ends reading

    async with background_tasks() as start:
        readers = []
        for index, port in enumerate(ports):
            await pipe.send_channel(2 * index, struct.pack("<H", port))
            await pipe.send_channel(2 * index + 1, struct.pack("<H", port))
            try:
                reader, writers[2 * index] = await connect(port)
            except OSError as failure:
                await pipe.send_channel(2 * index + 1, f"error forwarding port {port}: {failure}".encode())
                continue
            readers.append(start(downstream(2 * index, reader)))
        start(upstream())
        for task in readers:
            await task
        for writer in writers.values():
            writer.close()
