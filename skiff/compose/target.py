"""Selects the cluster for a Compose project, starts a rootless one if needed, and checks what the cluster can do."""

import os
import subprocess
import tempfile
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from apimachinery import Obj
from component_base import subprocesses
from component_base.suggested_commands import shell_command
from contracts.node_features import RESTART_ALL
from skiff.compose import networking
from skiff.compose.project import ClusterFacts, Project
from skiff.container_cluster import contexts
from skiff.ctl.session import GlobalFlags, load_merged_kubeconfig
from skiff.errors import CommandError
from skiff.node.host.local_node import is_this_host
from skiff.rootless import lifecycle, namespaces, node_mounts, prerequisites
from skiff.rootless.directory import NodeDirectory, compose_node, from_kubeconfig

POLL_SECONDS = 0.1


@dataclass(frozen=True)
class Target:
    """A rootless cluster, or else the user's current context."""

    rootless: NodeDirectory | None
    context: str = lifecycle.CONTEXT

    def __post_init__(self) -> None:
        # Another user's kubeconfig could run a command as this one, and would get the project's secrets.
        if self.rootless and os.path.exists(self.rootless.path):
            self.rootless.require_owner()

    @property
    def flags(self) -> GlobalFlags:
        return GlobalFlags(kubeconfig=str(self.rootless.kubeconfig) if self.rootless else None, context=self.context)


def _current_context() -> str:
    return str(load_merged_kubeconfig(GlobalFlags()).get("current-context", ""))


def select(state_dir: Path | None) -> Target:
    """Returns the cluster in `state_dir`, else the current context, else the user's cluster for Compose projects."""
    if state_dir:
        return Target(NodeDirectory(state_dir.resolve()))
    if node := from_kubeconfig():
        return Target(node)
    if context := _current_context():
        return Target(None, context)
    if os.environ.get("KUBECONFIG"):
        raise CommandError("$KUBECONFIG has no current context; unset it, or pass --state-dir for a rootless cluster")
    return Target(compose_node())


def ensure_running(target: Target, report: Callable[[str], None]) -> None:
    """Starts a stopped or new rootless cluster in the background, and waits for it. Raises CommandError."""
    node = target.rootless
    if node is None or namespaces.is_running(node):
        return
    prerequisites.require()
    report(f"starting a rootless cluster in {node.path}")
    command = subprocesses.python_command("skiff", "dev", "--containers", f"--state-dir={node.path}")
    # Files, not pipes, since the cluster outlives this process.
    with tempfile.NamedTemporaryFile() as log, open(log.name) as progress, tempfile.TemporaryFile("a+") as errors:
        quiet = subprocess.DEVNULL
        process = subprocesses.start(command, stdin=quiet, stdout=log, stderr=errors, start_new_session=True)
        while not namespaces.is_running(node):  # `skiff up` has the timeouts
            for line in progress:
                report(line.partition(" s  ")[2].strip())
            with suppress(subprocess.TimeoutExpired):
                process.wait(POLL_SECONDS)
                errors.seek(0)
                raise CommandError(errors.read().strip().removeprefix("skiff: ") or "the cluster has exited")
    suggestion = shell_command("skiff down", f"--state-dir={node.path}")
    report(f"it keeps running until `{suggestion}`")
    report(f"for kubectl and skiffctl, run `{node.export_command}`")


def is_local(target: Target, nodes: list[Obj]) -> bool:
    """Returns whether this host is a node of the cluster."""
    return bool(target.rootless) or any(map(is_this_host, nodes))


def node_addresses(nodes: list[Obj]) -> list[str]:
    entries = [entry for node in nodes for entry in node["status"].get("addresses", ())]
    return [entry["address"] for entry in entries if entry["type"] == "InternalIP"]


def facts(target: Target, nodes: list[Obj]) -> ClusterFacts:
    """Returns what the conversion can use on this cluster."""
    is_root_host = not target.rootless and len(nodes) == 1 and is_this_host(nodes[0])
    return ClusterFacts(
        reads_images=True,
        host_address=node_addresses(nodes)[0] if is_root_host else "",
        hostname_label=nodes[0]["metadata"].get("labels", {}).get("kubernetes.io/hostname", "") if is_root_host else "",
        publishes_on_localhost=is_root_host,
        restarts_all_containers=all(RESTART_ALL in node["status"].get("declaredFeatures", ()) for node in nodes),
    )


def check(project: Project, target: Target, nodes: list[Obj]) -> None:
    """Adds errors and warnings for keys that this cluster cannot honour. Raises CommandError if it is simulated."""
    if any("simcluster://" in str(node.get("status")) for node in nodes):
        raise CommandError("this cluster's nodes are simulated; use `skiff dev --containers`, or pass --state-dir")
    if not target.rootless and _current_context() != target.context:  # `skiff image` would follow it
        raise CommandError(f"the current context is no longer {target.context}")
    is_node = is_local(target, nodes)
    is_only_node = is_node and len(nodes) == 1
    for name, service in project.services.items():
        if "build" in service and not (is_node or contexts.current_cluster()):
            project.errors.append(f"services.{name}.build: this host is no node of the cluster; push an image instead")
        if {"build", "image"} <= service.keys() and is_node and not is_only_node:
            project.errors.append(f"services.{name}.image: other nodes would keep an old build of this name; omit it")
        if service.get("network_mode") == "host" and not project.cluster.host_address:
            reason = "this host must be the only node, and not a rootless one"
            project.errors.append(f"services.{name}.network_mode: {reason}; publish `ports` instead")
        for port in networking.published_ports(project, name):
            address = port.get("host_ip", "127.0.0.1")
            if target.rootless and address != "127.0.0.1":
                project.warnings.append(f"services.{name}.ports: a rootless cluster uses 127.0.0.1, not {address}")
            elif networking.is_bound_to_address(port) and not is_only_node:
                hint = "use `expose` and `kubectl port-forward`"
                project.errors.append(f"services.{name}.ports: {address} needs this host to be the only node; {hint}")
            elif not is_only_node:
                project.warnings.append(
                    "ports respond on localhost only if this host is the only node; use the URLs below"
                )
    for name, mount in project.bind_mounts():
        source = mount["source"]
        if not is_only_node:
            project.errors.append(f"services.{name}.volumes: binding {source} needs this host to be the only node")
        elif target.rootless and not node_mounts.is_host_path_visible(Path(source).resolve()):
            project.errors.append(f"services.{name}.volumes: a rootless node does not see the host's {source}")
        elif not os.path.exists(source) and ("bind" not in mount or mount["bind"].get("create_host_path") is False):
            project.errors.append(f"services.{name}.volumes: {source} does not exist")
        elif target.rootless and not namespaces.shares_path(target.rootless, Path(source)):
            # The node would create the directory in its own /etc or /var/lib, which are in memory.
            hint = "new entries of /etc and /var/lib appear only after a restart of the cluster"
            remarks = project.warnings if mount.get("read_only") else project.errors
            remarks.append(f"services.{name}.volumes: the rootless node does not see the host's {source}; {hint}")
