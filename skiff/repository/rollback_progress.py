"""The record of an unfinished rollback, on a ResourceQuota of its namespace. Backups go on meanwhile."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress

import msgspec

from apimachinery import Obj
from component_base.suggested_commands import shell_command
from diagnostics.why.objects import field
from skiff.errors import CommandError
from skiff.repository.saved_objects import SavedObject

#: The ResourceQuota that keeps a namespace's pods stopped during `skiff rollback`.
ROLLBACK_QUOTA = "skiff-rollback"
PROGRESS = "backup.skiff.dev/rollback"
#: A rollback sets and removes this annotation of a workload, so that its controller stops backing off.
WAKE_UP = "backup.skiff.dev/restarted"


class Progress(msgspec.Struct, frozen=True, kw_only=True):
    #: The control-plane node that runs the rollback, and the ID of the backup that it goes to.
    node: str
    target: str
    #: The ID of the backup with the state before the rollback. Nothing is changed until that exists.
    saved: str = ""
    #: The UIDs of the namespace's PersistentVolumes at that time.
    volumes: frozenset[str] = frozenset()
    #: Whether objects and data are back, so that pods may have written since.
    has_started: bool = False
    #: The `differing_versions` at that time, such as a Service whose node port was taken. Any other is a later change.
    differing: frozenset[str] = frozenset()
    #: What the pods said before they were stopped; see `expected_counts` and `moved_tags`.
    ready: Mapping[str, int] = {}
    images: Mapping[str, str] = {}
    #: See `node_pins.choose`.
    hostnames: Mapping[str, str] = {}
    #: The UIDs of the Jobs that are suspended meanwhile. Their deleted pods would otherwise count as failures.
    jobs: frozenset[str] = frozenset()


def progress_in(objects: Sequence[SavedObject]) -> Progress | None:
    """Returns the progress of the rollback that these objects of a namespace are in, if any."""
    quota = next((obj for obj in objects if (obj.resource, obj.name) == ("resourcequotas", ROLLBACK_QUOTA)), None)
    if quota is None:
        return None
    try:
        return msgspec.json.decode(field(quota.body, "metadata.annotations", {}).get(PROGRESS, ""), type=Progress)
    except (msgspec.MsgspecError, RecursionError):
        raise CommandError(f"{quota} is damaged or not skiff's; run `{removal_command(quota.namespace)}`") from None


def removal_command(namespace: str) -> str:
    return shell_command("kubectl delete resourcequota -n", namespace, ROLLBACK_QUOTA)


def needed_backups(quotas: Iterable[Obj]) -> list[tuple[str, str]]:
    """Returns (namespace, ID) for the backups that unfinished rollbacks need to continue, or to be undone."""
    found = []
    for quota in quotas:
        metadata = quota["metadata"]
        if metadata.get("deletionTimestamp"):  # the owner has given up, and a finalizer must not overrule that
            continue
        with suppress(CommandError):
            if progress := progress_in([SavedObject("resourcequotas", quota)]):
                found += [(metadata["namespace"], backup) for backup in (progress.target, progress.saved) if backup]
    return found


def describe_mismatch(stored: Sequence[SavedObject]) -> str:
    """Returns why a namespace's objects in a backup may not match its data, and what to use instead; or ""."""
    with suppress(CommandError):
        if (progress := progress_in(stored)) and progress.saved and not progress.has_started:
            return (
                "this backup was taken in the middle of a rollback, so its objects may not match its data; "
                f"that rollback went to `{shell_command('--backup', progress.target)}`"
            )
    return ""
