"""Version 1 cannot say where the CPU target stands among an autoscaler's metrics, nor that there are two."""

import httpx
import pytest

from apimachinery import Obj
from kinds.autoscaling.horizontal_pod_autoscaler.conversion import cpu_metric
from kubeclient.rest import APPLY_PATCH, MERGE_PATCH

MEMORY = {"type": "Resource", "resource": {"name": "memory", "target": {"type": "AverageValue", "averageValue": "1Gi"}}}
METRICS = [cpu_metric(60), cpu_metric(70), MEMORY]


@pytest.mark.parametrize(
    ("part", "media", "change", "metrics"),
    [
        ("/status", MERGE_PATCH, {"status": {"desiredReplicas": 2}}, METRICS),
        ("", APPLY_PATCH, {"spec": {"maxReplicas": 3}}, METRICS),
        ("", MERGE_PATCH, {"spec": {"maxReplicas": 4}}, [MEMORY, cpu_metric(60)]),
        ("", APPLY_PATCH, {"spec": {"targetCPUUtilizationPercentage": 50}}, [MEMORY, cpu_metric(50)]),
    ],
)
def test_metrics_outlive_a_status_and_an_apply_that_changes_nothing(
    api: httpx.Client, namespace: str, part: str, media: str, change: Obj, metrics: list[Obj]
) -> None:
    old, new = (
        f"/apis/autoscaling/{version}/namespaces/{namespace}/horizontalpodautoscalers" for version in ("v1", "v2")
    )
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    spec = {"scaleTargetRef": target, "maxReplicas": 3, "metrics": METRICS}
    assert api.post(new, json={"metadata": {"name": "h"}, "spec": spec}).status_code == 201
    body = {"apiVersion": "autoscaling/v1", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "h"}, **change}
    query = {"fieldManager": "old"} | ({"force": "true"} if media == APPLY_PATCH else {})
    response = api.patch(f"{old}/h{part}", json=body, params=query, headers={"content-type": media}).json()
    assert all(fields.items() <= response[name].items() for name, fields in change.items())
    assert api.get(f"{new}/h").json()["spec"]["metrics"] == metrics


def test_an_event_which_has_no_spec_is_applied_unchanged_in_its_other_group(api: httpx.Client, namespace: str) -> None:
    core, other = (f"/{prefix}/v1/namespaces/{namespace}/events" for prefix in ("api", "apis/events.k8s.io"))
    event = {"metadata": {"name": "e"}, "involvedObject": {"namespace": namespace}, "message": "m"}
    created = api.post(core, json=event).json()
    body = {"apiVersion": "events.k8s.io/v1", "kind": "Event", "note": "m"}
    assert (
        api.patch(f"{other}/e?fieldManager=m", json=body, headers={"content-type": APPLY_PATCH}).json()["note"] == "m"
    )
    assert api.get(f"{core}/e").json() | {"metadata": created["metadata"]} == created
