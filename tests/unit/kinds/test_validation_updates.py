"""What updates may change depends on what the object has become."""

from __future__ import annotations

import pytest

from apimachinery import Obj
from kinds.resources import require
from tests.unit.kinds.prepared_objects import created, updated

DAEMON_SET = require("apps/v1", "daemonsets")


def daemon_set(strategy: Obj) -> Obj:
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    return {"spec": {"selector": {"matchLabels": {"a": "b"}}, "template": template, "updateStrategy": strategy}}


@pytest.mark.parametrize(
    ("bounds", "field"),
    [
        ({"maxUnavailable": 0, "maxSurge": 0}, "maxUnavailable"),
        ({"maxUnavailable": 1, "maxSurge": 1}, "maxSurge"),
        ({"maxUnavailable": "200%", "maxSurge": 0}, "maxUnavailable"),
        ({"maxUnavailable": 0, "maxSurge": "200%"}, "maxSurge"),
    ],
)
def test_daemon_set_bounds_apply_only_to_rolling_update(bounds: Obj, field: str) -> None:
    resting = daemon_set({"type": "OnDelete", "rollingUpdate": bounds})
    assert created(DAEMON_SET, resting) == []
    (complaint,) = updated(DAEMON_SET, resting, {"spec": {"updateStrategy": {"type": "RollingUpdate"}}})
    assert complaint.startswith(f"spec.updateStrategy.rollingUpdate.{field}: ")
