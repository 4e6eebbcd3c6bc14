"""Reads a namespace's live objects, and applies the steps of `object_plan` while its pods are stopped.

Every step can be repeated. Functions raise CommandError, StatusError or TransportError.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from apimachinery.errors import StatusError, tolerate
from diagnostics.why.objects import field
from kubeclient.discovery import discover_resources
from kubeclient.rest import MERGE_PATCH
from skiff.backup import namespace_restore, workload_state
from skiff.backup.copy_ownership import helm_release
from skiff.backup.namespace_copy import stop_patch
from skiff.backup.namespace_restore_plan import SavedObject, manifest_for_restore
from skiff.errors import CommandError
from skiff.manifests import inventory
from skiff.manifests.files import ManifestError
from skiff.rollback import object_plan
from skiff.rollback.object_plan import JOBS, Action, Step
from skiff.storage.cluster import Cluster

WAIT_SECONDS, POLL_SECONDS = 120.0, 0.2
_DRY_RUN = {"dryRun": "All"}
#: Besides workloads, these are created again if an immutable field differs. Deleting any other could delete data.
_REPLACEABLE = "configmaps", "secrets", "services", "resourceclaimtemplates.resource.k8s.io"


async def read_live(cluster: Cluster, namespace: str, saved: Sequence[SavedObject]) -> list[SavedObject]:
    """Returns all objects in a namespace. Those that are also `saved` have the same API version."""
    found, stale, by_name = [], set[str](), {str(obj): obj for obj in saved}
    for resource in await cluster.retry(partial(discover_resources, cluster.client, stale)):
        is_stored = {"list", "update"}.issubset(resource.verbs) and resource.plural != "events"
        if resource.namespaced and is_stored and resource.base not in stale:
            for body in await cluster.items(resource.path(namespace)):
                live = SavedObject(
                    resource.group_resource, {"apiVersion": resource.api_version, "kind": resource.kind} | body
                )
                if (path := by_name.get(str(live), live).path) != live.path:
                    live = SavedObject(live.resource, await cluster.find(path) or live.body)
                found.append(live)
    return found


async def managers(cluster: Cluster, steps: Sequence[Step]) -> list[str]:
    """Names what would undo these steps, and how to pause it."""
    found = {name: step for name, step in reversed(list(object_plan.gitops_controllers(steps)))}
    lines = [f"{name} manages {step.subject}; suspend its sync" for name, step in found.items()]
    try:
        entries = await inventory.update(cluster.client)
    except ManifestError as error:
        raise CommandError(str(error)) from error
    for step in (step for step in steps if step.action != Action.KEEP):
        subject = step.subject
        kind = f"{subject.body['kind'].lower()}.{subject.resource.partition('.')[2]}".rstrip(".")
        release = helm_release(subject)
        name = f"helmchart {subject.namespace}/{release}" if release else f"{kind} {subject.namespace}/{subject.name}"
        for node, copy in entries[name].copies.items() if name in entries else ():
            lines.append(f"the manifests directory of node {node} applies {copy.file}; create {copy.file}.skip there")
    return list(dict.fromkeys(lines))


async def needs_replacement(cluster: Cluster, step: Step) -> bool:
    """Tries a REVERT as a dry run. Returns whether the object has to be created again, and fails if that would."""
    saved, client = step.subject, cluster.client
    if (live := await cluster.find(saved.path)) is None:
        return True
    try:
        await client.replace(saved.path, object_plan.reverted(saved, live), _DRY_RUN)
    except StatusError as error:
        if error.code != 422 or not (saved.pod_spec or saved.resource in _REPLACEABLE):
            raise
        return True
    return workload_state.is_finished(saved.resource, live)


async def rejections(cluster: Cluster, steps: Sequence[Step]) -> list[str]:
    """Returns why the apiserver would reject each of these steps, as far as a dry run can tell."""
    errors = []
    for step in (step for step in steps if step.action == Action.REVERT):
        saved = step.subject
        try:
            if await cluster.retry(partial(needs_replacement, cluster, step), 409) and saved.resource != "services":
                with tolerate(403, 409):  # it counts twice for a quota, and its name is taken
                    await cluster.client.create(saved.collection, manifest_for_restore(saved), _DRY_RUN)
        except StatusError as error:
            errors.append(f"{saved} cannot be reverted: {error.message}")
    return errors


async def apply(cluster: Cluster, step: Step) -> None:
    """Does any step but CREATE. An object that cannot be updated is deleted, and left to `namespace_restore.create`."""
    subject = step.subject
    try:
        if step.action == Action.REVERT:
            await _scale_down_revisions(cluster, step)
            await cluster.retry(partial(_revert, cluster, step), 409)
        elif step.action == Action.DELETE:
            await _delete(cluster, step)
        elif step.action == Action.STOP:
            with tolerate(404):
                await cluster.retry(partial(cluster.client.patch, subject.path, stop_patch(subject), MERGE_PATCH))
                await _scale_down_revisions(cluster, step)
    except StatusError as error:
        raise CommandError(f"cannot {step.action} {subject}: {error.message}") from error


async def _revert(cluster: Cluster, step: Step) -> None:
    saved, client = step.subject, cluster.client
    if await needs_replacement(cluster, step):
        await _delete(cluster, step)
        return
    await client.replace(saved.path, object_plan.reverted(saved, await client.get(saved.path)))
    await namespace_restore.restore_field_managers(saved, client)


async def settle(cluster: Cluster, objects: Sequence[SavedObject]) -> None:
    """Waits until the controllers have seen the workloads, since they would otherwise start the newer version."""
    for saved in objects:
        if saved.resource in ("deployments.apps", "statefulsets.apps", "daemonsets.apps", "replicasets.apps"):
            await _wait(cluster, partial(_is_observed, cluster, saved), f"no controller takes up {saved}")
        if saved.resource == "statefulsets.apps" and (live := await cluster.find(saved.path)):
            # Pods below a partition, and all of them without `rollingUpdate`, are created from the current revision.
            revision = workload_state.progress(saved.resource, saved.body).get("currentRevision")
            status = {"currentRevision": revision or field(live, "status.updateRevision")}
            await cluster.client.patch(f"{saved.path}/status", {"status": status}, MERGE_PATCH)


async def _is_observed(cluster: Cluster, saved: SavedObject) -> bool:
    live = await cluster.find(saved.path)
    return live is None or field(live, "status.observedGeneration", 0) >= live["metadata"]["generation"]


async def _scale_down_revisions(cluster: Cluster, step: Step) -> None:
    """A rolling update would start the pods of the newer ReplicaSet, and keep them until the older ones are ready."""
    deployment, uid = step.subject, field(step.live, "metadata.uid")
    if deployment.resource != "deployments.apps":
        return
    await cluster.retry(partial(cluster.client.patch, deployment.path, stop_patch(deployment), MERGE_PATCH))

    async def is_scaled_down() -> bool:
        is_observed = await _is_observed(cluster, deployment)
        revisions = await cluster.items(f"/apis/apps/v1/namespaces/{deployment.namespace}/replicasets")
        owners = (field(body, "metadata.ownerReferences", ()) for body in revisions if body["spec"]["replicas"])
        return is_observed and all(owner["uid"] != uid for references in owners for owner in references)

    await _wait(cluster, is_scaled_down, f"{deployment} is not scaled down")


async def _delete(cluster: Cluster, step: Step) -> None:
    """Orphans the dependents, since a PVC can be among them. Only a Job takes its finished pods along."""
    subject, uid = step.subject, field(step.live, "metadata.uid")
    claims = await cluster.items(f"/api/v1/namespaces/{subject.namespace}/persistentvolumeclaims")
    owns_claim = any(owner["uid"] == uid for claim in claims for owner in field(claim, "metadata.ownerReferences", ()))
    policy = "Background" if subject.resource == JOBS and not owns_claim else "Orphan"
    with tolerate(404, 409):
        await cluster.client.delete(subject.path, {"preconditions": {"uid": uid}, "propagationPolicy": policy})

    async def is_gone() -> bool:
        return bool(field(await cluster.find(subject.path), "metadata.uid") != uid)

    await _wait(cluster, is_gone, f"{subject} is not deleted; see its finalizers")


async def _wait(cluster: Cluster, condition: Callable[[], Awaitable[bool]], error: str) -> None:
    deadline = cluster.clock.monotonic() + WAIT_SECONDS
    while not await condition():
        if cluster.clock.monotonic() > deadline:
            raise CommandError(error)
        await cluster.clock.sleep(POLL_SECONDS)
