"""Names the oldest version that upgrades directly, and recognizes what earlier ones have left on a node.

An installation has no git history, and source hashes have no order. So an older node is recognized by what it lacks.
`skiff.maintenance.upgrade_checks` has the checks of the whole cluster.
"""

import msgspec

from skiff.errors import CommandError
from skiff.node.config.settings import Layout

#: The oldest commit whose nodes this version takes over. It migrates earlier ones, or names the commit that does.
#: The suites read it from here, and tests/lint checks that the manual agrees.
COMMIT = "f3b54ca88"
#: That commit's `source_hash`, by which the cluster knows its nodes: in a clone, and after `git archive`, which writes
#: the commit into skiff/version.py.
SOURCE_HASHES = "e892dbff3cd6", "626b0122380f"
#: That commit's newest setting. Each version saves all of its settings, and no others, when it starts or upgrades a
#: node, so a rollback removes the key again. Nodes of the commits between its introduction and `COMMIT` pass, too.
_NEWEST_SETTING = "reserved_memory"
#: Where the manual says how to upgrade through `COMMIT`.
MANUAL = 'see "Older versions" in docs/upgrade.md'


def check(layout: Layout) -> None:
    """Raises CommandError if the node's settings predate `COMMIT`. Call it before anything saves them again."""
    try:
        stored = msgspec.json.decode(layout.settings.read_bytes(), type=dict)
    except (OSError, msgspec.MsgspecError):
        return  # no node, or a problem that `settings.load` reports; `skiff restore` and `skiff delete` must still work
    if "node_name" in stored and _NEWEST_SETTING not in stored:
        raise CommandError(
            f"the node in {layout.state} is too old for this version; nothing was changed. Upgrade through commit "
            f"{COMMIT}: run `git checkout {COMMIT} && make setup` in another clone, and then its `.venv/bin/skiff "
            f"upgrade` (`up` if the node is stopped). That clone's `down` and `delete` work, too. For packages and "
            f"several nodes, {MANUAL}"
        )


def unadopted_schedule(layout: Layout) -> tuple[str, str] | None:
    """Returns the problem and its remedy if the node still has its backup schedule from before `COMMIT`.

    That commit removes the file once a schedule of the cluster has done the same work. This version never reads it.
    """
    if not layout.backup_repository.exists():
        return None
    return (
        f"{layout.backup_repository} has a backup schedule of an earlier version, which this version does not run",
        f"with commit {COMMIT}, run `skiff up` and `skiff backup schedule run` on a control-plane node, and follow "
        "`skiff status`. If the cluster's schedules suffice, save the file's password elsewhere and delete the file",
    )
