"""Raft and gRPC server metrics under etcd's names, so that etcd's dashboards and alerts work.

Counters of events are defined where the events occur.
"""

import os
import resource
from collections.abc import Iterator

from component_base.distribution import HistogramBuckets
from component_base.http2.calls import HostedMethod
from component_base.http2.server import GrpcServer
from component_base.metric_types import DEFAULT_BUCKETS
from component_base.metrics_text import MetricFamily, format_labels
from etcd_raft.interfaces import ReplicatedLog
from etcd_raft.metrics.store import single_sample

_LABELS = ("grpc_method", "grpc_service", "grpc_type")


def collect_raft_metrics(node: ReplicatedLog) -> Iterator[MetricFamily]:
    for name, help_text, value in (
        ("etcd_server_has_leader", "1 if a leader is known.", node.leader_id != 0),
        ("etcd_server_is_leader", "1 if this member leads.", node.is_leader),
        ("etcd_server_is_learner", "1 if this member is a learner.", node.is_learner),
        ("etcd_server_proposals_committed_total", "Index of the last committed entry.", node.raft_index),
        ("etcd_server_proposals_applied_total", "Index of the last applied entry.", node.applied_index),
        ("etcd_server_proposals_pending", "Proposals that wait.", node.pending_proposals),
        ("os_fd_used", "Files that are open.", len(os.listdir("/proc/self/fd"))),
        ("os_fd_limit", "Files that may be open.", resource.getrlimit(resource.RLIMIT_NOFILE)[0]),
    ):
        yield single_sample(name, "gauge", help_text, value)
    yield single_sample(
        "etcd_server_id", "gauge", "This member's id.", 1, format_labels(("server_id",), (f"{node.member_id:x}",))
    )
    yield single_sample("etcd_server_term_total", "counter", "The current term.", node.term)


def _method_labels(method: HostedMethod) -> str:
    """The labels of a method."""
    kinds = {(False, False): "unary", (True, False): "client_stream", (False, True): "server_stream"}
    _, service, name = method.path.split("/")
    return format_labels(
        _LABELS, (name, service, kinds.get((method.client_streaming, method.server_streaming), "bidi_stream"))
    )


def record_durations(server: GrpcServer) -> None:
    for method in server.methods.values():
        method.durations = HistogramBuckets(DEFAULT_BUCKETS)


def collect_grpc(server: GrpcServer) -> Iterator[MetricFamily]:
    started = MetricFamily("grpc_server_started_total", "counter", "Calls begun.")
    handled = MetricFamily("grpc_server_handled_total", "counter", "Calls ended.")
    received = MetricFamily("grpc_server_msg_received_total", "counter", "Messages received in calls.")
    sent = MetricFamily("grpc_server_msg_sent_total", "counter", "Messages sent in calls.")
    for method in server.methods.values():
        method_labels = _method_labels(method)
        started.add(method_labels, float(method.started))
        received.add(method_labels, float(method.received))
        sent.add(method_labels, float(method.sent))
        for code, count in sorted(method.handled.items()):
            handled.add(f'grpc_code="{code.display_name}",{method_labels}', float(count))
    yield from (started, handled, received, sent)
    timed = [
        (_method_labels(method), method.durations) for method in server.methods.values() if method.durations is not None
    ]
    if timed:
        handling_seconds = MetricFamily("grpc_server_handling_seconds", "histogram", "How long calls took.")
        for method_labels, durations in timed:
            handling_seconds.add_distribution(method_labels, durations)
        yield handling_seconds
    bytes_in, bytes_out = server.traffic()
    yield single_sample(
        "etcd_network_client_grpc_received_bytes_total", "counter", "Bytes received from clients.", bytes_in
    )
    yield single_sample("etcd_network_client_grpc_sent_bytes_total", "counter", "Bytes sent to clients.", bytes_out)
    requests = MetricFamily("etcd_server_client_requests_total", "counter", "Calls by kind.")
    for kind, streams in (("unary", False), ("stream", True)):
        methods = (m for m in server.methods.values() if (m.client_streaming or m.server_streaming) is streams)
        labels = format_labels(("client_api_version", "type"), ("3.6", kind))
        requests.add(labels, float(sum(method.started for method in methods)))
    yield requests
