"""Fields in the schema that this version's server does not store, and fields that repeat the first element of a
list.
"""

from __future__ import annotations

from typing import Any

import pytest

from kinds.resources import require
from tests.unit.kinds.prepared_objects import new

CONTAINERS = {"containers": [{"name": "c", "image": "i"}]}
TOKEN = {"serviceAccountToken": {"path": "x", "user": 1}}


@pytest.mark.parametrize(
    ("version", "plural", "given", "field"),
    [
        ("v1", "pods", {"spec": {**CONTAINERS, "schedulingGroup": {}}}, "spec.schedulingGroup"),
        (
            "apps/v1",
            "replicasets",
            {"spec": {"template": {"spec": {"schedulingGroup": {}}}}},
            "spec.template.spec.schedulingGroup",
        ),
        (
            "v1",
            "pods",
            {"spec": {**CONTAINERS, "volumes": [{"name": "v", "projected": {"sources": [TOKEN]}}]}},
            "spec.volumes.0.projected.sources.0.serviceAccountToken.user",
        ),
        ("v1", "nodes", {"spec": {"configSource": {}}}, "spec.configSource"),
        ("coordination.k8s.io/v1", "leases", {"spec": {"preferredHolder": "x"}}, "spec.preferredHolder"),
        ("resource.k8s.io/v1", "resourceslices", {"spec": {"devices": [{"attributes": {"a": {"bools": [True]}}}]}},
         "spec.devices.0.attributes.a.bools"),
        ("v1", "persistentvolumeclaims", {"spec": {"dataSourceRef": {"namespace": "x"}}}, "spec.dataSourceRef"),
    ],
)  # fmt: skip
def test_disabled_fields_are_dropped(version: str, plural: str, given: dict[str, Any], field: str) -> None:
    holder: Any = new(require(version, plural), given)
    *path, last = field.split(".")
    for name in path:
        holder = holder[int(name)] if name.isdecimal() else holder[name]
    assert last not in holder


@pytest.mark.parametrize(
    ("given", "want"),
    [
        ({"podCIDR": "10.0.0.0/24"}, {"podCIDR": "10.0.0.0/24", "podCIDRs": ["10.0.0.0/24"]}),
        ({"podCIDRs": ["10.0.0.0/24"]}, {"podCIDR": "10.0.0.0/24", "podCIDRs": ["10.0.0.0/24"]}),
        (
            {"podCIDR": "10.1.0.0/24", "podCIDRs": ["10.0.0.0/24", "fd00::/64"]},
            {"podCIDR": "10.1.0.0/24", "podCIDRs": ["10.1.0.0/24"]},
        ),
    ],
)
def test_pod_cidr_matches_first_of_pod_cidrs(given: dict[str, Any], want: dict[str, Any]) -> None:
    assert new(require("v1", "nodes"), {"spec": given})["spec"] == want
