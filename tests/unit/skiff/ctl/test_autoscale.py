"""`skiffctl autoscale` makes the objects that kubectl 1.37 makes for the same flags."""

from __future__ import annotations

from typing import Any

import pytest

from skiff.ctl.commands.scale import build_hpa

WEB = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}}


@pytest.mark.parametrize(
    ("flags", "spec"),
    [
        ({}, {}),
        ({"min_replicas": 2}, {"minReplicas": 2}),
        ({"cpu": "50%"}, {"metrics": [("cpu", {"type": "Utilization", "averageUtilization": 50})]}),
        ({"cpu": "500"}, {"metrics": [("cpu", {"type": "AverageValue", "averageValue": "500m"})]}),
        (
            {"cpu": "1", "memory": "200Mi"},
            {
                "metrics": [
                    ("cpu", {"type": "AverageValue", "averageValue": "1m"}),
                    ("memory", {"type": "AverageValue", "averageValue": "200Mi"}),
                ]
            },
        ),
    ],
)
def test_flags_become_targets(flags: dict[str, Any], spec: dict[str, Any]) -> None:
    created = build_hpa(WEB, {"max_replicas": 5, "min_replicas": -1, "cpu": "", "memory": "", "name": "", **flags})
    assert created["metadata"] == {"name": "web"}
    if "metrics" in spec:
        metrics = [{"type": "Resource", "resource": {"name": name, "target": aim}} for name, aim in spec["metrics"]]
        spec = {**spec, "metrics": metrics}
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    assert created["spec"] == {"scaleTargetRef": target, "maxReplicas": 5, **spec}
