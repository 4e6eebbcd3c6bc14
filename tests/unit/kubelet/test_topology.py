"""The NUMA nodes of devices are chosen as upstream's topology manager does: its functions gave these results."""

import json
from pathlib import Path

import pytest

from kubelet.devices.topology import TopologyHint, TopologyManager, generate_topology_hints, topology_manager_from_flags

CASES = json.loads(Path(__file__).with_name("topology_cases.json").read_text())


def test_the_best_of_several_hints() -> None:
    assert len(CASES["merge"]) > 30
    for policy, count, rows, resources, nodes, preferred in CASES["merge"]:
        distances = {one: dict(enumerate(row)) for one, row in enumerate(rows)} if rows else None
        topology = TopologyManager(policy, nodes=2**count - 1, distances=distances)
        assert topology.merge([[TopologyHint(*hint) for hint in hints] for hints in resources]) == (nodes, preferred), (
            resources
        )


def test_where_there_are_enough_devices() -> None:
    assert len(CASES["hints"]) > 30
    for places, available, again, count, nodes, expected in CASES["hints"]:
        generated = generate_topology_hints(places, available, again, count, 2**nodes - 1)
        response = None if generated is None else [list(hint) for hint in sorted(generated)]
        assert response == expected, (places, available, again, count)


def test_flags_and_the_machine(tmp_path: Path) -> None:
    assert topology_manager_from_flags("restricted", "pod", {}, tmp_path) == TopologyManager(
        "restricted", is_pod_scope=True
    )
    for node, distances in ((0, "10 20"), (8, "20 10")):
        (tmp_path / f"node{node}").mkdir()
        (tmp_path / f"node{node}" / "distance").write_text(distances + "\n")
    closest = topology_manager_from_flags("best-effort", "container", {"prefer-closest-numa-nodes": "true"}, tmp_path)
    assert closest == TopologyManager("best-effort", nodes=0x101, distances={0: {0: 10, 8: 20}, 8: {0: 20, 8: 10}})
    for options in ({"closest": "true"}, {"prefer-closest-numa-nodes": "yes"}, {"max-allowable-numa-nodes": "7"}):
        with pytest.raises(ValueError, match=r"^--topology-manager-policy-options: supports"):
            topology_manager_from_flags("restricted", "pod", options, tmp_path)
    for node in range(9):
        (tmp_path / f"node{node}").mkdir(exist_ok=True)
    with pytest.raises(ValueError, match="more than 8 NUMA nodes"):
        topology_manager_from_flags("restricted", "pod", {}, tmp_path)
    assert topology_manager_from_flags("none", "pod", {}, tmp_path).nodes == 0x1FF
