"""Copies a group of volumes from one node's agent to another's, in rounds. Functions raise AgentError."""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field

from component_base.clock import SystemClock
from component_base.tasks import wait_for_first
from contracts.volume_records import REPLICA, Copy
from kubelet.volumes.local_path_store import ClaimRecord
from skiff.node.workflow import Reporter
from skiff.operations.agent_client import Agent, AgentError, UnreachableError
from skiff.operations.agent_connection import printable
from skiff.volumes.agent.blocks import KEY_BYTES
from skiff.volumes.agent.delta_messages import DeltaRound, Outcome
from skiff.volumes.agent.delta_receiver import DeltaReceiver
from skiff.volumes.agent.delta_sender import DeltaSender
from skiff.volumes.agent.file_list import Round
from skiff.volumes.agent.receiver import Receiver
from skiff.volumes.agent.sender import Sender

PROGRESS_SECONDS = 5.0
#: How long the destination may take to report its own error after the source has failed.
OTHER_ERROR_SECONDS = 2.0
MAX_LIVE_ROUNDS = 4
#: Another round only pays if the last one was this long, and less than half as long as the one before.
MIN_ROUND_SECONDS = 3.0
#: Only real data earn time: holes cost a tenant nothing.
BASE_TIMEOUT_SECONDS, MIN_BYTES_PER_SECOND = 3600.0, 50_000


async def relay(source: Agent, destination: Agent, size: int, report: Reporter, *calls: Awaitable[None]) -> None:
    """Connects the streams of two agents during their `calls`, of which the destination's must come first."""
    clock = SystemClock()
    deadline = clock.monotonic() + BASE_TIMEOUT_SECONDS + size / MIN_BYTES_PER_SECOND

    async def show_progress() -> None:
        while clock.monotonic() < deadline:
            await clock.sleep(PROGRESS_SECONDS)
            report(f"sent {source.relayed_bytes / 1e6:.0f} MB of at most {size / 1e6:.0f} to node {destination.node}")
        raise AgentError(f"the transfer from node {source.node} to node {destination.node} takes too long")

    source.peer, destination.peer, source.relayed_bytes = destination, source, 0
    tasks = list(map(asyncio.ensure_future, calls))
    try:
        await wait_for_first(asyncio.gather(*tasks), show_progress())
    except AgentError as error:
        if isinstance(error, UnreachableError) and error.node == destination.node:
            raise
        # rsync passes the receiver's exit code to the sender, which may end first, and does not know the reason.
        receiver = tasks[0]
        await asyncio.wait([receiver], timeout=OTHER_ERROR_SECONDS)
        if receiver.done() and not receiver.cancelled() and (cause := receiver.exception()) not in (None, error):
            raise AgentError("; ".join(dict.fromkeys(map(str, (cause, error))))) from error
        raise
    finally:
        source.peer = destination.peer = None
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def send_round(
    source: Agent,
    destination: Agent,
    send: Callable[[Sender, str, bool], None],
    name: str,
    planned: Round,
    size: int,
    report: Reporter,
) -> str:
    """Copies about `size` bytes of a volume with `send`. Returns what the destination cannot store, or ""."""
    attributes = await source.call(Sender.list_attributes, name)
    is_checked = attributes is not None
    if attributes is not None:
        await destination.call(Receiver.expect_attributes, name, attributes)
    calls = destination.call(Receiver.receive, name, planned), source.call(send, name, is_checked)
    await relay(source, destination, size, report, *calls)
    return printable(await destination.call(Receiver.describe_gaps, name)) if is_checked else ""


def check_complete(claim: ClaimRecord, node: str, gaps: str) -> None:
    """Fails if the copy that pods are to get lacks something."""
    if gaps:
        raise AgentError(f"PVC {claim} stays as it is: node {node} cannot store {gaps}; choose another node")


@dataclass
class GroupCopy:
    """One transfer: `copy_live`, then `finish_stopped` or `finish_running`, then `seal`."""

    source: Agent
    destination: Agent
    claims: Mapping[str, ClaimRecord]
    report: Reporter
    #: Since the epoch: the copy has all that was written before.
    milliseconds: int = 0
    #: By volume, what its copy lacks after the last round, or "".
    gaps: dict[str, str] = field(default_factory=dict)
    #: By volume, after `seal`. The bytes are known only where a replica was updated by blocks.
    outcomes: dict[str, Outcome] = field(default_factory=dict)
    written_bytes: dict[str, int] = field(default_factory=dict)
    #: By volume, of how many files that differed without a change the destination keeps its earlier version.
    kept_files: dict[str, int] = field(default_factory=dict)
    #: Why rsync copies whole files, or "".
    fallback: str = ""
    _has_blocks: bool = False
    #: By volume, the destination's earlier replica, or "".
    _bases: dict[str, str] = field(default_factory=dict)
    _size: int = 0

    async def copy_live(self, needs_listing: bool = False) -> None:
        """Copies as much as is useful while the pods run. `finish_running` needs a listing."""
        for name, claim in self.claims.items():
            base, has_files = await self.destination.call(Receiver.begin, name, claim)
            self._bases[name] = base or ""
            await self.source.call(Sender.begin, name, base or "", has_files)
        self.fallback = await self._begin_blocks()
        self._has_blocks = not self.fallback
        clock, previous = SystemClock(), float("inf")
        for number in range(MAX_LIVE_ROUNDS):
            if self._has_blocks:
                deltas = await self.source.call(DeltaSender.plan_delta, False)
                started = clock.monotonic()  # another round would not shorten the scan
                await self._copy_blocks(deltas, is_final=False, is_first=number == 0)
            else:
                started = clock.monotonic()
                rounds = await self.source.call(Sender.plan_round, False)
                is_unlisted = any(planned.files is None for planned in rounds.values())
                if is_unlisted and needs_listing:
                    raise AgentError(f"a volume with so many files cannot be replicated, since {self.fallback}")
                await self._copy(rounds, is_final=False)
                if is_unlisted:
                    break
            seconds = clock.monotonic() - started
            if not MIN_ROUND_SECONDS < seconds < previous / 2:
                break
            previous = seconds

    async def finish_stopped(self) -> None:
        self.milliseconds = int(SystemClock().now() * 1000)
        if self._has_blocks:
            await self._copy_blocks(await self.source.call(DeltaSender.plan_delta, True), is_final=True)
        else:
            await self._copy(await self.source.call(Sender.plan_round, True), is_final=True)
        await self.source.call(Sender.check_unchanged)

    async def finish_running(self) -> None:
        self.milliseconds = int(SystemClock().now() * 1000)
        claims = list(map(str, self.claims.values()))
        if self._has_blocks:
            await self._copy_blocks(await self.source.call(DeltaSender.capture_delta, claims), is_final=True)
        else:
            await self._copy(await self.source.call(Sender.plan_capture, claims), is_final=True)

    def check_complete(self) -> None:
        for name, gaps in self.gaps.items():
            check_complete(self.claims[name], self.destination.node, gaps)

    async def update_images(self) -> None:
        """Has the destination copy `sized` volumes into its pool. Only one round may lie between two calls."""
        for name, claim in self.claims.items():
            if claim.is_sized:
                self.report(f"writing PVC {claim} to the pool of node {self.destination.node}")
                await self.destination.call(Receiver.update_image, name, claim)

    async def seal(self, generations: Mapping[str, int]) -> dict[str, str]:
        """Completes the replicas, and returns their names."""
        copies = {name: Copy(REPLICA, generations[name], self.milliseconds) for name in self.claims}
        for name in self.claims if self._has_blocks else ():
            if paths := await self.source.call(DeltaSender.list_differing, name):
                self.kept_files[name] = await self.destination.call(DeltaReceiver.keep_differing, name, paths)
        await self.destination.call(Receiver.seal, copies)
        names = {name: str(copy) for name, copy in copies.items()}
        if not self._has_blocks:
            await self.source.call(Sender.remember, names)
            fallback = self.fallback and f"its changed files were written as a whole, since {self.fallback}"
            self.outcomes = {name: Outcome(fallback=fallback) for name in names}
            return names
        for name, replica in names.items():
            self.outcomes[name] = await self.source.call(DeltaSender.record, name, replica)
            if self._bases[name]:
                self.written_bytes[name] = await self.destination.call(DeltaReceiver.written_bytes, name)
        return names

    async def _begin_blocks(self) -> str:
        """Tells the source what the destination has. Returns why they cannot transfer blocks, or ""."""
        source, destination, key = self.source, self.destination, secrets.token_bytes(KEY_BYTES)
        if not await source.call(DeltaSender.prepare, self._bases, key):
            return f"node {source.node} has too little memory to list the files"
        bases = {name: await destination.call(DeltaReceiver.describe_base, name, key) for name in self.claims}
        for name, base in bases.items():
            if not await source.call(DeltaSender.accept_base, name, base):
                await relay(source, destination, 0, lambda _: None, self._pass_listing(name))
        return ""

    async def _pass_listing(self, name: str) -> None:
        while listing := await self.destination.call(DeltaReceiver.list_base, name):
            await self.source.call(DeltaSender.add_listing, name, listing)

    async def _copy_blocks(self, rounds: Mapping[str, DeltaRound], is_final: bool, is_first: bool = False) -> None:
        source, destination = self.source, self.destination
        if rounds.keys() != self.claims.keys() or any(bool(p.summary) != is_final for p in rounds.values()):
            raise AgentError(f"node {source.node} has offered something else than was requested")
        if growth := sum(planned.growth for planned in rounds.values()):
            await destination.call(Receiver.check_space, min(growth, 1 << 62))
        for name, planned in rounds.items():
            if planned.has_changes:
                self.report(
                    f"copying {planned.size / 1e6:.1f} MB of PVC {self.claims[name]} to node {destination.node}"
                )
            await relay(source, destination, planned.size, self.report, self._send_batches(name, planned, is_first))
            self.gaps[name] = printable(await destination.call(Receiver.describe_gaps, name))

    async def _send_batches(self, name: str, planned: DeltaRound, is_first: bool) -> None:
        source, destination, incomplete = self.source, self.destination, set[int]()
        destination.peer = None  # blocks flow one way
        while planned.has_changes and (batch := await source.call(DeltaSender.next_batch, name, incomplete)):
            digests = await destination.call(DeltaReceiver.compare, name, batch)
            receiving = asyncio.ensure_future(destination.call(DeltaReceiver.receive_blocks, name))
            sending = asyncio.ensure_future(source.call(DeltaSender.send_blocks, name, digests))
            try:
                _, written = await asyncio.gather(receiving, sending)
            finally:
                receiving.cancel()
                sending.cancel()
                await asyncio.gather(receiving, sending, return_exceptions=True)
            incomplete = await destination.call(DeltaReceiver.accept, name, written, is_first)
        await destination.call(DeltaReceiver.end_round, name, planned.summary)

    async def _copy(self, rounds: Mapping[str, Round], is_final: bool) -> None:
        source, destination = self.source, self.destination
        if rounds.keys() != self.claims.keys() or any(planned.is_final != is_final for planned in rounds.values()):
            raise AgentError(f"node {source.node} has offered something else than was requested")
        if size := sum(planned.size for planned in rounds.values()):
            await destination.call(Receiver.check_space, min(size, 1 << 62))
        self._size = max(self._size, size)
        for name, planned in rounds.items():
            if planned.has_changes:
                size = planned.size or self._size
                self.report(f"copying {size / 1e6:.1f} MB of PVC {self.claims[name]} to node {destination.node}")
                self.gaps[name] = await send_round(source, destination, Sender.send, name, planned, size, self.report)
            await source.call(Sender.finish_round, name, await destination.call(Receiver.finish_round, name, planned))
