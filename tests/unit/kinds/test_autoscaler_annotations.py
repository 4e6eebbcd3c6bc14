"""What version 1 of an autoscaler has in annotations is decoded, completed and checked like the fields of version 2."""

import json
from typing import Any

import pytest

from apimachinery import Obj
from kinds import validation, write_strategy
from kinds.resources import require

V1 = require("autoscaling/v1", "horizontalpodautoscalers")
SLOWLY = {"Policies": [{"Type": "Pods", "Value": 1, "PeriodSeconds": 5}]}


def sent(name: str, value: Any, **spec: Any) -> Obj:
    annotations = {f"autoscaling.alpha.kubernetes.io/{name}": json.dumps(value)}
    obj = {
        "apiVersion": "autoscaling/v1",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "h", "namespace": "x", "annotations": annotations},
        "spec": {"maxReplicas": 3, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "A", "name": "a"}, **spec},
    }
    write_strategy.apply_defaults(V1, obj)
    return obj


def stored(obj: Obj) -> Obj:
    return V1.convert(obj, "autoscaling/v2")


def test_an_autoscaler_with_a_rule_for_growing_alone_may_still_shrink() -> None:
    behavior = stored(sent("behavior", {"ScaleUp": SLOWLY}))["spec"]["behavior"]
    assert behavior["scaleUp"]["policies"] == [{"type": "Pods", "value": 1, "periodSeconds": 5}]
    assert behavior["scaleDown"]["policies"] == [{"type": "Percent", "value": 100, "periodSeconds": 15}]


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("behavior", {"ScaleUp": {"Policies": "x"}}),
        ("behavior", {"other": 1}),
        ("metrics", [{"type": "Resource", "resource": {"name": "memory", "targetAverageUtilization": "80"}}]),
        ("metrics", [{"type": "Pods", "pods": {"metricName": "m", "targetAverageValue": "lots"}}]),
        ("current-metrics", [{"type": 1}]),
        ("conditions", [{"type": "AbleToScale", "status": True}]),
    ],
)
def test_undecodable_annotation_is_not_stored(name: str, value: Any) -> None:
    """Their lists of all autoscalers would fail."""
    assert stored(sent(name, value)) == stored(sent("metrics", []))


@pytest.mark.parametrize(
    ("name", "value", "path"),
    [
        ("behavior", {"ScaleUp": {"StabilizationWindowSeconds": 60}}, "spec.behavior.scaleUp.policies"),
        ("behavior", {"ScaleUp": {**SLOWLY, "SelectPolicy": "Any"}}, "spec.behavior.scaleUp.selectPolicy"),
        ("metrics", [{"type": "Resource"}], "spec.metrics[0].resource"),
    ],
)
def test_incomplete_annotation_is_rejected(name: str, value: Any, path: str) -> None:
    assert [error.path for error in validation.validate_create(V1, sent(name, value))] == [path]


def test_an_external_metric_allows_scaling_to_zero() -> None:
    queue = {"type": "External", "external": {"metricName": "queue", "targetValue": "5"}}
    assert validation.validate_create(V1, sent("metrics", [queue], minReplicas=0)) == []
