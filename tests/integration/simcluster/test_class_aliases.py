"""An alias of a StorageClass, as the binder, the scheduler, the provisioner and admission see it."""

import pytest

from apimachinery import Obj
from skiff.testing import Cluster, ClusterError
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


def claim(name: str, size: str = "1Mi") -> Obj:
    spec = {
        "storageClassName": "longhorn",
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": size}},
    }
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}


def test_the_command_in_the_event_serves_a_class_until_it_exists(cluster: Cluster) -> None:
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": "first"}}
    spec = {"containers": [{"name": "a", "image": "a"}], "volumes": [volume]}
    cluster.apply(claim("first"))
    cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": spec})
    command = "kubectl annotate storageclass standard alias.skiff.dev/longhorn=true"
    eventually(lambda: command in str(cluster.list("events")), "the event")
    storage_class = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass"}
    cluster.apply(
        storage_class | {"metadata": {"name": "standard", "annotations": {"alias.skiff.dev/longhorn": "true"}}}
    )
    cluster.wait("pod/a", "Ready")
    cluster.apply(claim("first", "2Mi"))

    hard = {"standard.storageclass.storage.k8s.io/requests.storage": "0"}
    cluster.apply({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "a"}, "spec": {"hard": hard}})
    eventually(lambda: "used" in str(cluster.get("resourcequota/a")), "the quota's status")
    with pytest.raises(ClusterError, match="is an alias of standard"):
        cluster.apply(claim("second"))

    cluster.apply(storage_class | {"metadata": {"name": "longhorn"}, "provisioner": "driver.example.com"})
    eventually(lambda: cluster.apply(claim("second")), "admission", retry_on=(ClusterError,))
    eventually(lambda: "driver.example.com" in str(cluster.get("pvc/second")), "the real class's provisioner")
