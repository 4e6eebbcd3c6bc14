"""What `skiff up` and `skiff config apply` do with a file's settings of the cluster."""

from collections import Counter
from typing import Any
from unittest.mock import Mock

import click
import pytest
from click.testing import CliRunner
from msgspec.structs import replace

from skiff.commands import cluster_settings, config_apply
from skiff.commands.config_file import parser, schema
from skiff.commands.config_file.scopes import Scope, scope_of
from skiff.errors import CommandError
from skiff.maintenance.configuration_rollout import Rollout
from skiff.node.config import revisions, settings
from skiff.node.config.cluster_values import KEYS, ClusterValues
from skiff.operations import cluster
from tests.unit.skiff.commands.test_config_file import Node, node

__all__ = ["node"]
SMALL, LARGE = "192.0.2.0/30", "192.0.2.0/28"
PODS = "kubelet.max-pods"


def roll_out(node: Node, **values: Any) -> None:
    revision = revisions.successor(ClusterValues(**values), [node.saved.revision], "")
    settings.save(node.layout.settings, revisions.take_unattended(node.saved, revision))


def set_alone(monkeypatch: pytest.MonkeyPatch, is_alone: bool | None) -> None:
    monkeypatch.setattr(cluster_settings, "_is_alone", lambda *_: is_alone)


def test_every_key_has_a_scope() -> None:
    scopes = {key: scope_of(key) for key in schema.options()}
    assert {key for key, scope in scopes.items() if scope in (Scope.CLUSTER, Scope.LAYERED)} == set(KEYS.values())
    assert Counter(scopes.values()).keys() == set(Scope)


@pytest.mark.parametrize(
    "flag",
    [f"--load-balancer-pool={LARGE}", "--history=1h", "--no-classic-tokens", "--metrics=pods", "--profile=hardened"],
)
def test_up_names_the_command_in_a_larger_cluster(node: Node, monkeypatch: pytest.MonkeyPatch, flag: str) -> None:
    node.up("")
    before = node.saved
    set_alone(monkeypatch, False)
    assert "`skiff config apply FILE`" in node.up("", flag, code=1)
    assert node.saved == before
    set_alone(monkeypatch, True)
    node.up("", flag)
    assert node.saved != before


def test_root_repairs_a_node_while_the_api_is_down(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.up("")
    roll_out(node, extra_config={PODS: "0"})
    settings.save(node.layout.settings, replace(node.saved, etcd_exposed=True))
    set_alone(monkeypatch, False)
    assert "`skiff config apply FILE`" in node.up("", f"--extra-config={PODS}-", code=1)
    set_alone(monkeypatch, None)
    assert "only this node changes" in node.up("", f"--extra-config={PODS}-")
    node.up("")
    assert revisions.local_repairs(node.saved) == [f"extra-config {PODS}"]


@pytest.mark.parametrize("is_alone", [True, False, None])
def test_an_unchanged_file_reverts_no_revision(
    node: Node, monkeypatch: pytest.MonkeyPatch, is_alone: bool | None
) -> None:
    file = f"load-balancer-pool: {SMALL}\nprofile: hardened\nextra-config: {{{PODS}: 50, kubelet.v: 2}}"
    node.up(file)
    set_alone(monkeypatch, is_alone)
    roll_out(node, profile="hardened", classic_tokens=False, extra_config={PODS: "50", "kubelet.v": "2"})
    for pods in ("60", "70"):
        roll_out(node, load_balancer_pool=(LARGE,), registry_mirrors={"a.io": "http://b"}, extra_config={PODS: pods})
        expected = revisions.effective_values(node.saved)
        for _ in range(2):
            assert "ignoring load-balancer-pool" in node.up(file)
            assert revisions.effective_values(node.saved) == expected
    node.up("node-label: {a: b}")
    assert revisions.effective_values(node.saved) == expected, "keys that have moved to the cluster's file stay"


@pytest.mark.parametrize("history", [1200, 1800])
def test_nor_does_a_value_that_a_flag_had_overridden(node: Node, history: int) -> None:
    node.up("history: 10m", "--history=20m")
    roll_out(node, history=history)
    assert "ignoring history" in node.up("history: 10m")
    assert node.saved.history == history


def test_an_edited_file_counts_again(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.up("history: 10m")
    roll_out(node, history=1200)
    set_alone(monkeypatch, False)
    assert "config.yaml:1: history: this is a setting of the whole cluster" in node.up("history: 30m", code=1)
    set_alone(monkeypatch, True)
    for minutes in (30, 10):
        node.up(f"history: {minutes}m")
        assert node.saved.history == 60 * minutes


def test_so_does_a_new_key_with_a_value_that_a_revision_has_replaced(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.up("node-label: {a: b}")
    for history in (600, 1200):
        roll_out(node, history=history)
    set_alone(monkeypatch, True)
    assert "ignoring" not in node.up("node-label: {a: b}\nhistory: 10m")
    assert node.saved.history == 600


def test_a_node_overrides_a_flag_and_returns_to_the_clusters(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.up("")
    roll_out(node, extra_config={PODS: "50", "kubelet.v": "2"})
    set_alone(monkeypatch, False)
    node.up(f"extra-config: {{{PODS}: 20}}")
    assert node.saved.extra_config == {PODS: "20", "kubelet.v": "2"}
    node.up("")
    assert node.saved.extra_config == {PODS: "50", "kubelet.v": "2"}
    node.up("", f"--extra-config={PODS}=20")
    node.up("", f"--extra-config={PODS}-")
    assert node.saved.extra_config == {PODS: "50", "kubelet.v": "2"}


def read(node: Node, text: str) -> dict[str, Any]:
    """Returns the changes that `skiff config apply` finds in a file."""
    path = node.layout.state / "cluster.yaml"
    path.write_text(text)
    file = parser.load(path)
    with click.Context(config_apply.apply) as context, CliRunner().isolation():
        config_apply.check_other_keys(context, file, node.saved, node.layout)
        return config_apply.read_changes(context, file, node.saved, revisions.shared_values(node.saved))


def test_apply_takes_only_the_clusters_keys_that_the_file_has(node: Node) -> None:
    others = "node-name: one\npod-cidr: 10.200.0.0/16\nacme-email: ada@example.com\ndisable: [dns]\n"
    node.up(others)
    assert read(node, others + "metrics: pods") == {"metrics": "pods"}
    assert read(node, "profile: hardened") == {"profile": "hardened", "classic_tokens": False}
    assert read(node, "history: ''\nload-balancer-pool: []\nextra-config: {}\nregistry-mirror: {}") == {
        "history": 0,
        "load_balancer_pool": (),
        "extra_config": {},
        "registry_mirrors": {},
    }


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("pod-cidr: 10.9.0.0/16", "cannot be changed node by node"),
        ("network-backend: wireguard", "on all nodes at once"),
        ("disable: [dns]", "on all nodes at once"),
        ("pod-access-from: none", "on all nodes at once"),
        ("load-balancer-pool: nonsense", "--load-balancer-pool"),
    ],
)
def test_apply_rejects_what_it_cannot_change(node: Node, text: str, message: str) -> None:
    node.up("")
    with pytest.raises(CommandError, match=message):
        read(node, text)


def test_the_viewed_settings_can_be_applied_and_no_password_is_printed(node: Node) -> None:
    node.up("")
    roll_out(node, history=600, registry_mirrors={"a.io": "https://ada:hush@b"}, extra_config={PODS: "5"})
    values = revisions.shared_values(node.saved)
    text = node.run("config", "view", "--cluster")
    assert ClusterValues(**read(node, text)) == values
    assert "hush" not in text + "".join(config_apply.describe_differences(ClusterValues(), values))


def test_apply_names_the_keys_and_nodes_that_it_has_not_changed(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.up("")
    revision = revisions.successor(ClusterValues(history=600), [], "")
    plan = Mock(lines=[], obstacles=[])
    rollout = Rollout(ClusterValues(), revision, plan, is_needed=True, absent=("b",))
    # The running operation, the current revision, the plan, its submission and its end.
    monkeypatch.setattr(cluster, "run", Mock(side_effect=[None, None, rollout, None, None]))
    path = node.layout.state / "cluster.yaml"
    path.write_text("history: 10m\ningress-deny-from: ''")
    lines = node.run("config", "apply", str(path), "--yes").splitlines()
    assert any(line.endswith("on all nodes at once: ingress-deny-from") for line in lines)
    assert "not changed yet: b;" in lines[-1]
