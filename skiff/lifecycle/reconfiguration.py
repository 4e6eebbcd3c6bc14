"""Changes a running node to a revision of the cluster's settings, and back if it does not become healthy.

Pods keep running. Going back needs no API, and a journal lets another process do it after a kill or a power loss.
Functions raise CommandError or OSError.
"""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress

from apimachinery import timestamps
from component_base.clock import Clock, SystemClock
from component_base.durability import sync_directory
from component_base.file_locks import file_lock
from component_base.polling import poll
from component_base.suggested_commands import shell_command
from kubeclient.request_errors import SuppressRequestErrors
from skiff import readiness
from skiff.errors import CommandError
from skiff.lifecycle import post_start, startup
from skiff.lifecycle.revision_publishing import connect
from skiff.node import workflow
from skiff.node.config import extra_flags, profiles, reserved_memory, revisions, settings
from skiff.node.config.cluster_values import Revision
from skiff.node.config.component_processes import processes
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import directories
from skiff.node.membership import restart_safety
from skiff.node.supervisor import launch, status
from skiff.node.supervisor.revision_watch import trial_lock
from skiff.node.workflow import Reporter

POLL_SECONDS = 1.0
#: Fewer than at a start, since the API may be down until the node has gone back.
MAX_CRASHES = 3
#: For the other control-plane nodes to recover, and for the kubelet to renew its Lease.
OTHERS_SECONDS, LEASE_SECONDS = 60.0, 90.0
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"


class NodeStoppedError(CommandError):
    """The node is stopped, or is stopping. systemd stops it without waiting for the command lock."""


def check(node: ClusterSettings, layout: Layout) -> None:
    """Validates settings against this host, as `skiff up` does. Changes nothing."""
    settings.validate(node)
    profiles.check(node)
    reserved_memory.check(node)
    extra_flags.check_node(node, layout, is_running=True)


def restarts(before: ClusterSettings, after: ClusterSettings, layout: Layout) -> list[str]:
    """Returns the components that restart when the settings change."""
    running = processes(before, layout)
    names = {process.name for process in processes(after, layout) if process not in running}
    names.update(launch.changed_components(layout, processes(after, layout)))
    if after.container_runtime == "containerd" and after.pods:
        # Its configuration file names another directory for mirrors, and the runtimes that the profile allows.
        has_mirrors = {bool(node.registry_mirrors) for node in (before, after)}
        is_hardened = {node.profile == "hardened" for node in (before, after)}
        if len(has_mirrors) > 1 or len(is_hardened) > 1:
            names.add("containerd")
    return sorted(names)


def may_be_down(node: ClusterSettings, restarting: Collection[str], layout: Layout) -> set[str]:
    """Returns the components that need not be ready before a change, since it may be what repairs them.

    Those are the `restarting` ones, and all that depend on one of them which is down.
    """
    unready = {process.name for process in status.processes(layout.status) if process.state != "ready"}
    exempt = set(restarting)
    for process in processes(node, layout):  # in start order, so dependencies come first
        if exempt & unready & set(process.needs):
            exempt.add(process.name)
    return exempt


def apply(revision: Revision, layout: Layout, report: Reporter) -> None:
    """Changes the node to a verified revision."""
    with workflow.lock(layout, report):
        undo_abandoned(layout, report)
        node = settings.require(layout)
        if node.revision != revision:
            change(revisions.take(node, revision), layout, report)


def change(desired: ClusterSettings, layout: Layout, report: Reporter) -> None:
    """Changes the node to these settings. The caller holds the command lock."""
    clock = SystemClock()
    _require_running(layout)
    check(desired, layout)
    previous = settings.require(layout)
    affected = restarts(previous, desired, layout)
    asyncio.run(_wait_for_others(previous, affected, layout, clock))
    with trial(layout, report):
        asyncio.run(_switch(desired, layout, clock, report))
        if affected:
            asyncio.run(verify(desired, layout, clock, report))
        if settings.require(layout).revision != desired.revision:
            raise CommandError("another command has changed its settings meanwhile")


def is_stopped(layout: Layout) -> bool:
    """Returns whether the node is stopped, or is stopping."""
    return not launch.supervisor_pid(layout) or launch.is_shutting_down(layout)


def _require_running(layout: Layout) -> None:
    if is_stopped(layout):
        raise NodeStoppedError("this node is not running")


@contextmanager
def trial(layout: Layout, report: Reporter) -> Iterator[None]:
    """Returns the node to its present cluster settings if the block fails, or if this process dies in it."""
    with file_lock(trial_lock(layout)):
        previous = settings.require(layout)
        settings.save(layout.previous_settings, previous)
        try:
            yield
        except (CommandError, OSError) as error:
            if not layout.previous_settings.exists() or settings.require(layout) == previous:
                _end_trial(layout)
                raise
            report("returning to the previous settings")
            try:
                _go_back(layout, report)
            except (CommandError, OSError) as second:
                raise CommandError(
                    f"the node has its previous settings again, but {second}\nBefore, {error}"
                ) from error
            raise CommandError(f"the node has returned to its previous settings, because {error}") from error
        _end_trial(layout)


def check_no_trial(layout: Layout) -> None:
    """For a command without the command lock, which could save settings that a trial has just undone."""
    if layout.previous_settings.exists():
        raise CommandError("this node is trying new settings; run the command again afterwards")


def undo_abandoned(layout: Layout, report: Reporter, restart: bool = True) -> None:
    """Returns to the previous settings if a trial was interrupted. Without `restart`, only saves them."""
    if not layout.previous_settings.exists():
        return
    with file_lock(trial_lock(layout), wait=False) as is_abandoned:
        if not is_abandoned or not layout.previous_settings.exists():
            return
        report("a change of the cluster's settings was interrupted; returning to the previous ones")
        if restart:
            _go_back(layout, report)
        else:
            _save_previous(layout)
            _end_trial(layout)


def _save_previous(layout: Layout) -> ClusterSettings:
    node = settings.require(layout)
    if previous := settings.load(layout.previous_settings):
        node = revisions.with_shared_fields(node, previous)
        settings.save(layout.settings, node)
    return node


def _go_back(layout: Layout, report: Reporter) -> None:
    clock = SystemClock()
    node = _save_previous(layout)
    try:
        asyncio.run(_switch(node, layout, clock, report))
    except NodeStoppedError:
        raise  # the journal stays, since a start that has begun meanwhile may have read the new settings
    except CommandError:
        _end_trial(layout)  # repeating it would not help
        raise
    _end_trial(layout)
    with suppress(CommandError):  # the API may be down for other reasons, and the next start writes them too
        asyncio.run(_write_objects(node, layout, clock, report))


def _end_trial(layout: Layout) -> None:
    layout.previous_settings.unlink(missing_ok=True)
    sync_directory(layout.state)


async def _wait_for_others(node: ClusterSettings, components: Collection[str], layout: Layout, clock: Clock) -> None:
    async for attempt in poll(clock, 2 * POLL_SECONDS, OTHERS_SECONDS):
        obstacle = await restart_safety.obstacle(node, components, layout)
        if not obstacle:
            return
        if attempt.is_last:
            raise CommandError(obstacle)


async def _switch(node: ClusterSettings, layout: Layout, clock: Clock, report: Reporter) -> None:
    """Saves the settings, and waits until the components that they change are ready again."""
    settings.save(layout.settings, node)
    directories.prepare(node, layout, report)
    _require_running(layout)  # otherwise it would cut the pods' grace periods short, and start the node again
    await startup.ensure_supervisor(startup.StartContext(node, layout, report, clock=clock))
    try:
        await startup.report_startup_progress(layout, clock, lambda _: None, defaultdict(asyncio.Event), MAX_CRASHES)
    except CommandError as error:
        # The operation's status has room for one line, and not for the end of a log.
        for process in status.processes(layout.status):
            if process.state != "ready" and process.has_crashed:
                raise CommandError(f"{process.name} {process.last_exit}; {_see_log(process.name)}") from error
        raise


def _see_log(component: str) -> str:
    return f"see `{shell_command('skiff logs', component)}` there"


async def _write_objects(node: ClusterSettings, layout: Layout, clock: Clock, report: Reporter) -> None:
    if node.role == "control-plane":
        is_ready = asyncio.Event()
        is_ready.set()
        await post_start.write_bootstrap_objects(node, layout, is_ready, clock, report)


async def verify(node: ClusterSettings, layout: Layout, clock: Clock, report: Reporter) -> None:
    """Checks that components which have just become ready stay so, and that the API and the kubelet work."""
    started = clock.now()
    pids = {process.name: process.pid for process in status.processes(layout.status)}
    await _write_objects(node, layout, clock, report)
    if node.pods and not node.import_pending:
        await _wait_for_lease(node, layout, clock, started)
        await post_start.wait_for_node(node, layout, clock, report)
    await clock.sleep(max(0.0, min(readiness.MIN_READY_SECONDS, started + readiness.MIN_READY_SECONDS - clock.now())))
    for process in status.processes(layout.status):
        if process.state != "ready" or process.pid != pids.get(process.name):
            raise CommandError(f"{process.name} did not stay ready; {_see_log(process.name)}")


async def _wait_for_lease(node: ClusterSettings, layout: Layout, clock: Clock, since: float) -> None:
    """The Node stays Ready for most of a minute after its kubelet has lost the API, so that shows nothing yet."""
    async for _ in poll(clock, POLL_SECONDS, LEASE_SECONDS):
        with SuppressRequestErrors():
            async with connect(node, layout) as client:
                lease = await client.get(f"{LEASES}/{node.node_name}")
            if timestamps.parse_or(lease["spec"].get("renewTime"), 0.0) >= since:
                return
    raise CommandError(f"the kubelet does not renew its Lease; {_see_log('kubelet')}")
