"""Which changes of a pod wake its worker, and when the kubelet ends a pod by itself."""

from __future__ import annotations

from typing import Any

import pytest

from kubelet.pod import Pod, from_object
from kubelet.sync.admit import deadline
from kubelet.sync.pod_diff import PodDiff, compare
from kubelet.sync.pod_setup import MAX_EVENT_INTERVAL, MountEventBackoff

NOTHING = PodDiff(wanted=False, told=False, hurried=False)


def version(status: dict[str, Any] | None = None, **metadata: Any) -> Pod:
    return from_object({"metadata": {"name": "web", "uid": "u", **metadata}, "status": status or {}})


def deleted(grace: int) -> Pod:
    return version(deletionTimestamp="2026-01-01T00:00:00Z", deletionGracePeriodSeconds=grace)


def test_the_echo_of_our_own_status_is_no_news() -> None:
    ours = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    assert compare(version(resourceVersion="1"), version(ours, resourceVersion="2")) == NOTHING


@pytest.mark.parametrize(
    "status", [{"phase": "Failed"}, {"conditions": [{"type": "example.com/gate", "status": "True"}]}]
)
def test_what_others_write_into_the_status_is_news(status: dict[str, Any]) -> None:
    assert compare(version(), version(status)) == PodDiff(wanted=False, told=True, hurried=False)


@pytest.mark.parametrize(
    ("before", "after", "hurried"),
    [(version(), deleted(30), True), (deleted(30), deleted(0), True), (deleted(10), deleted(30), False)],
)
def test_a_deletion_hurries_when_it_is_new_or_leaves_less_time(before: Pod, after: Pod, hurried: bool) -> None:
    assert compare(before, after) == PodDiff(wanted=True, told=False, hurried=hurried)


def test_a_complaint_is_repeated_after_twice_the_silence_of_the_last() -> None:
    first = MountEventBackoff().repeated("absent", 0.0)
    assert first is not None
    assert first.repeated("absent", first.again_at - 1) is None
    second = first.repeated("absent", first.again_at)
    assert second is not None
    assert second.silence == 2 * first.silence
    assert MountEventBackoff("absent", MAX_EVENT_INTERVAL).repeated("absent", 1.0) == MountEventBackoff(
        "absent", MAX_EVENT_INTERVAL, 1 + MAX_EVENT_INTERVAL
    )
    assert second.repeated("another", second.again_at - 1) == MountEventBackoff(
        "another", first.silence, second.again_at - 1 + first.silence
    )


def test_what_only_takes_time_becomes_an_event_if_it_lasts() -> None:
    waiting = MountEventBackoff().postponed("not attached", 0.0)
    assert waiting.repeated("not attached", 1.0) is None
    assert waiting.postponed("not attached", 1.0) == waiting, "the time counts from the first attempt"
    assert waiting.repeated("not attached", MAX_EVENT_INTERVAL) is not None


def test_a_deadline_counts_from_the_start() -> None:
    pod = from_object({"metadata": {"name": "web"}, "spec": {"activeDeadlineSeconds": 20}})
    assert deadline(pod, {}) is None
    assert deadline(pod, {"startTime": "1970-01-01T00:01:00Z"}) == 80.0
    assert deadline(version(), {"startTime": "1970-01-01T00:01:00Z"}) is None
