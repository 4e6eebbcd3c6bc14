"""The phases that start a node, for `skiff up`, `skiff join` and the unit; the lists are at the end of this file."""

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field

from component_base.clock import Clock, SystemClock
from component_base.hosts import has_address
from component_base.pki import write_private
from component_base.processes import terminate_pid
from skiff.cluster import workflow
from skiff.cluster.config import node_state, profiles, settings
from skiff.cluster.config.plan import processes
from skiff.cluster.config.settings import ClusterSettings, Layout, SettingsError
from skiff.cluster.host import directories, fallback_address, network, node_ip, record, removal, storage, systemd
from skiff.cluster.membership import etcd_exposure, etcd_members, identity
from skiff.cluster.phases import adoption, post_start
from skiff.cluster.pki import certificates
from skiff.cluster.pki.worker_certificates import BOOTSTRAP, serves_verified
from skiff.cluster.supervisor import launch, status
from skiff.cluster.workflow import Phase, Say

START_SECONDS = 120.0
SERVING_SECONDS = 30.0
MAX_CRASHES = 5


@dataclass
class Start:
    """The context of the phases."""

    node: ClusterSettings
    layout: Layout
    say: Say
    #: Whether to wait until the node is Ready.
    wait: bool = True
    clock: Clock = field(default_factory=SystemClock)
    #: The certificates and kubeconfigs that running components have yet to read.
    renewed: list[str] = field(default_factory=list)


def start_node(node: ClusterSettings, layout: Layout, say: Say, wait: bool = True) -> None:
    """Starts the node, or brings a running one in line with its settings. Raises SettingsError."""
    with workflow.lock(layout, say):
        workflow.run([*PREFLIGHT, *UP], Start(node, layout, say, wait))


def accept_storage_changes(layout: Layout) -> None:
    """Accepts the present disks, volumes and datastore. A missing local datastore remains an error."""
    adoption.adopt(layout)
    storage.accept(layout)
    if layout.settings.exists():
        node_state.update(layout, cluster_id="")


def _check_storage(run: Start) -> None:
    directories.check_path(run.layout)
    storage.check(run.layout)
    if not run.layout.settings.exists() and systemd.is_installed(run.layout):
        raise storage.missing_settings(run.layout)


def record_node(layout: Layout) -> None:
    """Records the node's stage, and what its components will create, before anything else is written."""
    adoption.adopt(layout)
    removal.record_preexisting(layout)
    node_state.update(layout)
    storage.record_mounts(layout)
    network.claim(layout)


async def write_files(run: Start) -> None:
    """Writes directories, settings and certificates."""
    layout = run.layout
    # After an interruption no file may be due, while components still use the certificates that they have read.
    run.renewed = [path.name for path in layout.kubeconfigs.glob("*.conf")] if layout.renewal.exists() else []
    if launch.supervisor_pid(layout):
        write_private(layout.renewal, b"")
    run.renewed += await prepare(run.node, layout, run.clock, run.say)
    if not run.renewed:
        layout.renewal.unlink(missing_ok=True)


def _record_storage(run: Start) -> None:
    storage.accept(run.layout)
    if node_state.load(run.layout).stage != "new":
        record.replace(run.layout, record.NODE, run.node.node_name)
    try:
        if systemd.refresh(run.layout):
            run.say(f"updated {systemd.UNIT}")
    except OSError as error:
        run.say(f"warning: cannot update {systemd.UNIT}: {error}")


async def _check_membership(run: Start) -> None:
    if run.node.etcd_servers:
        await identity.check_external_etcd(run.node, run.layout, run.clock)
    elif run.node.role == "control-plane":
        await identity.check_member(run.node, run.layout)


async def ensure_supervisor(run: Start) -> None:
    """Starts the supervisor, or has the running one restart the components whose flags or files have changed."""
    node, layout, say = run.node, run.layout, run.say
    if launch.supervisor_pid(layout) and launch.is_shutting_down(layout):
        if launch.is_supervised(layout):
            raise SettingsError("this node is shutting down")
        say("the last shutdown was interrupted; restarting the components")
        await launch.stop_supervisor(layout)
    if not launch.supervisor_pid(layout):
        status.note(layout.held_back, {})  # an upgrade may have been interrupted
        launch.start_supervisor(layout)
        return
    if run.wait and node.pods and await post_start.is_deleted(node, layout):
        say(f"node {node.node_name} was deleted; restarting the kubelet to register it")
        run.renewed.append("kubelet.conf")
    launch.restart_readers(layout, run.renewed)
    layout.renewal.unlink(missing_ok=True)
    if changed := launch.changed(layout, processes(node, layout)):
        say(f"new flags for {', '.join(changed)}")
    for process in (stale := launch.stale(layout)):
        if status.is_running(process.pid, process.argv):
            say(f"restarting {process.name}: its configuration file has changed")
            await terminate_pid(process.pid, START_SECONDS)
    # Without `wait`, it may be this supervisor that repeats `skiff up`.
    if changed or (stale and run.wait) or launch.is_installation_gone(layout):
        status.note(layout.held_back, {})
        await launch.replace_supervisor(layout, run.clock)


async def _await_components(run: Start) -> None:
    complete = _complete_worker if run.node.role == "worker" else _complete_control_plane
    await complete(run.node, run.layout, run.clock, run.say, run.wait)


async def await_address(layout: Layout, flag: str, at_boot: bool, clock: Clock, say: Say) -> None:
    """Waits a bounded time for the addresses of --node-ip, given now or earlier; `at_boot`, for detected ones, too."""
    addresses: Sequence[str] = node_ip.parse(flag)
    if not flag and (stored := settings.load(layout.settings)):
        addresses = stored.node_ips if at_boot else stored.explicit_node_ips
    await node_ip.wait_for(addresses, clock, say)


async def prepare(node: ClusterSettings, layout: Layout, clock: Clock, say: Say) -> list[str]:
    """Writes the directories, settings and certificates that the components need.

    Returns the names of the new certificates and kubeconfigs. Raises SettingsError.
    """
    earlier = settings.load(layout.settings)
    if earlier is not None and earlier.node_ip != node.node_ip:
        say(f"the node IP changed from {earlier.node_ip} to {node.node_ip}")
        has_member = node.role == "control-plane" and not node.etcd_servers
        if has_member and not await etcd_members.move(earlier, node, layout):
            say("no other control-plane node responds at its old address; searching the local network")
    if not has_address(node.node_ip) and ":" not in node.node_ip:
        fallback_address.settle(node.node_ip)
        say(f"no network interface has the node IP {node.node_ip}: for now, only this host can reach this node")
    directories.prepare(node, layout)
    settings.save(layout.settings, node)
    if node.role == "control-plane":
        written = certificates.ensure(node, layout, clock)
    else:
        written = await post_start.renew_worker(node, layout, clock)
    if written:
        say(f"certificates and keys in {layout.pki}")
    return written


def check_ports(node: ClusterSettings, layout: Layout) -> None:
    """Raises SettingsError if another process uses one of the node's ports."""
    # A killed supervisor leaves its components running; the next one adopts them.
    are_ours = any(status.is_running(p.pid, p.argv) for p in status.processes(layout.status))
    if not are_ours and not launch.supervisor_pid(layout) and (problem := launch.taken_ports(node)):
        if network.is_used_by_another_node():
            problem += ". Another Kubernetes node seems to be running here, and there can be only one cluster per host"
        raise SettingsError(problem)


async def _complete_worker(node: ClusterSettings, layout: Layout, clock: Clock, say: Say, wait: bool) -> None:
    ready: post_start.Ready = defaultdict(asyncio.Event)
    await follow_start(layout, clock, say, ready)
    await post_start.load_own_images(node, layout, ready, say)
    if wait:
        await post_start.wait_for_node(node, layout, clock, say)
        if not await serves_verified(node, layout, clock, SERVING_SECONDS):
            say("the kubelet has no serving certificate yet; kubectl logs and exec fail until it does")
    # The node has its own certificate now.
    (layout.kubeconfigs / BOOTSTRAP).unlink(missing_ok=True)


async def _complete_control_plane(node: ClusterSettings, layout: Layout, clock: Clock, say: Say, wait: bool) -> None:
    ready: post_start.Ready = defaultdict(asyncio.Event)
    # Several components wait for their roles, so these are written while the others are still starting.
    tasks = [asyncio.ensure_future(post_start.write_bootstrap_objects(node, layout, ready["apiserver"], say))]
    if node.pods:
        tasks.append(asyncio.ensure_future(post_start.load_own_images(node, layout, ready, say)))
    if node.store_peers:
        tasks.append(asyncio.ensure_future(etcd_members.promote(node, layout, clock)))
    try:
        await follow_start(layout, clock, say, ready)
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
    if not node.etcd_servers:
        await etcd_members.update_peer_url(node, layout)
    await post_start.record_version(node, layout)
    if node.pods and wait:
        await post_start.wait_for_node(node, layout, clock, say)


async def follow_start(layout: Layout, clock: Clock, say: Say, ready: post_start.Ready) -> None:
    """Reports each component as it becomes ready, and sets its event in `ready`.

    Raises SettingsError with the log tail of a component that keeps crashing.
    """
    crashes: dict[str, int] = {}
    try:
        async for process in launch.follow(layout, clock, START_SECONDS):
            if process.state == "ready":
                say(f"{process.name} is ready")
                ready[process.name].set()
            elif process.state == "backoff":
                crashes[process.name] = crashes.get(process.name, 0) + 1
                say(f"{process.name} {process.last_exit}; restarting it")
                if crashes[process.name] >= MAX_CRASHES:
                    advice = f"\nThe datastore may be damaged. {storage.RECOVER}" if process.name == "etcd" else ""
                    log = launch.end_of_log(layout, process.name)
                    raise SettingsError(f"{process.name} keeps crashing; {log}{advice}")
    except TimeoutError:
        raise SettingsError(
            f"timed out waiting for components: no progress for {START_SECONDS:.0f} s; "
            "see `skiff status` and `skiff logs COMPONENT`"
        ) from None


#: These change nothing.
PREFLIGHT: list[Phase[Start]] = [
    Phase("check-storage", _check_storage),
    Phase("check-profile", lambda run: profiles.check(run.node)),
    Phase("check-ports", lambda run: check_ports(run.node, run.layout)),
]

PREPARE: list[Phase[Start]] = [
    Phase("record-node", lambda run: record_node(run.layout)),
    Phase("files", write_files),
    Phase("record-storage", _record_storage),
    Phase("check-membership", _check_membership),
]

UP: list[Phase[Start]] = [
    *PREPARE,
    Phase("supervisor", ensure_supervisor),
    Phase("components", _await_components),
    Phase("identity", lambda run: identity.record(run.node, run.layout)),
    Phase("etcd-exposure", lambda run: etcd_exposure.migrate(run.layout, run.clock, run.say)),
]
