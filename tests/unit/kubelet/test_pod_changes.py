"""Which changes of a pod wake its worker, and when the kubelet ends a pod by itself."""

from __future__ import annotations

from typing import Any

import pytest

from kubelet.pod import Pod, pod_from_dict
from kubelet.sync.admit import active_deadline
from kubelet.sync.pod_diff import PodDiff, diff_pods
from kubelet.sync.pod_setup import MAX_EVENT_INTERVAL, MountEventBackoff

NOTHING = PodDiff(desired_changed=False, status_changed=False, grace_shortened=False)


def version(status: dict[str, Any] | None = None, **metadata: Any) -> Pod:
    return pod_from_dict({"metadata": {"name": "web", "uid": "u", **metadata}, "status": status or {}})


def deleted(grace: int) -> Pod:
    return version(deletionTimestamp="2026-01-01T00:00:00Z", deletionGracePeriodSeconds=grace)


def test_own_status_update_is_ignored() -> None:
    ours = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    assert diff_pods(version(resourceVersion="1"), version(ours, resourceVersion="2")) == NOTHING


@pytest.mark.parametrize(
    "status", [{"phase": "Failed"}, {"conditions": [{"type": "example.com/gate", "status": "True"}]}]
)
def test_external_status_update_is_a_change(status: dict[str, Any]) -> None:
    assert diff_pods(version(), version(status)) == PodDiff(
        desired_changed=False, status_changed=True, grace_shortened=False
    )


@pytest.mark.parametrize(
    ("before", "after", "hurried"),
    [(version(), deleted(30), True), (deleted(30), deleted(0), True), (deleted(10), deleted(30), False)],
)
def test_new_or_shorter_deletion_is_urgent(before: Pod, after: Pod, hurried: bool) -> None:
    assert diff_pods(before, after) == PodDiff(desired_changed=True, status_changed=False, grace_shortened=hurried)


def test_repeated_errors_back_off() -> None:
    first = MountEventBackoff().after_event("absent", 0.0)
    assert first is not None
    assert first.after_event("absent", first.next_event_at - 1) is None
    second = first.after_event("absent", first.next_event_at)
    assert second is not None
    assert second.interval == 2 * first.interval
    assert MountEventBackoff("absent", MAX_EVENT_INTERVAL).after_event("absent", 1.0) == MountEventBackoff(
        "absent", MAX_EVENT_INTERVAL, 1 + MAX_EVENT_INTERVAL
    )
    assert second.after_event("another", second.next_event_at - 1) == MountEventBackoff(
        "another", first.interval, second.next_event_at - 1 + first.interval
    )


def test_transient_wait_emits_event_if_prolonged() -> None:
    waiting = MountEventBackoff().postponed("not attached", 0.0)
    assert waiting.after_event("not attached", 1.0) is None
    assert waiting.postponed("not attached", 1.0) == waiting, "the time counts from the first attempt"
    assert waiting.after_event("not attached", MAX_EVENT_INTERVAL) is not None


def test_a_deadline_counts_from_the_start() -> None:
    pod = pod_from_dict({"metadata": {"name": "web"}, "spec": {"activeDeadlineSeconds": 20}})
    assert active_deadline(pod, {}) is None
    assert active_deadline(pod, {"startTime": "1970-01-01T00:01:00Z"}) == 80.0
    assert active_deadline(version(), {"startTime": "1970-01-01T00:01:00Z"}) is None
