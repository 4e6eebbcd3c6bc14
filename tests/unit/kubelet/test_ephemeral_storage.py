"""Limits on a pod's use of the node's disk."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from kubelet.node.eviction_manager import STORAGE_PERIOD, EvictionManager
from kubelet.node.eviction_policy import PodDiskUsage, exceeded_storage_limit, has_storage_limits
from kubelet.pod import Pod
from tests.unit.kubelet.harness import KubeletHarness
from tests.unit.kubelet.pods import make_pod

MIB = 1 << 20


def limited(**limits: str) -> Pod:
    """Containers with these limits by name, and a volume of at most 1Mi."""
    extra = {name: {"resources": {"limits": {"ephemeral-storage": limit}}} for name, limit in limits.items()}
    volumes = [{"name": "v", "emptyDir": {"sizeLimit": "1Mi"}}, {"name": "free", "emptyDir": {}}]
    return make_pod("a", "b", extra=extra, volumes=volumes)


@pytest.mark.parametrize(
    ("limits", "volumes", "containers", "expected"),
    [
        ({}, {"v": MIB, "free": 9 * MIB}, {"a": 9 * MIB}, ""),
        ({}, {"v": MIB + 1}, {}, 'Usage of EmptyDir volume "v" exceeds the limit "1Mi". '),
        ({"a": "2Mi", "b": "2Mi"}, {"free": 3 * MIB}, {"a": MIB}, ""),
        ({"a": "0", "b": "2Mi"}, {}, {"a": MIB}, ""),
        (
            {"a": "2Mi", "b": "2Mi"},
            {"free": 3 * MIB},
            {"a": MIB, "b": 1},
            "Pod ephemeral local storage usage exceeds the total limit of containers 4Mi. ",
        ),
        (
            {"a": "2Mi", "b": "2Mi"},
            {},
            {"a": 3 * MIB},
            'Container a exceeded its local ephemeral storage limit "2Mi". ',
        ),
    ],
)
def test_exceeded_limit_detection(
    limits: dict[str, str], volumes: dict[str, int], containers: dict[str, int], expected: str
) -> None:
    assert exceeded_storage_limit(limited(**limits), PodDiskUsage(volumes, containers))[1] == expected


def test_a_sidecar_has_a_limit_of_its_own() -> None:
    sizes = {name: {"resources": {"limits": {"ephemeral-storage": "2Mi"}}} for name in ("a", "s")}
    pod = make_pod("a", init=("s",), sidecars=("s",), extra=sizes)
    assert exceeded_storage_limit(pod, PodDiskUsage({}, {"s": 3 * MIB}))[1].startswith(
        "Container s exceeded its local ephemeral storage"
    )


def test_layers_on_a_disk_of_their_own_count_for_the_pod_alone() -> None:
    pod, use = limited(a="2Mi", b="2Mi"), PodDiskUsage(layers={"a": 3 * MIB})
    assert exceeded_storage_limit(pod, use)[0] == "ephemeralcontainerfs.limit"
    assert exceeded_storage_limit(pod, use, dedicated_imagefs=True) == ("", "")
    assert (
        exceeded_storage_limit(pod, PodDiskUsage(layers={"a": 5 * MIB}), dedicated_imagefs=True)[0]
        == "ephemeralpodfs.limit"
    )


def test_a_volume_with_the_limit_0_has_none() -> None:
    assert not has_storage_limits(make_pod("a", volumes=[{"name": "v", "emptyDir": {"sizeLimit": "0"}}]))


def test_only_pods_with_limits_are_measured() -> None:
    assert has_storage_limits(limited())
    assert not has_storage_limits(
        make_pod("a", volumes=[{"name": "v", "emptyDir": {"sizeLimit": "1Mi", "medium": "Memory"}}])
    )
    critical: dict[str, Any] = {"volumes": [{"name": "v", "emptyDir": {"sizeLimit": "1Mi"}}], "priority": 2 * 10**9}
    assert not has_storage_limits(make_pod("a", **critical))


@pytest.mark.slow
async def test_pod_exceeding_volume_limit_is_evicted(bench: KubeletHarness) -> None:
    path = bench.pod("a", volumes=[{"name": "v", "emptyDir": {"sizeLimit": "1Mi"}}])
    await bench.until(lambda: bench.phase(path) == "Running")

    async def sample() -> Any:
        return SimpleNamespace(containers=())

    async def tidy() -> None: ...

    guard = EvictionManager(bench.agent, SimpleNamespace(sample=sample), tidy)  # type: ignore[arg-type]
    watching = asyncio.create_task(guard.enforce_storage_limits())
    directory = bench.agent.volumes.pod_dir("uid-web") / "volumes" / "kubernetes.io~empty-dir" / "v"
    (directory / "file").write_bytes(b"x" * MIB * 2)
    await bench.until(lambda: bench.phase(path) == "Failed", 2 * STORAGE_PERIOD)
    watching.cancel()
    status, text = bench.api.status(path), 'Usage of EmptyDir volume "v" exceeds the limit "1Mi". '
    assert (status["reason"], status["message"]) == ("Evicted", text)
