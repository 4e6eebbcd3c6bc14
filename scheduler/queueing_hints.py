"""Queueing hints: which unschedulable pods to retry when a pod is added to or removed from a node (KEP-4247)."""

from scheduler import selectors
from scheduler.plugins.inter_pod_affinity import NamespaceLabels, term_matches
from scheduler.plugins.node_constraints import ports_conflict
from scheduler.pod_info import PodInfo, required_affinity_terms
from scheduler.queue import QueuedPod

#: This many hint evaluations cost about as much as another attempt, so the pod is then requeued unconditionally.
MAX_COMPARISONS = 50


def should_requeue(other: PodInfo, queued: QueuedPod, labels_of: NamespaceLabels) -> bool:
    """Returns whether an unschedulable pod should be retried because the pod `other` was added to or removed from a
    node.

    This is the queueing hint for the plugins in `queue.HINTED_PLUGINS`. Each call increments `queued.hint_evaluations`.
    """
    queued.hint_evaluations += 1
    pod, spec, meta = queued.pod, queued.pod.pod.spec, other.pod.metadata
    spread = spec.topologySpreadConstraints if meta.namespace == pod.pod.metadata.namespace else ()
    # Affinity counts for a deletion, too: when the last pod of its own group is gone, a pod may start anywhere.
    terms = *required_affinity_terms(spec.affinity, anti=True), *required_affinity_terms(spec.affinity, anti=False)
    return (
        queued.hint_evaluations > MAX_COMPARISONS
        or any(ports_conflict(port, used) for port in pod.host_ports for used in other.host_ports)
        or ("PodTopologySpread" in queued.blocked_by and not spec.topologySpreadConstraints)  # its profile's defaults
        or any(selectors.matches(constraint.labelSelector, meta.labels) for constraint in spread)
        or any(term_matches(term, pod, other, labels_of) for term in terms)
        or any(
            term_matches(term, other, pod, labels_of)
            for term in required_affinity_terms(other.pod.spec.affinity, anti=True)
        )
    )
