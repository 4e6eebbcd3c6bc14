"""Caches that tests fill by hand, to check a controller's plan without a server."""

import json
from typing import Any

from apimachinery import Obj
from contracts import devices, ingress_settings, storage_operations
from contracts.volumes import (
    ATTACHMENTS,
    ATTRIBUTES_CLASSES,
    CLASSES,
    CSI_DRIVERS,
    AttributesClass,
    CsiDriver,
    PersistentVolume,
    PersistentVolumeClaim,
    StorageClass,
    VolumeAttachment,
)
from controller_manager import controller_revisions, views
from controller_manager.addons.gateway.controller import ALWAYS_WATCHED, WATCHED_ON_DEMAND
from controller_manager.addons.gateway.kinds import API_PATH
from controller_manager.addons.ingress.external_names import POLICIES, NetworkPolicy
from controller_manager.addons.ingress.views import CLASSES as INGRESS_CLASSES
from controller_manager.addons.ingress.views import INGRESSES, Ingress, IngressClass
from controller_manager.addons.sized_volumes import views as snapshot_views
from controller_manager.certificates import root_ca, signing
from controller_manager.cronjob.schedule import CronJob
from controller_manager.daemonset.placement import DaemonSet
from controller_manager.disruption.health import PodDisruptionBudget
from controller_manager.job.views import Job
from controller_manager.service_cidrs import SERVICE_CIDRS, ServiceCIDR
from controller_manager.statefulset.identity import StatefulSet
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import Action, Create, Delete, Event, Patch, Plan, Replace
from kubeclient.rest import WatchEvent
from kubeclient.views import TrustBundle
from tests.support.manual_clock import ManualClock
from tests.unit.kubeclient.memory_api import MemoryApi

NOW = 1_800_000_000.0
THEN = "2027-01-15T07:59:00Z"  # a minute before NOW

VIEWS: dict[str, type[Any]] = {
    "/api/v1/pods": views.Pod,
    "/apis/node.k8s.io/v1/runtimeclasses": Obj,
    snapshot_views.SNAPSHOTS: snapshot_views.VolumeSnapshot,
    snapshot_views.CONTENTS: snapshot_views.VolumeSnapshotContent,
    snapshot_views.SNAPSHOT_CLASSES: snapshot_views.VolumeSnapshotClass,
    devices.CLAIMS: devices.ResourceClaim,
    devices.TEMPLATES: devices.ClaimTemplate,
    "/api/v1/services": views.Service,
    "/api/v1/endpoints": views.Endpoints,
    "/api/v1/nodes": views.Node,
    "/api/v1/namespaces": views.Namespace,
    "/api/v1/serviceaccounts": views.MetadataOnlyObject,
    "/api/v1/secrets": views.Secret,
    "/api/v1/configmaps": views.ConfigMap,
    "/apis/apps/v1/deployments": views.Deployment,
    "/apis/apps/v1/replicasets": views.ReplicaSet,
    "/apis/apps/v1/daemonsets": DaemonSet,
    "/apis/batch/v1/jobs": Job,
    "/apis/batch/v1/cronjobs": CronJob,
    "/apis/apps/v1/statefulsets": StatefulSet,
    "/api/v1/persistentvolumeclaims": PersistentVolumeClaim,
    "/apis/policy/v1/poddisruptionbudgets": PodDisruptionBudget,
    "/api/v1/resourcequotas": views.ResourceQuota,
    "/api/v1/replicationcontrollers": views.ReplicationController,
    "/api/v1/persistentvolumes": PersistentVolume,
    CLASSES: StorageClass,
    ATTRIBUTES_CLASSES: AttributesClass,
    ATTACHMENTS: VolumeAttachment,
    CSI_DRIVERS: CsiDriver,
    controller_revisions.COLLECTION: controller_revisions.ControllerRevision,
    "/apis/discovery.k8s.io/v1/endpointslices": views.EndpointSlice,
    "/apis/coordination.k8s.io/v1/leases": views.Lease,
    root_ca.BUNDLES: TrustBundle,
    signing.POD_CERTIFICATE_REQUESTS: views.CertificateSigningRequest,
    INGRESSES: Ingress,
    **{kind.collection: kind for kind in storage_operations.KINDS},
    views.CRDS: views.MetadataOnlyObject,
    POLICIES: NetworkPolicy,
    ingress_settings.CONFIG_MAPS: views.ConfigMap,
    SERVICE_CIDRS: ServiceCIDR,
    INGRESS_CLASSES: IngressClass,
    **{f"{API_PATH}/{plural}": view for plural, view in (ALWAYS_WATCHED | WATCHED_ON_DEMAND).items()},
}


class Caches:
    def __init__(self) -> None:
        self.clock = ManualClock(NOW)
        self.api = MemoryApi()
        self.informers = InformerFactory(self.api.client(), self.clock)
        self._revision = 100

    def put(self, collection: str, body: dict[str, Any]) -> dict[str, Any]:
        """Stores the object as a watch event would; fills in uid and resourceVersion."""
        self._revision += 1
        meta = {"uid": f"uid-{body['metadata']['name']}", "creationTimestamp": THEN, **body["metadata"]}
        body = {**body, "metadata": {**meta, "resourceVersion": str(self._revision)}}
        for name in ("", body["metadata"]["name"]):  # some controllers only follow objects of one name
            informer = self.informers.informer_for(collection, VIEWS[collection], name)
            informer.apply(WatchEvent("MODIFIED", json.dumps(body).encode()))
        return body

    def catch_up(self, collection: str) -> None:
        """Tells this cache that it has seen all that there is, as the apiserver does every minute."""
        mark = {"metadata": {"resourceVersion": str(self._revision)}}
        self.informers.informer_for(collection, VIEWS[collection]).apply(
            WatchEvent("BOOKMARK", json.dumps(mark).encode())
        )

    def drop(self, collection: str, body: dict[str, Any]) -> None:
        self._revision += 1
        body = {**body, "metadata": {**body["metadata"], "resourceVersion": str(self._revision)}}
        for name in ("", body["metadata"]["name"]):
            informer = self.informers.informer_for(collection, VIEWS[collection], name)
            informer.apply(WatchEvent("DELETED", json.dumps(body).encode()))


def actions(plan: Plan) -> list[Action]:
    return [action for batches in (plan.batches, *plan.independent) for batch in batches for action in batch]


def creates(plan: Plan) -> list[Create]:
    return [a for a in actions(plan) if isinstance(a, Create)]


def deletes(plan: Plan) -> list[str]:
    """The names of the objects that the plan deletes."""
    return [a.path.rpartition("/")[2] for a in actions(plan) if isinstance(a, Delete)]


def patches(plan: Plan) -> list[Patch]:
    return [a for a in actions(plan) if isinstance(a, Patch)]


def replaces(plan: Plan) -> list[Replace]:
    return [a for a in actions(plan) if isinstance(a, Replace)]


def events(plan: Plan) -> list[tuple[str, str]]:
    return [(a.reason, a.message) for a in actions(plan) if isinstance(a, Event)]


def status_of(plan: Plan) -> dict[str, Any] | None:
    """The status that the plan writes; None if it writes none."""
    for patch in patches(plan):
        if patch.path.endswith("/status"):
            current_status: dict[str, Any] = patch.body["status"]
            return current_status
    return None


def condition(kind: str, status: str = "True", **more: Any) -> dict[str, Any]:
    return {"type": kind, "status": status, "lastTransitionTime": THEN, **more}


def owner(kind: str, name: str, api_version: str = "apps/v1") -> dict[str, Any]:
    return {
        "apiVersion": api_version,
        "kind": kind,
        "name": name,
        "uid": f"uid-{name}",
        "controller": True,
        "blockOwnerDeletion": True,
    }


def pod(
    name: str,
    owner_of: dict[str, Any] | None = None,
    *,
    ready: bool = True,
    node: str = "n1",
    ip: str = "10.0.0.1",
    phase: str = "Running",
    labels: dict[str, str] | None = None,
    **more: Any,
) -> dict[str, Any]:
    meta = {
        "name": name,
        "namespace": "x",
        "labels": {"app": "web"} if labels is None else labels,
        "ownerReferences": [owner_of] if owner_of else [],
        **more.pop("meta", {}),
    }
    ports = [{"name": "http", "containerPort": 8080}]
    spec = {"nodeName": node, "containers": [{"name": "c", "ports": ports}], **more.pop("spec", {})}
    status = {
        "phase": phase,
        "podIP": ip,
        "podIPs": [{"ip": ip}] if ip else [],
        "conditions": [condition("Ready", "True" if ready else "False")],
    }
    assert not more, more
    return {"metadata": meta, "spec": spec, "status": status}
