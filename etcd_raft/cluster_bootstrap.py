"""Bootstraps a member: it starts a new cluster, joins an existing one, or restarts from its data directory.

A member that has lost its data must not bootstrap its cluster again: it may have voted already, and could vote twice.
So with an empty data directory it first checks whether its peers know it.
"""

import asyncio
import contextlib
import logging
from collections.abc import Sequence
from dataclasses import dataclass

from component_base.clock import SystemClock
from component_base.rpc import ClientTls, RpcError
from etcd_raft.front.settings import StoreSettings
from etcd_raft.interfaces import Member
from etcd_raft.member import roster
from etcd_raft.member.roster import ConfChangeContext, MemberRoster
from etcd_raft.member.storage import RecoveredState, Storage
from etcd_raft.raft.membership import Change, ChangeKind, MembershipError, decode_change
from etcd_raft.raft.messages import CHANGES
from etcd_raft.store import requests
from etcd_raft.transport.outgoing import PEER
from etcd_raft.transport.peer_queries import call_peer
from etcd_raft.wal.records import RECOVERY, Identity
from skiff_pb.raft import peer_pb2

log = logging.getLogger(__name__)

PEER_TIMEOUT_SECONDS = 2.0
#: An upper bound on any datastore's sustained write rate.
REVISIONS_IN_A_SECOND = 10_000
#: The minimum revision bump, in case the clock is behind or was ahead. It exceeds what a member can have missed.
REVISIONS_AHEAD = 1_000_000_000


class BootstrapError(Exception):
    """The member cannot start with these flags; the text says what to do."""


@dataclass(frozen=True, slots=True)
class BootstrapResult:
    """The state from which a member starts, and the peers to contact when it joins a cluster."""

    restart: RecoveredState
    #: Members to contact before the log has named them.
    seeds: tuple[Member, ...] = ()


def initial_members(settings: StoreSettings) -> list[Member]:
    """Returns the members in --initial-cluster. Their IDs are the same on all members with the same flags."""
    return [
        Member(roster.member_id(urls, settings.values["initial-cluster-token"]), name, urls, ())
        for name, urls in settings.initial_cluster.items()
    ]


async def bootstrap_member(settings: StoreSettings, storage: Storage) -> BootstrapResult:
    """Opens or initializes the data directory. Raises `BootstrapError`, CorruptionError or OSError."""
    members = initial_members(settings)
    if await asyncio.to_thread(storage.exists):
        bootstrap = members if settings.is_new_cluster else ()
        restart = await asyncio.to_thread(storage.open, bootstrap)
        if settings.values["force-new-cluster"]:
            restart = await asyncio.to_thread(force_new_cluster, storage, restart)
        else:
            _check_owner(settings, restart)
        return BootstrapResult(restart)
    if await asyncio.to_thread(storage.has_snapshots):
        raise BootstrapError(
            f"{settings.data_dir} holds snapshots but no write-ahead log, so what came after them is lost; remove the "
            "member and add it again with an empty data directory, or restore a backup"
        )
    if await asyncio.to_thread(storage.watermark.read):
        raise BootstrapError(f"the write-ahead log of {settings.data_dir} is missing; mount its disk, or {RECOVERY}")
    if settings.values["force-new-cluster"]:
        raise BootstrapError(f"--force-new-cluster needs an existing member's data; {settings.data_dir} is empty")
    others = [url for m in members if m.name != settings.name for url in m.peer_urls]
    own = next(member for member in members if member.name == settings.name)
    responses = await asyncio.gather(*(fetch_members(url, settings.peer_client_tls) for url in others))
    known = [response for response in responses if response is not None]
    if settings.is_new_cluster:
        if any(m.id == own.id and m.client_urls for response in known for m in response.members):
            raise BootstrapError(
                f"member {own.id:x} ({own.name}) belongs to a running cluster already but its data directory "
                f"{settings.data_dir} is empty; remove it with `etcdctl member remove`, add it again and start it "
                "with --initial-cluster-state=existing"
            )
        identity = Identity(
            roster.cluster_id([m.id for m in members], settings.values["initial-cluster-token"]), own.id
        )
        for url, response in zip(others, responses, strict=True):
            if response is not None and response.cluster_id != identity.cluster_id:
                raise BootstrapError(
                    f"the member at {url} is in cluster {response.cluster_id:x}, but these flags define cluster "
                    f"{identity.cluster_id:x}; give all members the same --initial-cluster and --initial-cluster-token"
                )
        nameless = [Member(m.id, "", m.peer_urls, ()) for m in members]
        return BootstrapResult(await asyncio.to_thread(storage.create, identity, nameless))
    return await _join(settings, storage, known)


def _roster(restart: RecoveredState) -> MemberRoster:
    """Returns the membership stored in the data directory; the last changes may not be committed yet."""
    known = MemberRoster.decode(restart.snapshot.header.membership) if restart.snapshot is not None else MemberRoster()
    for entry in restart.entries:
        if entry.kind in CHANGES:
            change = decode_change(entry.data)
            with contextlib.suppress(MembershipError):
                known.check(change)
                known.apply(change)
    return known


def _check_owner(settings: StoreSettings, restart: RecoveredState) -> None:
    """A member may change its name or its address; if both differ, the data directory belongs to another member.

    A lone member that has never run, since its data directory comes from a backup, has no name yet: it may be anywhere.
    """
    known = _roster(restart)
    mine = known.get(restart.identity.member_id)
    if mine is None or mine.name == settings.name or set(mine.peer_urls) & set(settings.advertise_peer_urls):
        return
    if not mine.name and len(known.members()) == 1:
        return
    raise BootstrapError(
        f"--data-dir {settings.data_dir} belongs to member {mine.id:x} ({mine.name or 'without a name yet'}) at "
        f"{','.join(mine.peer_urls)}, not to {settings.name} at {','.join(settings.advertise_peer_urls)}; give the "
        "data directory of this member"
    )


def force_new_cluster(storage: Storage, restart: RecoveredState) -> RecoveredState:
    """--force-new-cluster: the other members are lost for good; continues alone with this member's data.

    Without a majority, entries that were never acknowledged cannot be told from others, so all are kept. This member
    may have missed some that clients have seen, so the revision is raised: they notice, and read everything again.
    """
    known = _roster(restart)
    own = restart.identity.member_id
    words = roster.encode_context(ConfChangeContext(0, 0))
    changes = []
    mine = known.get(own)
    if mine is None:
        raise BootstrapError(f"member {own:x} is not in the stored membership; cannot force a new cluster")
    if mine.is_learner:
        changes.append(Change(ChangeKind.ADD_VOTER, own, words))
    changes += [Change(ChangeKind.REMOVE, member.id, words) for member in known.members() if member.id != own]
    log.warning("forcing a new cluster: removing %d other members", len(known.members()) - 1)
    raised = requests.BumpRevision(int(SystemClock().now() * REVISIONS_IN_A_SECOND), REVISIONS_AHEAD)
    return storage.take_over(restart, changes, requests.entry(raised))


async def _join(settings: StoreSettings, storage: Storage, known: Sequence[peer_pb2.MembersReply]) -> BootstrapResult:
    if not known:
        raise BootstrapError(
            "cannot join the cluster: no member in --initial-cluster is reachable"
        )
    wanted = set(settings.advertise_peer_urls)
    for response in known:
        mine = next((m for m in response.members if wanted & set(m.peer_urls)), None)
        if mine is None:
            continue
        if mine.client_urls:
            raise BootstrapError(
                f"a member with peer address {','.join(mine.peer_urls)} has run before but the data directory "
                f"{settings.data_dir} is empty; `etcdctl member remove {mine.id:x}`, then add it again"
            )
        seeds = tuple(
            Member(m.id, m.name, tuple(m.peer_urls), tuple(m.client_urls), m.is_learner)
            for m in response.members
            if m.id != mine.id
        )
        identity = Identity(response.cluster_id, mine.id)
        return BootstrapResult(await asyncio.to_thread(storage.create, identity), seeds)
    raise BootstrapError(
        f"the cluster has no member with peer address {','.join(sorted(wanted))}; run "
        f"`etcdctl member add {settings.name} --peer-urls={','.join(sorted(wanted))}` first"
    )


async def fetch_members(url: str, tls: ClientTls | None) -> peer_pb2.MembersReply | None:
    try:
        return await call_peer(url, tls, PEER, "Members", peer_pb2.Empty(), PEER_TIMEOUT_SECONDS)
    except RpcError as problem:
        log.debug("cannot fetch members from %s: %s", url, problem)
        return None
