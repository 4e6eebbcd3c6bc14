"""Stops a node's pods through the container runtime, and cleans up after a runtime that could not."""

import asyncio
import contextlib
import os
import signal
from pathlib import Path

from component_base.clock import Clock
from component_base.polling import poll
from component_base.processes import child_pids, start_ticks, terminate_pid, unix_listener_pid, wait_for_pid
from component_base.safe_paths import walk_tree
from component_base.suggested_commands import shell_command
from kubelet import entry as kubelet
from skiff.node.config import component_processes
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import systemd
from skiff.node.supervisor import launch, status
from skiff.node.workflow import Reporter

CGROUPS = Path("/sys/fs/cgroup")
EXIT_TIMEOUT_SECONDS = 10.0
START_TIMEOUT_SECONDS = 60.0


async def stop_pods(
    node: ClusterSettings, layout: Layout, max_grace: int | None, clock: Clock, report: Reporter
) -> bool:
    """Stops all pods by the kubelet's rules; returns whether that worked. The kubelet must have exited."""
    if node.import_pending:  # no container runtime has run yet
        return True
    if any(map(systemd.uses_session_directory, launch.containerd_shim_pids(layout))):
        with contextlib.suppress(OSError):  # without it, these shims cannot run preStop hooks
            systemd.ROOT_RUNTIME_DIRECTORY.mkdir(mode=0o700)
    runtimes = [
        process for process in component_processes.processes(node, layout) if process.name in ("containerd", "cri_shim")
    ]
    try:
        for runtime in runtimes:
            if not await _ensure_running(runtime, layout, clock):
                report(f"{runtime.name} failed to start; see `{shell_command('skiff logs', runtime.name)}`")
                return False
        endpoint = component_processes.runtime_endpoint(node, layout)
        kubeconfig = layout.kubeconfigs / "kubelet.conf"
        return await kubelet.stop_all_pods(
            endpoint, kubeconfig, node.node_name, max_grace, clock, report, layout.kubelet_root
        )
    except OSError as error:
        report(f"the container runtime is not available: {error}")
        return False


async def _ensure_running(runtime: component_processes.ComponentProcess, layout: Layout, clock: Clock) -> bool:
    """Starts a runtime that has exited, unless the supervisor will. Returns whether it is listening."""
    current = status.read(layout.status) or status.ClusterStatus(supervisor_pid=0, started=clock.now(), processes=[])
    others = [process for process in current.processes if process.name != runtime.name]
    pid = next((p.pid for p in current.processes if p not in others and status.is_running(p.pid, p.argv)), 0)
    if not pid and not launch.supervisor_pid(layout):
        pid = unix_listener_pid(str(runtime.probe.socket)) or launch.start_detached(layout, runtime.argv, runtime.name)
        # Recorded, so that a later phase stops it, or the next supervisor adopts it.
        current.processes = [*others, status.ProcessStatus(name=runtime.name, pid=pid, argv=list(runtime.argv))]
        try:
            status.write_json(layout.status, current)
        except OSError:
            await terminate_pid(pid, EXIT_TIMEOUT_SECONDS)
            raise
    async for _ in poll(clock, 0.1, START_TIMEOUT_SECONDS):
        if unix_listener_pid(str(runtime.probe.socket)):
            return True
        if not (start_ticks(pid) or launch.supervisor_pid(layout)):
            break
    return False


async def kill_remaining_containers(layout: Layout) -> None:
    """Sends SIGKILL to this node's remaining containerd-shim processes and all their descendants."""
    pids = [pid for shim in launch.containerd_shim_pids(layout) for pid in (*_descendants(shim), shim)]
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    if pids:
        await asyncio.wait([wait_for_pid(pid) for pid in pids], timeout=EXIT_TIMEOUT_SECONDS)


def _descendants(pid: int) -> list[int]:
    """Returns a process tree without its root, parents first. A container may nest processes to any depth."""
    found: dict[int, None] = {}
    pending = [pid]
    while pending:
        children = [child for child in child_pids(pending.pop()) if child not in found]
        found |= dict.fromkeys(children)
        pending += children
    return list(found)


def pod_cgroups(layout: Layout, root: Path = CGROUPS) -> list[Path]:
    """Returns the existing cgroups of this node's pods, which are identified by their UIDs."""
    pods = [directory.name for directory in (layout.kubelet_root / "pods").glob("*")]
    kubepods_roots = [
        top for above in ("", "*/", "*/*/") for top in root.glob(f"{above}kubepods")
    ]  # controller, --cgroup-root
    parents = [parent for top in kubepods_roots for parent in (top, *top.glob("*"))]
    return [cgroup for parent in parents for pod in pods if os.path.isdir(cgroup := parent / f"pod{pod}")]


def remove_cgroups(layout: Layout, root: Path = CGROUPS) -> None:
    """Removes the empty cgroups of this node's pods."""
    for cgroup in pod_cgroups(layout, root):
        for directory, name in walk_tree(cgroup):
            with contextlib.suppress(OSError):
                os.rmdir(name, dir_fd=directory)
