"""The names and addresses of the members; the Raft core only knows their ids.

Only applied entries change the roster, so it is the same on every member at the same index; snapshots contain it in
their header. Ids are hashes, so that all members of a new cluster compute the same ids without communication.
"""

import hashlib
from collections.abc import Mapping, Sequence

import msgspec

from etcd_raft.interfaces import MEMBER_NOT_FOUND, Member
from etcd_raft.raft.membership import ConfChange, ConfChangeKind, MembershipError

ID_REMOVED = NOT_FOUND = MEMBER_NOT_FOUND
ID_EXISTS = "etcdserver: member ID already exist"
URLS_EXIST = "etcdserver: Peer URLs already exists"
NOT_LEARNER = "etcdserver: can only promote a learner member"
TOO_MANY_LEARNERS = "etcdserver: too many learner members in cluster"
MAX_LEARNERS = 1


class ConfChangeContext(msgspec.Struct, frozen=True, array_like=True):
    """The context of a membership change: who requested it, and the member's name and addresses."""

    proposer: int
    request: int
    name: str = ""
    peer_urls: tuple[str, ...] = ()
    client_urls: tuple[str, ...] = ()


class _EncodedRoster(msgspec.Struct, frozen=True, array_like=True):
    members: tuple[tuple[int, str, tuple[str, ...], tuple[str, ...], bool], ...]
    removed: tuple[int, ...]


encode_context = msgspec.msgpack.Encoder().encode
decode_context = msgspec.msgpack.Decoder(ConfChangeContext).decode


def _hash_id(*parts: str) -> int:
    digest = hashlib.sha256("\0".join(parts).encode()).digest()
    return int.from_bytes(digest[:8], "big") or 1


def member_id(peer_urls: Sequence[str], token: str, salt: str = "") -> int:
    """Derives a member ID from peer URLs and the cluster token. `salt` gives a re-added member a new ID."""
    return _hash_id(token, salt, *sorted(peer_urls))


def cluster_id(member_ids: Sequence[int], token: str) -> int:
    return _hash_id("cluster", token, *(f"{member:x}" for member in sorted(member_ids)))


class MemberRoster:
    """The replicated list of members with their names and URLs, and the IDs of removed members."""

    def __init__(self, members: Mapping[int, Member] | None = None, removed: Sequence[int] = ()) -> None:
        self._members = dict(members or {})
        self.removed = set(removed)

    def get(self, member: int) -> Member | None:
        return self._members.get(member)

    def members(self) -> list[Member]:
        return sorted(self._members.values(), key=lambda m: m.id)

    def check(self, change: ConfChange) -> None:
        """Raises MembershipError, with etcd's message, if the change contradicts this roster."""
        context = decode_context(change.context)
        old = self._members.get(change.member_id)
        if change.member_id in self.removed:
            raise MembershipError(ID_REMOVED)
        if change.kind in (ConfChangeKind.REMOVE, ConfChangeKind.UPDATE):
            if old is None:
                raise MembershipError(NOT_FOUND)
        elif old is not None:
            if change.kind is ConfChangeKind.ADD_LEARNER or context.peer_urls:
                raise MembershipError(ID_EXISTS)
            if not old.is_learner:
                raise MembershipError(NOT_LEARNER)
        elif not context.peer_urls:
            raise MembershipError(NOT_FOUND)
        if change.kind is ConfChangeKind.ADD_LEARNER:
            learners = sum(member.is_learner for member in self._members.values())
            if learners >= MAX_LEARNERS:
                raise MembershipError(TOO_MANY_LEARNERS)
        used_urls = {
            url for member in self._members.values() if member.id != change.member_id for url in member.peer_urls
        }
        if used_urls & set(context.peer_urls):
            raise MembershipError(URLS_EXIST)

    def apply(self, change: ConfChange) -> None:
        context = decode_context(change.context)
        old = self._members.get(change.member_id)
        if change.kind is ConfChangeKind.REMOVE:
            self._members.pop(change.member_id, None)
            self.removed.add(change.member_id)
            return
        if change.member_id in self.removed:
            return  # ids are never reused; a late update must not restore a removed member
        is_learner = change.kind is ConfChangeKind.ADD_LEARNER
        if change.kind is ConfChangeKind.UPDATE:
            if old is None:
                return
            is_learner = old.is_learner
        self._members[change.member_id] = Member(
            id=change.member_id,
            name=context.name or (old.name if old else ""),
            peer_urls=context.peer_urls or (old.peer_urls if old else ()),
            client_urls=context.client_urls or (old.client_urls if old else ()),
            is_learner=is_learner,
        )

    def encode(self) -> bytes:
        members = tuple((m.id, m.name, m.peer_urls, m.client_urls, m.is_learner) for m in self.members())
        return encode_context(_EncodedRoster(members, tuple(sorted(self.removed))))

    @classmethod
    def decode(cls, data: bytes) -> "MemberRoster":
        saved = msgspec.msgpack.decode(data, type=_EncodedRoster)
        return cls({row[0]: Member(*row) for row in saved.members}, saved.removed)
