"""Starts the services of this host, and completes the cluster while they become ready.

What `skiff up`, `skiff join` and the start at boot have in common.
"""

import asyncio
from collections import defaultdict

from component_base.clock import Clock
from component_base.hosts import has_address
from component_base.pki import write_private
from component_base.processes import end_foreign
from skiff.cluster.config import settings
from skiff.cluster.config.plan import processes
from skiff.cluster.config.settings import ClusterSettings, Layout, SettingsError
from skiff.cluster.host import directories, fallback_address
from skiff.cluster.membership import etcd_members
from skiff.cluster.phases import post_start
from skiff.cluster.phases.post_start import Say
from skiff.cluster.pki import certificates
from skiff.cluster.pki.worker_certificates import BOOTSTRAP, serves_verified
from skiff.cluster.supervisor import launch, status

START_SECONDS = 120.0
SERVING_SECONDS = 30.0
ADDRESS_SECONDS = 30.0
MAX_DEATHS = 5


async def bring_up(wanted: ClusterSettings, layout: Layout, clock: Clock, say: Say, wait: bool) -> None:
    """Raises SettingsError. With `wait` it returns when the node is Ready."""
    # After an interruption no file may be due, while services still use the certificates that they have read.
    written = [one.name for one in layout.kubeconfigs.glob("*.conf")] if layout.renewal.exists() else []
    if launch.supervisor_pid(layout):
        write_private(layout.renewal, b"")
    written += await prepare(wanted, layout, clock, say)
    if launch.supervisor_pid(layout):
        if wait and wanted.pods and await post_start.is_deleted(wanted, layout):
            say(f"node {wanted.node_name} was deleted; the kubelet starts again, to register it")
            written.append("kubelet.conf")
        launch.restart_readers(layout, written)
        layout.renewal.unlink(missing_ok=True)
        if changed := launch.changed(layout, processes(wanted, layout)):
            say(f"new flags for {', '.join(changed)}")
        for process in (stale := launch.stale(layout)):
            if status.is_running(process.pid, process.argv):
                say(f"{process.name} starts again, since its file has changed")
                await end_foreign(process.pid, START_SECONDS)
        if changed or (stale and wait):  # without `wait`, it may be this supervisor that repeats `skiff up`
            status.note(layout.held_back, {})  # an upgrade may have been interrupted
            await launch.replace_supervisor(layout, clock)
    else:
        check_ports(wanted, layout)
        status.note(layout.held_back, {})  # as above
        launch.start_supervisor(layout)
    complete = _complete_worker if wanted.role == "worker" else _complete_master
    await complete(wanted, layout, clock, say, wait)


async def await_address(layout: Layout, clock: Clock) -> None:
    """Waits for the address of the settings, since the network may come up late at boot. If it does not appear in time,
    the host has moved.
    """
    wanted = settings.load(layout.settings)
    end = clock.monotonic() + ADDRESS_SECONDS
    while wanted is not None and not all(map(has_address, wanted.node_ips)) and clock.monotonic() < end:
        await clock.sleep(0.5)


async def prepare(wanted: ClusterSettings, layout: Layout, clock: Clock, say: Say) -> list[str]:
    """Everything that services find when they start: folders, settings, certificates for the present address.

    Returns the certificates and kubeconfigs that are new. Raises SettingsError.
    """
    earlier = settings.load(layout.settings)
    if earlier is not None and earlier.node_ip != wanted.node_ip:
        say(f"this node's address is {wanted.node_ip} now, no longer {earlier.node_ip}")
        has_member = wanted.role == "control-plane" and not wanted.etcd_servers
        if has_member and not await etcd_members.move(earlier, wanted, layout):
            say("no other master answers where it was: this one starts, and looks for them in its network")
    if not has_address(wanted.node_ip) and ":" not in wanted.node_ip:
        fallback_address.settle(wanted.node_ip)
    directories.prepare(wanted, layout)
    settings.save(layout.settings, wanted)
    if wanted.role == "control-plane":
        written = certificates.ensure(wanted, layout, clock)
    else:
        written = await post_start.renew_worker(wanted, layout, clock)
    if written:
        say(f"certificates and keys in {layout.pki}")
    return written


def check_ports(wanted: ClusterSettings, layout: Layout) -> None:
    """Raises SettingsError if somebody else uses one of our ports."""
    # A killed supervisor leaves its services running; the next one adopts them.
    are_ours = any(status.is_running(p.pid, p.argv) for p in status.processes(layout.status))
    if not are_ours and (problem := launch.taken_ports(wanted)):
        raise SettingsError(problem)


async def _complete_worker(wanted: ClusterSettings, layout: Layout, clock: Clock, say: Say, wait: bool) -> None:
    ready: post_start.Ready = defaultdict(asyncio.Event)
    await follow_start(layout, clock, say, ready)
    await post_start.load_own_images(wanted, layout, ready, say)
    if wait:
        await post_start.wait_for_node(wanted, layout, clock, say)
        if not await serves_verified(wanted, layout, clock, SERVING_SECONDS):
            say("the kubelet waits for its serving certificate: kubectl logs and exec come later")
    # The node has its own certificate now.
    (layout.kubeconfigs / BOOTSTRAP).unlink(missing_ok=True)


async def _complete_master(wanted: ClusterSettings, layout: Layout, clock: Clock, say: Say, wait: bool) -> None:
    ready: post_start.Ready = defaultdict(asyncio.Event)
    # Several services wait for their roles, so these are written while the others are still starting.
    tasks = [asyncio.ensure_future(post_start.write_first_objects(wanted, layout, ready["apiserver"], say))]
    if wanted.pods:
        tasks.append(asyncio.ensure_future(post_start.load_own_images(wanted, layout, ready, say)))
    if wanted.store_peers:
        tasks.append(asyncio.ensure_future(etcd_members.promote(wanted, layout, clock)))
    try:
        await follow_start(layout, clock, say, ready)
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
    if not wanted.etcd_servers:
        await etcd_members.tell_address(wanted, layout)
    await post_start.note_version(wanted, layout)
    if wanted.pods and wait:
        await post_start.wait_for_node(wanted, layout, clock, say)


async def follow_start(layout: Layout, clock: Clock, say: Say, ready: post_start.Ready) -> None:
    """Prints a line for each service, and sets its event in `ready`. If a service keeps failing, the command ends with
    the last lines of its log.
    """
    deaths: dict[str, int] = {}
    try:
        async for process in launch.follow(layout, clock, START_SECONDS):
            if process.state == "ready":
                say(f"{process.name} is ready")
                ready[process.name].set()
            elif process.state == "backoff":
                deaths[process.name] = deaths.get(process.name, 0) + 1
                say(f"{process.name} {process.last_exit}; it is started again")
                if deaths[process.name] >= MAX_DEATHS:
                    raise SettingsError(f"{process.name} does not stay up; {launch.end_of_log(layout, process.name)}")
    except TimeoutError:
        raise SettingsError(
            f"services are missing, and none has made progress for {START_SECONDS:.0f} s; `skiff status` shows which, "
            "`skiff logs SERVICE` why"
        ) from None
