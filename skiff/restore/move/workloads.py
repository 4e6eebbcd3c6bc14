"""Keeps an application's pods from starting without its data, and lets them follow these to another node.

Functions raise CommandError, StatusError or TransportError.
"""

from collections.abc import Callable, Sequence
from functools import partial

from apimachinery import Obj
from apimachinery.conditions import is_condition_true
from apimachinery.errors import tolerate
from contracts import volume_groups
from contracts.local_path_volumes import node_affinity_for
from contracts.volumes import VOLUMES
from diagnostics.why.objects import controller_of, field
from kubeclient.rest import MERGE_PATCH
from skiff.operations.cluster import Cluster
from skiff.operations.inventory import HOSTNAME
from skiff.volumes import applications, node_selection, volume_pods
from skiff.volumes.applications import Application, Workload
from skiff.volumes.node_selection import MOVING_LABEL


def _path(resource: str, body: Obj) -> str:
    api, metadata = volume_groups.WORKLOADS.get(resource, "/apis/apps/v1"), body["metadata"]
    return f"{api}/namespaces/{metadata['namespace']}/{resource}/{metadata['name']}"


async def _select(cluster: Cluster, resource: str, body: Obj, old: str, new: str, is_stopped: bool = False) -> None:
    """Makes a workload's template select only the node `new`; with `is_stopped`, none."""
    selection: Obj = {"nodeName": None, "nodeSelector": {HOSTNAME: new, MOVING_LABEL: "true" if is_stopped else None}}
    spec = volume_groups.pod_spec(body)
    if (affinity := node_selection.renamed(spec, [old], new).get("affinity")) != spec.get("affinity"):
        selection["affinity"] = affinity
    patch: Obj = {"spec": {"template": {"spec": selection}}}
    if resource == "cronjobs":
        patch = {"spec": {"jobTemplate": patch}}
    with tolerate(404):
        await cluster.retry(partial(cluster.client.patch, _path(resource, body), patch, MERGE_PATCH))


async def _tie(cluster: Cluster, workloads: Sequence[Workload], node: str, is_stopped: bool) -> None:
    for workload in (workload for workload in workloads if workload.is_editable):
        await _select(cluster, workload.resource, workload.body, node, node, is_stopped)
        if workload.resource == "deployments":  # until a rollout succeeds, its old ReplicaSets go on creating pods
            for body in await cluster.items(f"/apis/apps/v1/namespaces/{workload.namespace}/replicasets"):
                if controller_of(body).get("uid") == workload.body["metadata"]["uid"] and body["spec"].get("replicas"):
                    await _select(cluster, "replicasets", body, node, node, is_stopped)
        if workload.resource == "cronjobs":
            await _delete_running_jobs(cluster, workload, lambda _: True)


async def _delete_running_jobs(cluster: Cluster, cron_job: Workload, is_outdated: Callable[[Obj], bool]) -> None:
    """Deletes those with an outdated pod spec, which is immutable. One may have begun after the plan was made."""
    jobs = f"/apis/batch/v1/namespaces/{cron_job.namespace}/jobs"
    for job in await cluster.items(jobs):
        is_idle = job["spec"].get("suspend") or is_condition_true(job, "Complete") or is_condition_true(job, "Failed")
        is_own = controller_of(job).get("uid") == cron_job.body["metadata"]["uid"]
        if is_own and not is_idle and is_outdated(job["spec"]["template"]["spec"]):
            with tolerate(404):  # the Job outlasts its pods, or `pods_of` would miss those that are terminating
                await cluster.client.delete(f"{jobs}/{job['metadata']['name']}", {"propagationPolicy": "Foreground"})


async def read_again(cluster: Cluster, workloads: Sequence[Workload]) -> list[Workload]:
    """Returns those that still exist, as they are now."""
    uids = {workload.body["metadata"]["uid"] for workload in workloads}
    current = await applications.read_workloads(cluster) if uids else []
    return [found for found in current if found.body["metadata"]["uid"] in uids]


async def pods_of(cluster: Cluster, workloads: Sequence[Workload], with_finished: bool = False) -> list[Obj]:
    """Returns the pods that these workloads have now."""
    current = await read_again(cluster, workloads)
    return [pod for found in current for pod in (found.pods if with_finished else found.active_pods)]


def unselective(application: Application, nodes: dict[str, Obj]) -> list[Workload]:
    """Returns the workloads that could start on another node without their directories."""
    editable = [workload for workload in application.selecting if workload.is_editable]
    return [workload for workload in editable if not node_selection.is_tied(workload.spec, application.node, nodes)]


async def tie_to_node(cluster: Cluster, application: Application) -> None:
    """Makes the workloads select the node that has their directories, until `follow`."""
    # A nodeName ignores the taint of a lost node, whose pods would be created and deleted without end.
    named = [workload for workload in application.selecting if workload.spec.get("nodeName") == application.node]
    await _tie(cluster, [*unselective(application, await cluster.nodes()), *named], application.node, is_stopped=False)


async def wait_for_data(cluster: Cluster, application: Application) -> None:
    """Ties the workloads to their lost node, and stops the pods that have started elsewhere without their data."""
    await tie_to_node(cluster, application)

    async def elsewhere() -> list[Obj]:
        pods = await pods_of(cluster, [workload for workload in application.selecting if workload.is_editable])
        return [pod for pod in pods if pod["spec"].get("nodeName") not in (None, "", application.node)]

    if application.directories:
        await volume_pods.stop_all(cluster, elsewhere, False, cluster.report)


async def _list_bound(cluster: Cluster, application: Application) -> list[Obj]:
    return [pod for pod in await pods_of(cluster, application.selecting) if pod["spec"].get("nodeName")]


async def check_stoppable(cluster: Cluster, application: Application, evict: bool) -> None:
    """Fails if a PodDisruptionBudget forbids `stop`."""
    await volume_pods.check_pods_stoppable(cluster, await _list_bound(cluster, application), evict)


async def stop(cluster: Cluster, application: Application) -> None:
    """Stops the pods that no volume of the running node holds back, until `follow`."""
    await _tie(cluster, application.selecting, application.node, is_stopped=True)
    # The pods of that rollout never become Ready, so no budget would allow an eviction now.
    await volume_pods.stop_all(cluster, partial(_list_bound, cluster, application), False, cluster.report)


async def follow(cluster: Cluster, application: Application, node: str) -> None:
    """Lets the application start on the node that has its data now, which may be the old one."""
    for volume in application.static_volumes if node != application.node else ():
        patch = {"spec": {"nodeAffinity": node_affinity_for(node)}}
        with tolerate(404):
            await cluster.client.patch(f"{VOLUMES}/{volume['metadata']['name']}", patch, MERGE_PATCH)
    workloads = [workload for workload in application.selecting if workload.is_editable]
    for workload in workloads:
        await _select(cluster, workload.resource, workload.body, application.node, node)
    nodes = await cluster.nodes()

    def is_left_behind(spec: Obj) -> bool:
        is_stopped = MOVING_LABEL in (spec.get("nodeSelector") or {})
        return is_stopped or (node != application.node and node_selection.is_tied(spec, application.node, nodes))

    # Such a Job would never end, which blocks a CronJob that forbids concurrency.
    for workload in (workload for workload in workloads if workload.resource == "cronjobs"):
        await _delete_running_jobs(cluster, workload, is_left_behind)
    # A StatefulSet never replaces a pod that is Pending.
    for pod in await pods_of(cluster, [workload for workload in workloads if workload.resource == "statefulsets"]):
        selector = field(pod, "spec.nodeSelector", {})
        if MOVING_LABEL in selector or selector.get(HOSTNAME) != node:
            await volume_pods.delete_pod(cluster, pod, False, {})
