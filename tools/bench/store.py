"""Compares the datastore with etcd: throughput, then memory, restart time and idle fsyncs with --keys keys.

The Python load generator needs a core, and limits both sides on large responses. Compare ratios, not rates.
"""

import argparse
import asyncio
import contextlib
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path

import uvloop

from component_base.http2.channel import Http2Channel
from component_base.rpc import RpcError
from component_base.tasks import for_each_concurrently
from skiff_pb.etcd import rpc_pb2
from tests.integration.etcd_raft.processes import KV, MAINTENANCE, MemberProcess

WATCH = rpc_pb2.DESCRIPTOR.services_by_name["Watch"]
VALUE = b"x" * 1024
ROUNDS = 3
IDLE_SECONDS = 5.0
OURS = (sys.executable, "-m", "etcd_raft")

Operation = Callable[[Http2Channel, int], Awaitable[object]]


class Store:
    """A cluster of one kind."""

    def __init__(self, kind: str, program: tuple[str, ...], members: int, directory: Path) -> None:
        self.kind = kind
        self._program = program
        (directory / kind).mkdir()
        self._members = [MemberProcess.make(f"m{number}", directory / kind) for number in range(members)]
        self.channels: list[Http2Channel] = []

    def start(self) -> None:
        cluster = ",".join(f"{member.name}={member.peer_url}" for member in self._members)
        for member in self._members:
            flags = [word for word in member.arguments(cluster) if word.startswith("--")]
            with (member.directory / f"{member.name}.log").open("ab") as log:
                member.process = subprocess.Popen([*self._program, *flags], stdout=log, stderr=log)

    async def put(self, number: int) -> None:
        await put(self.channels[number % len(self.channels)], number)

    async def ready(self) -> None:
        """Four connections, spread over the members."""
        await asyncio.gather(*(member.ready() for member in self._members))
        self.channels = [self._members[number % len(self._members)].channel() for number in range(4)]

    def resident_megabytes(self) -> float:
        pids = [member.process.pid for member in self._members if member.process]
        pages = [int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in pids]
        return sum(pages) * 4096 / 2**20 / len(pages)

    def syncs(self) -> float:
        """How often the first member has synced its log since it started."""
        lines = self._members[0].metrics().splitlines()
        found = (line for line in lines if line.startswith("etcd_disk_wal_fsync_duration_seconds_count"))
        return float(next(found).split()[-1])

    async def stop(self) -> None:
        for channel in self.channels:
            await channel.close()
        for member in self._members:
            member.end()


async def transfer_leadership(store: Store) -> None:
    """Makes the first member the leader in both stores: requests to other members take longer."""
    while True:
        statuses = [await channel.unary(MAINTENANCE, "Status", rpc_pb2.Empty()) for channel in store.channels]
        first, leader = statuses[0].header.member_id, statuses[0].leader
        if first == leader:
            return
        for channel, status in zip(store.channels, statuses, strict=True):
            if status.header.member_id == leader:
                with contextlib.suppress(RpcError):  # another member may lead by now
                    await channel.unary(MAINTENANCE, "MoveLeader", rpc_pb2.MoveLeaderRequest(targetID=first))
        await asyncio.sleep(0.2)


async def put(channel: Http2Channel, number: int) -> None:
    await channel.unary(KV, "Put", rpc_pb2.PutRequest(key=b"/bench/%08d" % number, value=VALUE))


async def create(channel: Http2Channel, number: int) -> None:
    key = b"/created/%d/%08d" % (time.monotonic_ns(), number)
    compare = rpc_pb2.Compare(key=key, target=rpc_pb2.Compare.MOD, mod_revision=0)
    write = rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=key, value=VALUE))
    await channel.unary(KV, "Txn", rpc_pb2.TxnRequest(compare=[compare], success=[write]))


async def get(channel: Http2Channel, number: int) -> None:
    await channel.unary(KV, "Range", rpc_pb2.RangeRequest(key=b"/bench/%08d" % (number % 500)))


async def list_500(channel: Http2Channel, number: int) -> None:
    await channel.unary(KV, "Range", rpc_pb2.RangeRequest(key=b"/bench/", range_end=b"/bench0", limit=500))


async def rate(operation: Operation, clients: int, store: Store, seconds: float) -> float:
    """Operations per second of so many clients, each with one call at a time."""
    until = time.monotonic() + seconds
    done = 0

    async def client(number: int) -> None:
        nonlocal done
        channel = store.channels[number % len(store.channels)]
        while time.monotonic() < until:
            await operation(channel, done)
            done += 1

    begin = time.monotonic()
    await asyncio.gather(*(client(number) for number in range(clients)))
    return done / (time.monotonic() - begin)


async def deliveries(watchers: int, store: Store, seconds: float) -> float:
    """Events per second that reach so many watchers while 16 clients write."""
    seen, ready = 0, asyncio.Barrier(watchers + 1)

    async def watch(channel: Http2Channel) -> None:
        nonlocal seen

        async def requests() -> AsyncIterator[rpc_pb2.WatchRequest]:
            create = rpc_pb2.WatchCreateRequest(key=b"/bench/", range_end=b"/bench0")
            yield rpc_pb2.WatchRequest(create_request=create)
            await asyncio.Event().wait()

        async for response in channel.stream(WATCH, "Watch", requests()):
            seen += len(response.events)
            if response.created:
                await ready.wait()

    async with asyncio.TaskGroup() as group:
        watches = [group.create_task(watch(store.channels[number % len(store.channels)])) for number in range(watchers)]
        await ready.wait()
        begin = time.monotonic()
        written = await rate(put, 16, store, seconds) * seconds
        for _ in range(int(200 * seconds)):
            if seen >= written * watchers * 0.99:
                break
            await asyncio.sleep(0.01)
        found = seen / (time.monotonic() - begin)
        for task in watches:
            task.cancel()
    return found


#: Each load with the lowest ratio that we accept, for one member and for three; 0: any.
LOADS: dict[str, tuple[Callable[[Store, float], Awaitable[float]], float, float]] = {
    "put 1 KB, 1 client": (partial(rate, put, 1), 1.0, 1.0),
    "put 1 KB, 16 clients": (partial(rate, put, 16), 0.0, 0.0),
    "put 1 KB, 100 clients": (partial(rate, put, 100), 1.0, 2.0),
    "create by txn, 100 clients": (partial(rate, create, 100), 0.0, 0.0),
    "get, 16 clients": (partial(rate, get, 16), 1.0, 1.0),
    "get, 100 clients": (partial(rate, get, 100), 1.0, 1.0),
    "list 500 keys, 16 clients": (partial(rate, list_500, 16), 2.0, 2.0),
    "watch, 20 watchers": (partial(deliveries, 20), 1.0, 1.0),
    "watch, 200 watchers": (partial(deliveries, 200), 1.0, 1.0),
}


def row(name: str, etcd: float, ours: float, budget: float = 0.0) -> None:
    ratio = ours / etcd if etcd else float("nan")
    verdict = f"{budget:8.1f}  {'met' if ratio >= budget else 'missed'}" if budget else ""
    print(f"{name:28}{etcd:10.1f}{ours:10.1f}{ratio:8.2f}{verdict}", flush=True)


async def measure(stores: Sequence[Store], benchmark: Callable[[Sequence[Store]], Awaitable[None]]) -> None:
    for store in stores:
        store.start()
    try:
        await asyncio.gather(*(store.ready() for store in stores))
        await benchmark(stores)
    finally:
        await asyncio.gather(*(store.stop() for store in stores))


async def measure_loads(stores: Sequence[Store], seconds: float, members: int) -> None:
    await asyncio.gather(*(put(store.channels[0], number) for store in stores for number in range(500)))
    print(f"{f'{members} member(s)':28}{'etcd':>10}{'ours':>10}{'ratio':>8}{'budget':>8}")
    for name, (load, *budgets) in LOADS.items():
        samples: dict[str, list[float]] = {store.kind: [] for store in stores}
        for store in [*stores] * ROUNDS:
            await transfer_leadership(store)
            samples[store.kind].append(await load(store, seconds))
        row(name, statistics.median(samples["etcd"]), statistics.median(samples["ours"]), budgets[members > 1])
    row("MB per member after these", *(store.resident_megabytes() for store in stores))


async def measure_overhead(stores: Sequence[Store], keys: int) -> None:
    """What so many keys of 1 KB cost; smaller is better. Needs new stores: loads leave more in the faster one."""
    memory = []
    restart = []
    idle = []
    for store in stores:
        before = store.resident_megabytes()
        await for_each_concurrently(range(keys), store.put, 25 * len(store.channels))
        memory.append((store.resident_megabytes() - before) / keys * 1_000_000)
        syncs = store.syncs()
        await asyncio.sleep(IDLE_SECONDS)
        idle.append((store.syncs() - syncs) / IDLE_SECONDS)
        await store.stop()
        begin = time.monotonic()
        store.start()
        await store.ready()
        restart.append(time.monotonic() - begin)
    row("MB for a million keys", *memory)
    row(f"restart with {keys} keys, s", *restart)
    row("idle, syncs a second", *idle)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--members", type=int, nargs="*", default=[1, 3], help="sizes of the clusters to compare")
    parser.add_argument("--seconds", type=float, default=2.0, help="length of one round")
    parser.add_argument("--keys", type=int, default=200_000, help="keys to measure memory and restart with; 0: none")
    parser.add_argument("--upstream", type=Path, default=Path("/usr/bin"), metavar="DIRECTORY", help="where etcd is")
    arguments = parser.parse_args()
    commands = {"etcd": (str(arguments.upstream.resolve() / "etcd"),), "ours": OURS}
    runs = [(n, partial(measure_loads, seconds=arguments.seconds, members=n)) for n in arguments.members]
    for members, benchmark in [*runs, (1, partial(measure_overhead, keys=arguments.keys))] if arguments.keys else runs:
        with tempfile.TemporaryDirectory() as directory:
            stores = [Store(kind, command, members, Path(directory)) for kind, command in commands.items()]
            uvloop.run(measure(stores, benchmark))
