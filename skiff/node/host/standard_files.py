"""Publishes a node at the standard paths that are free, and removes exactly what was put there (decision 46).

No data are kept in these places. A link is ours if it leads to this node, and a file if it has the recorded digest.
"""

import hashlib
import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

from component_base import mount_table, subprocesses
from component_base.durability import final_name, rename, write_file
from contracts import cni_chaining, pod_pause, system_oom
from contracts.addons import CNI
from kubelet.volumes import worker_directories
from skiff.errors import CommandError
from skiff.node.config import component_processes, standard_paths
from skiff.node.config.rootless import is_rootless
from skiff.node.config.settings import DEFAULT_STATE, ClusterSettings, Layout
from skiff.node.config.standard_paths import is_link_to
from skiff.node.host import created_resources
from skiff.node.host.created_resources import DIRECTORY, FILE, REPLACED_DIRECTORY
from skiff.node.host.file_permissions import untrusted_writer

#: What skiff's kubelet creates in its root directory.
KUBELET_ENTRIES = (
    "pods",
    "plugins",
    "plugins_registry",
    "image_manager",
    "device-plugins",
    "pod-resources",
    "cni",
    "cpu_manager_state",
    "claimed_devices.json",
    "clock-history.json",
    system_oom.FILE,
    pod_pause.SOCKET,
    worker_directories.FILE,
)
#: The plugins that CNI providers expect on the host.
REFERENCE_PLUGINS = ("bandwidth", "bridge", "host-local", "loopback", "portmap", "ptp", "tuning")
#: The plugins that NetworkAttachmentDefinitions name.
ATTACHMENT_PLUGINS = ("dhcp", "host-device", "ipvlan", "macvlan", "sbr", "static", "vlan", "vrf")


def check(node: ClusterSettings, stored: ClusterSettings | None, layout: Layout, is_running: bool) -> None:
    """Raises CommandError if a new setting cannot take effect. Changes nothing."""
    root_dir = node.extra_config.get("kubelet.root-dir")
    if root_dir and (node.standard_paths or root_dir != (stored and stored.extra_config.get("kubelet.root-dir"))):
        raise CommandError(
            "--extra-config: backups and volumes do not follow kubelet.root-dir; "
            f"use --standard-paths for {standard_paths.KUBELET}, or --state-dir for another disk"
        )
    if is_running and stored and node.uses_standard_paths(layout) != stored.uses_standard_paths(layout):
        raise CommandError("--standard-paths can only be changed on a stopped node; run `skiff down` first")
    if node.standard_containerd_socket and not (stored and stored.standard_containerd_socket):
        socket = standard_paths.CONTAINERD_SOCKET
        if not node.pods or node.container_runtime == "docker":
            raise CommandError("--standard-containerd-socket: this node runs no containerd of its own")
        if os.path.lexists(socket) and not is_link_to(socket, layout.containerd_socket):
            raise CommandError(
                f"--standard-containerd-socket: {socket} belongs to another containerd; "
                "unless Docker needs that, run `systemctl disable --now containerd`"
            )
    if node.cni_chaining:
        _check_cni_chaining(node, layout)


def _check_cni_chaining(node: ClusterSettings, layout: Layout) -> None:
    if not node.pods:
        raise CommandError("--cni-chaining: this node runs no pods; pass --no-cni-chaining")
    if is_rootless():
        raise CommandError(f"--cni-chaining: a rootless node has no access to the LAN or to {standard_paths.CNI_BIN}")
    if not node.uses_standard_paths(layout) and not _wants_standard_paths(node, layout):
        raise CommandError(
            "--cni-chaining needs standard paths; run `skiff down`, and then pass --standard-paths too, "
            "or pass --no-cni-chaining"
        )
    for directory in (standard_paths.CNI_CONF, standard_paths.CNI_BIN):
        if directory.exists() and (problem := untrusted_writer(directory)):  # their plugins run as root
            raise CommandError(f"--cni-chaining: {problem}")


def _wants_standard_paths(node: ClusterSettings, layout: Layout) -> bool:
    if node.standard_paths is not None:
        return node.standard_paths
    is_new = not (layout.kubelet / "pods").exists() and "kubelet.root-dir" not in node.extra_config
    return node.standard_paths_by_default and is_new and layout.state == DEFAULT_STATE


def install(node: ClusterSettings, layout: Layout, report: Callable[[str], None]) -> None:
    """Creates the links, files and directories that the settings ask for. One that is taken only causes a warning."""
    if node.pods and (_wants_standard_paths(node, layout) or _staging(layout).exists()):
        _create_kubelet_root(layout)
    if node.standard_paths is False:
        release(layout)
    elif not node.standard_containerd_socket:
        _unlink(standard_paths.CONTAINERD_SOCKET, layout.containerd_socket)
    for step in _steps(node, layout):
        try:
            step()
        except OSError as error:  # such as a read-only /etc
            report(f"warning: cannot use a standard path: {error}")


def _steps(node: ClusterSettings, layout: Layout) -> Iterator[Callable[[], None]]:
    if node.uses_standard_paths(layout):
        if layout.kubelet_root == layout.linked_kubelet_root:
            yield partial(_link, layout, standard_paths.KUBELET, layout.kubelet_root)
        for directory in (standard_paths.STATIC_PODS, standard_paths.CNI_CONF):
            yield partial(_make_directory, layout, directory)
        if not is_rootless():  # a rootless node shares the host's /opt, which belongs to root
            yield partial(_make_directory, layout, standard_paths.CNI_BIN)
        config = f"# Written by skiff.\nruntime-endpoint: {component_processes.runtime_endpoint(node, layout)}\n"
        yield partial(_write, layout, standard_paths.CRICTL_CONFIG, config.encode(), 0o644)
        yield _share_netns_directory
    if node.standard_containerd_socket:
        yield partial(_link, layout, standard_paths.CONTAINERD_SOCKET, layout.containerd_socket)
    # Copies, since installers in pods cannot overwrite a dangling link.
    for source in (component_processes.cni_directory(layout) / name for name in _plugins_to_copy(node)):
        if source.exists():
            yield partial(_write, layout, standard_paths.CNI_BIN / source.name, source.read_bytes(), 0o755)


def _plugins_to_copy(node: ClusterSettings) -> tuple[str, ...]:
    """Returns the plugins that /opt/cni/bin needs, since containerd 1 and Multus' daemon search only there."""
    if node.cni_chaining:
        return REFERENCE_PLUGINS + ATTACHMENT_PLUGINS
    if node.pods and node.container_runtime == "containerd" and CNI in node.disabled_addons:
        return REFERENCE_PLUGINS
    return ()


def end_cni_chaining(layout: Layout) -> None:
    """Removes the files that the kubelet has written for `--cni-chaining`, if any. The kubelet must not be running."""
    chained = layout.cni_configuration / cni_chaining.CHAINED_FILE
    (layout.cni_configuration / cni_chaining.MULTUS_FILE).unlink(missing_ok=True)
    if chained.exists():  # otherwise, a published file is another node's
        (standard_paths.CNI_CONF / cni_chaining.PUBLISHED_FILE).unlink(missing_ok=True)
        chained.unlink()


def release(layout: Layout) -> None:
    """Frees the standard paths for other programs. Edited files and directories with content stay."""
    if not standard_paths.has_other_kubelet(layout.linked_kubelet_root):
        _unlink(standard_paths.KUBELET, layout.linked_kubelet_root)
    _unlink(standard_paths.CONTAINERD_SOCKET, layout.containerd_socket)
    for kind, undo in ((FILE, _remove_file), (REPLACED_DIRECTORY, partial(os.makedirs, exist_ok=True))):
        for entry in created_resources.names(layout, kind):
            with suppress(OSError):  # a node with a full disk must stop, too
                undo(entry)
                created_resources.discard(layout, kind, entry)


def remove_directories(layout: Layout) -> None:
    """Removes the directories that `install` has created, if they are empty."""
    for directory in sorted(created_resources.names(layout, DIRECTORY), reverse=True):
        with suppress(OSError):
            os.rmdir(directory)


def foreign_kubelet_entries(layout: Layout) -> list[Path]:
    """Returns what the user or another kubelet has written through the link /var/lib/kubelet."""
    root = layout.linked_kubelet_root.resolve()
    is_taken = standard_paths.has_other_kubelet(root)
    return [entry for entry in root.glob("*") if is_taken or final_name(entry.name) not in KUBELET_ENTRIES]


def keep_foreign_kubelet_entries(layout: Layout, report: Callable[[str], None]) -> None:
    """Leaves other people's files reachable at /var/lib/kubelet after the node's deletion."""
    if entries := foreign_kubelet_entries(layout):
        with suppress(OSError):
            _link(layout, standard_paths.KUBELET, layout.linked_kubelet_root)
        names = ", ".join(sorted(entry.name for entry in entries))
        report(f"{layout.linked_kubelet_root} stays, with files that are not skiff's: {names}")


def _staging(layout: Layout) -> Path:
    return layout.linked_kubelet_root.with_suffix(".part")


def _create_kubelet_root(layout: Layout) -> None:
    """Moves the kubelet's files, except for volumes and certificates, into the directory that gets the link."""
    if layout.linked_kubelet_root.exists():
        return
    entries = [layout.kubelet / name for name in (*KUBELET_ENTRIES, "seccomp", "config.json")]
    table = mount_table.read()
    for entry in entries:
        for point in mount_table.mount_points_under(str(entry.resolve()), table, include_self=True):
            raise CommandError(f"--standard-paths: {point} is mounted; run `skiff down`, or pass --no-standard-paths")
    staging = _staging(layout)
    staging.mkdir(exist_ok=True)
    staging.chmod(0o755)
    for entry in entries:
        with suppress(FileNotFoundError):
            rename(entry, staging / entry.name)
    rename(staging, layout.linked_kubelet_root)


def _link(layout: Layout, link: Path, target: Path) -> None:
    if not link.is_symlink() and link.is_dir() and not any(link.iterdir()):  # as `kubeadm reset` leaves it
        created_resources.add(layout, REPLACED_DIRECTORY, str(link))
        with suppress(OSError):  # a mount point
            link.rmdir()
    if not os.path.lexists(link):
        _make_directory(layout, link.parent)
        # Relative, for agents that mount the host's root elsewhere.
        link.symlink_to(os.path.relpath(target, link.parent.resolve()))


def _unlink(link: Path, target: Path) -> None:
    if is_link_to(link, target):
        with suppress(OSError):
            link.unlink()


def _make_directory(layout: Layout, directory: Path) -> None:
    if not os.path.lexists(directory):
        _make_directory(layout, directory.parent)
        created_resources.add(layout, DIRECTORY, str(directory))
        directory.mkdir(0o755)


def _file_entry(path: Path, content: bytes) -> str:
    return f"{hashlib.sha256(content).hexdigest()} {path}"


def _current_entry(path: Path) -> str:
    return _file_entry(path, path.read_bytes()) if path.is_file() and not path.is_symlink() else ""


def is_own_file(path: Path, layout: Layout) -> bool:
    """Returns whether this node has written a file, and nobody has changed it since."""
    entries = [entry for entry in created_resources.names(layout, FILE) if entry.partition(" ")[2] == str(path)]
    return bool(entries) and _current_entry(path) in entries


def _write(layout: Layout, path: Path, content: bytes, mode: int) -> None:
    if not os.path.lexists(path) or is_own_file(path, layout):
        _make_directory(layout, path.parent)
        created_resources.add(layout, FILE, _file_entry(path, content))
        write_file(path, content, mode)


def _remove_file(entry: str) -> None:
    path = Path(entry.partition(" ")[2])
    if _current_entry(path) == entry:
        path.unlink()


def _share_netns_directory() -> None:
    """Makes /run/netns a shared mount point, which stays, as with `ip netns add`.

    If that command did it later, it would cover the pods' namespaces, which could then not be removed.
    """
    directory = str(standard_paths.NETNS.resolve())
    os.makedirs(directory, exist_ok=True)
    if mount_table.find_mount(directory, mount_table.read())[0] != directory:
        command = ["mount", "--rbind", "--make-rshared", directory, directory]
        if (result := subprocesses.run(command, check=False, capture_output=True, text=True)).returncode:
            raise OSError(result.stderr.strip())
