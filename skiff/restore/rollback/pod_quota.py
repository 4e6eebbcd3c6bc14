"""Keeps a namespace's pods stopped during a rollback, by a ResourceQuota.

Unlike scaling, a quota holds against operators and autoscalers, and leaves the workloads as they are for the backup
that can undo the rollback. Functions raise CommandError, StatusError or TransportError.
"""

from collections.abc import Sequence
from functools import partial

import msgspec

from apimachinery import Obj
from apimachinery.errors import tolerate
from component_base.polling import poll
from contracts.rollbacks import PROGRESS, ROLLBACK_QUOTA, WAKE_UP, Progress
from diagnostics.why.objects import field
from kubeclient.drain import is_finished
from kubeclient.rest import MERGE_PATCH
from skiff.errors import CommandError
from skiff.node import restrictions
from skiff.operations import inventory
from skiff.operations.cluster import Cluster
from skiff.repository.saved_objects import SavedObject
from skiff.restore.namespace.namespace_restore import FIELD_MANAGER
from skiff.volumes import volume_pods
from skiff.volumes.placement import controller_of

#: How long the other apiservers get to see a change of the quota.
CACHE_SECONDS = 1.0
#: How long a Job's controller gets to delete its pods. One that the rollback deletes can count as a failure.
SUSPEND_SECONDS = 60.0
#: The plan warns of a longer grace period.
LONG_GRACE_SECONDS = 300
_POD_CREATORS = (
    "/apis/apps/v1/{}/replicasets", "/apis/apps/v1/{}/statefulsets", "/apis/apps/v1/{}/daemonsets",
    "/apis/batch/v1/{}/jobs", "/api/v1/{}/replicationcontrollers",
)  # fmt: skip


def show_jobs_as_before(objects: Sequence[SavedObject], progress: Progress | None) -> None:
    """Takes a rollback's own change out of these objects, in place."""
    jobs = progress.jobs if progress and not progress.has_started else ()
    for obj in objects:
        if obj.resource == "jobs.batch" and obj.body["metadata"]["uid"] in jobs:
            obj.body["spec"]["suspend"] = False


def is_restartable(pod: Obj) -> bool:
    """Returns whether a pod is running or waiting, and has a controller that would create it again."""
    return not is_finished(pod) and controller_of(pod) is not None


def describe_slow_pods(objects: Sequence[SavedObject]) -> list[str]:
    """Returns a warning for each pod with a long grace period. It is not shortened, since a database may need it."""
    lines = []
    for pod in (obj for obj in objects if obj.resource == "pods" and is_restartable(obj.body)):
        seconds = min(field(pod.body, "spec.terminationGracePeriodSeconds", 0), volume_pods.MAX_GRACE_SECONDS)
        if seconds > LONG_GRACE_SECONDS:
            lines.append(f"warning: pod {pod.name} may take up to {seconds / 60:.0f} minutes to stop")
    return lines


def stops_pods(quota: Obj | None) -> bool:
    return bool(field(quota, "spec.hard.pods") == "0" and quota and quota["spec"].keys() == {"hard"})


def _is_edited(quota: Obj) -> bool:
    """Returns whether somebody else has set its limit, even if to zero again."""
    entries = field(quota, "metadata.managedFields", ())
    return any(entry.get("manager") != FIELD_MANAGER and "f:spec" in field(entry, "fieldsV1", {}) for entry in entries)


def describe_breach(quota: Obj | None, uid: str, pods: Sequence[Obj]) -> str:
    """Returns why the quota with this UID is not known to have kept the namespace's pods stopped; or ""."""
    if running := list(filter(is_restartable, pods)):
        return f"pod {running[0]['metadata']['name']} got past the quota"
    if quota is None or quota["metadata"]["uid"] != uid:
        return f"ResourceQuota {ROLLBACK_QUOTA} has been deleted"
    if not stops_pods(quota) or _is_edited(quota):
        return f"ResourceQuota {ROLLBACK_QUOTA} has been changed"
    return ""


def _manifest(progress: Progress) -> Obj:
    metadata = {"name": ROLLBACK_QUOTA, "annotations": {PROGRESS: msgspec.json.encode(progress).decode()}}
    hard = None if progress.has_started else {"pods": "0"}
    return {"metadata": metadata, "spec": {"hard": hard, "scopes": None, "scopeSelector": None}}


class PodQuota:
    def __init__(self, cluster: Cluster, namespace: str) -> None:
        self._cluster = cluster
        self._namespace = namespace
        self._collection = f"/api/v1/namespaces/{namespace}/resourcequotas"
        self._path = f"{self._collection}/{ROLLBACK_QUOTA}"

    async def find(self) -> Obj | None:
        return await self._cluster.find(self._path)

    async def ensure(self, progress: Progress) -> str:
        """Creates the quota unless it exists, and returns its UID."""
        quota = await self.find() or await self._cluster.client.create(self._collection, _manifest(progress))
        if _is_edited(quota):  # its limit is this rollback's again
            await self._cluster.client.patch(self._path, {"metadata": {"managedFields": [{}]}}, MERGE_PATCH)
        return quota["metadata"]["uid"]

    async def write(self, progress: Progress) -> None:
        """Shows the progress, and denies new pods unless it `has_started`."""
        cluster = self._cluster
        await cluster.retry(partial(cluster.client.patch, self._path, _manifest(progress), MERGE_PATCH))
        if not await restrictions.wait_for_quota(self._path, cluster.client, cluster.clock):
            raise CommandError(f"resourcequotas/{ROLLBACK_QUOTA}: {restrictions.QUOTA_NOT_ENFORCED}")

    async def stop_pods(self, jobs: frozenset[str]) -> None:
        """Stops the pods that have a controller gracefully; those with PVCs last, since they are the databases."""
        await self.suspend(jobs, True)

        async def list_pods(with_claims: bool) -> list[Obj]:
            pods = filter(is_restartable, await self._cluster.pods(self._namespace))
            return [pod for pod in pods if with_claims or not inventory.pod_pvc_keys(pod)]

        for with_claims in (False, True):
            await volume_pods.stop_all(self._cluster, partial(list_pods, with_claims), False, self._cluster.report)

    async def start_pods(self) -> None:
        """Call this once pods are allowed. Their controllers have been backing off, for up to a quarter of an hour."""
        await self._cluster.clock.sleep(CACHE_SECONDS)
        for collection in (path.format(f"namespaces/{self._namespace}") for path in _POD_CREATORS):
            for body in await self._cluster.items(collection):
                for value in ("true", None) if body["spec"].get("replicas") != 0 else ():
                    with tolerate(400, 403, 404, 422, 500):  # its webhook may be among the stopped pods
                        patch = {"metadata": {"annotations": {WAKE_UP: value}}}
                        await self._cluster.client.patch(f"{collection}/{body['metadata']['name']}", patch, MERGE_PATCH)

    async def remove(self) -> None:
        with tolerate(404):
            await self._cluster.retry(partial(self._cluster.client.delete, self._path))

    async def suspend(self, jobs: frozenset[str], is_suspended: bool) -> None:
        """Suspends or resumes the Jobs with these UIDs. Resume them while the quota still records them."""
        cluster, collection = self._cluster, f"/apis/batch/v1/namespaces/{self._namespace}/jobs"
        for job in await cluster.items(collection):
            if job["metadata"]["uid"] in jobs:
                path = f"{collection}/{job['metadata']['name']}"
                with tolerate(404):
                    await cluster.client.patch(path, {"spec": {"suspend": is_suspended}}, MERGE_PATCH)
                async for _ in poll(cluster.clock, volume_pods.POLL_SECONDS, SUSPEND_SECONDS, final_attempt=False):
                    if not is_suspended or not field(await cluster.find(path), "status.active"):
                        break
