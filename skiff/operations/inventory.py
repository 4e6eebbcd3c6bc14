"""Queries the API for this node's pods and for the volumes that a backup should contain."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeVar

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from component_base.clock import SystemClock
from component_base.lazy_httpx import httpx
from contracts.volumes import VOLUMES
from kubeclient.drain import is_finished
from kubeclient.events import EventCorrelator
from kubeclient.kubeconfig import KubeConfig
from kubeclient.paths import path_segment
from kubeclient.rest import RestClient
from skiff.errors import CommandError
from skiff.node.config.settings import ClusterSettings, Layout

HOSTNAME = "kubernetes.io/hostname"
T = TypeVar("T")


def call_api(config: ClusterSettings, layout: Layout, request: Callable[[RestClient], Awaitable[T]]) -> T:
    """Calls the API as administrator, or on a worker as its kubelet. Raises CommandError."""
    kubeconfig = layout.own_kubeconfig(config.role)

    async def run() -> T:
        async with RestClient(KubeConfig.load(kubeconfig), "skiff") as client:
            return await request(client)

    try:
        return asyncio.run(run())
    except StatusError as error:
        raise CommandError(error.message) from error
    except httpx.TransportError as error:
        raise CommandError(f"the apiserver does not respond ({error}); `skiff up` starts the cluster") from error


async def list_active_node_pods(node: str, client: RestClient) -> list[Obj]:
    """Returns the node's pods that have not terminated."""
    pods = (await client.get("/api/v1/pods", {"fieldSelector": f"spec.nodeName={node}"}))["items"]
    return [pod for pod in pods if not is_finished(pod)]


def pod_pvc_keys(pod: Obj) -> list[str]:
    """Returns the pod's PVCs as NAMESPACE/NAME."""
    namespace = pod["metadata"]["namespace"]
    names = []
    for volume in pod["spec"].get("volumes") or ():
        if "persistentVolumeClaim" in volume:
            names.append(volume["persistentVolumeClaim"]["claimName"])
        elif "ephemeral" in volume:
            names.append(f"{pod['metadata']['name']}-{volume['name']}")
    return [f"{namespace}/{name}" for name in names]


def claim_path(claim: str) -> str:
    namespace, _, name = claim.partition("/")
    return f"/api/v1/namespaces/{path_segment(namespace)}/persistentvolumeclaims/{path_segment(name)}"


async def warn_about_claim(
    node: str, claim: str, reason: str, message: str, client: RestClient, component: str = "skiff-backup"
) -> None:
    """Creates a Warning Event about the PVC NAMESPACE/NAME."""
    namespace, _, name = claim.partition("/")
    reference = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": namespace, "name": name}
    with tolerate(403, 404):  # a worker may only read the PVCs of its pods
        reference["uid"] = (await client.get(claim_path(claim)))["metadata"].get("uid", "")
    correlator = EventCorrelator(component, node)
    if correlated := correlator.correlate(reference, "Warning", reason, message, SystemClock().now()):
        await client.create(f"/api/v1/namespaces/{path_segment(namespace)}/events", correlated[0])


async def bound_volumes(config: ClusterSettings, pods: list[Obj], client: RestClient) -> list[Obj]:
    """Returns all bound PersistentVolumes. A worker may only read those of its `pods`."""
    if config.role != "worker":
        return [volume for volume in (await client.get(VOLUMES))["items"] if volume["status"].get("phase") == "Bound"]
    volumes = []
    for name in sorted({name for pod in pods for name in pod_pvc_keys(pod)}):
        with tolerate(400, 403, 404):  # the name is invalid, or the pod has been deleted meanwhile
            if volume := (await client.get(claim_path(name)))["spec"].get("volumeName"):
                volumes.append(await client.get(f"{VOLUMES}/{path_segment(volume)}"))
    return volumes


def volume_node_name(volume: Obj) -> str:
    """Returns the node of a `standard` PersistentVolume."""
    terms = volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"]
    requirements = [requirement for term in terms for requirement in term.get("matchExpressions") or ()]
    return next((requirement["values"][0] for requirement in requirements if requirement["key"] == HOSTNAME), "")
