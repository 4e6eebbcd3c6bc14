"""Raft and gRPC server metrics under etcd's names, so that etcd's dashboards and alerts work.

Counters of events are defined where the events occur.
"""

import os
import resource
from collections.abc import Iterator

from component_base.distribution import Distribution
from component_base.http2.calls import HostedMethod
from component_base.http2.host import GrpcServer
from component_base.metric_types import DEFAULT_BUCKETS
from component_base.metrics_text import Family, labelled
from etcd_raft.interfaces import ReplicatedLog
from etcd_raft.metrics.store import one

_LABELS = ("grpc_method", "grpc_service", "grpc_type")


def families(node: ReplicatedLog) -> Iterator[Family]:
    for name, about, value in (
        ("etcd_server_has_leader", "1 if a leader is known.", node.leader_id != 0),
        ("etcd_server_is_leader", "1 if this member leads.", node.is_leader),
        ("etcd_server_is_learner", "1 if this member is a learner.", node.is_learner),
        ("etcd_server_proposals_committed_total", "Index of the last committed entry.", node.raft_index),
        ("etcd_server_proposals_applied_total", "Index of the last applied entry.", node.applied_index),
        ("etcd_server_proposals_pending", "Proposals that wait.", node.pending_proposals),
        ("os_fd_used", "Files that are open.", len(os.listdir("/proc/self/fd"))),
        ("os_fd_limit", "Files that may be open.", resource.getrlimit(resource.RLIMIT_NOFILE)[0]),
    ):
        yield one(name, "gauge", about, value)
    yield one("etcd_server_id", "gauge", "This member's id.", 1, labelled(("server_id",), (f"{node.member_id:x}",)))
    yield one("etcd_server_term_total", "counter", "The current term.", node.term)


def _identity(method: HostedMethod) -> str:
    """The labels of a method."""
    kinds = {(False, False): "unary", (True, False): "client_stream", (False, True): "server_stream"}
    _, service, name = method.path.split("/")
    return labelled(_LABELS, (name, service, kinds.get((method.streams_in, method.streams_out), "bidi_stream")))


def record_durations(host: GrpcServer) -> None:
    for method in host.methods.values():
        method.durations = Distribution(DEFAULT_BUCKETS)


def grpc_families(host: GrpcServer) -> Iterator[Family]:
    started = Family("grpc_server_started_total", "counter", "Calls begun.")
    handled = Family("grpc_server_handled_total", "counter", "Calls ended.")
    received = Family("grpc_server_msg_received_total", "counter", "Messages received in calls.")
    sent = Family("grpc_server_msg_sent_total", "counter", "Messages sent in calls.")
    for method in host.methods.values():
        identity = _identity(method)
        started.add(identity, float(method.started))
        received.add(identity, float(method.received))
        sent.add(identity, float(method.sent))
        for code, count in sorted(method.handled.items()):
            handled.add(f'grpc_code="{code.spelled}",{identity}', float(count))
    yield from (started, handled, received, sent)
    timed = [(_identity(method), method.durations) for method in host.methods.values() if method.durations is not None]
    if timed:
        took = Family("grpc_server_handling_seconds", "histogram", "How long calls took.")
        for identity, durations in timed:
            took.add_distribution(identity, durations)
        yield took
    bytes_in, bytes_out = host.traffic()
    yield one("etcd_network_client_grpc_received_bytes_total", "counter", "Bytes received from clients.", bytes_in)
    yield one("etcd_network_client_grpc_sent_bytes_total", "counter", "Bytes sent to clients.", bytes_out)
    requests = Family("etcd_server_client_requests_total", "counter", "Calls by kind.")
    for kind, streams in (("unary", False), ("stream", True)):
        methods = (m for m in host.methods.values() if (m.streams_in or m.streams_out) is streams)
        labels = labelled(("client_api_version", "type"), ("3.6", kind))
        requests.add(labels, float(sum(method.started for method in methods)))
    yield requests
