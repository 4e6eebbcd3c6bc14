"""Saved snapshots: the database file, its contents, and a data directory made from it."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from etcd_raft.__main__ import main
from etcd_raft.backup.bolt import PAGE, BoltDatabaseError, BoltReader, BoltWriter
from etcd_raft.backup.etcd_buckets import EtcdDatabaseExport, load_store_from_database
from etcd_raft.interfaces import AppliedEntry
from etcd_raft.member.storage import RaftStorage
from etcd_raft.store import requests
from etcd_raft.store.machine import StoreMachine
from etcd_raft.store.mvcc.hashing import hash_steps
from etcd_raft.wal.filesystem import DiskFileSystem
from skiff_pb.etcd import rpc_pb2

CASES = [
    [],
    [(b"k", b"v")],
    [(b"%06d" % n, b"x" * (n % 700)) for n in range(3000)],  # several leaves
    [(b"%06d" % n + b"k" * 900, b"") for n in range(2000)],  # several levels of branches
    [(b"%03d" % n, bytes(200_000)) for n in range(10)],  # elements larger than a leaf
]


def written(writer: BoltWriter) -> bytes:
    for _ in writer.measure():
        pass
    return b"".join(writer.chunks())


@pytest.mark.parametrize("items", CASES, ids=["empty", "one", "leaves", "branches", "large"])
def test_backup_round_trip(items: list[tuple[bytes, bytes]]) -> None:
    writer = BoltWriter({b"z": lambda: items, b"a": lambda: [(b"1", b"2")]})
    data = written(writer)
    assert len(data) == writer.size
    assert len(data) % PAGE == 0
    reader = BoltReader(data)
    assert reader.buckets() == [b"a", b"z"]
    assert [(key, bytes(value)) for key, value in reader.items(b"z")] == items
    assert [(key, bytes(value)) for key, value in BoltReader(data).items(b"a")] == [(b"1", b"2")]


@pytest.mark.slow
def test_damage_is_an_error_and_never_a_crash() -> None:
    data = written(BoltWriter({b"k": lambda: [(b"%04d" % n, bytes(100)) for n in range(2000)]}))
    errors = 0
    for place in range(0, len(data), 997):
        bad = data[:place] + bytes([data[place] ^ 0xFF]) + data[place + 1 :]
        try:
            for _ in BoltReader(bad).items(b"k"):
                pass
        except BoltDatabaseError:
            errors += 1
    assert errors > 2, "damaged trees are noticed; damaged values are for the checksum"
    with pytest.raises(BoltDatabaseError, match="meta"):
        BoltReader(bytes(3 * PAGE))


class Store:
    """A state machine that gets its requests directly, without a log."""

    def __init__(self) -> None:
        self.machine = StoreMachine()

    def do(self, data: bytes) -> None:
        [result] = self.machine.apply([AppliedEntry(self.machine.applied_index + 1, 1, data)])
        assert not isinstance(result, Exception), result

    def put(self, key: bytes, value: bytes = b"v", lease: int = 0) -> None:
        self.do(requests.encode_request(rpc_pb2.PutRequest(key=key, value=value, lease=lease)))

    def delete(self, key: bytes, range_end: bytes = b"") -> None:
        self.do(requests.encode_request(rpc_pb2.DeleteRangeRequest(key=key, range_end=range_end)))

    def compact(self, revision: int) -> None:
        self.do(requests.encode_request(rpc_pb2.CompactionRequest(revision=revision)))


def saved(machine: StoreMachine) -> bytes:
    image = EtcdDatabaseExport(machine)
    for _ in image.prepare():
        pass
    data = b"".join(image.chunks())
    image.close()
    assert len(data) == image.size
    return data + hashlib.sha256(data).digest()


def filled() -> Store:
    store = Store()
    store.do(requests.encode_request(requests.LeaseGrant(7, 600)))
    for number in range(30):
        store.put(b"k%02d" % (number % 12), b"%d" % number, lease=7 if number == 28 else 0)
    store.delete(b"k03")
    store.delete(b"k05", b"k08")
    store.put(b"k06", b"back")
    store.do(requests.encode_request(requests.AuthChange("RoleAdd", rpc_pb2.AuthName(name="r").SerializeToString())))
    add = rpc_pb2.AuthUserAddRequest(name="u", hashedPassword="scrypt$hash")
    store.do(requests.encode_request(requests.AuthChange("UserAdd", add.SerializeToString())))
    return store


@pytest.mark.parametrize("compacted", [0, 5, 31, 32, 33, 34])
def test_the_state_comes_back_whole(compacted: int) -> None:
    """Also if the newest change at the compacted revision was a deletion."""
    store = filled()
    store.do(requests.encode_request(requests.Alarm(5, rpc_pb2.NOSPACE, True)))
    if compacted:
        store.compact(compacted)
    machine = store.machine
    loaded = load_store_from_database(BoltReader(saved(machine)[:-32]), 9)
    assert (loaded.keyspace.revision, loaded.keyspace.compacted) == (machine.keyspace.revision, compacted)
    assert loaded.keyspace.records(b"", b"") == machine.keyspace.records(b"", b"")
    for revision in range(max(2, compacted), machine.keyspace.revision + 1):
        for key in {record.key for record in machine.keyspace.changes_since(0)}:
            assert loaded.keyspace.get_at(key, revision) == machine.keyspace.get_at(key, revision), (key, revision)
    assert loaded.keyspace.history(max(2, compacted), 99) == machine.keyspace.history(max(2, compacted), 99)
    assert list(hash_steps(loaded.keyspace, 34))[-1] == list(hash_steps(machine.keyspace, 34))[-1]
    assert loaded.leases.rows() == machine.leases.rows()
    assert loaded.leases.leases[7].keys == machine.leases.leases[7].keys
    assert (loaded.alarms, loaded.accounts.dump()) == (machine.alarms, machine.accounts.dump())
    assert loaded.applied_index == 9


def test_writes_and_compaction_meanwhile_are_not_in_it() -> None:
    store = filled()
    store.compact(20)
    image = EtcdDatabaseExport(store.machine)
    revision, records = store.machine.keyspace.revision, store.machine.keyspace.records(b"", b"")
    for number in range(50):
        store.put(b"k%02d" % number, b"later")
    store.compact(70)
    for _ in image.prepare():
        pass
    chunks = image.chunks()
    first = next(chunks)
    store.delete(b"k", b"l")
    data = first + b"".join(chunks)
    image.close()
    loaded = load_store_from_database(BoltReader(data), 1)
    assert (loaded.keyspace.revision, loaded.keyspace.compacted) == (revision, 20)
    assert loaded.keyspace.records(b"", b"") == records
    store.put(b"k", b"v")
    store.machine.keyspace.prune(1000)
    assert not store.machine.keyspace.must_prune, "history goes again once the image is closed"


@pytest.mark.parametrize("compacted", [0, 5, 34])
def test_bumped_revision_is_compacted_and_advances(compacted: int) -> None:
    bumped = filled()
    revision, records = bumped.machine.keyspace.revision, bumped.machine.keyspace.records(b"", b"")
    if compacted:
        bumped.compact(compacted)
    bumped.do(requests.encode_request(requests.BumpRevision(revision + 1000)))
    space = bumped.machine.keyspace
    assert (space.revision, space.compacted) == (revision + 1000, revision + 1000)
    assert space.records(b"", b"") == records
    bumped.put(b"new")
    again = load_store_from_database(BoltReader(saved(bumped.machine)[:-32]), 1).keyspace
    assert (again.revision, again.compacted, again.live[b"new"].mod) == (
        revision + 1001,
        revision + 1000,
        again.revision,
    )
    through_the_log = StoreMachine()
    through_the_log.restore(bumped.machine.snapshot())
    assert through_the_log.keyspace.revision == revision + 1001
    bumped.compact(revision + 1001)
    assert bumped.machine.keyspace.get_at(b"k00", revision + 1001) is not None
    bumped.do(requests.encode_request(requests.BumpRevision(1, 500)))
    assert space.revision == revision + 1501, "also if the clock is behind"


def run(*arguments: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.argv", ["etcd_raft", *arguments])
    main()


def test_restore_creates_data_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    store = filled()
    file, directory = tmp_path / "saved", tmp_path / "m1"
    file.write_bytes(saved(store.machine))
    cluster = "--initial-cluster=m1=http://localhost:1,m2=http://localhost:2"
    own = ["--name=m1", "--initial-advertise-peer-urls=http://localhost:1", cluster]
    run("restore", str(file), f"--data-dir={directory}", *own, monkeypatch=monkeypatch)
    assert "restored revision 34 with 9 keys" in capsys.readouterr().out
    storage = RaftStorage(DiskFileSystem(), str(directory))
    restart = storage.open()
    assert restart.snapshot is not None
    assert len(restart.meta.configuration.voters) == 2
    assert restart.hard_state.commit == restart.meta.index == 2
    machine = StoreMachine()
    machine.restore(storage.chunks(restart.snapshot))
    storage.close()
    assert machine.keyspace.records(b"", b"") == store.machine.keyspace.records(b"", b"")
    with pytest.raises(SystemExit):
        run("restore", str(file), f"--data-dir={directory}", *own, monkeypatch=monkeypatch)
    assert "exists already and is not empty" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("spoil", "flags", "sentence"),
    [
        (lambda data: data[:9000] + b"!" + data[9001:], [], "is damaged: checksum mismatch"),
        (lambda data: data[:-600], [], "is not a snapshot, or is truncated"),
        (lambda data: data[:-32], [], "has no checksum"),
        (lambda data: bytes(8192) + hashlib.sha256(bytes(8192)).digest(), [], "is not an etcd database"),
        (lambda data: data, ["--mark-compacted"], "go together"),
        (lambda data: data, ["--name=x", "--initial-cluster=a=http://localhost:1"], "does not name this member"),
    ],
)
def test_invalid_backup_gives_short_error(
    spoil: object,
    flags: list[str],
    sentence: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert callable(spoil)
    file = tmp_path / "saved"
    file.write_bytes(spoil(saved(filled().machine)))
    with pytest.raises(SystemExit):
        run("restore", str(file), f"--data-dir={tmp_path / 'new'}", *flags, monkeypatch=monkeypatch)
    output = capsys.readouterr().err
    assert sentence in output
    assert output.count("\n") == 1
    assert not (tmp_path / "new").exists()


def test_checksum_can_be_skipped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "db"
    file.write_bytes(saved(filled().machine)[:-32])
    run("restore", str(file), f"--data-dir={tmp_path / 'new'}", "--skip-hash-check", monkeypatch=monkeypatch)
    assert (tmp_path / "new" / "member" / "wal").is_dir()
    assert "9 keys" in capsys.readouterr().out


def test_a_permission_of_an_unknown_type_is_saved_too() -> None:
    """As in etcd, it can be granted, and allows nothing."""
    store = filled()
    grant = rpc_pb2.AuthRoleGrantPermissionRequest(name="r", perm=rpc_pb2.Permission(permType=3, key=b"k"))  # type: ignore[arg-type]
    store.do(requests.encode_request(requests.AuthChange("RoleGrantPermission", grant.SerializeToString())))
    assert (
        load_store_from_database(BoltReader(saved(store.machine)[:-32]), 9).accounts.dump()
        == store.machine.accounts.dump()
    )


def test_the_alarms_of_several_members_are_sorted_by_their_bytes() -> None:
    """As in every bucket: etcd searches and checks them so."""
    store = Store()
    for member in (255, 256):
        store.do(requests.encode_request(requests.Alarm(member, rpc_pb2.NOSPACE, True)))
    keys = [key for key, _ in BoltReader(saved(store.machine)[:-32]).items(b"alarm")]
    assert len(keys) == 2
    assert keys == sorted(keys)
