"""Starts diagnostics workers on demand, shares them between users, and kills those that are idle or overdue."""

import asyncio
import os
import socket
import subprocess
from dataclasses import dataclass, field

import msgspec

from apimachinery import errors
from apimachinery.errors import StatusError
from apiserver.dashboard.diagnostics.protocol import (
    QUERY_TIMEOUT_SECONDS,
    ApiRequest,
    Query,
    Result,
    read_message,
    write_message,
)
from apiserver.dashboard.diagnostics.relay import Relay
from component_base import PACKAGES_ROOT, subprocesses
from component_base.tasks import spawn
from diagnostics.client import Client

MAX_WORKERS = 3
MAX_WORKERS_PER_USER = 2
#: Limits of running and waiting queries together.
MAX_QUERIES = 48
MAX_QUERIES_PER_USER = 8
MAX_RESULT_BYTES = 2 * 1024 * 1024
#: Longer than the page's polling interval, so that an open page keeps its worker.
IDLE_SECONDS = 60.0
WORKER_COMMAND = subprocesses.python_command("apiserver.dashboard.diagnostics.worker")

_decode = msgspec.msgpack.Decoder(ApiRequest | Result).decode


class _Worker:
    """A worker process, which runs one query at a time."""

    def __init__(self) -> None:
        search_path = os.pathsep.join((PACKAGES_ROOT, os.environ.get("PYTHONPATH", "")))
        self._socket, theirs = socket.socketpair()
        with theirs:
            # Popen uses vfork. The event loop's own subprocesses would copy the apiserver's page tables.
            self.process = subprocesses.start(
                WORKER_COMMAND,
                stdin=theirs.fileno(),
                stdout=subprocess.DEVNULL,
                env={**os.environ, "PYTHONPATH": search_path},
                start_new_session=True,
            )
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def run(self, query: Query, relay: Relay) -> Result:
        """Serves the worker's API requests until it has a result. Raises EOFError or OSError if it fails."""
        if self._streams is None:
            self._streams = await asyncio.open_unix_connection(sock=self._socket)
        reader, writer = self._streams

        async def respond(request: ApiRequest) -> None:
            write_message(writer, await relay.send(request))

        write_message(writer, query)
        tasks = set[asyncio.Task[None]]()
        try:
            while True:
                message: ApiRequest | Result = _decode(await read_message(reader, MAX_RESULT_BYTES))
                if isinstance(message, Result):
                    return message
                task = spawn(respond(message), "dashboard diagnostics request")
                tasks.add(task)
                task.add_done_callback(tasks.discard)
        finally:
            for task in tasks:
                task.cancel()

    def kill(self) -> None:
        self.process.kill()
        if self._streams is None:
            self._socket.close()
        else:
            self._streams[1].transport.abort()
        asyncio.get_running_loop().run_in_executor(None, self.process.wait)


@dataclass
class _UserQueue:
    slots: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(MAX_WORKERS_PER_USER))
    queries: int = 0


class WorkerPool:
    def __init__(self) -> None:
        self._slots = asyncio.Semaphore(MAX_WORKERS)
        self._users: dict[str, _UserQueue] = {}
        self._idle: dict[_Worker, asyncio.TimerHandle] = {}

    async def run(self, user: str, client: Client, query: Query) -> Result:
        """Runs a query with the user's client.

        Raises StatusError: 429 if too many are waiting, 504 after the time limit, and 503 if the worker fails.
        """
        queue = self._users.get(user) or _UserQueue()
        total = sum(other.queries for other in self._users.values())
        if queue.queries >= MAX_QUERIES_PER_USER or total >= MAX_QUERIES:
            raise StatusError(429, "TooManyRequests", "too many diagnostics are running; try again shortly")
        self._users[user] = queue
        queue.queries += 1
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_SECONDS), queue.slots, self._slots:
                return await self._run_on_worker(query, Relay(client, query.probe))
        except TimeoutError:
            raise errors.timeout(f"no result within {QUERY_TIMEOUT_SECONDS} s; use skiffctl") from None
        except EOFError:
            raise errors.service_unavailable("the diagnostics worker has exited; see the apiserver's log") from None
        except OSError as error:
            raise errors.service_unavailable(f"the diagnostics worker failed: {error}") from None
        finally:
            queue.queries -= 1
            if not queue.queries:
                del self._users[user]

    async def _run_on_worker(self, query: Query, relay: Relay) -> Result:
        worker = self._take_idle() or _Worker()
        try:
            result = await worker.run(query, relay)
        except BaseException:  # it may still be busy with this user's query, so nobody else may get it
            worker.kill()
            raise
        self._idle[worker] = asyncio.get_running_loop().call_later(IDLE_SECONDS, self._retire, worker)
        return result

    def _take_idle(self) -> _Worker | None:
        while self._idle:
            worker, timer = self._idle.popitem()
            timer.cancel()
            if worker.process.poll() is None:
                return worker
            worker.kill()
        return None

    def _retire(self, worker: _Worker) -> None:
        del self._idle[worker]
        worker.kill()
