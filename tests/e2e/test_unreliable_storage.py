"""Pods on a NAS that stops responding and on a directory that disappears.

Run by `make test SUITE=volumes`.
"""

import json
import os
import signal
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import Kubectl, eventually
from tests.support.fake_nas import fake_nas

pytestmark = pytest.mark.opt_in
#: The container exits when /tmp/exit appears.
SCRIPT = "echo started; until [ -e /tmp/exit ]; do sleep 1; done"


class Workloads:
    def __init__(self, kubectl: Kubectl, namespace: str) -> None:
        self._kubectl, self._namespace = kubectl, namespace
        eventually(lambda: self("get", "serviceaccount/default"), "the default account exists")
        self.apply("ConfigMap", "config", data={"key": "old"})

    def __call__(self, *arguments: str, **options: Any) -> str:
        return self._kubectl("-n", self._namespace, *arguments, **options).stdout

    def apply(self, kind: str, name: str, **fields: Any) -> None:
        self("apply", "-f-", input=json.dumps({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, **fields}))

    def local(self, path: Path, *options: str) -> dict[str, Any]:
        """Creates a `local` PersistentVolume with its PVC, and returns the volume source for pods."""
        common, size = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}, {"storage": "1Gi"}
        terms = [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]
        spec = {"local": {"path": str(path)}, "nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}
        self.apply(
            "PersistentVolume", self._namespace, spec={**common, **spec, "capacity": size, "mountOptions": options}
        )
        claim = {**common, "volumeName": self._namespace, "resources": {"requests": size}}
        self.apply("PersistentVolumeClaim", "data", spec=claim)
        return {"persistentVolumeClaim": {"claimName": "data"}}

    def pod(self, name: str, source: dict[str, Any], sub_path: str = "") -> None:
        mounts = [{"name": "data", "mountPath": "/data", "subPath": sub_path}, {"name": "config", "mountPath": "/c"}]
        container = {
            "name": "c",
            "image": "skiff.local/toolbox:latest",
            "args": ["sh", "-c", SCRIPT],
            "volumeMounts": mounts,
        }
        volumes = [{"name": "data", **source}, {"name": "config", "configMap": {"name": "config"}}]
        self.apply(
            "Pod", name, spec={"containers": [container], "volumes": volumes, "terminationGracePeriodSeconds": 1}
        )

    def wait_ready(self, pods: str) -> None:
        self("wait", "pod", pods, "--for=condition=Ready", "--timeout=60s")

    def sh(self, pod: str, script: str) -> str:
        return self("exec", pod, "--", "sh", "-c", script)

    def restart(self, pod: str) -> None:
        self("exec", pod, "--", "touch", "/tmp/exit", check=False)
        eventually(lambda: self.sh(pod, "[ ! -e /tmp/exit ] && echo new"), f"{pod} has restarted")


@pytest.fixture
def workloads(newest: Kubectl, namespace: str) -> Workloads:
    return Workloads(newest, namespace)


def test_a_local_volume_keeps_its_data_and_options(workloads: Workloads, tmp_path: Path) -> None:
    (directory := tmp_path / "data").mkdir()
    (directory / "file").write_text("kept")
    source = workloads.local(directory, "ro", "noexec")
    workloads.pod("first", source)
    workloads.wait_ready("first")
    directory.rename(tmp_path / "moved")
    workloads.restart("first")
    assert workloads.sh("first", "cat /data/file") == "kept"
    assert {"ro", "noexec"} <= set(workloads.sh("first", "grep ' /data ' /proc/mounts").split()[3].split(","))
    workloads.pod("second", source)
    eventually(lambda: "does not exist" in workloads("get", "events"), "the second pod waits")
    workloads("delete", "pods", "--all")
    assert not directory.exists()
    assert (tmp_path / "moved/file").read_text() == "kept"


def test_an_unresponsive_nas_blocks_only_its_pods(workloads: Workloads, newest: Kubectl, tmp_path: Path) -> None:
    def check_other_pod(name: str) -> None:
        workloads.pod(name, {"emptyDir": {}})
        workloads.wait_ready(name)
        workloads.restart(name)
        assert workloads("logs", name) == "started\n"
        eventually(lambda: name in workloads("get", "--raw=/api/v1/nodes/e2e/proxy/stats/summary"), "it has statistics")
        workloads("delete", "pod", name)

    nas = tmp_path / "nas"
    with fake_nas(tmp_path / "files", nas) as pause:
        sources = [{"hostPath": {"path": str(nas), "type": "Directory"}}, workloads.local(nas)]
        count = min(32, (os.cpu_count() or 1) + 4) + 2  # more than asyncio's pool has threads
        for number in range(count):
            workloads.pod(f"nas-{number}", sources[number % 2], "sub" if number % 3 else "")
        workloads.wait_ready("--all")
        pause(True)
        workloads.apply("ConfigMap", "config", data={"key": "new"})
        check_other_pod("before-restart")
        assert workloads.sh("nas-0", "cat /c/key") == "new"
        for number in range(1, count):
            workloads("exec", f"nas-{number}", "--", "touch", "/tmp/exit", check=False)
        workloads.pod("late", {"hostPath": {"path": f"{nas}/untyped"}})
        eventually(lambda: "is not responding" in workloads("get", "events"), "an event names the cause")
        for component in ("cri_shim", "kubelet"):
            os.kill(newest.cluster.pids()[component], signal.SIGTERM)
        check_other_pod("after-restart")
        workloads("delete", "pod", "nas-0", "nas-1")
        pause(False)
        workloads.wait_ready("--all")
        workloads("delete", "pods", "--all")
