"""MVCC, lease and quota metrics under etcd's names, computed at scrape time."""

from collections.abc import Iterator

from component_base.metrics_text import Family, labelled
from etcd_raft.front.server.access import StoreLimits
from etcd_raft.front.server.maintenance import API_VERSION
from etcd_raft.interfaces import ReplicatedLog
from etcd_raft.store.machine import StoreMachine


def families(node: ReplicatedLog, store: StoreMachine, limits: StoreLimits) -> Iterator[Family]:
    space = store.space
    on_disk = max(node.stored_bytes, space.size)
    quota = 0.0 if limits.quota == float("inf") else limits.quota
    for name, about, value in (
        ("etcd_mvcc_db_total_size_in_bytes", "Bytes of the newest snapshot and the log behind it.", on_disk),
        ("etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes of all keys and their history.", space.size),
        ("etcd_debugging_mvcc_db_total_size_in_bytes", "Its name in older dashboards.", on_disk),
        ("etcd_server_quota_backend_bytes", "The storage quota in bytes.", quota),
        ("etcd_debugging_mvcc_keys_total", "Keys that exist.", len(space.live)),
        ("etcd_debugging_mvcc_current_revision", "The newest revision.", space.revision),
        ("etcd_debugging_mvcc_compact_revision", "The oldest revision that can be read.", space.compacted),
        ("etcd_debugging_mvcc_watcher_total", "Watches that are up to date.", store.watches.current_count),
        ("etcd_debugging_lease_total", "Leases that exist.", len(store.leases.leases)),
    ):
        yield one(name, "gauge", about, value)
    for name, about, value in (
        ("etcd_mvcc_put_total", "Keys written.", space.puts),
        ("etcd_mvcc_delete_total", "Keys deleted.", space.deletes),
        ("etcd_mvcc_range_total", "Ranges read.", space.ranges),
        ("etcd_mvcc_txn_total", "Transactions applied.", store.txns),
        ("etcd_debugging_mvcc_put_total", "Its name in older dashboards.", space.puts),
        ("etcd_debugging_mvcc_delete_total", "Its name in older dashboards.", space.deletes),
        ("etcd_debugging_mvcc_range_total", "Its name in older dashboards.", space.ranges),
        ("etcd_debugging_mvcc_txn_total", "Its name in older dashboards.", store.txns),
        ("etcd_debugging_lease_granted_total", "Leases granted.", store.leases.granted),
        ("etcd_debugging_lease_revoked_total", "Leases revoked or expired.", store.leases.revoked),
    ):
        yield one(name, "counter", about, value)
    version = labelled(("cluster_version",), (API_VERSION.rpartition(".")[0],))
    yield one("etcd_cluster_version", "gauge", "The API of all members.", 1, version)
    version = labelled(("server_version",), (API_VERSION,))
    yield one("etcd_server_version", "gauge", "The API that is served.", 1, version)


def one(name: str, kind: str, about: str, value: float, labels: str = "") -> Family:
    """A metric with a single sample."""
    return Family(name, kind, about, [(labels, float(value))])
