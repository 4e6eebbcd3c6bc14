"""Lets `skiff restore cluster` take a file of `etcdctl snapshot save`, which has neither keys nor settings."""

import asyncio
import shutil
from pathlib import Path

from apiserver.encryption.offline import decode_stored
from etcd_raft.entry import snapshot_items
from skiff.backup.unpacking import UnpackedBackup
from skiff.errors import CommandError
from skiff.node.config import node_state
from skiff.node.config.settings import ENCRYPTION, Layout
from skiff.operations.backup_summary import BackupSummary
from skiff.pki import encryption
from skiff.repository.archive import KEYS, STORE
from skiff.restore.node.node_restore import current_settings

_NAMESPACE = b"/registry/namespaces/kube-system"
_VOLUMES = b"/registry/persistentvolumes/"


def as_backup(file: Path, layout: Layout, directory: Path) -> UnpackedBackup:
    """Combines a snapshot of this cluster with the node's current keys and settings. Raises CommandError, OSError."""
    config = current_settings(layout)
    other_cluster = CommandError(
        f"{file} is an etcd snapshot, but not of this node's datastore; `skiff import` creates a new cluster from it"
    )
    if config is None or config.role != "control-plane" or config.etcd_servers:
        raise other_cluster
    cluster_id = node_state.load(layout).cluster_id
    keys = Path(config.extra_config.get(encryption.FLAG) or layout.pki / ENCRYPTION)
    try:
        values = dict(snapshot_items(file))
        namespaces = asyncio.run(decode_stored((item for item in values.items() if item[0] == _NAMESPACE), keys))
        if [namespace["metadata"]["uid"] for namespace in namespaces.values()] != [cluster_id]:
            raise other_cluster
        # The cluster from which this one was imported has the same UID.
        if b"/registry/configmaps/kube-system/skiff-settings" not in values:
            raise other_cluster
        asyncio.run(decode_stored((item for item in values.items() if item[1].startswith(b"k8s:enc:")), keys))
    except ValueError as error:
        raise CommandError(f"the etcd snapshot cannot be restored: {error}") from error
    shutil.copytree(layout.pki, directory / KEYS)
    shutil.copyfile(file, directory / STORE)
    volumes = tuple(key.removeprefix(_VOLUMES).decode() for key in values if key.startswith(_VOLUMES))
    return UnpackedBackup(directory, config, BackupSummary(cluster_id=cluster_id, volumes=volumes))
