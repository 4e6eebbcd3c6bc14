"""Checks that a node's data are present before anything starts on them.

An unmounted disk looks like an empty directory, or uncovers an outdated copy. Starting there would create an empty
cluster that reports itself healthy. All checks only read, and raise CommandError with the way out.
"""

import hashlib
import os
from collections.abc import Collection
from pathlib import Path

from component_base import mount_table
from component_base.durability import write_file
from component_base.processes import read_text_or_empty
from skiff.errors import CommandError
from skiff.node.config import node_state, settings
from skiff.node.config.settings import DELETE_HINT, ClusterSettings, Layout
from skiff.node.host import created_resources

FSTAB = Path("/etc/fstab")
#: Distinguishes a volumes directory that has no volumes from a bare mount point. Lists the hosts that use it.
VOLUMES_MARKER = ".skiff-volumes"
#: Patterns of skiff's entries in the etcd data directory, which may be a disk that holds other data, too.
DATASTORE_ENTRIES = "member", "member.replaced-*", "lock"
ACCEPT_HINT = "`skiff up --accept-storage-changes`"
REJOIN_HINT = "`skiff join --control-plane` with the flags that `skiff token create --control-plane` prints there"
RECOVER_HINT = (
    f"If its disk is not mounted, mount it. If other control-plane nodes are running, run {REJOIN_HINT}. "
    "Otherwise run `skiff restore cluster` with a backup"
)


def volumes_directory(layout: Layout) -> Path:
    """Returns the directory of `standard` volumes; the default one if the settings are missing or damaged."""
    try:
        return Path(settings.require(layout).volumes_dir or layout.default_volumes)
    except CommandError:
        return layout.default_volumes


def data_directories(layout: Layout) -> list[Path]:
    """Returns the directories whose content cannot be created again."""
    directories = [layout.state, layout.pki, layout.etcd, layout.containerd_root, volumes_directory(layout)]
    return [*directories, *(file.parent for file in _pool_files(layout) if file != layout.default_pool)]


def _pool_files(layout: Layout) -> list[Path]:
    """Returns the file of the pool, if the settings have one."""
    try:
        node = settings.require(layout)
    except CommandError:
        return []
    return [node.pool_path(layout)] if node.pool_bytes else []


def check(layout: Layout) -> None:
    """Checks that the node's data disks are mounted and that its settings, keys, datastore and volumes are present.

    Raises CommandError if not.
    """
    check_mounts(layout)
    check_state(layout)
    check_volumes(layout)


def check_mounts(layout: Layout) -> None:
    """Fails if a filesystem that held data at the last start or stop is not mounted."""
    if missing := missing_mounts(layout):
        raise CommandError(
            f"{missing[0]} holds data of this node but is not mounted; mount it and try again. "
            f"If you moved the data, or the disk is lost, run {ACCEPT_HINT}"
        )


def missing_mounts(layout: Layout) -> list[str]:
    """Returns the required mount points that are not mounted."""
    # Looking at the directories of mounted disks would wake them.
    required = required_mounts(layout, ignored=set(mount_table.storage_mount_points(mount_table.read())))
    return sorted(set(required) - set(_data_mounts(layout, required))) if required else []


def required_mounts(layout: Layout, ignored: Collection[str] = ()) -> list[str]:
    """Returns the mount points without which the node does not start. Without a record, /etc/fstab says which.

    Recorded ones that are `ignored` are left out.
    """
    recorded = created_resources.names(layout, created_resources.REQUIRED_MOUNT)
    required = [point for point in recorded if point not in ignored and not _is_deleted_volume(layout, Path(point))]
    if not created_resources.exists(layout):
        required = _holding_data(layout, fstab_mounts())
    return required


def fstab_mounts() -> list[str]:
    return list(mount_table.fstab_mount_points(read_text_or_empty(FSTAB)))


def _is_deleted_volume(layout: Layout, point: Path) -> bool:
    """Returns whether this was the mount point of a volume that is gone. Unmounting alone leaves the directory."""
    if not point.name.startswith("pvc-") or point.parent != volumes_directory(layout).resolve():
        return False
    try:
        return point.name not in os.listdir(point.parent)  # stat(2) would also fail on a broken mount
    except OSError:
        return False


def check_state(layout: Layout) -> None:
    """Fails if the node has lost its settings, keys or datastore, or is half joined or half deleted."""
    stage = node_state.load(layout).stage
    stored = settings.load(layout.settings)
    check_not_deleting(layout)
    if stage == "joining":
        raise CommandError(
            f"this node has not finished joining; run `skiff join` again, or {DELETE_HINT} to start over"
        )
    if stored is None:
        if stage != "new" or created_resources.names(layout, created_resources.NODE):
            raise missing_settings(layout)
    elif stored.role == "control-plane" and stage != "new":
        if stage == "initialized" and not stored.etcd_servers and not node_state.has_datastore(layout):
            raise CommandError(f"the datastore in {layout.etcd} is missing. {RECOVER_HINT}. Both keep the volumes")
        if not any(layout.pki.glob("ca.*")):
            raise CommandError(f"the cluster's CA in {layout.pki} is missing. {RECOVER_HINT}")


def check_no_custom_datastore(layout: Layout) -> None:
    """Fails if --extra-config has put an old etcd member's data where `skiff join` does not move them aside."""
    stored = settings.load(layout.settings)
    flags = stored.extra_config if stored and not stored.etcd_servers else {}
    data = layout.etcd / flags.get("etcd.data-dir", "")
    wal = data / (flags.get("etcd.wal-dir") or "member/wal")
    for directory, pattern in ((data / "member", "*/*"), (wal, "*.wal")):
        if any(directory.glob(pattern)) and not directory.is_relative_to(layout.etcd / "member"):
            raise CommandError(
                f"{directory} holds the old etcd member's data; run `skiff down`, move them aside, and join again"
            )


def check_not_deleting(layout: Layout) -> None:
    if node_state.load(layout).stage == "deleting":
        raise CommandError(f"the deletion of this node was interrupted; {DELETE_HINT} completes it")


def missing_settings(layout: Layout) -> CommandError:
    return CommandError(
        f"this host had a node in {layout.state}, but {layout.settings.name} is missing there. {RECOVER_HINT}. "
        f"On a worker, run `skiff join`. To start over with an empty cluster, run {DELETE_HINT} first"
    )


def check_volumes(layout: Layout) -> None:
    """Fails if the volumes directory has disappeared or been emptied."""
    directory = volumes_directory(layout)
    if not node_state.load(layout).has_volumes_directory:
        return
    if all(path.name == "lost+found" for path in directory.glob("*")):
        raise CommandError(
            f"the volumes in {directory} are missing. If their disk is not mounted, mount it. "
            f"Otherwise run `skiff restore volumes` with a backup that has volumes, "
            f"or {ACCEPT_HINT} to start without them"
        )


def record_mounts(layout: Layout) -> None:
    """Adds the filesystems that hold data now to the required ones."""
    created_resources.add(layout, created_resources.REQUIRED_MOUNT, *missing_mounts(layout), *_data_mounts(layout))


def accept_current_storage(layout: Layout) -> None:
    """Records the currently mounted data filesystems and the volumes directory as the ones that later starts must
    find.
    """
    created_resources.replace(layout, created_resources.REQUIRED_MOUNT, *_data_mounts(layout))
    stored = settings.load(layout.settings)
    if stored is not None and stored.pods:
        pools = [str(file.resolve()) for file in _pool_files(layout) if file.exists()]
        if pools != created_resources.names(layout, created_resources.POOL):
            created_resources.replace(layout, created_resources.POOL, *pools)
        directory = volumes_directory(layout)
        created_resources.replace(layout, created_resources.VOLUMES, str(directory.resolve()))
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        try:
            write_marker(directory, [*other_hosts(directory), _host_id()])
        except OSError:
            if not (directory / VOLUMES_MARKER).exists():  # a renamed host must start with a full disk, too
                raise
        node_state.update(layout, has_volumes_directory=True)


def other_hosts(directory: Path) -> list[str]:
    """Returns the other hosts that have used a volumes directory, as on a NAS, and whose nodes were not deleted."""
    lines = read_text_or_empty(directory / VOLUMES_MARKER).splitlines()
    return sorted({line.removeprefix("host: ") for line in lines if line.startswith("host: ")} - {_host_id()})


def check_not_shared(directory: Path) -> None:
    """Fails if another host uses this volumes directory."""
    if hosts := other_hosts(directory):
        raise CommandError(
            f"host {hosts[0]} keeps volumes in {directory}; each node needs its own directory. "
            f"If that host is gone or was renamed, remove its line from {directory / VOLUMES_MARKER}"
        )


def write_marker(directory: Path, hosts: list[str]) -> None:
    """Marks a volumes directory as used by these hosts."""
    lines = ["skiff checks for this file to detect an unmounted disk.", *(f"host: {host}" for host in sorted(hosts))]
    write_file(directory / VOLUMES_MARKER, "\n".join([*lines, ""]).encode(), 0o644)


def _host_id() -> str:
    """Returns the hostname with a hash of machine-id(5).

    Neither is unique alone: a replacement host may reuse the name, and a clone the ID.
    """
    machine = hashlib.sha256(f"skiff {read_text_or_empty(Path('/etc/machine-id'))}".encode()).hexdigest()
    return f"{os.uname().nodename} ({machine[:8]})"


def record_restore(layout: Layout) -> None:
    """Records that a restore has replaced the datastore. The next start learns the cluster's identity from it."""
    # The restored Node may lack the configured labels and taints.
    node_state.update(layout, stage="initialized", cluster_id="", etcd_cluster_id="", labels={}, taints=())
    created_resources.replace(layout, created_resources.NODE, settings.require(layout).node_name)
    accept_current_storage(layout)


def check_before_component_start(node: ClusterSettings, layout: Layout, component: str) -> None:
    """Checks that the disks and data that `component` needs are present, each time before the supervisor starts it.

    Raises CommandError if not.
    """
    if component in ("etcd", "containerd", "csi_driver", "kubelet"):
        check_mounts(layout)
    if component == "etcd":
        check_state(layout)
    elif component in ("csi_driver", "kubelet"):
        check_volumes(layout)
    elif component == "apiserver" and (node.etcd_servers or node_state.has_datastore(layout)):
        # Durable before the first write can be acknowledged.
        check_not_deleting(layout)
        node_state.update(layout, stage="initialized")
        created_resources.replace(layout, created_resources.NODE, node.node_name)


def _data_mounts(layout: Layout, among: list[str] | None = None) -> list[str]:
    """Returns the mount points that hold data, or those `among` the given ones that are mounted."""
    for directory in data_directories(layout):
        os.path.exists(f"{directory}/.")  # triggers an automount
    points = mount_table.storage_mount_points(mount_table.read())
    return _holding_data(layout, points) if among is None else [point for point in among if point in points]


def _holding_data(layout: Layout, points: list[str]) -> list[str]:
    """Selects the mount points at or above a data directory, inside the datastore, or of a single volume."""
    directories = [directory.resolve() for directory in data_directories(layout)]
    etcd = layout.etcd.resolve()
    volumes = volumes_directory(layout).resolve()
    return [
        str(point)
        for point in map(Path, set(points) - {"/"})
        if any(directory.is_relative_to(point) for directory in directories)
        or point.is_relative_to(etcd)
        or (point.parent == volumes and point.name.startswith("pvc-"))
    ]
