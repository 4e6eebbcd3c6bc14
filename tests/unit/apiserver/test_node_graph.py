"""What a node may read because of its pods, on the real cache: only pods that mention a name are decoded."""

from __future__ import annotations

from itertools import count
from typing import Any

import pytest

from apimachinery import Obj
from apiserver.authz.node import NodeGraph
from apiserver.encryption.store import UNREADABLE
from apiserver.registry.objects import StoredObjects
from apiserver.storage import encoding
from apiserver.storage.reflector import Reflector
from apiserver.storage.watch_cache import MAX_INDEXES, CacheEntry
from kinds.resources import require
from tests.support.manual_clock import ManualClock

PODS = require("v1", "pods")
VOLUMES = [
    {"name": "tls", "secret": {"secretName": "key"}},
    {"name": "data", "persistentVolumeClaim": {"claimName": "kept"}},
]


class Cluster:
    def __init__(self) -> None:
        unused: Any = None
        self.feed, self._revisions = Reflector(unused, ManualClock()), count(2)
        self.related = NodeGraph(StoredObjects(self.feed, unused, unused)).is_related

    def put(self, plural: str, key: str, spec: Obj | bytes | None, version: str = "v1") -> None:
        info, (namespace, _, name) = require(version, plural), key.rpartition("/")
        cache = self.feed.cache(info)
        if not cache.loaded:
            cache.load([], 1, 0.0)
        if isinstance(spec, dict):
            metadata = {"name": name, "namespace": namespace}
            spec = encoding.for_storage({"kind": info.kind, "apiVersion": version, "metadata": metadata, "spec": spec})
        cache.apply(key, spec, next(self._revisions), 0, 0.0)


@pytest.fixture
def cluster() -> Cluster:
    created = Cluster()
    created.put("pods", "a/web", {"nodeName": "n1", "volumes": VOLUMES})
    created.put(
        "pods", "b/job", {"nodeName": "n1", "volumes": [{"name": "tmp", "ephemeral": {"volumeClaimTemplate": {}}}]}
    )
    created.put("pods", "a/other", {"nodeName": "n2", "serviceAccountName": "robot"})
    for volume, namespace, claim in ("pv1", "a", "kept"), ("pv2", "b", "job-tmp"):
        secret = {"nodeStageSecretRef": {"namespace": "storage", "name": f"of-{volume}"}}
        created.put("persistentvolumes", volume, {"claimRef": {"namespace": namespace, "name": claim}, "csi": secret})
    created.put("volumeattachments", "attached", {"nodeName": "n1"}, "storage.k8s.io/v1")
    return created


@pytest.mark.parametrize(
    ("kind", "namespace", "name", "nodes"),
    [
        ("pods", "a", "web", ["n1"]),
        ("secrets", "a", "key", ["n1"]),
        ("serviceaccounts", "a", "robot", ["n2"]),
        ("persistentvolumeclaims", "a", "kept", ["n1"]),
        ("persistentvolumeclaims", "b", "job-tmp", ["n1"]),
        ("persistentvolumes", "", "pv2", ["n1"]),
        ("secrets", "storage", "of-pv1", ["n1"]),
        ("secrets", "storage", "of-pv2", ["n1"]),
        ("volumeattachments", "", "attached", ["n1"]),
        # The pod has these words, but not as the name of such an object in this namespace.
        ("secrets", "a", "tls", []),
        ("configmaps", "a", "key", []),
        ("secrets", "b", "key", []),
        ("secrets", "", "key", []),
        ("pods", "a", "key", []),
        ("persistentvolumeclaims", "b", "ephemeral", []),
        ("volumeattachments", "a", "attached", []),
    ],
)
def test_which_nodes_need_an_object(cluster: Cluster, kind: str, namespace: str, name: str, nodes: list[str]) -> None:
    assert [node for node in ("n1", "n2", "n3") if cluster.related(node, kind, namespace, name)] == nodes


def test_node_access_lasts_from_binding_to_last_pod(cluster: Cluster) -> None:
    cluster.put("pods", "a/second", {"volumes": VOLUMES})
    cluster.put("pods", "a/web", None)
    assert not cluster.related("n1", "secrets", "a", "key")
    cluster.put("pods", "a/second", {"nodeName": "n1", "volumes": VOLUMES})
    assert cluster.related("n1", "secrets", "a", "key")
    cluster.put("pods", "a/second", None)
    assert not cluster.related("n1", "secrets", "storage", "of-pv1")


def test_pods_are_decoded_only_for_a_question_about_them(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    decoded, peek = list[str](), CacheEntry.peek
    monkeypatch.setattr(CacheEntry, "peek", lambda entry: decoded.append(entry.name) or peek(entry))  # type: ignore[func-returns-value]
    for number in range(50):
        cluster.put("pods", f"a/p{number}", {"nodeName": "n1"})
    assert cluster.related("n1", "secrets", "a", "key")
    assert decoded == ["web"]


@pytest.mark.odd_objects
@pytest.mark.parametrize("odd", [{"nodeName": "n1", "volumes": ["key", "absent"]}, UNREADABLE + b"no key"])
def test_undecodable_pod_keeps_node_permissions(cluster: Cluster, odd: Obj | bytes) -> None:
    cluster.put("pods", "a/odd", odd)
    assert cluster.related("n1", "secrets", "a", "key")
    assert not cluster.related("n1", "secrets", "a", "absent")


def test_indexes_of_labels_do_not_crowd_out_that_of_nodes(cluster: Cluster) -> None:
    cache = cluster.feed.cache(PODS)
    for number in range(MAX_INDEXES):
        cache.iter_indexed("", "", ("label", f"label-{number}", "x"))
    assert [entry.name for entry in cache.iter_indexed("", "", ("field", "spec.nodeName", "n2"))] == ["other"]


def test_access_to_each_secret_of_a_volume_ends_with_the_reference(cluster: Cluster) -> None:
    secrets = {f"node{name}SecretRef": {"namespace": "storage", "name": name} for name in ("Stage", "Publish")}
    for csi in (secrets, {}):
        cluster.put("persistentvolumes", "pv1", {"claimRef": {"namespace": "a", "name": "kept"}, "csi": csi})
        for name in ("Stage", "Publish"):
            assert cluster.related("n1", "secrets", "storage", name) is bool(csi)


def test_a_node_reads_the_secrets_of_later_list_elements(cluster: Cluster) -> None:
    container = {
        "envFrom": [{"secretRef": {"name": name}} for name in "ab"],
        "env": [{"valueFrom": {"secretKeyRef": {"name": name}}} for name in "cd"],
    }
    spec = {
        "nodeName": "n3",
        "containers": [{"name": "first"}, container],
        "imagePullSecrets": [{"name": name} for name in "ef"],
        "volumes": [{"projected": {"sources": [{"secret": {"name": name}} for name in "gh"]}}],
    }
    cluster.put("pods", "shop/many", spec)
    assert [name for name in "abcdefghi" if not cluster.related("n3", "secrets", "shop", name)] == ["i"]
