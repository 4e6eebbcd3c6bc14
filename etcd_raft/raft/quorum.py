"""Arithmetic of majorities (thesis section 3.5). Pure functions on sets of member ids."""

from collections.abc import Collection, Mapping, Sized
from enum import Enum


class VoteResult(Enum):
    PENDING = "pending"
    WON = "won"
    LOST = "lost"


def quorum_size(voters: Sized) -> int:
    return len(voters) // 2 + 1


def committed_index(voters: Collection[int], match: Mapping[int, int]) -> int:
    """Returns the highest Raft log index replicated on a majority of `voters`.

    `match` maps member IDs to their last replicated index.
    """
    ordered = sorted((match.get(voter, 0) for voter in voters), reverse=True)
    return ordered[len(ordered) // 2] if ordered else 0


def vote_result(voters: Collection[int], votes: Mapping[int, bool]) -> VoteResult:
    if not voters:
        return VoteResult.WON
    granted = sum(1 for voter in voters if votes.get(voter) is True)
    missing = sum(1 for voter in voters if voter not in votes)
    needed = quorum_size(voters)
    if granted >= needed:
        return VoteResult.WON
    return VoteResult.PENDING if granted + missing >= needed else VoteResult.LOST
