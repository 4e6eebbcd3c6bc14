"""Who votes and who only listens, and how that changes: one member at a time (thesis section 4.1).

A change moves through the log as an entry and takes effect when it is applied. Because a majority of the old and a
majority of the new configuration always share a member when one voter is added or removed, no joint phase is needed;
the leader keeps to one unapplied change at a time.
"""

from enum import IntEnum

import msgspec


class ConfChangeKind(IntEnum):
    #: Also promotes a learner.
    ADD_VOTER = 0
    ADD_LEARNER = 1
    REMOVE = 2
    #: New names or addresses; the configuration stays the same.
    UPDATE = 3


class ConfChange(msgspec.Struct, frozen=True, array_like=True):
    """A Raft membership change that affects one member, like etcd's ConfChange."""

    kind: ConfChangeKind
    member_id: int
    #: Data of the proposer about the change; the core passes them through.
    context: bytes = b""


class MembershipConfig(msgspec.Struct, frozen=True):
    """The IDs of a Raft cluster's voters and learners."""

    voters: frozenset[int] = frozenset()
    learners: frozenset[int] = frozenset()

    def members(self) -> frozenset[int]:
        return self.voters | self.learners


class MembershipError(ValueError):
    """The change is impossible in the present configuration."""


encode_change = msgspec.msgpack.Encoder().encode
decode_change = msgspec.msgpack.Decoder(ConfChange).decode


def apply_conf_change(configuration: MembershipConfig, change: ConfChange) -> MembershipConfig:
    """Returns the Raft voters and learners after applying a membership change.

    A change that is already in effect is a no-op.
    """
    voters = configuration.voters
    learners = configuration.learners
    member_id = change.member_id
    if member_id <= 0:
        raise MembershipError(f"member id {member_id} is not a member id")
    match change.kind:
        case ConfChangeKind.ADD_VOTER:
            voters = voters | {member_id}
            learners = learners - {member_id}
        case ConfChangeKind.ADD_LEARNER:
            if member_id in voters:
                raise MembershipError(f"member {member_id:x} votes already: it cannot become a learner")
            learners = learners | {member_id}
        case ConfChangeKind.REMOVE:
            if voters == {member_id}:
                raise MembershipError(f"member {member_id:x} is the last voter: it cannot be removed")
            voters = voters - {member_id}
            learners = learners - {member_id}
        case ConfChangeKind.UPDATE:
            return configuration
    assert len(configuration.voters ^ voters) <= 1, "single-step changes alter one voter at most"
    return MembershipConfig(voters=voters, learners=learners)
