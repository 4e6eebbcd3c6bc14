"""Creates PVCs, their pods and their snapshots in a cluster, and waits for them."""

import json
import os
from dataclasses import dataclass

from apimachinery import Obj
from contracts.sized_volumes import CLASS_NAME
from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tests.e2e.cluster import eventually
from tests.e2e.nodes import get, kubectl
from tests.support.hosts.host import Host

GROUP = "snapshot.storage.k8s.io"


@dataclass
class VolumeClient:
    """Works in the namespace `default`, as the administrator of a control-plane node. PVCs are `sized` by default."""

    host: Host

    def kubectl(self, *words: str) -> str:
        return kubectl(self.host, *words).strip()

    def get(self, *resource: str) -> Obj:
        return get(self.host, *resource)

    def create(self, kind: str, name: str, spec: Obj, version: str = "v1") -> None:
        body = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}
        kubectl(self.host, "create", "-f-", stdin=json.dumps(body))

    def claim(self, name: str, size: str = "100Mi", source: str = "", storage_class: str = CLASS_NAME) -> None:
        """`source` is KIND/NAME."""
        spec: Obj = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
        if source:
            kind, _, source = source.partition("/")
            spec["dataSource"] = {"kind": kind, "name": source, "apiGroup": GROUP if kind == "VolumeSnapshot" else None}
        self.create("PersistentVolumeClaim", name, spec | {"storageClassName": storage_class})

    def snapshot(self, name: str, claim: str, wait: bool = True) -> None:
        self.create("VolumeSnapshot", name, {"source": {"persistentVolumeClaimName": claim}}, f"{GROUP}/v1")
        if wait:
            self.wait(f"volumesnapshot/{name}", ".status.readyToUse", "true")

    def pod(self, name: str, script: str = "sleep 86400", paths: Obj | None = None, env: Obj | None = None) -> None:
        """Creates a pod with the PVC of its name at /data, and the host's `paths` by mount path."""
        mounts = [{"name": f"v{index}", "mountPath": path} for index, path in enumerate(paths or {})]
        volumes = [{"name": f"v{i}", "hostPath": {"path": os.fspath(p)}} for i, p in enumerate((paths or {}).values())]
        container = {
            "name": "app",
            "image": TOOLBOX_IMAGE,
            "command": ["sh", "-ec", script],
            "env": [{"name": key, "value": value} for key, value in (env or {}).items()],
            "volumeMounts": [*mounts, {"name": "data", "mountPath": "/data"}],
        }
        spec = {
            "securityContext": {"runAsUser": 65534},
            "terminationGracePeriodSeconds": 0,
            "containers": [container],
            "volumes": [*volumes, {"name": "data", "persistentVolumeClaim": {"claimName": name}}],
        }
        self.create("Pod", name, spec)

    def sh(self, pod: str, script: str) -> str:
        """Runs a script once, as soon as the pod runs."""
        eventually(lambda: self.kubectl("exec", pod, "--", "echo", "up"), f"pod {pod} runs", seconds=180, pause=0.5)
        return self.kubectl("exec", pod, "--", "sh", "-ec", script)

    def wait(self, resource: str, path: str, value: str) -> None:
        self.kubectl("wait", resource, f"--for=jsonpath={{{path}}}={value}", "--timeout=240s")

    def wait_for_event(self, name: str, text: str) -> None:
        selector = f"--field-selector=involvedObject.name={name}"
        eventually(lambda: text in self.kubectl("get", "events", selector), f"{name}: {text}", seconds=120, pause=1)

    def resize(self, claim: str, size: str) -> None:
        self.kubectl("patch", "pvc", claim, "-p", json.dumps({"spec": {"resources": {"requests": {"storage": size}}}}))

    def remove(self, *names: str) -> None:
        """Deletes the pods and PVCs of these names, and waits until their volumes are in the trash."""
        claims = [self.get("pvc", name) for name in names]
        self.kubectl("delete", "pod,pvc", *names, "--ignore-not-found")
        for volume in filter(None, (claim["spec"].get("volumeName") for claim in claims)):
            self.kubectl("wait", f"pv/{volume}", "--for=delete", "--timeout=120s")
