"""A flag that skiffctl accepts has its effect, and one that it refuses is refused before anything changes."""

from __future__ import annotations

from skiff.ctl.__main__ import run
from skiff.testing import Cluster


def test_flags_before_a_subcommand_count(cluster: Cluster) -> None:
    assert run(["create", "--dry-run=client", "configmap", "dry"]) == 0
    assert run(["create", "--edit", "configmap", "dry"]) == 1, "only files can be edited"
    assert cluster.get("configmap/dry") is None
    assert run(["-n", "default", "create", "-n", "kube-system", "secret", "generic", "there"]) == 0
    assert cluster.get("secret/there", "kube-system")
