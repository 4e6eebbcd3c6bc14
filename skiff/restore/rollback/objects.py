"""Reads a namespace's live objects, and applies the steps of `object_plan` while its pods are stopped.

Every step can be repeated. Functions raise CommandError, StatusError or TransportError.
"""

from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial

from apimachinery.errors import StatusError, tolerate
from component_base.polling import poll
from diagnostics.why.objects import field
from kubeclient.discovery import discover_resources
from kubeclient.rest import MERGE_PATCH
from skiff.errors import CommandError
from skiff.manifests import inventory
from skiff.manifests.files import ManifestError
from skiff.operations.cluster import Cluster
from skiff.repository.saved_objects import CLAIMS, SCALED, VOLUMES, SavedObject
from skiff.restore.namespace import cluster_dependencies, namespace_restore, object_differences, workload_state
from skiff.restore.namespace.copy_ownership import helm_release
from skiff.restore.namespace.namespace_copy import stop_patch
from skiff.restore.namespace.namespace_restore_plan import manifest_for_restore
from skiff.restore.rollback import object_plan
from skiff.restore.rollback.object_plan import JOBS, Action, Step
from skiff.volumes.placement import controller_of

WAIT_SECONDS, POLL_SECONDS = 120.0, 0.2
_DRY_RUN = {"dryRun": "All"}
#: Besides workloads, these are created again if an immutable field differs. Deleting any other could delete data.
_REPLACEABLE = (
    "configmaps", "secrets", "services", "resourceclaimtemplates.resource.k8s.io",
    "rolebindings.rbac.authorization.k8s.io",
)  # fmt: skip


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
    for step in (step for step in steps if step.is_change):
        subject = step.subject
        kind = f"{subject.body['kind'].lower()}.{subject.resource.partition('.')[2]}".rstrip(".")
        release = helm_release(subject)
        name = f"helmchart {subject.namespace}/{release}" if release else f"{kind} {subject.namespace}/{subject.name}"
        for node, copy in entries[name].copies.items() if name in entries else ():
            lines.append(f"the manifests directory of node {node} applies {copy.file}; create {copy.file}.skip there")
    return list(dict.fromkeys(lines))


async def describe_cluster_scoped(
    cluster: Cluster, saved: Sequence[SavedObject], stored: Sequence[SavedObject]
) -> list[str]:
    """Returns the plan's lines for the cluster-scoped objects of the applications that are missing or differ."""
    lines, created = [], {str(obj) for obj in saved[1:] if not obj.namespace and obj.resource != VOLUMES}
    names = created | set(map(str, cluster_dependencies.others(saved, stored, saved[0].name)))
    for obj in (obj for obj in stored if not obj.namespace and str(obj) in names):
        live = await cluster.find(obj.path)
        if live is None and str(obj) in created:
            lines.append(f"{Action.CREATE} {obj}, for the whole cluster")
        elif change := object_differences.describe(obj, live) if live else "deleted":
            lines.append(f"{Action.KEEP} {obj}: cluster-scoped objects are not rolled back ({change})")
    return lines


async def needs_replacement(cluster: Cluster, step: Step) -> bool:
    """Tries a REVERT as a dry run. Returns whether the object has to be created again, and fails if that would."""
    saved, client = step.subject, cluster.client
    if (live := await cluster.find(saved.path)) is None or object_plan.needs_saved_progress(saved):
        return True
    try:
        await client.replace(saved.path, object_plan.reverted(saved, live), _DRY_RUN)
    except StatusError as error:
        # After an interruption, nothing would know the restrictions that a partly reverted object had.
        if error.code != 422 or step.is_partial or not (saved.pod_spec or saved.resource in _REPLACEABLE):
            raise
        return True
    return workload_state.is_finished(saved.resource, live)


async def rejections(cluster: Cluster, steps: Sequence[Step]) -> list[str]:
    """Returns why the apiserver would reject each of these steps, as far as a dry run can tell."""
    errors = []
    for step in steps:
        try:
            await cluster.retry(partial(_try, cluster, step), 409)
        except StatusError as error:
            errors.append(f"cannot {step.action} {step.subject}: {error.message}")
            if error.code >= 500:  # each further one would be retried as long
                return [*errors, "if that webhook runs in this namespace, set its failurePolicy to Ignore meanwhile"]
    return errors


async def _try(cluster: Cluster, step: Step) -> None:
    subject, client = step.subject, cluster.client
    is_replaced = step.action == Action.REVERT and await needs_replacement(cluster, step)
    with tolerate(404):
        if step.action == Action.STOP:
            await client.patch(subject.path, stop_patch(subject), MERGE_PATCH, _DRY_RUN)
        if is_replaced or step.action == Action.DELETE:
            await client.delete(subject.path, {"dryRun": ["All"]})
    if (is_replaced or step.action == Action.CREATE) and subject.resource != "services":
        # It counts twice for a quota, or meets the rollback's own; and a webhook runs again when a workload is created.
        is_counted = is_replaced or subject.resource == "pods" or helm_release(subject)
        with tolerate(404, 409, *([403] if is_counted else []), *([500] if subject.needs_restrictions else [])):
            await client.create(subject.collection, manifest_for_restore(subject), _DRY_RUN)


def being_deleted(
    saved: Sequence[SavedObject], live: Sequence[SavedObject], include: Collection[str]
) -> list[SavedObject]:
    """Returns the live objects that are needed, but would vanish after the rollback. PVCs are left to `data_plan`."""
    withheld = object_plan.staying_deleted(saved, live, include)
    needed = {str(obj) for obj in saved if obj.resource != CLAIMS and str(obj) not in withheld}
    needed |= {str(revision) for obj in saved for revision in obj.dependents if revision.resource != "pods"}
    return [obj for obj in live if str(obj) in needed and field(obj.body, "metadata.deletionTimestamp")]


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
                metadata = {"managedFields": object_plan.managers_after_stop(subject)}
                await cluster.client.patch(subject.path, {"metadata": metadata}, MERGE_PATCH)
    except StatusError as error:
        raise CommandError(f"cannot {step.action} {subject}: {error.message}") from error


async def _revert(cluster: Cluster, step: Step) -> None:
    saved, client = step.subject, cluster.client
    if await needs_replacement(cluster, step):
        await _delete_with_revisions(cluster, step)
        return
    await client.replace(saved.path, object_plan.reverted(saved, await client.get(saved.path)))
    await namespace_restore.restore_field_managers(saved, client)


async def settle(cluster: Cluster, objects: Sequence[SavedObject]) -> None:
    """Waits until the controllers have seen the workloads, since they would otherwise start the newer version."""
    for saved in objects:
        if saved.resource in (*SCALED, "daemonsets.apps"):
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
    deployment = step.subject
    if deployment.resource != "deployments.apps":
        return
    await cluster.retry(partial(cluster.client.patch, deployment.path, stop_patch(deployment), MERGE_PATCH))

    async def is_scaled_down() -> bool:
        is_observed = await _is_observed(cluster, deployment)
        return is_observed and not any(obj.body["spec"]["replicas"] for obj in await _revisions(cluster, step))

    await _wait(cluster, is_scaled_down, f"{deployment} is not scaled down")


async def _revisions(cluster: Cluster, step: Step) -> list[SavedObject]:
    """Returns the ReplicaSets or ControllerRevisions of a step's live object."""
    plural = "replicasets" if step.subject.resource == "deployments.apps" else "controllerrevisions"
    return [
        SavedObject(f"{plural}.apps", {"apiVersion": "apps/v1"} | body)
        for body in await cluster.items(f"/apis/apps/v1/namespaces/{step.subject.namespace}/{plural}")
        if field(controller_of(body), "uid") == field(step.live, "metadata.uid")
    ]


async def _delete_with_revisions(cluster: Cluster, step: Step) -> None:
    """Makes room for an object and its saved revisions."""
    is_deployment = step.subject.resource == "deployments.apps"
    if is_deployment:  # so that it creates no new ReplicaSet
        await cluster.client.patch(step.subject.path, {"spec": {"paused": True}}, MERGE_PATCH)
        await settle(cluster, [step.subject])
    revisions = [Step(Action.DELETE, obj, live=obj.body) for obj in await _revisions(cluster, step)]
    # ReplicaSets that an interruption left behind would take the place of the saved ones, but without replicas.
    for each in [*revisions, step] if is_deployment else [step, *revisions]:
        await _delete(cluster, each)


async def _delete(cluster: Cluster, step: Step) -> None:
    """Orphans the dependents, since a PVC can be among them. Only a Job takes its finished pods along."""
    subject, uid = step.subject, field(step.live, "metadata.uid")
    claims = await cluster.items(f"/api/v1/namespaces/{subject.namespace}/persistentvolumeclaims")
    owns_claim = any(owner["uid"] == uid for claim in claims for owner in field(claim, "metadata.ownerReferences", ()))
    policy = "Background" if subject.resource == JOBS and not owns_claim else "Orphan"
    with tolerate(404, 409):
        await cluster.client.delete(subject.path, {"preconditions": {"uid": uid}, "propagationPolicy": policy})
    await wait_until_deleted(cluster, subject, uid)


async def wait_until_deleted(cluster: Cluster, subject: SavedObject, uid: str) -> None:
    """Waits for up to WAIT_SECONDS until the object with this UID is gone."""

    async def is_gone() -> bool:
        return bool(field(await cluster.find(subject.path), "metadata.uid") != uid)

    await _wait(cluster, is_gone, f"{subject} is not deleted; see its finalizers")


async def _wait(cluster: Cluster, condition: Callable[[], Awaitable[bool]], error: str) -> None:
    async for _ in poll(cluster.clock, POLL_SECONDS, WAIT_SECONDS):
        if await condition():
            return
    raise CommandError(error)
