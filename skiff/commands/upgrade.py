"""`skiff upgrade`: upgrades a running node to this version of skiff, or all nodes."""

import asyncio
import subprocess
from functools import partial
from pathlib import Path

import click

from component_base import subprocesses
from component_base.clock import Clock, SystemClock
from component_base.durability import write_private
from contracts.maintenance import DEFAULT_TIMEOUT_SECONDS, MaintenanceSpec
from skiff.commands.conventions import STATE_DIR, YES, ProgressPrinter, announce, fail
from skiff.commands.maintenance import DRY_RUN, TIMEOUT, run_maintenance
from skiff.lifecycle import post_start, reconfiguration, revision_publishing, startup
from skiff.lifecycle.upgrade import NodeUpgrade, UpgradeRolledBackError
from skiff.maintenance import announcement
from skiff.migrations import previous_state
from skiff.migrations import runner as migrations
from skiff.node import workflow
from skiff.node.config import component_processes, protections, settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import installed_versions, preflight, requirements, reserved_ports, storage_checks, systemd
from skiff.node.membership import cluster_identity, node_versions
from skiff.node.supervisor import launch, unit_membership


@click.command()
@STATE_DIR
@click.argument(
    "packages", nargs=-1, metavar="[PACKAGE]...", type=click.Path(exists=True, dir_okay=False, path_type=Path)
)
@click.option("--all", "all_nodes", is_flag=True, help="Upgrade every node, one at a time, control plane first.")
@click.option(
    "--rollback", is_flag=True, hidden=True, help="Let a worker return to this version after a failed upgrade."
)
@TIMEOUT
@DRY_RUN
@YES
def upgrade(
    state_dir: Path, packages: tuple[Path, ...], all_nodes: bool, timeout: int, dry_run: bool, yes: bool, rollback: bool
) -> None:
    """Upgrade this node's running components to this version of skiff, one at a time.

    Install the new version alongside the old one and run its `skiff upgrade` on each control-plane node, then on each
    worker. If a component does not become ready, the upgrade is rolled back. Pods keep running. Before the first node,
    it names what the new version's defaults would stop, and asks on a terminal.

    With --all, on a control-plane node, every node is upgraded to the PACKAGE for its architecture, a .deb or tarball,
    or else to the version that is installed on it. This stops at the first failure.
    """
    if all_nodes:
        request = MaintenanceSpec("Upgrade", (), timeoutSeconds=timeout)
        # The plan has asked already.
        upgrade_this_node = partial(_upgrade_this_node, state_dir, False, yes=True, result="this node is upgraded")
        run_maintenance(state_dir, request, packages, dry_run, yes, upgrade_this_node)
    elif packages or dry_run or timeout != DEFAULT_TIMEOUT_SECONDS:
        raise click.UsageError("PACKAGE, --dry-run and --timeout need --all")
    else:
        _upgrade_this_node(state_dir, rollback, yes)


def _upgrade_this_node(state_dir: Path, is_rollback: bool, yes: bool, result: str = "upgrade complete") -> None:
    preflight.require_root("upgrading needs root")
    clock = SystemClock()
    layout = Layout.of(state_dir)
    progress = ProgressPrinter(clock)
    try:
        protections.check(layout)
        node = settings.require(layout)
        if not launch.supervisor_pid(layout):
            fail("this node is not running, so there is nothing to upgrade; `skiff up` starts this version")
        if not is_rollback:
            requirements.require(node, layout)  # a new version may need more
        with workflow.lock(layout, progress.report):
            reconfiguration.undo_abandoned(layout, progress.report)
            node = settings.require(layout)  # the holder of the lock may have changed them
            storage_checks.check(layout)
            reserved_ports.reclaim(node, layout, progress.report)
            if not is_rollback:
                # An unfinished upgrade has passed the checks, and may have left the API down.
                is_unfinished = layout.upgrade_marker.exists()
                announce(
                    announcement.check(node, layout, progress.report if is_unfinished else None), yes or is_unfinished
                )
            migrations.begin(layout, progress.report)
            node = settings.require(layout)
            startup.record_node(layout)
            storage_checks.accept_current_storage(layout)
            asyncio.run(upgrade_node(node, layout, clock, progress, is_rollback))
    except UpgradeRolledBackError as error:
        layout.upgrade_marker.unlink(missing_ok=True)
        previous_state.restore_running(layout, str(error))
        # The earlier version restores its objects and files, which this version may have changed.
        up_args = ["-m", "skiff", "up", "--no-kubeconfig", "--no-wait", f"--state-dir={layout.state}"]
        if node.config_file:  # it may have been edited for the new version
            up_args.append("--config=")
        subprocesses.run([str(error), *up_args], stdout=subprocess.DEVNULL, check=False)
        unit_membership.ensure(layout, progress.report)  # a shutdown must not depend on this version
        fail("the upgrade failed (see above) and was rolled back to the previous version")
    except KeyboardInterrupt:
        fail("interrupted; run it again to complete it", 130)
    installed_versions.prune()
    progress.report(result)


async def upgrade_node(
    node: ClusterSettings, layout: Layout, clock: Clock, progress: ProgressPrinter, is_rollback: bool = False
) -> None:
    """Upgrades the components, the systemd unit and the recorded version.

    Raises CommandError, UpgradeRolledBackError.
    """
    if node.role == "worker" and not is_rollback:
        await node_versions.check_control_plane(node, layout)
    await startup.prepare(node, layout, clock, progress.report)
    # Only now, since some flags depend on the programs that `prepare` has selected.
    rollout = NodeUpgrade(component_processes.processes(node, layout), layout, clock, progress.report)

    async def on_upgraded(name: str) -> None:
        if name == "apiserver":  # the components that follow may need permissions that they did not need before
            # The earlier kube-proxy may have given the port away while nothing listened on it.
            await asyncio.to_thread(reserved_ports.reclaim, node, layout, progress.report)
            ready = asyncio.Event()
            ready.set()
            await post_start.write_bootstrap_objects(node, layout, ready, clock, progress.report)

    write_private(layout.upgrade_marker, b"")
    await rollout.run(on_upgraded)
    if systemd.is_installed(layout):
        systemd.install(layout, enable=False)  # its owner may have disabled it
    await unit_membership.repair(layout, clock, progress.report)
    await asyncio.to_thread(migrations.complete, layout, progress.report)
    protections.record(layout)
    if node.role == "control-plane":
        await post_start.record_version(node, layout)
        await post_start.publish_backup_schedule(node, layout, progress.report)
    await cluster_identity.record(node, layout)
    await revision_publishing.after_start(layout, progress.report)
    layout.upgrade_marker.unlink()
