"""What an application costs the controllers does not depend on how many others there are."""

import pytest

from controller_manager.deployment.controller import DeploymentController
from controller_manager.disruption.controller import DisruptionController
from controller_manager.endpointslice.controller import COLLECTION, EndpointSliceController
from controller_manager.endpointslice.endpoints import EndpointsController
from controller_manager.endpointslice.mirroring import EndpointSliceMirroringController
from controller_manager.endpointslice.node_servers import NodeServersController
from controller_manager.endpointslice.slices import MANAGED_BY, MANAGER, SERVICE_NAME
from controller_manager.replicaset.controller import ReplicaSetController
from tests.steps import lines_run
from tests.unit.controller_manager.caches import NOW, Caches, owner, pod

SIMPLE = (
    *(DeploymentController, ReplicaSetController, NodeServersController),
    *(EndpointSliceController, EndpointsController, EndpointSliceMirroringController),
)


def add_application(caches: Caches, name: str) -> None:
    """With a node, and with one pod too many."""
    meta, labels = {"name": name, "namespace": "x"}, {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    spec = {"replicas": 1, "selector": {"matchLabels": labels}, "template": template}
    owned = {**meta, "uid": f"uid-set-{name}", "labels": labels, "ownerReferences": [owner("Deployment", name)]}
    caches.put("/api/v1/nodes", {"metadata": {"name": name}})
    caches.put("/apis/apps/v1/deployments", {"metadata": meta, "spec": spec})
    caches.put("/apis/apps/v1/replicasets", {"metadata": owned, "spec": spec})
    caches.put("/api/v1/services", {"metadata": meta, "spec": {"selector": labels, "ports": [{"port": 80}]}})
    caches.put(COLLECTION, {"metadata": {**meta, "labels": {SERVICE_NAME: name, MANAGED_BY: MANAGER}}})
    for number in range(2):
        caches.put("/api/v1/pods", pod(f"{name}-{number}", owner("ReplicaSet", f"set-{name}"), meta={"labels": labels}))


@pytest.mark.parametrize("kind", [*SIMPLE, DisruptionController])
def test_the_work_for_one_application_is_the_same_beside_hundreds(kind: type) -> None:
    caches = Caches()
    controller = kind(caches.informers) if kind in SIMPLE else kind(caches.informers, caches.api.client())
    controller.watch(lambda key: None)
    spec = {"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}}
    caches.put("/apis/policy/v1/poddisruptionbudgets", {"metadata": {"name": "web", "namespace": "x"}, "spec": spec})

    def work() -> None:
        add_application(caches, "web")
        controller.reconcile("x/web", NOW)

    work()
    alone = lines_run(work)
    for number in range(200):
        add_application(caches, f"other-{number}")
    assert lines_run(work) < alone + 100
