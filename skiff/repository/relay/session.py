"""Serves a node's requests to its repository during a call of its agent."""

import asyncio
import io
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager, suppress

from component_base.tasks import spawn
from skiff.operations import protocol
from skiff.operations.agent_client import Agent, AgentError
from skiff.operations.protocol import Data, Message, StorageRequest, StorageResponse
from skiff.repository.relay.gateway import Gateway, open_gateway
from skiff.repository.restic import Restic

#: Each holds a pack file of about 16 MB in memory.
CONCURRENT_REQUESTS = 3
#: A request that may hold more than this is handled alone.
LARGE_BYTES = 32 << 20


@asynccontextmanager
async def relay(agent: Agent, restic: Restic, tag: str) -> AsyncIterator[None]:
    """Lets the agent read the repository, and with a `tag` append to it. Raises CommandError, OSError."""
    loop, cleanup = asyncio.get_running_loop(), ExitStack()
    # One thread opens and closes the gateway, in this order also after a cancellation.
    owner, threads = ThreadPoolExecutor(1), ThreadPoolExecutor(CONCURRENT_REQUESTS)
    try:
        gateway = await loop.run_in_executor(owner, cleanup.enter_context, open_gateway(restic, tag))
        cleanup.callback(threads.shutdown)
        agent.peer = requests = _Requests(agent, gateway, threads)
        try:
            yield
        except AgentError as error:
            if gateway.error:
                raise AgentError(f"node {agent.node}: {gateway.error}") from error
            raise
        finally:
            agent.peer = None
            for task in requests.running:
                task.cancel()
    finally:
        closed = loop.run_in_executor(owner, cleanup.close)
        owner.shutdown(wait=False)
        await asyncio.shield(closed)


class _Requests:
    def __init__(self, agent: Agent, gateway: Gateway, threads: ThreadPoolExecutor) -> None:
        self._agent = agent
        self._gateway = gateway
        self._threads = threads
        self._body = io.BytesIO()
        self._send_lock = asyncio.Lock()
        self.running: set[asyncio.Task[None]] = set()

    async def send(self, message: Message) -> None:
        """Takes a message of the node. Waits while the storage is busy, and so slows the node down."""
        if self._gateway.is_full:  # restic would retry for up to 15 minutes, for each volume
            raise AgentError(f"node {self._agent.node}: {self._gateway.error}")
        if isinstance(message, Data):
            if self._body.tell() + len(message.content) > protocol.MAX_FILE_BYTES:
                raise AgentError(f"node {self._agent.node} has sent too large a file")
            self._body.write(message.content)
        elif isinstance(message, StorageRequest):
            body = self._body.getvalue()  # without a copy
            self._body = io.BytesIO()
            is_large = len(body) >= LARGE_BYTES or _may_read_much(message)
            self.running.add(spawn(self._respond(message, body), "storage request"))
            while len(self.running) >= (1 if is_large else CONCURRENT_REQUESTS):
                _, self.running = await asyncio.wait(self.running, return_when=asyncio.FIRST_COMPLETED)

    async def _respond(self, request: StorageRequest, body: bytes) -> None:
        loop = asyncio.get_running_loop()
        status, content = await loop.run_in_executor(self._threads, self._gateway.handle, request, body)
        with suppress(AgentError):  # the call reports it
            async with self._send_lock:
                for start in range(0, len(content), protocol.CHUNK_BYTES):
                    await self._agent.send(Data(content[start : start + protocol.CHUNK_BYTES]))
                await self._agent.send(StorageResponse(request.id, int(status)))


def _may_read_much(request: StorageRequest) -> bool:
    """Without a length, it reads a whole file or a listing. The relay keeps only locks and snapshot files small."""
    if request.method != "GET" or request.path.startswith("/locks/"):
        return False
    if request.path.startswith("/snapshots/") and request.path != "/snapshots/":
        return False
    return not 0 < request.length < LARGE_BYTES
