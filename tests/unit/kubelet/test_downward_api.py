"""Limits that containers read from the downward API."""

from __future__ import annotations

from typing import Any

import pytest

from kubelet.containers.config_inputs import NodeProperties
from kubelet.containers.env import resolve_resource_field_ref
from kubelet.pod import ResourceFieldRef
from tests.unit.kubelet.pods import make_pod


@pytest.mark.parametrize(
    ("own", "shared", "value"),
    [
        ({"memory": "32Mi"}, {"memory": "64Mi"}, 32 << 20),
        ({}, {"memory": "64Mi"}, 64 << 20),
        ({"memory": "0"}, {}, 900),
        ({}, {"cpu": "1"}, 900),
    ],
)
def test_limit_falls_back_to_pod_then_node(own: dict[str, str], shared: dict[str, str], value: int) -> None:
    extra: dict[str, Any] = {"a": {"resources": {"limits": own}}}
    pod = make_pod("a", extra=extra, resources={"limits": shared})
    node = NodeProperties("n", memory_bytes=1000, allocatable={"memory": 900})
    resolved = resolve_resource_field_ref(pod, pod.spec.containers[0], ResourceFieldRef(resource="limits.memory"), node)
    assert resolved == str(value)


def test_huge_pages_without_a_limit_are_none() -> None:
    pod = make_pod("a")
    ref = ResourceFieldRef(resource="limits.hugepages-2Mi")
    assert resolve_resource_field_ref(pod, pod.spec.containers[0], ref, NodeProperties("n")) == "0"
