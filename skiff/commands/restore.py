"""`skiff restore`: restores a cluster, a node's volumes, or one namespace."""

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import click

from apimachinery.names import dns1123_label, dns1123_subdomain
from component_base.clock import SystemClock
from skiff.backup.schedule_status import backup_lock
from skiff.commands import history_spool
from skiff.commands.conventions import STATE_DIR, ProgressPrinter, fail, single_option
from skiff.commands.repository_options import (
    PASSWORD_FILE,
    REPOSITORY,
    SCHEDULE,
    SNAPSHOT,
    USE,
    exit_if_incomplete,
    named_repository,
    open_backups,
    require_backups,
)
from skiff.commands.token import call_api, parse_duration_flag, require_control_plane
from skiff.node import workflow
from skiff.node.config import settings
from skiff.node.config.settings import DEFAULT_STATE, Layout
from skiff.node.host import preflight
from skiff.node.membership import cluster_identity
from skiff.node.supervisor import launch
from skiff.repository.repository import Backups, prune_lock
from skiff.restore import restore_phases as phases
from skiff.restore.files import host_directories
from skiff.restore.pvc import claim_restore
from skiff.restore.restore_context import RestoreOptions

_NEEDS_REPOSITORY = (
    "--snapshot, --use, --node, --volumes-only and --overwrite-volumes need --repository; a file has no volumes. "
    "For a worker's volumes, run `skiff restore --volumes-only --node NAME` on a control-plane node"
)


TIMEOUT = click.option(
    "--timeout",
    default="5m",
    show_default=True,
    metavar="TIME",
    callback=lambda _context, _option, text: parse_duration_flag("--timeout", text, 2),
    help="How long to wait until what ran in the namespace runs again. With 0, that is not checked.",
)


@dataclass(frozen=True)
class RestorePrompts:
    """Asks the user whether `skiff restore` may replace the datastore and overwrite volumes, unless command-line flags
    have already answered that.
    """

    yes: bool
    overwrite: bool | None

    def replace_datastore(self, description: str) -> None:
        click.echo(description)
        if not self.yes and not confirm_or_exit("Continue?", "--yes"):
            fail("nothing was changed")

    def overwrite_volumes(self, claims: Sequence[str]) -> bool:
        if self.overwrite is not None:
            return self.overwrite
        click.echo("\n  ".join(["These volumes have data:", *claims]))
        return confirm_or_exit("Overwrite them with the copies named above?", "--overwrite-volumes or --keep-volumes")


def confirm_or_exit(question: str, flags: str) -> bool:
    """Asks a yes/no question on the terminal and returns whether the user agreed.

    If no answer can be read, exits with a message that suggests passing `flags` instead.
    """
    try:
        return click.confirm(question)
    except click.Abort:
        click.echo()
        fail(f"nothing was changed, since this needs confirmation; pass {flags}")


def _check_flags(namespace: str | None, has_repository: bool, flags: dict[str, Any]) -> None:
    if flags["snapshot"] == "":  # an unset shell variable must not select the newest backup
        fail("--snapshot: the ID is empty", 2)
    if flags["accept_namespace_labels"] and not namespace:
        fail("--accept-namespace-labels needs --namespace", 2)
    if flags["file"] and has_repository:
        fail("pass either a file or --repository", 2)
    if flags["node"] and namespace and not flags["volumes_only"]:
        fail("--node does not go with --namespace or --pvc; --to chooses the node for their volumes", 2)
    if (namespace or flags["volumes_only"]) and (flags["node_ip"] or flags["volumes_dir"] or flags["restore_keys"]):
        fail("--node-ip, --volumes-dir and --restore-keys are for restoring the whole cluster", 2)


def _parse_names(namespace: str | None, flags: dict[str, Any]) -> str | None:
    """Converts --pvc and --as in `flags` to fields of `RestoreOptions`, and returns the namespace."""
    pvc, new_name = flags.pop("pvc"), flags["new_name"]
    if pvc is not None and namespace:
        fail("pass either --namespace or --pvc", 2)
    needs_objects = pvc is not None or new_name is not None or flags["destination"]
    if needs_objects and (flags["volumes_only"] or not (namespace or pvc)):
        fail("--as and --to need --namespace or --pvc, and none of them goes with --volumes-only", 2)
    for flag, value in (("--pvc", pvc), ("--as", new_name)):
        first, slash, second = (value or "").partition("/")
        if value is not None and (dns1123_label(first) or (dns1123_subdomain(second) if pvc else slash)):
            fail(f"{flag}: {value!r} is not a valid {'NAMESPACE/PVC' if pvc else 'namespace'}", 2)
    flags["new_name"] = "" if new_name in (None, pvc or namespace) else new_name
    if flags["include"] and (not namespace or flags["volumes_only"]):
        fail("--include needs --namespace", 2)
    if pvc:
        namespace, _, flags["claim"] = pvc.partition("/")
    return namespace


@click.command()
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False, exists=True, resolve_path=True), required=False)
@STATE_DIR
@REPOSITORY
@PASSWORD_FILE
@SCHEDULE
@SNAPSHOT
@USE
@single_option(
    "--node",
    default="",
    metavar="NAME",
    help="The control-plane node that a new host replaces. With --volumes-only: the node whose volumes are restored.",
)
@single_option("--namespace", "-n", help="Restore only this namespace, with its volumes, into the running cluster.")
@single_option("--pvc", metavar="NAMESPACE/PVC", help="Restore only this PVC into the running cluster.")
@click.option(
    "--host-path",
    "paths",
    multiple=True,
    metavar="[NODE:]DIRECTORY",
    help="Restore only this directory of a host, and keep the files that it has. Repeatable.",
)
@click.option("--accept-other-disk", is_flag=True, help="With --host-path: this host lacks the disk that it was on.")
@click.option("--as", "new_name", metavar="NAME", help="Restore the namespace, NAMESPACE/PVC or directory as this one.")
@click.option(
    "--include",
    multiple=True,
    metavar="RESOURCE[/NAME]",
    help="With --namespace: also create these objects, which a restore without it lists as left out. Repeatable.",
)
@click.option("--to", "destination", default="", metavar="NODE", help="Restore their volumes onto this node.")
@click.option(
    "--accept-namespace-labels",
    is_flag=True,
    help="With --namespace: restore even if the existing namespace has weaker Pod Security or lacks saved labels.",
)
@click.option("--volumes-only", is_flag=True, help="Restore only this node's volumes and images. Implied on workers.")
@click.option(
    "--overwrite-volumes/--keep-volumes",
    "overwrite",
    default=None,
    help="What to do with volumes that have data and are in the backup. Default: prompt.",
)
@click.option(
    "--skip-volume",
    "skip_volumes",
    multiple=True,
    metavar="NAMESPACE/PVC",
    help="Leave out the data of this volume. Can be repeated.",
)
@click.option("--restore-keys", is_flag=True, help="Use the backup's CAs and keys even if this node still has its own.")
@click.option("--node-ip", default="", help="IP address of this node. Default: the previous one, if still assigned.")
@click.option(
    "--volumes-dir",
    type=click.Path(path_type=Path, file_okay=False, resolve_path=True),
    help="Directory for `standard` volumes on a new host. Default: as in the backup.",
)
@click.option(
    "--resume",
    is_flag=True,
    help="After a restore on a new host, once the original is gone: resume backups, ACME and load balancers.",
)
@TIMEOUT
@click.option("--yes", "-y", is_flag=True, help="Replace the datastore or --host-path without a prompt, but no PVC.")
def restore(
    state_dir: Path,
    repository: str,
    password_file: Path | None,
    schedule_name: str,
    namespace: str | None,
    overwrite: bool | None,
    yes: bool,
    resume: bool,
    timeout: float,
    **flags: Any,
) -> None:
    """Restore from FILE or a repository, in place or on a new host; then run `skiff up`.

    FILE is from `skiff backup create`, or from `etcdctl snapshot save` on this cluster.
    The current datastore is moved aside, not deleted. Volume data are only overwritten after confirmation. If the
    command is interrupted, run it again. With several control-plane nodes, run `skiff down` on the others first.
    With --snapshot, --namespace, --pvc or --volumes-only, the repositories default to those of the schedules.
    In a copy from --as, whatever could act on the original is stopped or left out, and listed.
    On a new host, the cluster leaves the original's nodes alone until `skiff join --server` on each adopts it.
    """
    layout = Layout.of(state_dir)
    report = ProgressPrinter(SystemClock()).report
    if resume:
        if repository or schedule_name or namespace is not None or any(flags.values()):
            fail("--resume takes no backup; run it after the restore and `skiff up`", 2)
        require_control_plane(state_dir)
        report("resumed" if call_api(layout, cluster_identity.resume) else "nothing is suspended")
        return
    paths, accept_other_disk = flags.pop("paths"), flags.pop("accept_other_disk")
    if paths or accept_other_disk:
        target = _host_path_options(
            paths, accept_other_disk, flags | {"namespace": namespace, "overwrite": overwrite is not None}
        )
        _restore_host_paths(
            layout, require_backups(layout, repository, password_file, schedule_name), paths, target, yes
        )
        return
    if namespace == "":  # an unset shell variable must not restore the whole cluster
        fail("--namespace: the name is empty", 2)
    namespace = _parse_names(namespace, flags)
    _check_flags(namespace, bool(repository or schedule_name), flags)
    flags["snapshot"] = flags["snapshot"] or ""
    try:
        access, backups = named_repository(repository, password_file, schedule_name), None
        if not flags["file"] and (access or schedule_name or namespace or flags["snapshot"] or flags["volumes_only"]):
            backups = open_backups(layout, access, schedule_name, report)
            access = next((found.access() for found in backups.repositories.values()), None)
        if access is None and (
            overwrite or any(flags[name] for name in ("snapshot", "volumes_only", "copies", "node"))
        ):
            fail(_NEEDS_REPOSITORY, 2)
        options = RestoreOptions(
            repository=access, namespace=namespace or "", overwrite=overwrite, timeout=timeout, **flags
        )
        _run(layout, options, backups, RestorePrompts(yes, overwrite), report)
    except OSError as error:
        fail(f"cannot restore to {layout.state}: {error}")


def _host_path_options(
    paths: Sequence[str], accept_other_disk: bool, flags: dict[str, Any]
) -> host_directories.Options:
    if not paths:
        fail("--accept-other-disk needs --host-path", 2)
    snapshot, target, node = (flags.pop(name) for name in ("snapshot", "new_name", "destination"))
    if any(flags.values()):
        fail("--host-path restores only directories; it goes with --snapshot, --as, --to and --accept-other-disk", 2)
    if "" in (snapshot, target):
        fail("the value of --snapshot or --as is empty", 2)
    return host_directories.Options(snapshot or "", target or "", node, accept_other_disk)


def _restore_host_paths(
    layout: Layout, backups: Backups, paths: Sequence[str], options: host_directories.Options, yes: bool
) -> None:
    report = ProgressPrinter(SystemClock()).report
    try:
        planned = host_directories.DirectoryRestore.plan(layout, backups, paths, options, report)
        click.echo(planned.describe())
        if not yes and not confirm_or_exit("Continue?", "--yes"):
            fail("nothing was changed")
        with history_spool.recording(layout, "Restore", ", ".join(paths)) as problems:
            problems += planned.run()
        exit_if_incomplete("restore", problems)
    except OSError as error:
        fail(f"cannot restore {', '.join(paths)}: {error}; fix this, and run the command again")


def _describe(options: RestoreOptions) -> str:
    subject = f"namespace {options.namespace}" if options.namespace else "the cluster"
    if options.claim:
        subject = f"PVC {options.claim} in {subject}"
    elif options.volumes_only:
        subject = f"volumes of {subject}"
    return f"{subject}, as {options.new_name}" if options.new_name else subject


def _run(
    layout: Layout, options: RestoreOptions, backups: Backups | None, prompts: RestorePrompts, report: workflow.Reporter
) -> None:
    with ExitStack() as locks:
        if layout.run.exists():
            locks.enter_context(backup_lock(layout, report))
            locks.enter_context(prune_lock(layout, report, is_reader=True))
        locks.enter_context(workflow.lock(layout, report))
        problems = locks.enter_context(history_spool.recording(layout, "Restore", _describe(options)))
        problems += phases.run(
            layout, options, prompts, report, claim_restore.restore_volumes, backups, host_directories.has_files
        )
    if not problems:
        report("restored")
    if not launch.supervisor_pid(layout):
        state_flag = [] if layout.state == DEFAULT_STATE else [f"--state-dir={layout.state}"]
        click.echo(f"\nStart the node: {preflight.sudo_command('up', *state_flag)}")
        if not options.volumes_only and settings.require(layout).role != "worker":
            click.echo(
                "After a restore of the datastore, other control-plane nodes must join again; they keep their volumes."
            )
    exit_if_incomplete("restore", problems)
