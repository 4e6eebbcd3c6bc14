"""Rejects a node that is too old for this version to operate or upgrade."""

import msgspec

from skiff.errors import CommandError
from skiff.node.config.settings import Layout

#: The oldest commit whose nodes this version takes over. It migrates earlier ones, or names the commit that does.
COMMIT = "78240e613"
#: That commit's newest setting. Each version saves all of its settings, and no others, when it starts or upgrades a
#: node, so a rollback removes the key again. Nodes of the commits between its introduction and `COMMIT` pass, too.
_NEWEST_SETTING = "pool_size"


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
            "upgrade` (`up` if the node is stopped). That clone's `down` and `delete` work, too"
        )
