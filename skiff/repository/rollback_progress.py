"""What the record of an unfinished rollback, from `contracts.rollbacks`, means for backups. They go on meanwhile."""

from collections.abc import Iterable, Sequence
from contextlib import suppress

from apimachinery import Obj
from component_base.suggested_commands import shell_command
from contracts.rollbacks import ROLLBACK_QUOTA, Progress, read, removal_command
from skiff.errors import CommandError
from skiff.repository.saved_objects import SavedObject


def progress_in(objects: Sequence[SavedObject]) -> Progress | None:
    """Returns the progress of the rollback that these objects of a namespace are in, if any."""
    quota = next((obj for obj in objects if (obj.resource, obj.name) == ("resourcequotas", ROLLBACK_QUOTA)), None)
    if quota is None:
        return None
    if (progress := read(quota.body)) is None:
        raise CommandError(f"{quota} is damaged or not skiff's; run `{removal_command(quota.namespace)}`")
    return progress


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
        if (progress := progress_in(stored)) and progress.may_have_changed and not progress.has_started:
            return (
                "this backup was taken in the middle of a rollback, so its objects may not match its data; "
                f"that rollback went to `{shell_command('--backup', progress.target)}`"
            )
    return ""
