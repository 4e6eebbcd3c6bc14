"""`python -m etcd_raft restore FILE`: the data directory of a member of a new cluster, made from a saved snapshot.

The flags are those of `etcdutl snapshot restore`. Run it for each member, from the same file and with the same
--initial-cluster; then start the members with the same flags. Their ids are new, so members of the old cluster cannot
interfere.
"""

import shutil
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from component_base import flags
from component_base.durability import rename
from component_base.flags import FlagError, FlagSet, FlagValues
from etcd_raft.backup import snapshot_file
from etcd_raft.backup.snapshot_file import SnapshotFileError
from etcd_raft.front import settings
from etcd_raft.interfaces import Member
from etcd_raft.member import roster
from etcd_raft.member.roster import MemberRoster
from etcd_raft.member.storage import RaftStorage
from etcd_raft.raft.membership import MembershipConfig
from etcd_raft.raft.messages import SnapshotMeta
from etcd_raft.wal.filesystem import DiskFileSystem
from etcd_raft.wal.records import MemberIdentity

PROGRAM: Final = "etcd_raft restore"


def restore(path: Path, values: FlagValues) -> str:
    """Creates a data directory from a snapshot and returns a summary. Raises `SnapshotFileError`, FlagError
    or OSError.
    """
    if bool(values["bump-revision"]) != values["mark-compacted"]:
        raise FlagError("--bump-revision and --mark-compacted go together: give both or neither")
    data_dir = Path(values["data-dir"] or f"{values['name']}.etcd")
    if data_dir.exists() and (not data_dir.is_dir() or any(data_dir.iterdir())):
        raise SnapshotFileError(f"--data-dir {data_dir} exists already and is not empty; pass a new directory")
    token = values["initial-cluster-token"]
    members = [
        Member(roster.member_id(urls, token), name, urls, ()) for name, urls in settings.initial_cluster(values).items()
    ]
    local_id = next(member.id for member in members if member.name == values["name"])
    machine = snapshot_file.read_snapshot_file(path, len(members), values["skip-hash-check"])
    if bump := values["bump-revision"]:
        machine.keyspace.bump_revision(max(machine.keyspace.revision + bump, values["least-revision"]))
    staging_dir = data_dir.with_name(data_dir.name + ".part")
    shutil.rmtree(staging_dir, ignore_errors=True)
    storage = RaftStorage(DiskFileSystem(), str(staging_dir))
    ids = [member.id for member in members]
    identity = MemberIdentity(roster.cluster_id(ids, token), local_id)
    unnamed_members = {member.id: Member(member.id, "", member.peer_urls, ()) for member in members}
    storage.create(identity, list(unnamed_members.values()))
    meta = SnapshotMeta(len(members), 1, MembershipConfig(voters=frozenset(ids)))
    writer = storage.create_snapshot(meta, MemberRoster(unnamed_members).encode())
    for chunk in machine.snapshot():
        writer.write(chunk)
    writer.finish()
    storage.mark_snapshot(meta)
    storage.close()
    if data_dir.exists():
        data_dir.rmdir()
    rename(staging_dir, data_dir)
    return (
        f"restored revision {machine.keyspace.revision} with {len(machine.keyspace.live)} keys into {data_dir}: "
        f"member {local_id:x} of cluster {identity.cluster_id:x}"
    )


def main(arguments: Sequence[str]) -> None:
    files = [a for n, a in enumerate(arguments) if n == 0 and not a.startswith("-")]
    flag_set = FlagSet(PROGRAM, "FILE [flags]: a member's data directory from a saved snapshot")
    flag_set.string("name", "default", "the member's name, as in --initial-cluster")
    flag_set.string("data-dir", "", "data directory to create (default <name>.etcd)")
    flag_set.string("initial-cluster", "", "members of the new cluster: name=peer-url,…")
    flag_set.string("initial-cluster-token", "etcd-cluster", "distinguishes clusters that have the same addresses")
    flag_set.strings("initial-advertise-peer-urls", ["http://localhost:2380"], "the member's peer URLs")
    flag_set.boolean("skip-hash-check", False, "ignore a missing or wrong snapshot checksum")
    flag_set.integer("bump-revision", 0, "how much to raise the revision, for clients that have seen later ones", 0)
    flag_set.integer("least-revision", 0, "raise the revision to this one at least; with --bump-revision", 0)
    flag_set.boolean("mark-compacted", False, "mark the bumped revision as compacted; with --bump-revision")
    values = flag_set.parse(arguments[len(files) :])
    if not files:
        flags.fail(PROGRAM, "name the saved file first: python -m etcd_raft restore FILE --data-dir=…")
    try:
        sys.stdout.write(restore(Path(files[0]), values) + "\n")
    except FlagError as error:
        sys.stderr.write(f"{PROGRAM}: {error}\n")
        raise SystemExit(2) from None
    except (SnapshotFileError, OSError) as error:
        flags.fail(PROGRAM, str(error))
