"""The progress of a rollback, and the ResourceQuota that keeps its namespace's pods stopped.

A coordinator takes the progress only from its RestoreOperation. The quota has a copy for those who lack that object:
tenants, earlier versions, and a command that repeats or undoes a rollback whose operation is gone.
"""

import re
from collections.abc import Mapping

import msgspec

from apimachinery import Obj
from component_base.suggested_commands import shell_command
from contracts.restore_operations import follow_command, name_for

#: The ResourceQuota that keeps a namespace's pods stopped during `skiff rollback`.
ROLLBACK_QUOTA = "skiff-rollback"
PROGRESS = "backup.skiff.dev/rollback"
#: A rollback sets and removes this annotation of a workload, so that its controller stops backing off.
WAKE_UP = "backup.skiff.dev/restarted"
_TAG_PREFIX = "skiff.local/rollback:"
_IDS = re.compile("[0-9a-f]{1,128}")


class Progress(msgspec.Struct, frozen=True, kw_only=True):
    #: The control-plane node that runs the rollback, and the ID of the backup that it goes to.
    node: str
    target: str
    #: Whether a RestoreOperation has run it. That of an earlier version may still be running on its node.
    has_operation: bool = False
    #: The ID of the backup with the state before the rollback. Nothing is changed until that exists.
    saved: str = ""
    #: Whether the owner has done without that backup, and the pods have stopped. Then changes begin, too.
    is_unsaved: bool = False
    #: Whether pods may have written since the changes began, so that the data have to be saved once more.
    may_have_new_writes: bool = False
    #: The UIDs of the namespace's PersistentVolumes when the state was saved.
    volumes: frozenset[str] = frozenset()
    #: Whether objects and data are back, so that pods may have written since.
    has_started: bool = False
    #: The `differing_versions` at that time, such as a Service whose node port was taken. Any other is a later change.
    differing: frozenset[str] = frozenset()
    #: The values of --skip-volume at that time. Their data are not back.
    skipped: frozenset[str] = frozenset()
    #: What the pods said before they were stopped; see `expected_counts` and `moved_tags`.
    ready: Mapping[str, int] = {}
    images: Mapping[str, str] = {}
    #: See `node_pins.choose`.
    hostnames: Mapping[str, str] = {}
    #: The UIDs of the Jobs that are suspended meanwhile. Their deleted pods would otherwise count as failures.
    jobs: frozenset[str] = frozenset()

    @property
    def may_have_changed(self) -> bool:
        """Returns whether data or objects may have been replaced, so that the pods must not simply start again."""
        return bool(self.saved) or self.is_unsaved


def read(quota: Obj) -> Progress | None:
    """Returns the record of a ROLLBACK_QUOTA; None if it is damaged. Whoever can edit the quota may have forged it."""
    try:
        return msgspec.json.decode((quota["metadata"].get("annotations") or {}).get(PROGRESS, ""), type=Progress)
    except (msgspec.MsgspecError, RecursionError):
        return None


def rollback_tag(image_id: str) -> str:
    """Returns the name under which a rollback runs a local image. Only images with a tag are saved, shared and kept."""
    return _TAG_PREFIX + image_id.removeprefix("sha256:")


def tagged_image_id(name: str) -> str:
    """Returns the image ID in a `rollback_tag`, or "" for any other name."""
    return f"sha256:{name.removeprefix(_TAG_PREFIX)}" if name.startswith(_TAG_PREFIX) else ""


def quota_path(namespace: str) -> str:
    return f"/api/v1/namespaces/{namespace}/resourcequotas/{ROLLBACK_QUOTA}"


def removal_command(namespace: str) -> str:
    return shell_command("kubectl delete resourcequota -n", namespace, ROLLBACK_QUOTA)


def describe_unfinished(namespace: str, progress: Progress | None) -> tuple[str, str]:
    """Returns the state of a namespace's rollback, and how to end it. Of the record, only backup IDs are quoted."""
    if progress is None or not (progress.target and _IDS.fullmatch(progress.target + progress.saved)):
        return (
            f"ResourceQuota {ROLLBACK_QUOTA} belongs to an unfinished rollback, whose record cannot be read",
            "an administrator has to repeat that `skiff rollback`; raising the quota starts pods on half-restored data",
        )
    state = "its pods may run again" if progress.has_started else "its pods stay stopped"
    command = shell_command("skiff rollback -n", namespace, f"--backup={progress.target}")
    advice = f"unless it is still running, continue it with `{command}` and its other flags"
    if progress.has_operation:
        advice = f"`{follow_command(name_for(namespace))}` shows whether it still runs; if not, continue it with "
        advice += f"`{command}` and its other flags"
    if progress.saved:
        advice += f", or undo it with `{shell_command('skiff rollback -n', namespace, f'--backup={progress.saved}')}`"
    return f"the rollback to backup {progress.target} is unfinished, and {state}", advice
