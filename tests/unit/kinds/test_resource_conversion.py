"""`resource.k8s.io/v1beta1` and v1 say the same with fields in other places."""

from __future__ import annotations

from typing import Any

import pytest

from kinds.resource.conversion import to_v1, to_v1beta1

CHOICE = {"name": "r", "firstAvailable": [{"name": "a", "deviceClassName": "c"}]}


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (
            {"devices": {"requests": [{"name": "r", "deviceClassName": "c", "adminAccess": False}]}},
            {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "c", "adminAccess": False}}]}},
        ),
        ({"devices": {"requests": [{**CHOICE, "deviceClassName": ""}]}}, {"devices": {"requests": [CHOICE]}}),
        (
            {"driver": "d", "devices": [{"name": "x", "basic": {"capacity": {"m": {"value": "1"}}}}]},
            {"driver": "d", "devices": [{"name": "x", "capacity": {"m": {"value": "1"}}}]},
        ),
        ({"driver": "d", "allNodes": True}, {"driver": "d", "allNodes": True}),
    ],
)
def test_conversion_round_trip(old: dict[str, Any], new: dict[str, Any]) -> None:
    assert to_v1({"spec": old}) == {"spec": new} == to_v1({"spec": new})
    assert to_v1beta1({"spec": new}) == {"spec": old}
    if "driver" not in old:
        assert to_v1beta1({"spec": {"spec": new}}) == {"spec": {"spec": old}}, "in a template"
