"""Hosts and the processes on them: a member's life from its start to a kill, a power cut or a failing disk.

A `Life` is one run of `python -m etcd_raft`: node, state machine and services, on a disk that survives it. After a
kill, its remaining tasks may still run, but can no longer reach disk or network.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import errno
from collections.abc import Callable, Coroutine, Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from etcd_raft.front.server import StoreLimits, create_services
from etcd_raft.interfaces import AppliedProposal, Member
from etcd_raft.member.node import NodeOptions, RaftNode
from etcd_raft.member.replica import Replica
from etcd_raft.member.snapshotting import SnapshotPolicy
from etcd_raft.member.storage import RaftStorage, RecoveredState
from etcd_raft.member.wal_writer import DiskLatencyTracker, MemberStoppedError
from etcd_raft.raft.core import RaftConfig
from etcd_raft.raft.log import LostEntriesError
from etcd_raft.raft.messages import Message, Ready
from etcd_raft.store.machine import StoreMachine
from etcd_raft.store.mvcc.spilling import RecentRecords
from etcd_raft.store.spill_files import SpillFiles
from etcd_raft.transport.receiving import PeerHandler
from etcd_raft.wal.records import CorruptionError, MemberIdentity
from tests.history.operations import Violation
from tests.sim.disk import SimulatedDisk, SimulatedFile
from tests.sim.loop import PROCESS
from tests.sim.transport import SimTransport
from tests.sim.world import PowerCut

if TYPE_CHECKING:
    from tests.sim.stack import Stack

CLUSTER = 0xC
TICK = 0.1
EPOCH = 1_700_000_000.0


class LifeDisk:
    """A wal.FileSystem for one life. After the life is cut off, it drops all changes."""

    def __init__(self, disk: SimulatedDisk) -> None:
        self._disk = disk
        self.is_cut_off = False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._disk, name)

    def create(self, path: str, preallocate: int = 0) -> LifeFile:
        return LifeFile(self._disk.create(path, preallocate), self)

    def open(self, path: str) -> LifeFile:
        return LifeFile(self._disk.open(path), self)

    def rename(self, old: str, new: str) -> None:
        if not self.is_cut_off:
            self._disk.rename(old, new)

    def remove(self, path: str) -> None:
        if not self.is_cut_off:
            self._disk.remove(path)


class LifeFile:
    def __init__(self, file: SimulatedFile, disk: LifeDisk) -> None:
        self._file = file
        self._disk = disk

    def write_at(self, offset: int, data: bytes) -> None:
        if not self._disk.is_cut_off:
            self._file.write_at(offset, data)

    def begin_sync(self, offset: int, size: int) -> None:
        pass

    def sync(self) -> None:
        if not self._disk.is_cut_off:
            self._file.sync()

    def truncate(self, size: int) -> None:
        if not self._disk.is_cut_off:
            self._file.truncate(size)

    def close(self) -> None:
        self._file.close()


class HostClock:
    """The host's monotonic clock runs at its own rate; the nemesis makes its wall clock jump."""

    def __init__(self, host: Host, stack: Stack) -> None:
        self._host = host
        self._stack = stack

    def now(self) -> float:
        return EPOCH + self._stack.now + self._host.wall_offset

    def monotonic(self) -> float:
        return self._stack.now * self._host.rate

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(max(0.0, seconds) / self._host.rate)


class Observed(Replica):
    """A replica that checks its invariants after every step."""

    stack: Stack

    def persist(self, ready: Ready, during_write: Callable[[], None] | None = None) -> None:
        life = self.stack.hosts[self.member_id].life
        if life is None or life.is_in_thread:
            super().persist(ready, during_write)
            return
        try:
            with life.keeping_quiet():
                life.with_faults(lambda: super(Observed, self).persist(ready, during_write), is_log=True)
        except PowerCut:
            self.stack.crash(life.host, power_cut=True)
            raise asyncio.CancelledError from None
        if during_write is not None:
            self.stack.invariants.applied(self.member_id, self.raft.term, ready.entries)

    def apply(self, ready: Ready) -> list[AppliedProposal]:
        self.stack.invariants.applied(self.member_id, self.raft.term, ready.committed)
        return super().apply(ready)

    def finish(self, ready: Ready) -> None:
        super().finish(ready)
        self.stack.check_invariants()


class HeapShelf(SpillFiles):
    """The real one writes files, which a crash leaves without a trace."""

    def __init__(self) -> None: ...

    def add(self, data: bytes) -> bytes:
        return data

    def unmap(self) -> None: ...


class Recorded(StoreMachine):
    """A state machine that reports every revision to the chronicle."""

    def __init__(self, life: Life) -> None:
        super().__init__(lambda: RecentRecords(HeapShelf(), recent_bytes=2000, chunk_bytes=500))
        self._life = life
        self._listen()

    def install(self, loaded: object) -> None:
        super().install(loaded)
        for revision in range(max(self.keyspace.compacted, 2), self.keyspace.revision + 1):
            self._life.tell(revision, self.keyspace.history(revision, revision))
        self._listen()

    def _listen(self) -> None:
        space, commit = self.keyspace, self.keyspace.commit

        def committed(changes: Any) -> None:
            commit(changes)
            self._life.tell(space.revision, changes)

        space.commit = committed  # type: ignore[method-assign]


class _Pace(DiskLatencyTracker):
    def __init__(self, is_quick: bool) -> None:
        self._is_quick = is_quick

    def observe(self, seconds: float, in_loop: bool) -> None:
        pass

    @property
    def is_fast(self) -> bool:
        return self._is_quick


@dataclass
class Host:
    """A machine; its disk survives the processes on it."""

    member: int
    disk: SimulatedDisk = field(default_factory=SimulatedDisk)
    rate: float = 1.0
    wall_offset: float = 0.0
    disk_pace: float = 1.0
    #: An errno with which the next write to the log fails, once.
    disk_error: int = 0
    #: True: the log is written in the event loop, as by a member with a quick disk; False: by a thread.
    waits_for_disk: bool = False
    #: The members when this one joined; None for a founder.
    joins: tuple[Member, ...] | None = None
    #: Removed from the cluster for good.
    is_gone: bool = False
    life: Life | None = None


class Life:
    """A loop.Process."""

    def __init__(self, host: Host, stack: Stack, restart: RecoveredState, storage: RaftStorage, disk: LifeDisk) -> None:
        self.host = host
        self._disk = disk
        self.stack = stack
        self.is_stopped = False
        self.is_alive = True
        self.is_in_thread = False
        self.parked: list[asyncio.Handle] = []
        self.tasks: dict[asyncio.Task[Any], None] = {}
        self.at_death: dict[Callable[[], None], None] = {}
        self.handlers: dict[str, Any] = {}
        self._untold: list[tuple[int, Any]] | None = None
        self._busy: dict[int, float] = {}
        self.context = contextvars.Context()
        self.context.run(PROCESS.set, self)
        config = RaftConfig(
            member_id=host.member,
            catch_up_entries=stack.catch_up,
            log_bytes=stack.log_bytes,
            max_append_bytes=2000,
            max_inflight=8,
            lease_reads=stack.has_lease_reads,
        )
        self.machine = Recorded(self)
        self.storage = storage
        self.replica = Observed(config, stack.rng, storage, restart, self.machine)
        self.replica.stack = stack
        self.clock = HostClock(host, stack)
        self.transport = SimTransport(stack, self)
        options = NodeOptions(
            tick_seconds=TICK,
            request_seconds=4.0,
            name=f"m{host.member:x}",
            client_urls=(f"http://m{host.member:x}:2",),
            snapshots=SnapshotPolicy(entries=stack.snapshot_every, log_bytes=1 << 30, force_factor=1, burst_bytes=0),
            seeds=host.joins or (),
        )
        self.node = RaftNode(self.replica, self.transport, self.clock, stack.rng, options)
        self.node._wal_writer.latency = _Pace(host.waits_for_disk)
        self.node.disconnect_clients = lambda: stack.has_stopped(self, "cannot write the log")
        self.peer_handler = PeerHandler(self.node, storage, self.clock)

    def spawn(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        return self.stack.loop.create_task(work, context=self.context)

    def tell(self, revision: int, records: Any) -> None:
        if self._untold is None:
            self.stack.told(self, revision, records)
        else:
            self._untold.append((revision, records))

    @contextlib.contextmanager
    def keeping_quiet(self) -> Iterator[None]:
        """What is applied while the disk writes counts only if that succeeds."""
        self._untold = []
        try:
            yield
            untold, self._untold = self._untold, None
            for revision, records in untold:
                self.tell(revision, records)
        finally:
            self._untold = None

    async def run(self) -> None:
        limits = StoreLimits(quota_bytes=-1, watch_progress_seconds=1.5)
        hosted = create_services(self.node, self.machine, self.clock, self.stack.rng, limits)
        self.handlers = {service.descriptor.name: service.handler for service in hosted}
        try:
            await self.node.run()
        except MemberStoppedError as reason:
            if isinstance(reason.__cause__, LostEntriesError):  # these disks lose nothing that was synced
                self.stack.problem = self.stack.problem or Violation(f"m{self.host.member:x}: {reason}")
            if self.is_alive:
                self.stack.has_stopped(self, str(reason))

    # Threads; their only work is the disk

    def in_thread(self, executor: object, work: Callable[[], Any], done: asyncio.Future[Any]) -> None:
        loop, rng, host = self.stack.loop, self.stack.rng, self.host
        takes = self.stack.weather.disk * rng.random() * host.disk_pace
        start = loop.time() if executor is None else max(loop.time(), self._busy.get(id(executor), 0.0))
        self._busy[id(executor)] = start + takes
        loop.call_at(start + takes, self._finish_work, executor is not None, work, done, context=self.context)

    def _finish_work(self, is_log: bool, work: Callable[[], Any], done: asyncio.Future[Any]) -> None:
        if not self.is_alive or done.cancelled():
            return
        try:
            self.is_in_thread = True
            result = self.with_faults(work, is_log)
        except PowerCut:
            self.stack.crash(self.host, power_cut=True)
        except (OSError, CorruptionError) as problem:
            done.set_exception(problem)
        else:
            done.set_result(result)
        finally:
            self.is_in_thread = False

    def with_faults(self, work: Callable[[], Any], is_log: bool) -> Any:
        """May raise PowerCut or OSError during the work, depending on the weather."""
        host, rng = self.host, self.stack.rng
        try:
            if is_log and host.disk_error:
                problem, host.disk_error = host.disk_error, 0
                self._fail_disk_after(rng.randrange(1, 4), OSError(problem, errno.errorcode[problem]))
            elif rng.random() < self.stack.weather.cut_during_write:
                self._fail_disk_after(rng.randrange(1, 4), PowerCut())
            return work()
        finally:
            host.disk.before = None

    def _fail_disk_after(self, changes: int, problem: BaseException) -> None:
        left = changes

        def fail(kind: str) -> None:
            nonlocal left
            left -= 1
            if left == 0:
                raise problem

        self.host.disk.before = fail

    # Ends

    def end(self) -> None:
        """From now on, remaining tasks of this life reach neither disk nor network."""
        self.is_alive = False
        self._disk.is_cut_off = True
        self.host.life = None
        if self.is_stopped:
            self.is_stopped = False
            self.stack.loop.resume(self)
        for notice in list(self.at_death):
            notice()
        for task in list(self.tasks):
            task.cancel()

    def receive(self, message: Message) -> None:
        if self.is_alive:
            self.node.deliver([message])


def boot(host: Host, stack: Stack) -> Life | None:
    """None if the power failed again during the start."""
    disk = LifeDisk(host.disk)
    storage = RaftStorage(disk, "/data", 8 * 1024)
    founders = stack.founders if host.joins is None else ()
    try:
        if storage.exists():
            restart = storage.open(founders)
        else:
            restart = storage.create(MemberIdentity(CLUSTER, host.member), founders)
    except PowerCut:
        host.disk.crash(stack.rng)
        return None
    return Life(host, stack, restart, storage, disk)
