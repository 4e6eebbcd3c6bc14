"""Several processes serve one port. This module starts them, restarts them, and stops them.

All take connections from one listening socket, so a busy one gets few, and one that hangs gets none. Each has its own
watch cache, and etcd keeps them consistent, like apiservers on different machines. There are `--workers` of them, and
up to `--max-workers` while those are busy, since each takes 50 MB and the memory of its caches.
"""

import asyncio
import ctypes
import logging
import math
import os
import re
import signal
import socket
import struct
import sys
from collections.abc import Awaitable, Callable, Iterable
from contextlib import closing, suppress
from functools import partial
from itertools import chain

import msgspec
from msgspec.structs import replace

from component_base import metrics, processes, subprocesses
from component_base.clock import Clock
from component_base.tasks import restart_on_failure, spawn
from serving.http1_protocol import HttpServerState

log = logging.getLogger(__name__)
#: Tells a process that it is a worker, and which one: a `Worker` as JSON.
WORKER_ENV_VAR = "SKIFF_WORKER"
_PR_SET_PDEATHSIG = 1
#: Delay before restarting a worker that exited.
RESTART_DELAY_SECONDS = 1.0
#: How often the first worker samples the CPU usage of all workers.
SAMPLE_SECONDS = 5.0
#: A worker is added when average CPU utilization exceeds this.
SCALE_UP_UTILIZATION = 0.7
#: The last core is left to etcd and other components, unless the workers are busy for this many samples. Waiting for
#: saturation would be too late: each connection that moves costs a handshake.
SCALE_UP_SAMPLES = 6
#: The newest worker stops when the others could do all the work at this CPU utilization, for this many samples.
SCALE_DOWN_UTILIZATION, SCALE_DOWN_SAMPLES = 0.2, 120
#: How often workers compare their loads, and the tolerated multiple of the mean load.
BALANCE_SECONDS, MAX_LOAD_RATIO = 1.0, 1.2
#: Accept delay of a worker with too much load, and of one with more connections than the mean.
HIGH_LOAD_DELAY, MANY_CONNECTIONS_DELAY = 0.005, 0.002
_ROW = struct.Struct("III")


class Worker(msgspec.Struct, frozen=True):
    """The identity and inherited file descriptors of an apiserver worker process, one of `count` when it started."""

    index: int = 0
    count: int = 1
    #: The result of `open_metrics_socket_pairs`; empty for a process that never has other workers.
    mailboxes: tuple[tuple[int, int], ...] = ()
    #: Descriptors: of a file in memory with a row for each worker, and of the listening socket.
    loads: int = -1
    listener: int = -1
    parent: int = 0

    @property
    def is_first(self) -> bool:
        """Whether this is the first worker process, which runs the tasks needed once per apiserver, such as etcd
        compaction.
        """
        return self.index == 0

    @property
    def is_alone(self) -> bool:
        return not self.mailboxes

    def publish_load(self, load: int | None, connections: int = 0) -> tuple[float, float, int]:
        """Publishes this worker's load, or None if it accepts no clients.

        Returns the mean load, the mean number of connections, and the number of accepting workers.
        """
        os.pwrite(self.loads, _ROW.pack(load is not None, load or 0, connections), self.index * _ROW.size)
        rows = _ROW.iter_unpack(os.pread(self.loads, os.fstat(self.loads).st_size, 0))
        count, loads, connections = map(sum, zip(*rows, strict=True))
        return loads / max(count, 1), connections / max(count, 1), count


async def balance_connections(worker: Worker, state: HttpServerState) -> None:
    """Sheds clients and delays accepts while this worker has more pending requests than the others. Runs forever.

    Connections are long-lived: otherwise the first worker would keep every node that connected before the others
    started, however idle those are. And among idle workers, the same one may always wake first.
    """
    previous_peak = load = surplus = 0

    def accept_delay() -> float:
        _, mean, _ = worker.publish_load(load, len(state.connections))
        return HIGH_LOAD_DELAY if surplus else MANY_CONNECTIONS_DELAY if len(state.connections) > mean else 0.0

    state.accept_delay = accept_delay
    try:
        while True:
            load, previous_peak, state.peak_in_flight = (
                min(previous_peak, state.peak_in_flight),
                state.peak_in_flight,
                0,
            )  # ignore a single burst
            mean, _, count = worker.publish_load(load, len(state.connections))
            # Shed only half the surplus: the other workers report their new clients two samples later.
            state.surplus_connections = surplus = max(
                0, math.ceil((load - max(math.ceil(mean), MAX_LOAD_RATIO * mean)) / 2)
            )
            await state.clock.sleep(BALANCE_SECONDS if count > 1 else SAMPLE_SECONDS)
    finally:
        state.accept_delay = None
        worker.publish_load(None)


def worker_from_environment() -> Worker | None:
    """Returns this process's `Worker` if the first worker spawned it, otherwise None. It then exits with its parent."""
    if WORKER_ENV_VAR not in os.environ:
        return None
    worker = msgspec.json.decode(os.environ.pop(WORKER_ENV_VAR), type=Worker)
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM)
    if os.getppid() != worker.parent:
        sys.exit("the first worker has exited")
    return worker


class WorkerPool:
    """Supervises and autoscales the additional worker processes, once `first` has opened the port.

    The total, including `first`, stays between `first.count` and `max_workers`. Workers beyond `first.count` start only
    if all of them fit into `memory_bytes`.
    """

    def __init__(self, first: Worker, max_workers: int, clock: Clock, memory_bytes: float = math.inf) -> None:
        self._memory_bytes = memory_bytes
        self._first = first
        self._clock = clock
        self._min_workers = first.count
        self._max_workers = max_workers
        self._tasks: list[asyncio.Task[None]] = []
        #: CPU time of each worker at the last sample, by PID.
        self._cpu_seconds = {os.getpid(): 0.0}
        self._idle_samples = self._busy_samples = 0
        #: Whether the newest worker was serving at the last sample. Filling its caches does not count as load.
        self._is_settled = False
        self._has_reported_memory = False

    async def run(self) -> None:
        """Scales the worker processes with CPU load until cancelled, then stops them."""
        try:
            while True:
                while len(self._tasks) + 1 < self._min_workers:
                    self._add()
                sampled_at = self._clock.monotonic()
                await self._clock.sleep(SAMPLE_SECONDS if self._max_workers > self._min_workers else 3600.0)
                self._autoscale(self._clock.monotonic() - sampled_at)
        finally:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)

    def _add(self) -> None:
        index = len(self._tasks) + 1
        self._tasks.append(
            spawn(
                restart_on_failure(partial(self._supervise, index), f"worker {index}", self._clock), f"worker {index}"
            )
        )

    def _autoscale(self, elapsed: float) -> None:
        """Starts or stops a worker, based on CPU usage in the last `elapsed` seconds."""
        used = {pid: processes.cpu_seconds(pid) for pid in self._cpu_seconds}
        busy_cores = sum(used[pid] - before for pid, before in self._cpu_seconds.items()) / elapsed
        self._cpu_seconds, count = used, len(self._tasks) + 1
        self._idle_samples = self._idle_samples + 1 if busy_cores < SCALE_DOWN_UTILIZATION * (count - 1) else 0
        self._busy_samples = self._busy_samples + 1 if busy_cores > SCALE_UP_UTILIZATION * count else 0
        was_settled, self._is_settled = (
            self._is_settled,
            count == 1 or count - 1 in accepting_workers(self._first.loads),
        )
        required_samples = SCALE_UP_SAMPLES if count + 1 == len(os.sched_getaffinity(0)) else 1
        if was_settled and self._busy_samples >= required_samples and count < self._max_workers:
            if self._has_memory_for(count + 1):
                self._is_settled = False
                self._add()
        elif self._idle_samples > SCALE_DOWN_SAMPLES and count > self._min_workers:
            self._idle_samples = 0
            self._tasks.pop().cancel()

    def _has_memory_for(self, count: int) -> bool:
        """Returns whether `count` workers fit. Each has the same caches, and so about the size of this one."""
        needed = (count - self._min_workers) * processes.anonymous_bytes(os.getpid())
        if needed <= self._memory_bytes:
            return True
        if not self._has_reported_memory:
            self._has_reported_memory = True
            log.info("busy, but %d workers would need %d MiB of --autoscaled-workers-memory", count, needed >> 20)
        return False

    def _start(self, worker: Worker) -> subprocesses.Process:
        """Starts a worker process with this process's command line."""
        environment = os.environ | {WORKER_ENV_VAR: msgspec.json.encode(worker).decode()}
        # Ctrl-C in a terminal is for this process alone, which then ends the others. And Linux may give each session
        # one share of a busy host (autogroups, sched(7)): workers need one each, like the other services.
        shared = worker.loads, worker.listener, *chain(*worker.mailboxes)
        return subprocesses.start(
            sys.orig_argv, env=environment, start_new_session=True, pass_fds=shared, for_user=True
        )

    async def _supervise(self, index: int) -> None:
        """Runs a worker process and restarts it whenever it exits."""
        worker = replace(self._first, index=index, count=max(index + 1, self._min_workers), parent=os.getpid())
        while True:
            process = self._start(worker)
            self._cpu_seconds[process.pid] = 0.0
            exited = processes.wait_for_pid(process.pid)
            try:
                try:
                    await asyncio.shield(exited)
                finally:
                    process.terminate()
                    await exited
            finally:
                del self._cpu_seconds[process.pid]
                process.terminate()  # at the second signal, it no longer waits for its clients
                code = process.wait()
            worker.publish_load(None)
            log.error("worker %d (process %d) exited with code %d; restarting", index, process.pid, code)
            await self._clock.sleep(RESTART_DELAY_SECONDS)


METRICS_TIMEOUT_SECONDS = 2.0
#: Any other request to a worker is a query of the history.
_METRICS_REQUEST = b"m"
MAX_REQUEST_BYTES = 4096
_SAMPLE = re.compile(r"([\w:]+)(\{?)(.*)")


def open_metrics_socket_pairs(count: int) -> tuple[tuple[int, int], ...]:
    """Creates the socket pairs over which apiserver worker processes request each other's metrics.

    Returns (receiving descriptor, sending descriptor) for each of `count` workers. A requester sends a socket to which
    the worker writes its metrics. The pairs have no address and are only inherited, so no other process can reach a
    worker or pose as one.
    """
    pairs = (socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) for _ in range(count))
    return tuple((own.detach(), others.detach()) for own, others in pairs)


async def serve_workers(worker: Worker, query_history: Callable[[bytes], Awaitable[bytes]]) -> None:
    """Responds to the other workers' `call`. Runs until it is cancelled."""
    loop = asyncio.get_running_loop()

    def receive() -> None:
        with suppress(BlockingIOError):
            request, descriptors, _, _ = socket.recv_fds(mailbox, MAX_REQUEST_BYTES, 1)
            for descriptor in descriptors:
                spawn(respond(request, socket.socket(fileno=descriptor)), "respond to a worker")

    async def respond(request: bytes, connection: socket.socket) -> None:
        _, writer = await asyncio.open_unix_connection(sock=connection)
        with closing(writer):
            is_metrics = request == _METRICS_REQUEST
            body = await (asyncio.to_thread(metrics.exposition) if is_metrics else query_history(request))
            if not writer.is_closing():
                writer.write(body)

    with socket.socket(fileno=os.dup(worker.mailboxes[worker.index][0])) as mailbox:
        loop.add_reader(mailbox, receive)
        try:
            await asyncio.Event().wait()
        finally:
            loop.remove_reader(mailbox)


async def call(worker: Worker, index: int, request: bytes) -> bytes:
    """Sends a request to the worker with this index, and returns its response. Raises OSError."""
    ours, theirs = socket.socketpair()
    with ours, theirs, socket.socket(fileno=os.dup(worker.mailboxes[index][1])) as mailbox:
        socket.send_fds(mailbox, [request], [theirs.fileno()])
        reader, writer = await asyncio.open_unix_connection(sock=ours.dup())
    with closing(writer):
        return await reader.read()


def accepting_workers(loads: int) -> list[int]:
    """Returns the indexes of the apiserver worker processes that accept connections.

    `loads` is the descriptor of the shared file in which each worker publishes its load.
    """
    rows = _ROW.iter_unpack(os.pread(loads, os.fstat(loads).st_size, 0))
    return [index for index, (takes_clients, _, _) in enumerate(rows) if takes_clients]


def serves_alone(worker: Worker) -> bool:
    """Returns whether no other worker accepts clients now."""
    return worker.is_alone or set(accepting_workers(worker.loads)) <= {worker.index}


async def exposition(worker: Worker) -> bytes:
    """Returns the metrics of this process, or of all workers that respond."""
    if worker.is_alone:
        return await asyncio.to_thread(metrics.exposition)
    indexes = sorted({worker.index, *accepting_workers(worker.loads)})
    responses = await asyncio.gather(*(_fetch_metrics(worker, index) for index in indexes))
    return (await asyncio.to_thread(merge_metrics, zip(indexes, responses, strict=True))).encode()


async def _fetch_metrics(worker: Worker, index: int) -> str:
    if index == worker.index:
        return (await asyncio.to_thread(metrics.exposition)).decode()
    try:
        async with asyncio.timeout(METRICS_TIMEOUT_SECONDS):
            return (await call(worker, index, _METRICS_REQUEST)).decode()
    except (OSError, TimeoutError) as error:
        log.info("failed to fetch metrics of worker %d: %s", index, str(error) or "no response")
        return ""


def merge_metrics(texts: Iterable[tuple[int, str]]) -> str:
    """Merges the Prometheus texts of several worker processes, given as (worker index, text), into one.

    Labels each sample with its worker and groups the samples by metric name, as the text format requires.
    """
    families: dict[str, list[str]] = {}
    for index, text in texts:
        for block in f"\n{text}".split("\n# HELP ")[1:]:
            lines = f"# HELP {block}".splitlines()
            family = families.setdefault(block.split(maxsplit=1)[0], [line for line in lines if line.startswith("#")])
            for name, brace, rest in (match.groups() for match in map(_SAMPLE.match, lines) if match):
                family.append(f'{name}{{worker="{index}"{"," if brace else "}"}{rest}')
    return "".join(f"{line}\n" for family in families.values() for line in family)
