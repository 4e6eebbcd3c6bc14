"""Programs of Debian and PyPI, for CI."""

from __future__ import annotations

import json

import pytest

from tests.e2e.cluster import eventually
from tests.e2e.software.images import PYTHON, debian, python, version
from tests.e2e.software.trial import Trial

REDIS = """
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Service
  metadata: {name: redis-leader}
  spec: {ports: [{port: 6379}], selector: {app: redis, role: leader}}
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: redis-leader}
  spec:
    serviceName: redis-leader
    selector: {matchLabels: {app: redis, role: leader}}
    template:
      metadata: {labels: {app: redis, role: leader}}
      spec: &pod
        terminationGracePeriodSeconds: 5
        securityContext: {runAsUser: 1000, fsGroup: 1000}
        containers:
        - &redis
          name: redis
          image: redis:7
          imagePullPolicy: IfNotPresent
          command: [redis-server, --dir, /data, --appendonly, "yes", --protected-mode, "no"]
          volumeMounts: [{name: data, mountPath: /data}]
          readinessProbe: {exec: {command: [redis-cli, ping]}, periodSeconds: 1}
    volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Mi}}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: redis-follower}
  spec:
    replicas: 2
    selector: {matchLabels: {app: redis, role: follower}}
    template:
      metadata: {labels: {app: redis, role: follower}}
      spec:
        <<: *pod
        containers:
        - <<: *redis
          command: [redis-server, --dir, /data, --protected-mode, "no", --replicaof, redis-leader, "6379"]
        volumes: [{name: data, emptyDir: {}}]
"""


@pytest.mark.long
def test_redis(trial: Trial) -> None:
    """Replicates from a primary with a volume to two replicas. Data and replication survive deleting the primary's
    pod.
    """
    debian(trial.directory, "redis-server")
    trial.program = f"Redis {version('redis-server')}"
    trial.image("docker.io/library/redis:7")
    trial.apply(REDIS)
    trial.rollout("statefulset/redis-leader", "deployment/redis-follower")

    def ask(where: str, *words: str) -> str:
        return trial.inside(where, "redis-cli", *words)

    ask("statefulset/redis-leader", "set", "greeting", "hello")
    trial.says("hello", lambda: ask("deployment/redis-follower", "get", "greeting"))
    trial.kubectl("delete", "pod", "-n", trial.namespace, "redis-leader-0")
    trial.rollout("statefulset/redis-leader")
    assert ask("statefulset/redis-leader", "get", "greeting") == "hello"
    ask("statefulset/redis-leader", "set", "greeting", "again")
    trial.says("again", lambda: ask("deployment/redis-follower", "get", "greeting"))


ETCD = """
apiVersion: v1
kind: Service
metadata: {name: etcd}
spec:
  clusterIP: None
  publishNotReadyAddresses: true  # members meet before they are ready
  ports: [{name: client, port: 2379}, {name: peer, port: 2380}]
  selector: {app: etcd}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: etcd}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: etcd}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: etcd}
spec:
  serviceName: etcd
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: etcd}}
  template:
    metadata: {labels: {app: etcd}}
    spec:
      terminationGracePeriodSeconds: 5
      securityContext: {runAsUser: 1000, fsGroup: 1000}
      containers:
      - name: etcd
        image: etcd:3
        imagePullPolicy: IfNotPresent
        env: [{name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
        command:
        - etcd
        - --name=$(NAME)
        - --data-dir=/data/etcd
        - --listen-client-urls=http://0.0.0.0:2379
        - --advertise-client-urls=http://$(NAME).etcd:2379
        - --listen-peer-urls=http://0.0.0.0:2380
        - --initial-advertise-peer-urls=http://$(NAME).etcd:2380
        - --initial-cluster=etcd-0=http://etcd-0.etcd:2380,etcd-1=http://etcd-1.etcd:2380,etcd-2=http://etcd-2.etcd:2380
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {httpGet: {path: /health, port: 2379}, periodSeconds: 1}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Mi}}}
"""


def test_etcd(trial: Trial) -> None:
    """Three members form a cluster by DNS name. One is evicted and returns with its volume; a PodDisruptionBudget
    protects the rest.
    """
    debian(trial.directory, "etcd-server", "etcd-client")
    trial.program = f"etcd {version('etcd-server')}"
    trial.image("docker.io/library/etcd:3", lines=["ENV ETCDCTL_API=3"])
    trial.apply(ETCD)
    trial.rollout("statefulset/etcd")

    def evict(pod: str) -> str:
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod, "namespace": trial.namespace}}
        path = f"/api/v1/namespaces/{trial.namespace}/pods/{pod}/eviction"
        return trial.kubectl("create", f"--raw={path}", "-f", "-", input=json.dumps(body), check=False).stderr

    trial.inside("etcd-0", "etcdctl", "put", "greeting", "hello")
    assert not evict("etcd-0")
    assert "violate the pod's disruption budget" in evict("etcd-1")
    assert trial.inside("etcd-1", "etcdctl", "get", "--print-value-only", "greeting") == "hello"
    trial.rollout("statefulset/etcd")
    eventually(
        lambda: trial.inside("etcd-0", "etcdctl", "get", "--print-value-only", "greeting") == "hello", "as before"
    )


OPERATOR = """
import kopf
import pykube


def claims(name, namespace):
    api = pykube.HTTPClient(pykube.KubeConfig.from_env())
    return pykube.PersistentVolumeClaim(api, {"metadata": {"name": name, "namespace": namespace}})


@kopf.on.create("ephemeralvolumeclaims")
def create(name, namespace, spec, **_):
    claim = claims(name, namespace)
    claim.obj["spec"] = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": spec["size"]}}}
    kopf.adopt(claim.obj)
    claim.create()


@kopf.on.field("ephemeralvolumeclaims", field="metadata.labels")
def relay(name, namespace, new, old, **_):
    if old is not None or new:
        claims(name, namespace).patch({"metadata": {"labels": new}})


@kopf.on.delete("ephemeralvolumeclaims")
def note(**_):
    pass  # only for the finalizer: what it made, the garbage collector removes
"""
KOPF = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ephemeralvolumeclaims.kopf.dev}
spec:
  scope: Namespaced
  group: kopf.dev
  names: {kind: EphemeralVolumeClaim, plural: ephemeralvolumeclaims, singular: ephemeralvolumeclaim, shortNames: [evc]}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec: {type: object, properties: {size: {type: string}}}
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: operator}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: operator}
rules:
- {apiGroups: [kopf.dev], resources: ["*"], verbs: [list, watch, patch, get]}
- {apiGroups: [""], resources: [events], verbs: [create]}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: operator}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: operator}
subjects: [{kind: ServiceAccount, name: operator}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: kopf-operator}
rules:
- {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [list, watch]}
- {apiGroups: [""], resources: [namespaces], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: kopf-operator}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kopf-operator}
subjects: [{kind: ServiceAccount, name: operator, namespace: PLACE}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: operator}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: operator}}
  template:
    metadata: {labels: {app: operator}}
    spec:
      serviceAccountName: operator
      containers:
      - name: operator
        image: kopf-operator
        imagePullPolicy: IfNotPresent
        command: [sh, -c, "exec kopf run --namespace=$PLACE /operator.py"]
        env: [{name: PLACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}]
"""


@pytest.mark.long
def test_kopf(trial: Trial) -> None:
    """The tutorial's operator creates PVCs and propagates labels. A deletion while it is down completes when it
    returns.
    """
    root = python(trial.directory, "kopf", "pykube-ng")
    trial.program = f"kopf {version('kopf', root)}"
    (root / "operator.py").write_text(OPERATOR)
    trial.image("docker.io/library/kopf-operator:latest", lines=PYTHON)
    trial.apply(KOPF.replace("namespace: PLACE", f"namespace: {trial.namespace}"))
    trial.rollout("deployment/operator")
    in_namespace = ("-n", trial.namespace)
    claim = {"apiVersion": "kopf.dev/v1", "kind": "EphemeralVolumeClaim", "metadata": {"name": "my-claim"}}
    trial.apply({**claim, "spec": {"size": "1Gi"}}, remove=False)
    eventually(lambda: trial.field("pvc/my-claim", ".spec.resources.requests.storage") == "1Gi", "there is a claim")
    trial.kubectl("label", "evc", "my-claim", "application=some-app", *in_namespace)
    eventually(lambda: trial.field("pvc/my-claim", ".metadata.labels.application") == "some-app", "it has the label")
    trial.kubectl("scale", *in_namespace, "deployment/operator", "--replicas=0")
    trial.wait("delete", "pod", "-l", "app=operator")
    trial.kubectl("delete", "evc", "my-claim", *in_namespace, "--wait=false")
    assert trial.field("evc/my-claim", ".metadata.finalizers")
    trial.kubectl("scale", *in_namespace, "deployment/operator", "--replicas=1")
    trial.wait("delete", "pvc/my-claim")
