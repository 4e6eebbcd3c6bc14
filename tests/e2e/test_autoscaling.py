"""Pods that compute are scaled up, and down when the work ends: `make test SUITE=autoscaling`, two minutes."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.cluster import Kubectl, eventually

pytestmark = pytest.mark.opt_in
#: Computes while the file exists, with at most a tenth of a core on any machine.
WORKER = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: worker}
spec:
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker}}
    spec:
      terminationGracePeriodSeconds: 0
      volumes: [{name: work, hostPath: {path: DIRECTORY}}]
      containers:
      - name: worker
        image: skiff.local/toolbox:latest
        command: [sh, -c, "while :; do [ -e /shared/there ] || sleep 0.5; done"]
        resources: {requests: {cpu: 50m}, limits: {cpu: 100m}}
        volumeMounts: [{name: work, mountPath: /shared}]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: worker}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: worker}
  minReplicas: 1
  maxReplicas: 5
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}]
  behavior: {scaleDown: {stabilizationWindowSeconds: 0}}
"""


def test_hpa_scales_up_and_down(newest: Kubectl, namespace: str, tmp_path: Path) -> None:
    tmp_path.chmod(0o755)
    (tmp_path / "there").touch()
    newest("apply", "-n", namespace, "-f", "-", input=WORKER.replace("DIRECTORY", str(tmp_path)))

    def size() -> str:
        return newest("get", "deployment", "worker", "-n", namespace, "-o", "jsonpath={.status.readyReplicas}").stdout

    eventually(lambda: size() == "5", "work for ten makes five", seconds=180)
    (tmp_path / "there").unlink()
    eventually(lambda: size() == "1", "without work one is left", seconds=120)
    reported = newest("describe", "hpa", "worker", "-n", namespace).stdout
    assert "New size: 1; reason: All metrics below target" in reported
    print(reported[reported.index("Events:") :])
