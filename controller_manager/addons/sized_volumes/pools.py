"""Installs the StorageClass `sized` when the first node has a pool, and tells the scheduler each pool's free space.

Upstream, a driver's manifests do the first, and external-provisioner the second (KEP-1472).
"""

import asyncio
import hashlib
from collections.abc import Callable, Iterator
from pathlib import Path

from apimachinery import Obj
from component_base.tasks import wait_for_first
from contracts import sized_volumes, volumes
from contracts.sized_volumes import CLASS_NAME, DRIVER, POOL_ANNOTATION, PoolReport
from contracts.volumes import HOSTNAME_LABEL
from controller_manager.addons.node_requests import NODES
from controller_manager.addons.sized_volumes.views import DEFAULT_CLASS, GROUP, SNAPSHOT_CLASSES
from controller_manager.views import CRDS, Node
from kubeclient.controller_runner import Controller
from kubeclient.informer import Informer, InformerFactory, wait_synced
from kubeclient.reconcile_plan import EMPTY_PLAN, Action, Create, Delete, Patch, Plan
from kubeclient.rest import MERGE_PATCH

CAPACITIES = "/apis/storage.k8s.io/v1/namespaces/kube-system/csistoragecapacities"
LABELS = {"app.kubernetes.io/managed-by": "skiff"}
_DRIVER_LABEL = "csi.storage.k8s.io/drivername"
#: There is only one key, since a cluster has few pools.
_KEY = "/"


class PoolController(Controller):
    name = "storage-pool-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._informers = informers
        self._nodes = informers.informer_for(NODES, Node)
        self._classes = informers.informer_for(volumes.CLASSES, volumes.StorageClass)
        self._drivers = informers.informer_for(volumes.CSI_DRIVERS, volumes.CsiDriver)
        self._nodes.add_index("pool", lambda node: [_KEY] if POOL_ANNOTATION in node.metadata.annotations else [])
        self._capacities: Informer[volumes.StorageCapacity] | None = None
        self._enqueue: Callable[[str], None] = lambda key: None

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._enqueue = enqueue

        def report(node: Node) -> tuple[str | None, ...]:
            return node.metadata.annotations.get(POOL_ANNOTATION), node.metadata.labels.get(HOSTNAME_LABEL)

        self._nodes.add_key_handler(enqueue, lambda node: [_KEY] if report(node)[0] else [], report)
        self._classes.add_key_handler(enqueue, lambda item: [_KEY] if item.provisioner == DRIVER else [])
        self._drivers.add_key_handler(enqueue, lambda driver: [_KEY] if driver.metadata.name == DRIVER else [])

    async def run_discovery(self) -> None:
        """Watches the CSIStorageCapacities once the driver is installed. Runs forever."""
        await self._drivers.wait_for(lambda: self._drivers.get(DRIVER) is not None)
        own = {"labelSelector": f"{_DRIVER_LABEL}={DRIVER}"}
        capacities = self._informers.informer_for(volumes.CAPACITIES, volumes.StorageCapacity, params=own)

        async def activate() -> None:
            await wait_synced([capacities])
            self._capacities = capacities
            capacities.add_key_handler(self._enqueue, lambda _: [_KEY])
            self._enqueue(_KEY)
            await asyncio.Event().wait()

        await wait_for_first(activate(), capacities.run())

    def reconcile(self, key: str, now: float) -> Plan:
        if self._drivers.get(DRIVER) is None:
            return Plan(_installation()) if self._nodes.by_index("pool", _KEY) else EMPTY_PLAN
        if self._capacities is None:
            return EMPTY_PLAN
        existing = {item.metadata.name: item for item in self._capacities.in_namespace("kube-system")}
        actions: list[Action] = []
        for body in self._desired_capacities():
            sizes = {field: body[field] for field in ("capacity", "maximumVolumeSize")}
            if (current := existing.pop(body["metadata"]["name"], None)) is None:
                actions.append(Create(CAPACITIES, body, ignore_exists=True))
            elif current.free != volumes.storage_bytes({"storage": body["capacity"]}):
                actions.append(Patch(current.metadata.path(volumes.CAPACITIES), sizes, MERGE_PATCH))
        actions += [Delete(old.metadata.path(volumes.CAPACITIES), old.metadata.uid) for old in existing.values()]
        return Plan(independent=[[[action]] for action in actions])

    def _desired_capacities(self) -> Iterator[Obj]:
        classes = [item.metadata.name for item in self._classes.values() if item.provisioner == DRIVER]
        for node in self._nodes.by_index("pool", _KEY):
            name, pool = node.metadata.name, PoolReport.parse(node.metadata.annotations)
            if pool is None or node.metadata.labels.get(HOSTNAME_LABEL) != name:
                continue
            for class_name in classes:
                digest = hashlib.sha256(f"{name}/{class_name}".encode()).hexdigest()[:16]
                yield {
                    "metadata": {"name": f"pool-{digest}", "labels": LABELS | {_DRIVER_LABEL: DRIVER}},
                    "storageClassName": class_name,
                    "nodeTopology": {"matchLabels": {HOSTNAME_LABEL: name}},
                    **dict.fromkeys(("capacity", "maximumVolumeSize"), sized_volumes.format_size(pool.largest_volume)),
                }


def _installation() -> list[list[Action]]:
    """Creates what is missing. The CSIDriver comes last, so that classes which their owner deletes stay deleted."""
    storage_class = {
        "metadata": {"name": CLASS_NAME, "labels": LABELS},
        "provisioner": DRIVER,
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": True,
    }
    snapshot_class = {
        "apiVersion": f"{GROUP}/v1",
        "kind": "VolumeSnapshotClass",
        "metadata": {"name": CLASS_NAME, "labels": LABELS, "annotations": {DEFAULT_CLASS: "true"}},
        "driver": DRIVER,
        "deletionPolicy": "Delete",
    }
    driver = {
        "metadata": {"name": DRIVER, "labels": LABELS},
        "spec": {"attachRequired": False, "storageCapacity": True, "fsGroupPolicy": "File"},
    }
    return [
        [Create(CRDS, crd, ignore_exists=True) for crd in snapshot_crds()],
        [Create(SNAPSHOT_CLASSES, snapshot_class, ignore_exists=True)],
        [Create(volumes.CLASSES, storage_class, ignore_exists=True)],
        [Create(volumes.CSI_DRIVERS, driver, ignore_exists=True)],
    ]


def snapshot_crds() -> list[Obj]:
    import yaml  # few clusters need it

    crds = []
    for entry in yaml.safe_load(Path(__file__).with_name("crds.yaml").read_text()):
        columns = [{"name": name, "type": "string", "jsonPath": path} for name, path in entry["columns"].items()]
        version = {
            "name": "v1",
            "served": True,
            "storage": True,
            "schema": {"openAPIV3Schema": entry["schema"]},
            "subresources": {"status": {}} if "status" in entry["schema"]["properties"] else {},
            "additionalPrinterColumns": [
                *columns,
                {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
            ],
        }
        # Groups under k8s.io must name the review of their API.
        annotations = {"api-approved.kubernetes.io": "https://github.com/kubernetes-csi/external-snapshotter/pull/814"}
        crds.append(
            {
                "apiVersion": "apiextensions.k8s.io/v1",
                "kind": "CustomResourceDefinition",
                "metadata": {
                    "name": f"{entry['names']['plural']}.{GROUP}",
                    "labels": LABELS,
                    "annotations": annotations,
                },
                "spec": {"group": GROUP, "scope": entry["scope"], "names": entry["names"], "versions": [version]},
            }
        )
    return crds
