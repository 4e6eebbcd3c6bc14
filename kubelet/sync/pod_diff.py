"""Classifies pod updates: most watch events only echo the status that the kubelet wrote. Pure."""

from dataclasses import dataclass

from kubelet.pod import Pod
from kubelet.sync.conditions import is_kubelet_owned


@dataclass(frozen=True, slots=True)
class PodDiff:
    #: The spec, labels or annotations have changed, or the pod is being deleted.
    desired_changed: bool
    #: Another writer has changed the status.
    status_changed: bool
    #: The pod is being deleted now, or with a shorter grace period than before: interrupt the present action.
    grace_shortened: bool


def diff_pods(before: Pod, after: Pod) -> PodDiff:
    (old_spec, old_status, old_grace), (new_spec, new_status, new_grace) = (
        _comparable_parts(before),
        _comparable_parts(after),
    )
    return PodDiff(
        desired_changed=new_spec != old_spec,
        status_changed=new_status != old_status,
        grace_shortened=new_grace is not None and (old_grace is None or new_grace < old_grace),
    )


def _comparable_parts(pod: Pod) -> tuple[object, object, int | None]:
    """Returns (desired state, status fields written by others, deletion grace period or None)."""
    meta = pod.metadata
    grace = (meta.deletionGracePeriodSeconds or 0) if meta.deletionTimestamp is not None else None
    desired = pod.spec, meta.labels, meta.annotations, meta.generation, meta.deletionTimestamp, grace
    return desired, ([c for c in pod.status.get("conditions") or () if not is_kubelet_owned(c)], pod.is_terminal), grace
