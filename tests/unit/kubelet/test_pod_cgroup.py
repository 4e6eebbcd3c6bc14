"""The limits of a pod's own cgroup."""

from __future__ import annotations

import signal
import subprocess
from pathlib import Path

import pytest

from kubelet.containers.cgroups import CgroupManager
from kubelet.containers.resources import MIN_SHARES, PodCgroup, cpu_shares, node_cgroup, pod_cgroup, qos_class
from tests.unit.kubelet.pods import make_pod

HALF = {"resources": {"requests": {"cpu": "500m"}, "limits": {"cpu": "500m", "memory": "64Mi"}}}


def test_limits_add_up_if_every_container_has_one() -> None:
    cgroup = pod_cgroup(make_pod("a", "b", extra={"a": HALF, "b": HALF}))
    assert (cgroup.shares, cgroup.quota, cgroup.memory) == (1024, 100_000, 128 << 20)
    cgroup = pod_cgroup(make_pod("a", "b", extra={"a": HALF}))
    assert (cgroup.shares, cgroup.quota, cgroup.memory) == (cpu_shares(500), None, None)


def test_a_container_with_the_limit_0_has_none_and_neither_has_its_pod() -> None:
    """People write it where a LimitRange would set one."""
    free = {"resources": {"limits": {"cpu": "0", "memory": "0"}}}
    cgroup = pod_cgroup(make_pod("a", "b", extra={"a": HALF, "b": free}))
    assert (cgroup.quota, cgroup.memory) == (None, None)


def test_init_container_counts_with_earlier_sidecars() -> None:
    pod = make_pod("a", init=("s", "i"), sidecars=("s",), extra={"a": HALF, "s": HALF, "i": HALF})
    step = {"resources": {"limits": {"cpu": "2", "memory": "1Gi"}}}
    dear = make_pod("a", init=("s", "i"), sidecars=("s",), extra={"a": HALF, "s": HALF, "i": step})
    assert pod_cgroup(pod).memory == 128 << 20
    assert pod_cgroup(dear).memory == (1 << 30) + (64 << 20)


def test_limits_of_the_pod_stand_for_those_of_its_containers() -> None:
    pod = make_pod("a", "b", extra={"a": HALF}, resources={"limits": {"memory": "1Gi"}, "requests": {"cpu": "2"}})
    cgroup = pod_cgroup(pod)
    assert (cgroup.shares, cgroup.quota, cgroup.memory) == (2048, None, 1 << 30)


def test_pod_level_resources_set_static_pod_qos() -> None:
    same = {"cpu": "1", "memory": "1Gi"}
    assert qos_class(make_pod("a", resources={"limits": same, "requests": same})) == "Guaranteed"
    assert qos_class(make_pod("a")) == "BestEffort"


def test_no_requests_gives_minimum_shares() -> None:
    assert pod_cgroup(make_pod("a")).shares == MIN_SHARES


@pytest.mark.parametrize(("version", "file"), [(1, "cpu/{}/cpu.shares"), (2, "{}/cpu.weight")])
def test_pods_without_requests_take_nothing_from_those_that_have_some(tmp_path: Path, version: int, file: str) -> None:
    (tmp_path / "cpu").mkdir()
    if version == 2:
        (tmp_path / "cgroup.controllers").write_text("cpu")
    tree = CgroupManager(tmp_path)

    def weights() -> list[int]:
        return [int((tmp_path / file.format(f"kubepods/{name}")).read_text()) for name in ("burstable", "besteffort")]

    tree.ensure("/kubepods/besteffort/pod1", PodCgroup(MIN_SHARES))
    tree.ensure("/kubepods/burstable/pod2", PodCgroup(1024))
    tree.ensure("/kubepods/burstable/pod3", PodCgroup(2048))
    assert weights() == ([3072, 2] if version == 1 else [118, 1])

    tree = CgroupManager(tmp_path)  # of a kubelet that has started again
    tree.restore_burstable_shares("kubepods")
    tree.ensure("/kubepods/burstable/pod2", PodCgroup(1024))
    assert weights() == ([3072, 2] if version == 1 else [118, 1])
    tree.ensure("/kubepods/burstable/pod3", PodCgroup(2048))
    tree.remove("/kubepods/burstable/pod2")
    assert weights() == ([2048, 2] if version == 1 else [79, 1])
    tree.remove("/kubepods/burstable/pod3")
    assert weights() == [2 if version == 1 else 1] * 2


def test_pods_cgroup_is_limited_to_allocatable() -> None:
    assert node_cgroup(4, 8 << 30, {}) == PodCgroup(4096, memory=8 << 30)
    assert node_cgroup(4, 8 << 30, {"cpu": "500m", "memory": "1Gi"}) == PodCgroup(3584, memory=7 << 30)


@pytest.mark.parametrize("is_ours", [True, False])
def test_orphaned_processes_are_killed_with_pod(tmp_path: Path, is_ours: bool) -> None:
    """A containerd that is killed in a start forgets them. Cgroups of unknown pods may be another cluster's."""
    (tmp_path / "cgroup.controllers").touch()
    (container := tmp_path / "kubepods/pod1/container").mkdir(parents=True)
    with subprocess.Popen(["sleep", "20"]) as lost:
        (container / "cgroup.procs").write_text(f"0\n{lost.pid}\n")  # 0: one in another namespace
        CgroupManager(tmp_path).remove("/kubepods/pod1", kill=is_ours)
        lost.terminate()
    assert lost.returncode == -(signal.SIGKILL if is_ours else signal.SIGTERM)
