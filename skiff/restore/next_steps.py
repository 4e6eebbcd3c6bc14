"""Says what is left to do after `skiff restore cluster`. Advice that cannot apply to this cluster is left out."""

from collections.abc import Iterator

from component_base.logs import escape_control_chars
from component_base.suggested_commands import shell_command
from contracts.backup_manifests import Manifest
from kubelet.volumes.local_path_store import LocalPathVolumeStore
from skiff.node.config import settings
from skiff.repository import credentials
from skiff.restore.restore_context import RestoreContext

JOIN_AGAIN = "other control-plane nodes must join again; they keep their volumes"


def report(context: RestoreContext) -> None:
    config, manifest = settings.require(context.layout), context.manifest
    present = set(LocalPathVolumeStore(context.volumes_directory).names())
    listed = set(context.backup.summary.volumes)
    # In place, nodes may have joined since the backup. A backup file does not list the nodes.
    knows_nodes = manifest is not None and context.plan is not None and context.plan.is_new_incarnation
    others = [node for node in manifest.nodes if node.name != context.source.node] if manifest else []
    context.report(f"node {config.node_name} with address {config.node_ip} is in {context.layout.state}")
    if manifest:
        for line in _describe_other_nodes(manifest, context.source.node, bool(context.options.overwrite)):
            context.report(escape_control_chars(line))
    elsewhere = {v.name for v in manifest.volumes if v.node != context.source.node} if manifest else set()
    if absent := listed - present - elsewhere:
        context.report(
            f"{len(absent)} of {len(listed)} PersistentVolumes have no data on this node; after the start, "
            "`skiff volumes status` shows which are missing, and `skiff restore pvc` restores them"
        )
    if present - listed or others or not knows_nodes:
        context.report("volumes that are newer than the backup keep their data; see `skiff volumes local` on each node")
    if not knows_nodes or any(not node.worker for node in others):
        context.report(JOIN_AGAIN)
    context.report("it was not checked whether the applications run; after the start, see `skiffctl why -A`")
    if manifest and not credentials.load(context.layout):
        context.report("no backups to the repository are scheduled on this host; see `skiff backup --help`")


def _describe_other_nodes(manifest: Manifest, own: str, overwrite: bool) -> Iterator[str]:
    """Yields how to get back the volumes and host directories that this restore has left to other nodes."""
    backup = f"--backup={manifest.id}"
    for node in sorted({volume.node for volume in manifest.volumes} - {own}):
        entries = [volume for volume in manifest.volumes if volume.node == node]
        restore = shell_command("skiff restore volumes", f"--node={node}")
        if count := sum(bool(entry.claimUid) for entry in entries):
            yield (
                f"node {node} has {count} of the volumes. If it is gone for good, run "
                f"`{shell_command('skiff volumes failover', node)}` after the start; "
                f"if it returns without their data, `{restore}`"
            )
            if overwrite:
                command = shell_command("skiff restore volumes --overwrite-volumes", f"--node={node}", backup)
                yield f"warning: the volumes of node {node} are not overwritten; `{command}` does that later"
        if directories := [entry.label for entry in entries if entry.hostPath and entry.snapshot]:
            command = shell_command("skiff restore directory", *directories, backup, f"--to={own}")
            yield f"the host directories of node {node} are not restored. If it is gone for good, run `{command}`"
