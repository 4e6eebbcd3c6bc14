"""Small applications that several tests run: a StatefulSet with a PVC and backup hooks, and a web server."""

from typing import Any

import yaml

from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tests.e2e.cluster import Kubectl, eventually, is_ready
from tests.e2e.nodes import kubectl
from tests.support.hosts.host import Host

APPLICATION = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: app}
spec:
  selector: {matchLabels: {app: app}}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}
  template:
    metadata:
      labels: {app: app}
      annotations:
        backup.skiff.dev/pre-hook: cp /data/file /data/dump
        backup.skiff.dev/post-hook: '["rm", "/data/dump"]'
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: app
          image: TOOLBOX
          command: [sleep, 1d]
          envFrom: [{secretRef: {name: app}}]
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: app}, stringData: {PASSWORD: hush}}
---
{apiVersion: v1, kind: Service, metadata: {name: app}, spec: {selector: {app: app}, ports: [{port: 80}]}}
""".replace("TOOLBOX", TOOLBOX_IMAGE)
#: For `kubectl annotate`. Earlier versions do not pause a pod with hooks, so its restored volume would be held.
WITHOUT_HOOKS = "backup.skiff.dev/pre-hook-", "backup.skiff.dev/post-hook-"


def shell(host: Host, script: str, namespace: str = "default") -> str:
    """Runs a script in the pod app-0, again and again until it succeeds and prints something. Returns that."""
    words = "exec", "-n", namespace, "app-0", "--", "sh", "-ec", script
    return eventually(lambda: kubectl(host, *words), script, seconds=180, pause=1).strip()


def deploy(control_plane: Host, node: Host) -> None:
    """Runs the application on a node, in a namespace of the node's name, with "saved" in its volume."""
    objects = list(yaml.safe_load_all(APPLICATION))
    objects[0]["spec"]["template"]["spec"]["nodeSelector"] = {"kubernetes.io/hostname": node.name}
    kubectl(control_plane, "create", "namespace", node.name)
    kubectl(control_plane, "apply", "-n", node.name, "-f-", stdin=yaml.safe_dump_all(objects))
    shell(control_plane, "echo saved | tee /data/file", node.name)


def deploy_movable(control_plane: Host, node: Host) -> None:
    """Like `deploy`, but then only its volume keeps the application on that node."""
    deploy(control_plane, node)
    patch = '{"spec":{"template":{"spec":{"nodeSelector":null}}}}'
    kubectl(control_plane, "patch", "-n", node.name, "statefulset/app", "-p", patch)
    kubectl(control_plane, "rollout", "status", "-n", node.name, "statefulset/app")


def web(replicas: int) -> str:
    container = {
        "name": "web",
        "image": "skiff.local/toolbox:latest",
        "imagePullPolicy": "IfNotPresent",
        "command": ["web", "8080"],
        "readinessProbe": {"httpGet": {"path": "/cgi-bin/hostname", "port": 8080}, "periodSeconds": 1},
    }
    template = {
        "metadata": {"labels": {"app": "web"}},
        "spec": {"containers": [container], "terminationGracePeriodSeconds": 1},
    }
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    service = {"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": 8080}]}
    return yaml.safe_dump_all(
        [
            {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec},
            {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": service},
        ]
    )


def ready_pods(kubectl: Kubectl, namespace: str) -> list[dict[str, Any]]:
    return [pod for pod in kubectl.pods(namespace, "app=web") if is_ready(pod)]


def account(kubectl: Kubectl, namespace: str) -> None:
    eventually(lambda: kubectl("get", "serviceaccount", "default", "-n", namespace), "the default account exists")


def apply(kubectl: Kubectl, namespace: str, text: str) -> None:
    account(kubectl, namespace)
    kubectl("apply", "-n", namespace, "-f", "-", input=text)
