"""The list of members, the messages for rejected changes, and when a snapshot is due."""

from __future__ import annotations

import pytest

from etcd_raft.interfaces import EtcdError, Member
from etcd_raft.member import membership_checks
from etcd_raft.member.roster import ConfChangeContext, MemberRoster, cluster_id, encode_context, member_id
from etcd_raft.member.snapshotting import SnapshotPolicy
from etcd_raft.raft.membership import ConfChange, ConfChangeKind, MembershipError


def member(number: int, name: str = "started", is_learner: bool = False) -> Member:
    return Member(number, name, (f"http://m{number}:1",), (), is_learner)


def change(kind: ConfChangeKind, number: int, *urls: str) -> ConfChange:
    return ConfChange(kind, number, encode_context(ConfChangeContext(1, 1, "", urls)))


@pytest.fixture
def roster() -> MemberRoster:
    return MemberRoster({1: member(1), 2: member(2), 3: member(3, is_learner=True)}, removed=[9])


@pytest.mark.parametrize(
    ("wanted", "words"),
    [
        (change(ConfChangeKind.ADD_VOTER, 9, "http://new:1"), "etcdserver: member not found"),
        (change(ConfChangeKind.ADD_VOTER, 1, "http://new:1"), "etcdserver: member ID already exist"),
        (change(ConfChangeKind.ADD_VOTER, 4, "http://m2:1"), "etcdserver: Peer URLs already exists"),
        (change(ConfChangeKind.UPDATE, 1, "http://m2:1"), "etcdserver: Peer URLs already exists"),
        (change(ConfChangeKind.ADD_VOTER, 4), "etcdserver: member not found"),
        (change(ConfChangeKind.ADD_VOTER, 1), "etcdserver: can only promote a learner member"),
        (change(ConfChangeKind.ADD_LEARNER, 4, "http://new:1"), "etcdserver: too many learner members in cluster"),
        (change(ConfChangeKind.REMOVE, 4), "etcdserver: member not found"),
        (change(ConfChangeKind.UPDATE, 4, "http://new:1"), "etcdserver: member not found"),
    ],
)
def test_conflict_errors_match_etcd(roster: MemberRoster, wanted: ConfChange, words: str) -> None:
    with pytest.raises(MembershipError, match=f"^{words}$"):
        roster.check(wanted)


@pytest.mark.parametrize(
    "wanted",
    [
        change(ConfChangeKind.ADD_VOTER, 4, "http://new:1"),
        change(ConfChangeKind.ADD_VOTER, 3),
        change(ConfChangeKind.REMOVE, 1),
        change(ConfChangeKind.UPDATE, 1, "http://m1:1", "http://m1:2"),
    ],
)
def test_sensible_changes_pass(roster: MemberRoster, wanted: ConfChange) -> None:
    roster.check(wanted)


def test_changes_keep_unspecified_fields(roster: MemberRoster) -> None:
    roster.apply(change(ConfChangeKind.ADD_VOTER, 3))
    assert roster.get(3) == member(3)
    roster.apply(
        ConfChange(ConfChangeKind.UPDATE, 3, encode_context(ConfChangeContext(0, 0, "named", (), ("http://c:1",))))
    )
    found = roster.get(3)
    assert found is not None
    assert (found.name, found.peer_urls, found.client_urls) == ("named", ("http://m3:1",), ("http://c:1",))
    roster.apply(change(ConfChangeKind.REMOVE, 3))
    roster.apply(change(ConfChangeKind.ADD_VOTER, 3, "http://m3:1"))
    assert roster.get(3) is None, "ids are never used twice"


def test_membership_is_included_in_snapshots(roster: MemberRoster) -> None:
    copy = MemberRoster.decode(roster.encode())
    assert copy.members() == roster.members()
    assert copy.removed == roster.removed


def test_ids_are_computed_not_drawn() -> None:
    urls = ("http://b:1", "http://a:1")
    assert member_id(urls, "t") == member_id(reversed_urls := tuple(reversed(urls)), "t")
    assert member_id(reversed_urls, "u") != member_id(urls, "t") != member_id(urls, "t", "later")
    assert cluster_id([1, 2], "t") == cluster_id([2, 1], "t")


def test_adding_and_removing_keep_a_majority_of_started_members() -> None:
    everybody = {1, 2, 3}
    membership_checks.check_member_addition([member(1)], is_learner=False, reachable=everybody)
    membership_checks.check_member_addition([member(1), member(2, "")], is_learner=True, reachable=everybody)
    with pytest.raises(EtcdError, match="not enough started members"):
        membership_checks.check_member_addition([member(1), member(2, "")], is_learner=False, reachable=everybody)
    membership_checks.check_member_removal([member(1), member(2, "")], 2, everybody)
    membership_checks.check_member_removal([member(1), member(2), member(3)], 3, everybody)
    with pytest.raises(EtcdError, match="not enough started members"):
        membership_checks.check_member_removal([member(1), member(2, "")], 1, everybody)


def test_membership_changes_keep_reachable_quorum() -> None:
    three, third_is_down = [member(1), member(2), member(3)], {1, 2}
    membership_checks.check_member_removal(three, 3, third_is_down)
    membership_checks.check_member_addition(three, is_learner=True, reachable=third_is_down)
    with pytest.raises(EtcdError, match=r"^UNAVAILABLE: etcdserver: unhealthy cluster$") as caught:
        membership_checks.check_member_removal(three, 2, third_is_down)
    assert caught.value.code == 14
    with pytest.raises(EtcdError, match="unhealthy cluster"):
        membership_checks.check_member_addition(three, is_learner=False, reachable=third_is_down)
    membership_checks.check_member_addition([*three, member(4), member(5)], is_learner=False, reachable={1, 2, 3, 4})


@pytest.mark.parametrize(
    ("entries", "log_bytes", "last_size", "due"),
    [
        (9_999, 1 << 20, 0, False),
        (10_000, 1 << 20, 0, True),
        (10_000, 1 << 20, 1 << 30, False),
        (100_000, 1 << 20, 1 << 30, True),
        (10_000, 513 << 20, 1 << 30, True),
        (500, 129 << 20, 1 << 20, True),
        (500, 129 << 20, 1 << 30, False),
    ],
)
def test_a_snapshot_is_due_when_it_frees_more_than_it_costs(
    entries: int, log_bytes: int, last_size: int, due: bool
) -> None:
    assert SnapshotPolicy().is_due(entries, log_bytes, last_size) is due
