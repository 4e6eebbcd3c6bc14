"""Writes a backup file from the running datastore, and builds a data directory from the snapshot in one."""

import asyncio
import os
import re
import secrets
import signal
import tempfile
from collections.abc import Callable
from contextlib import aclosing
from pathlib import Path

import msgspec

from component_base import subprocesses
from component_base.clock import SystemClock
from component_base.durability import rename
from component_base.rpc import RpcError
from kubeclient.etcd3 import EtcdClient
from skiff.backup import config_files
from skiff.errors import CommandError
from skiff.node.config import node_state
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.membership import etcd_members
from skiff.operations.backup_summary import BackupSummary
from skiff.pki import encryption, file_transaction
from skiff.repository.archive import CUSTOM_ENCRYPTION_CONFIG, KEYS, SETTINGS, STORE, write_archive

SNAPSHOT_TIMEOUT_SECONDS = 600.0
#: Clients may have seen revisions after the backup's. The new ones are higher, so that clients list everything again.
REVISION_BUMP = 1_000_000_000
#: They are also higher than all since an earlier restore, because no datastore sustains this write rate.
MAX_REVISIONS_PER_SECOND = 10_000
#: A cluster is empty if it has none of these, except for what every new cluster has.
USER_RESOURCES = "deployments", "statefulsets", "cronjobs", "persistentvolumeclaims", "secrets", "configmaps", "pods"
_BUILT_IN = re.compile(r"kube-(system|public|node-lease)/.*|.*/kube-root-ca\.crt|.*/default-token(-\w+)?")
#: Finds the first UID in both JSON and protobuf.
_UID = re.compile(rb"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


def save(config: ClusterSettings, layout: Layout, file: Path, report: Callable[[str], None]) -> BackupSummary:
    """Writes a backup file atomically and durably. Raises CommandError, OSError."""
    # Listed first, since `rglob` skips directories that it may not read.
    os.listdir(layout.pki)
    files = {SETTINGS: layout.settings}
    if encryption_config := config.extra_config.get(encryption.FLAG):
        files[f"{KEYS}/{CUSTOM_ENCRYPTION_CONFIG}"] = Path(encryption_config)
    # Next to the target, so that the last step is a rename; only the owner can read the directory.
    with tempfile.TemporaryDirectory(prefix=f".{file.name}.", dir=file.absolute().parent) as name:
        if config.etcd_servers:
            report(f"the datastore is external: back it up separately ({', '.join(config.etcd_servers)})")
            summary = BackupSummary(cluster_id=node_state.load(layout).cluster_id, time=SystemClock().now())
        else:
            files[STORE] = Path(name) / STORE
            summary = asyncio.run(_fetch_snapshot(config, layout, files[STORE]))
            report(f"datastore: {files[STORE].stat().st_size / 1e6:.1f} MB")
        user_files, defects = config_files.collect(config, layout, report)
        summary = msgspec.structs.replace(summary, defects=summary.defects | defects)
        staged = Path(name) / "archive"
        with file_transaction.locked(layout):  # a rotation must not replace keys while they are read
            keys = sorted(path for path in layout.pki.rglob("*") if path.is_file() and path.suffix != ".part")
            files = {f"{KEYS}/{path.relative_to(layout.pki)}": path for path in keys} | files
            write_archive(staged, files, summary, user_files)
        rename(staged, file)
    report(f"settings and {len(keys)} keys and certificates")
    if user_files:
        report(f"configuration files and manifests: {len(user_files)}")
    return summary


async def _fetch_snapshot(config: ClusterSettings, layout: Layout, target: Path) -> BackupSummary:
    try:
        async with etcd_members.client(layout, (etcd_members.client_url(config),)) as etcd:
            # Its linearizable read comes first, so that a follower's snapshot has all acknowledged writes.
            summary = await _summarize(etcd, layout)
            with target.open("xb") as output:
                async with aclosing(etcd.snapshot(SNAPSHOT_TIMEOUT_SECONDS)) as chunks:
                    async for chunk in chunks:
                        output.write(chunk)
            return summary
    except RpcError as error:
        raise CommandError(
            f"the datastore does not respond ({error.message}); a backup needs the running cluster: "
            "`skiff up` starts it"
        ) from error


async def _summarize(etcd: EtcdClient, layout: Layout) -> BackupSummary:
    async def list_names(resource: str) -> list[str]:
        prefix = f"/registry/{resource}".encode()
        response = await etcd.range(prefix + b"/", prefix + b"0", keys_only=True, serializable=True)
        return [item.key[len(prefix) + 1 :].decode() for item in response.kvs]

    defects = {"empty"}
    try:
        namespace = await etcd.get(b"/registry/namespaces/kube-system")
    except RpcError:  # a member without a quorum may hold the last copy, which is worth saving
        namespace = None
        defects.add("no-quorum")
    uid = _UID.search(namespace.value) if namespace else None
    for resource in USER_RESOURCES:
        if not all(map(_BUILT_IN.fullmatch, await list_names(resource))):
            defects.remove("empty")
            break
    return BackupSummary(
        cluster_id=uid[0].decode() if uid else node_state.load(layout).cluster_id,
        time=SystemClock().now(),
        defects=frozenset(defects),
        volumes=tuple(await list_names("persistentvolumes")),
    )


def build_data_directory(config: ClusterSettings, snapshot: Path, target: Path) -> None:
    """Creates the data directory of a new datastore whose only member is this node. Raises CommandError."""
    peer = etcd_members.peer_url(config)
    command = subprocesses.python_command(
        "etcd_raft",
        "restore",
        str(snapshot.absolute()),
        f"--name={config.node_name}",
        f"--data-dir={target}",
        f"--initial-cluster={config.node_name}={peer}",
        f"--initial-advertise-peer-urls={peer}",
        # IDs derive from the token and the URLs. With the old ones, former members would replicate into this one.
        f"--initial-cluster-token={secrets.token_hex(8)}",
        f"--bump-revision={REVISION_BUMP}",
        f"--least-revision={int(SystemClock().now() * MAX_REVISIONS_PER_SECOND)}",
        "--mark-compacted",
    )
    result = subprocesses.run(command, parent_death_signal=signal.SIGTERM, capture_output=True, text=True, check=False)
    if result.returncode:
        raise CommandError(f"the datastore cannot be restored: {result.stderr.strip()}")
