"""How a node combines a revision of the cluster's settings with its own."""

from typing import Any

import pytest
from msgspec.structs import replace

from skiff.errors import CommandError
from skiff.node.config import revisions
from skiff.node.config.cluster_values import KEYS, ClusterValues, Revision
from skiff.node.config.settings import ClusterSettings

NODE = ClusterSettings(node_name="a")
WORKER = ClusterSettings(node_name="w", role="worker")
PODS, TTL = "kubelet.max-pods", "apiserver.event-ttl"


def revision(number: int, **values: Any) -> Revision:
    return Revision(number=number, values=ClusterValues(**values))


def test_the_clusters_defaults_are_a_nodes() -> None:
    assert set(KEYS) == set(ClusterValues.__struct_fields__)
    assert revisions.effective_values(NODE) == ClusterValues()


def test_a_node_takes_every_value() -> None:
    values = ClusterValues(
        load_balancer_pool=("192.0.2.0/28",),
        history=600,
        classic_tokens=False,
        metrics="pods",
        profile="hardened",
        registry_mirrors={"docker.io": "https://mirror.example"},
        extra_config={PODS: "50"},
    )
    assert len(ClusterValues().differences(values)) == len(KEYS)
    taken = revisions.take(NODE, Revision(number=1, values=values))
    assert revisions.effective_values(taken) == values
    assert not revisions.is_final(taken)
    assert revisions.effective_values(revisions.take(taken, revision(2))) == ClusterValues()


@pytest.mark.parametrize(("epoch", "number"), [(1, 4), (1, 5), (0, 99)])
def test_a_node_takes_no_older_revision(epoch: int, number: int) -> None:
    node = revisions.take(NODE, replace(revision(5), epoch=1))
    with pytest.raises(CommandError, match="not newer"):
        revisions.take(node, replace(revision(number, metrics="pods"), epoch=epoch))


def test_a_control_plane_node_does_not_take_the_workers_part() -> None:
    with pytest.raises(CommandError, match="is for worker nodes"):
        revisions.take(NODE, revision(1).for_role("worker"))


def test_a_worker_gets_no_flag_of_the_control_plane() -> None:
    flags = {PODS: "50", "apiserver.oidc-client-id": "hush", "etcd.snapshot-count": "9", "scheduler.v": "4"}
    part = revision(1, history=600, metrics="pods", extra_config=flags).for_role("worker")
    assert part.values == ClusterValues(metrics="pods", extra_config={PODS: "50"})


def test_a_node_with_docker_takes_no_mirror_and_is_not_listed_for_it() -> None:
    node = revisions.take(replace(NODE, container_runtime="docker"), revision(1, registry_mirrors={"a.io": "http://b"}))
    assert (node.registry_mirrors, revisions.local_repairs(node)) == ({}, [])


def test_overrides_survive_revisions_and_are_not_shared() -> None:
    mirrors = {"own.example": "https://ada:hush@own.example"}
    node = replace(NODE, extra_config={PODS: "20"}, registry_mirrors=mirrors)
    node = revisions.take(node, revision(1, extra_config={PODS: "50", TTL: "2h"}))
    assert (node.extra_config, revisions.overrides(node)) == ({PODS: "20", TTL: "2h"}, [f"extra-config {PODS}"])
    assert revisions.shared_values(node) == ClusterValues(extra_config={PODS: "50", TTL: "2h"})
    assert not revisions.local_repairs(node)
    node = revisions.take(node, revision(2))
    assert (node.extra_config, node.registry_mirrors) == ({PODS: "20"}, mirrors)


def test_a_flag_that_the_cluster_adopts_follows_it_from_then_on() -> None:
    node = revisions.take(replace(NODE, extra_config={TTL: "2h"}), revision(1, extra_config={TTL: "2h"}))
    assert revisions.take(node, revision(2, extra_config={TTL: "3h"})).extra_config == {TTL: "3h"}


def test_flags_keep_their_order_so_that_nothing_restarts_needlessly() -> None:
    node = revisions.take(
        replace(NODE, extra_config={"kubelet.v": "2"}), revision(1, extra_config={PODS: "5", TTL: "1h"})
    )
    taken = revisions.take(node, revision(2, extra_config={TTL: "1h", PODS: "5"}))
    assert list(taken.extra_config) == list(node.extra_config)


def test_a_local_repair_is_listed_until_the_next_revision() -> None:
    node = revisions.take(NODE, revision(1, metrics="pods", extra_config={TTL: "2h"}))
    repaired = replace(node, metrics="host", extra_config={})
    assert revisions.local_repairs(repaired) == ["metrics", f"extra-config {TTL}"]
    assert not revisions.changes_to_cluster(repaired, node), "going back needs no rollout"
    taken = revisions.take(repaired, revision(2, metrics="pods", extra_config={TTL: "2h"}))
    assert (taken.metrics, taken.extra_config) == ("pods", {TTL: "2h"})


def test_a_node_drops_unattended_only_the_hardening_that_it_had_from_the_cluster() -> None:
    own = replace(NODE, profile="hardened", classic_tokens=False)
    kept = revisions.take_unattended(own, revision(1))
    assert (kept.profile, revisions.local_repairs(kept)) == ("hardened", ["classic-tokens", "profile"])
    inherited = revisions.take(NODE, revision(1, profile="hardened", classic_tokens=False))
    assert revisions.take_unattended(inherited, revision(2)).profile == "default"


@pytest.mark.parametrize("incarnation", ["", "new"])
@pytest.mark.parametrize("in_backup", [None, revision(2, metrics="pods")])
def test_a_restore_supersedes_surviving_nodes(in_backup: Revision | None, incarnation: str) -> None:
    before = replace(NODE, metrics="pods", revision=in_backup, final_revision=in_backup, extra_config={PODS: "20"})
    restored = revisions.after_restore(before, incarnation, now=2000)
    assert restored.revision is not None
    assert revisions.is_final(restored)
    assert revisions.effective_values(restored) == revisions.effective_values(before)
    survivor = revisions.take(WORKER, replace(revision(9, extra_config={PODS: "99"}), epoch=1000).for_role("worker"))
    taken = revisions.take(survivor, restored.revision.for_role("worker"))
    assert (taken.metrics, taken.extra_config) == ("pods", {})


def test_a_restore_with_a_wrong_clock_still_starts_a_later_epoch() -> None:
    before = replace(revision(1), epoch=2000)
    restored = revisions.after_restore(revisions.take_unattended(NODE, before), "", now=5).revision
    assert restored is not None
    assert restored.supersedes(replace(before, number=9))


def test_a_restore_drops_values_whose_rollout_had_not_succeeded() -> None:
    node = revisions.take_unattended(NODE, revision(1, history=600))
    restored = revisions.after_restore(revisions.take(node, revision(2, extra_config={TTL: "2h"})), "new", now=5)
    assert revisions.effective_values(restored) == revisions.received_values(restored) == ClusterValues(history=600)


@pytest.mark.parametrize("own", [None, revision(2, history=600)])
def test_a_restore_does_not_start_a_node_with_a_revision_that_it_had_not_taken(own: Revision | None) -> None:
    node = replace(NODE, history=600, revision=own, final_revision=revision(3, history=600, extra_config={TTL: "x"}))
    restored = revisions.after_restore(node, "", now=5)
    assert revisions.effective_values(restored) == revisions.received_values(restored) == ClusterValues(history=600)
    [warning] = revisions.restore_warnings(node)
    assert f"go back in: extra-config {TTL}." in warning
    assert not revisions.restore_warnings(restored)


def test_a_restore_warns_if_it_keeps_the_values_of_an_unfinished_first_rollout() -> None:
    [warning] = revisions.restore_warnings(revisions.take(NODE, revision(1, history=600)))
    assert "not known to have succeeded" in warning
    assert not revisions.restore_warnings(NODE)


def test_a_successor_supersedes_all_that_are_known() -> None:
    known = replace(revision(2), epoch=7), None, revision(5)
    successor = revisions.successor(ClusterValues(), known, "")
    assert all(successor.supersedes(other) for other in known)


@pytest.mark.parametrize(
    "flag", ["etcd.data-dir", "etcd.force_new_cluster", "kubelet.node-ip", "csi_driver.pool-file", "containerd.root"]
)
def test_some_flags_cannot_be_the_clusters(flag: str) -> None:
    with pytest.raises(CommandError, match="--extra-config"):
        revisions.check_values(ClusterValues(extra_config={PODS: "5", flag: "x"}))


def test_a_change_of_encryption_keys_is_never_undone() -> None:
    assert revisions.can_be_undone(NODE, replace(NODE, extra_config={TTL: "2h"}))
    flags = {TTL: "2h", "apiserver.encryption-provider-config": "/keys"}
    assert not revisions.can_be_undone(NODE, replace(NODE, metrics="pods", extra_config=flags))
    assert not revisions.can_be_undone(NODE, replace(NODE, pod_mtu=1300))
