"""After a failover or migration, pods count as Ready only if that lasts."""

from collections.abc import Callable
from typing import Any

import pytest

from apimachinery import Obj
from skiff.operations.cluster import Volume
from skiff.volumes import volume_pods
from tests.unit.skiff.backup.fakes import persistent_volume

#: Returns whether the pod is Ready at a time, and its number of restarts.
Behaviour = Callable[[float], tuple[bool, int]]


class Timeline:
    """Stands in for a cluster with one pod, and for its clock."""

    def __init__(self, behaviour: Behaviour) -> None:
        self.clock, self.time, self._behaviour = self, 0.0, behaviour

    def monotonic(self) -> float:
        return self.time

    async def sleep(self, seconds: float) -> None:
        self.time += seconds

    async def pods(self, namespace: str) -> list[Obj]:
        is_ready, restarts = self._behaviour(self.time)
        status = {"conditions": [{"type": "Ready", "status": str(is_ready)}], "phase": "Running"}
        spec = {"nodeName": "a", "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}
        metadata = {"name": "app", "namespace": namespace, "uid": "u"}
        return [
            {"metadata": metadata, "spec": spec, "status": status | {"containerStatuses": [{"restartCount": restarts}]}}
        ]


@pytest.mark.parametrize(
    ("behaviour", "problem"),
    [
        pytest.param(lambda time: (True, 0), "", id="healthy"),
        pytest.param(lambda time: (True, min(int(time), 3)), "", id="recovers"),
        pytest.param(lambda time: (time > 59, 0), "", id="Ready just before the deadline"),
        pytest.param(lambda time: (time % 25 < 4, int(time / 25)), "pod shop/app is not Ready", id="crash loop"),
        pytest.param(lambda time: (True, int(time / 7)), "have not stayed ready", id="restarts between samples"),
    ],
)
async def test_readiness_must_last(behaviour: Behaviour, problem: str) -> None:
    cluster: Any = Timeline(behaviour)
    result = await volume_pods.wait_until_ready(cluster, [Volume(persistent_volume("pvc-1", "shop/data", "a"))], 60)
    assert problem in result
    assert bool(result) == bool(problem)
    assert cluster.time < 71
