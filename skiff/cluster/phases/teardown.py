"""The phases of `skiff down` and `skiff delete`; the lists are at the end of this file."""

import asyncio
import os
import shutil
from contextlib import suppress
from dataclasses import dataclass, field

from component_base.clock import Clock, SystemClock
from component_base.processes import terminate_pid
from component_base.rpc import RpcError
from cri_shim.entry import stop_docker_containers
from kube_proxy.entry import http_proxy_pid
from kubeclient.kubeconfig import KubeConfigError
from skiff.cluster import workflow
from skiff.cluster.config import node_state, settings, user_kubeconfig
from skiff.cluster.config.settings import ClusterSettings, Layout, SettingsError
from skiff.cluster.host import mounts, network, record, removal, storage, systemd
from skiff.cluster.membership import control_plane_join
from skiff.cluster.phases import adoption, containers
from skiff.cluster.supervisor import launch, status
from skiff.cluster.workflow import Phase, Say

EXIT_TIMEOUT_SECONDS = 10.0
#: Components that others depend on stop after the rest, in this order.
STOP_LAST = (("apiserver", "cri_shim"), ("etcd", "containerd"))


@dataclass
class Teardown:
    """The context of the phases."""

    layout: Layout
    say: Say
    #: Caps each pod's grace period, in seconds.
    max_grace: int | None = None
    clock: Clock = field(default_factory=SystemClock)
    #: Whether the cluster continues on other control-plane nodes.
    has_left: bool = False

    @property
    def node(self) -> ClusterSettings | None:
        return readable_settings(self.layout)


def readable_settings(layout: Layout) -> ClusterSettings | None:
    """Returns None if the settings are missing or damaged: such a node can still be stopped and deleted."""
    try:
        return settings.load(layout.settings)
    except SettingsError:
        return None


def stop_node(layout: Layout, say: Say, max_grace: int | None = None) -> None:
    """Stops all pods and components. Raises SettingsError."""
    with workflow.lock(layout, say):
        workflow.run(DOWN, Teardown(layout, say, max_grace))


def delete_node(layout: Layout, say: Say, max_grace: int | None = None) -> None:
    """Removes the node from its cluster and from this host. Raises SettingsError."""
    with workflow.lock(layout, say):
        workflow.run(DELETE, Teardown(layout, say, max_grace))


def stop_for_systemd(layout: Layout, say: Say) -> None:
    """Implements the unit's ExecStop. It takes no command lock, whose holder may be waiting for systemd."""
    workflow.run(RESTART if systemd.is_restarting() else DOWN, Teardown(layout, say))


def _record(run: Teardown) -> None:
    """Records disks that were mounted while the node was running."""
    with suppress(OSError, SettingsError):  # a node with a full disk must stop, too
        adoption.adopt(run.layout)
        if launch.supervisor_pid(run.layout):
            storage.record_mounts(run.layout)


def _stop_unit(run: Teardown) -> None:
    if systemd.is_in_charge(run.layout):
        systemd.stop()


async def _begin_shutdown(run: Teardown) -> None:
    await launch.begin_shutdown(run.layout, run.clock)


async def _stop_pods(run: Teardown) -> None:
    """Stops the pods while DNS, Services and the API still work, since preStop hooks may need them."""
    node, recorded = run.node, status.processes(run.layout.status)
    await _terminate([process for process in recorded if process.name == "kubelet"])
    uses_shims = node is None or not (
        node.container_runtime == "docker" or "kubelet.container-runtime-endpoint" in node.extra_config
    )
    if not (containers.shims_of(run.layout) if uses_shims else mounts.of_components(run.layout)):
        return
    node = node or ClusterSettings(node_name="", role="worker")
    if await containers.stop_pods(node, run.layout, run.max_grace, run.clock, run.say):
        run.say("pods are stopped")
    else:
        run.say("warning: not all pods could be stopped gracefully; their containers are killed")


async def _stop_components(run: Teardown) -> None:
    """Stops the supervisor, and the components that a killed supervisor has left."""
    await launch.stop_supervisor(run.layout)
    if (current := status.read(run.layout.status)) is None:
        return
    await _terminate([p for p in current.processes if not any(p.name in group for group in STOP_LAST)])
    for group in STOP_LAST:
        await _terminate([process for process in current.processes if process.name in group])
    for process in current.processes:
        if status.is_running(process.pid, process.argv):
            raise SettingsError(f"{process.name} (PID {process.pid}) does not exit; check its disk with `dmesg`")
        if process.state != "stopped":
            process.pid, process.state, process.since = 0, "stopped", run.clock.now()
    with suppress(OSError):
        status.note(run.layout.status, current)
    shutil.rmtree(run.layout.sandboxes, ignore_errors=True)  # they hold copies of keys
    run.say("components are stopped")


async def _terminate(processes: list[status.ProcessStatus]) -> None:
    running = [process.pid for process in processes if status.is_running(process.pid, process.argv)]
    await asyncio.gather(*(terminate_pid(pid, EXIT_TIMEOUT_SECONDS) for pid in running))


def end_http_proxy(layout: Layout) -> None:
    """Stops HAProxy, which kube-proxy leaves running so that its own restarts interrupt no connections."""
    if pid := http_proxy_pid(layout.http_proxy):
        asyncio.run(terminate_pid(pid, EXIT_TIMEOUT_SECONDS))


async def _clean_up_containers(run: Teardown) -> None:
    if (node := run.node) and node.container_runtime == "docker":
        deleting = node_state.load(run.layout).stage == "deleting"
        try:
            await stop_docker_containers(node.docker_socket, str(run.layout.shim), 0, remove=deleting)
        except RpcError as error:
            run.say(f"warning: the pods' containers remain in Docker: {error.message}")
    await containers.kill_remaining(run.layout)
    containers.remove_cgroups(run.layout)


def _is_superseded(layout: Layout) -> bool:
    """Returns whether another node runs on this host. This one may be its copy, with the same name and credentials."""
    is_running = any(status.is_running(process.pid, process.argv) for process in status.processes(layout.status))
    return not is_running and network.is_used_by_another_node()


async def _leave_etcd(run: Teardown) -> None:
    if _is_superseded(run.layout):
        run.say("another node is running on this host: its network, etcd member and kubeconfig context stay")
        return
    if (node := run.node) and (outcome := await control_plane_join.leave(node, run.layout)):
        run.has_left = True
        run.say(outcome)


def _mark_deleting(run: Teardown) -> None:
    """Keeps `skiff up` from starting on what an interrupted deletion has left."""
    if run.layout.settings.exists():
        with suppress(OSError):  # deleting is also a way out of a full disk
            node_state.update(run.layout, stage="deleting")


async def _delete_node_object(run: Teardown) -> None:
    if run.has_left and (node := run.node):
        await control_plane_join.forget_node(node, run.layout)


def _remove_unit(run: Teardown) -> None:
    try:
        systemd.uninstall(run.layout)
    except (SettingsError, OSError) as error:
        run.say(f"warning: {systemd.UNIT} remains: {error}")


def _remove_context(run: Teardown) -> None:
    if _is_superseded(run.layout):
        return
    with suppress(KubeConfigError):  # the file is deleted next, whatever it contains
        ours = user_kubeconfig.read(run.layout.admin_kubeconfig)
        for path, existing in user_kubeconfig.with_context(os.environ, ours):
            user_kubeconfig.write(path, user_kubeconfig.remove_context(existing, user_kubeconfig.CONTEXT))


def _remove_files(run: Teardown) -> None:
    layout = run.layout
    with suppress(SettingsError):
        for point in storage.missing_mounts(layout):
            run.say(f"{point} is not mounted, so the data on that disk are not deleted")
    volumes = storage.volumes_directory(layout)
    for kept in removal.remove(layout):
        run.say(f"{kept} stays mounted, with all files that are not skiff's")
    if hosts := storage.other_hosts(volumes):
        run.say(f"the volumes in {volumes} stay, since other hosts have used them: {', '.join(hosts)}")
        with suppress(OSError):
            storage.write_marker(volumes, hosts)
    record.remove(layout)
    with suppress(OSError):
        layout.state.rmdir()
    run.say("this node is deleted")
    if layout.state.exists() and any(layout.state.iterdir()):
        run.say(f"other files in {layout.state} stay")


#: `systemctl restart skiff`: pods and HAProxy keep running.
RESTART = [Phase("begin-shutdown", _begin_shutdown), Phase("components", _stop_components)]

DOWN: list[Phase[Teardown]] = [
    Phase("record", _record),
    Phase("begin-shutdown", _begin_shutdown),
    Phase("pods", _stop_pods),
    Phase("unit", _stop_unit),
    Phase("components", _stop_components),
    Phase("ingress-proxy", lambda run: end_http_proxy(run.layout)),
    Phase("containers", _clean_up_containers),
    Phase("addresses", lambda run: network.release(run.layout)),
    Phase("mounts", lambda run: mounts.unmount(run.layout)),
]

DELETE: list[Phase[Teardown]] = [
    Phase("record", _record),
    Phase("leave-etcd", _leave_etcd),
    Phase("mark-deleting", _mark_deleting),
    *DOWN,
    Phase("node-object", _delete_node_object),
    Phase("remove-unit", _remove_unit),
    Phase("kubeconfig-context", _remove_context),
    Phase("network", lambda run: network.remove(run.layout)),
    Phase("files", _remove_files),
]
