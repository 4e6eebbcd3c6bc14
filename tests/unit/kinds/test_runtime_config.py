"""What --runtime-config switches on and off."""

from __future__ import annotations

import pytest

from apimachinery.schema import field_tags, type_of
from kinds.resources import RESOURCES
from kinds.runtime_config import served_resources


@pytest.mark.parametrize(
    ("switches", "there"),
    [
        ({}, {"v1"}),
        ({"api/all": True}, {"v1", "v1beta1", "v1alpha2"}),
        ({"api/beta": True}, {"v1", "v1beta1"}),
        ({"api/all": False, "coordination.k8s.io/v1beta1": True}, {"v1beta1"}),
        ({"api/all": True, "api/alpha": False}, {"v1", "v1beta1"}),
        ({"coordination.k8s.io/v1beta1": True, "coordination.k8s.io/v1beta1/leasecandidates": False}, {"v1"}),
        ({"coordination.k8s.io/v1": False}, set()),
    ],
)
def test_the_more_exact_name_counts(switches: dict[str, bool], there: set[str]) -> None:
    assert {info.version for info in served_resources(switches) if info.group == "coordination.k8s.io"} == there


def test_every_kind_that_can_be_switched_on_has_a_type_with_numbers_for_protobuf() -> None:
    added = [info for info in served_resources({"api/all": True}) if info not in RESOURCES]
    assert {"podgroups", "clustertrustbundles", "mutatingadmissionpolicies"} < {info.plural for info in added}
    for info in added:
        node = type_of(*info.gvk)
        assert node is not None
        assert field_tags.for_type(node.name), info
