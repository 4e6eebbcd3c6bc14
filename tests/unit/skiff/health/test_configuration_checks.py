"""Which differences between nodes are listed as problems."""

from typing import Any

import pytest
from msgspec.structs import replace

from component_base.clock import SystemClock
from skiff.health import configuration
from skiff.manifests import inventory
from skiff.node.config import revisions
from skiff.node.config.cluster_values import ClusterValues, Revision
from skiff.node.config.settings import DEFAULT_STATE, ClusterSettings, Layout

PLAIN = ClusterSettings(node_name="a")
SECOND = Revision(number=2, values=ClusterValues())
NODE = revisions.take(PLAIN, SECOND)


@pytest.mark.parametrize(
    ("latest", "failed_id", "reason", "text"),
    [
        (replace(SECOND, number=3), "", "ConfigurationOutdated", "has not taken revision 3"),
        (replace(SECOND, number=3), "/0/3", "ConfigurationOutdated", "has failed with revision 3"),
        (replace(SECOND, number=1), "", "ConfigurationDiffers", "revision 2, whose rollout has not succeeded"),
        (replace(SECOND, values=ClusterValues(history=60)), "", "ConfigurationDiffers", "has not succeeded"),
    ],
)
def test_a_node_without_the_clusters_revision(latest: Revision, failed_id: str, reason: str, text: str) -> None:
    [finding] = configuration.evaluate_revision(NODE, latest, failed_id)
    assert (finding.ok, finding.reason) == (False, reason)
    assert text in finding.detail


def test_nodes_that_agree_have_no_problem() -> None:
    assert [finding.ok for finding in configuration.evaluate_revision(NODE, SECOND, "")] == [True]
    assert not list(configuration.evaluate_revision(PLAIN, None, ""))


def test_a_local_repair_is_a_problem_and_an_override_is_none() -> None:
    def details(**changes: Any) -> list[str]:
        findings = configuration.check_repairs(replace(NODE, **changes), Layout.of(DEFAULT_STATE), SystemClock())
        return [finding.detail for finding in findings]

    assert details(history=60) == ["this node differs from the cluster's settings in: history"]
    assert not details(extra_config={"kubelet.max-pods": "5"})


def test_upgraded_control_plane_nodes_that_disagree_are_named_without_their_values() -> None:
    own = {"kubelet.max-pods": "5", "apiserver.advertise-address": "192.0.2.1"}
    nodes = {"a": replace(PLAIN, extra_config=own), "b": PLAIN, "c": PLAIN}

    def details() -> list[str]:
        digests = {name: revisions.comparable_digests(node) for name, node in nodes.items()}
        return [finding.detail for finding in configuration.evaluate_agreement(digests)]

    assert not details()
    nodes["c"] = replace(PLAIN, load_balancer_pool=("192.0.2.0/28",), extra_config={"apiserver.oidc-client-id": "x"})
    assert details() == [
        "the control-plane nodes disagree in: extra-config apiserver.oidc-client-id (a, b against c), "
        "load-balancer-pool (a, b against c)"
    ]


def test_a_manifest_that_only_some_control_plane_nodes_have_is_a_problem() -> None:
    entries: inventory.Inventory = {}

    def add(node: str, file: str) -> None:
        inventory.record(entries, node, file, "", inventory.Copy(file, "digest"), force=False)

    def details() -> list[str]:
        return [finding.detail.partition(": ")[2] for finding in configuration.evaluate_manifests(entries, ["a", "b"])]

    for node, file in (("a", "both.yaml"), ("b", "both.yaml"), ("removed node", "old.yaml"), ("a", "web.yaml")):
        add(node, file)
    assert details() == ["b lacks web.yaml"]
    inventory.mark_removed(entries, "a", "web.yaml")
    assert not details()
    inventory.mark_removed(entries, "a", "both.yaml")
    assert details() == ["a lacks both.yaml"]
    add("a", "both.yaml")
    assert not details()


def test_an_override_is_named() -> None:
    latest = Revision(number=2, values=ClusterValues(registry_mirrors={"a.io": "https://new"}))
    node = revisions.take(replace(PLAIN, registry_mirrors={"a.io": "https://old"}), latest)
    [finding] = configuration.evaluate_revision(node, latest, "")
    assert (finding.ok, finding.detail) == (True, "revision 2; this node keeps its own registry-mirror a.io")
