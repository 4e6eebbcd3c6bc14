"""MVCC, lease and quota metrics under etcd's names, computed at scrape time."""

from collections.abc import Iterator

from component_base.metrics_text import MetricFamily, format_labels
from etcd_raft.front.server.backend import StoreLimits
from etcd_raft.front.server.maintenance import API_VERSION
from etcd_raft.interfaces import ReplicatedLog
from etcd_raft.store.machine import StoreMachine


def collect_store_metrics(node: ReplicatedLog, store: StoreMachine, limits: StoreLimits) -> Iterator[MetricFamily]:
    keyspace = store.keyspace
    on_disk = max(node.stored_bytes, keyspace.size)
    quota = 0.0 if limits.quota == float("inf") else limits.quota
    for name, help_text, value in (
        ("etcd_mvcc_db_total_size_in_bytes", "Bytes of the newest snapshot and the log behind it.", on_disk),
        ("etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes of all keys and their history.", keyspace.size),
        ("etcd_debugging_mvcc_db_total_size_in_bytes", "Its name in older dashboards.", on_disk),
        ("etcd_server_quota_backend_bytes", "The storage quota in bytes.", quota),
        ("etcd_debugging_mvcc_keys_total", "Keys that exist.", len(keyspace.live)),
        ("etcd_debugging_mvcc_current_revision", "The newest revision.", keyspace.revision),
        ("etcd_debugging_mvcc_compact_revision", "The oldest revision that can be read.", keyspace.compacted),
        ("etcd_debugging_mvcc_watcher_total", "Watches that are up to date.", store.watches.synced_count),
        ("etcd_debugging_lease_total", "Leases that exist.", len(store.leases.leases)),
    ):
        yield single_sample(name, "gauge", help_text, value)
    for name, help_text, value in (
        ("etcd_mvcc_put_total", "Keys written.", keyspace.puts),
        ("etcd_mvcc_delete_total", "Keys deleted.", keyspace.deletes),
        ("etcd_mvcc_range_total", "Ranges read.", keyspace.ranges),
        ("etcd_mvcc_txn_total", "Transactions applied.", store.txns),
        ("etcd_debugging_mvcc_put_total", "Its name in older dashboards.", keyspace.puts),
        ("etcd_debugging_mvcc_delete_total", "Its name in older dashboards.", keyspace.deletes),
        ("etcd_debugging_mvcc_range_total", "Its name in older dashboards.", keyspace.ranges),
        ("etcd_debugging_mvcc_txn_total", "Its name in older dashboards.", store.txns),
        ("etcd_debugging_lease_granted_total", "Leases granted.", store.leases.granted),
        ("etcd_debugging_lease_revoked_total", "Leases revoked or expired.", store.leases.revoked),
    ):
        yield single_sample(name, "counter", help_text, value)
    version = format_labels(("cluster_version",), (API_VERSION.rpartition(".")[0],))
    yield single_sample("etcd_cluster_version", "gauge", "The API of all members.", 1, version)
    version = format_labels(("server_version",), (API_VERSION,))
    yield single_sample("etcd_server_version", "gauge", "The API that is served.", 1, version)


def single_sample(name: str, kind: str, help_text: str, value: float, labels: str = "") -> MetricFamily:
    """A metric with a single sample."""
    return MetricFamily(name, kind, help_text, [(labels, float(value))])
