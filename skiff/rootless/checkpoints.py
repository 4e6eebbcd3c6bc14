"""Returns a test cluster's objects to an earlier state, through the API."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field

from apimachinery import Obj
from apimachinery.errors import StatusError
from component_base.clock import SystemClock
from component_base.polling import poll
from component_base.tasks import for_each_concurrently
from kubeclient.discovery import Resource, fetch_discovery_documents
from kubeclient.rest import MERGE_PATCH, RestClient
from kubeclient.rest_mapper import build_rest_mapper

#: Objects by their API paths.
Objects = dict[str, Obj]
TIMEOUT_SECONDS = 120.0
POLL_SECONDS = 0.2
CONCURRENT_REQUESTS = 8
#: Copies and records that follow other objects.
_DERIVED = ("events.events.k8s.io", "ipaddresses.networking.k8s.io")
#: These finalizers are left to the cluster. The controllers of all others may have ended with the test.
_BUILT_IN_FINALIZERS = (
    "customresourcecleanup.apiextensions.k8s.io",
    "kubernetes.io/pvc-protection",
    "kubernetes.io/pv-protection",
    "external-provisioner.volume.kubernetes.io/finalizer",
)
#: The field managers of the cluster itself.
_COMPONENTS = {
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kubelet",
    "kube-proxy",
    "skiff",
    "skiff-supervisor",
}
#: The cluster binds these to a node or to each other, which cannot be undone.
_BOUND_KINDS = ("Pod", "PersistentVolumeClaim", "PersistentVolume")


@dataclass
class Checkpoint:
    """All objects that can be deleted, as far as they could be listed."""

    objects: Objects = field(default_factory=dict)
    #: The error of each list that has failed, by API version and kind.
    unreadable: dict[tuple[str, str], str] = field(default_factory=dict)

    def objects_known_to(self, other: "Checkpoint") -> Objects:
        """Returns the objects of the kinds that `other` could list, so that absence from it means something."""
        return {
            path: obj for path, obj in self.objects.items() if (obj["apiVersion"], obj["kind"]) not in other.unreadable
        }


async def read_checkpoint(client: RestClient) -> Checkpoint:
    """Lists all objects that can be deleted. Raises StatusError, unless only single kinds are unavailable."""
    checkpoint = Checkpoint()

    async def read(resource: Resource) -> None:
        try:
            items = (await client.get(resource.path("")))["items"]
        except StatusError as error:
            if error.code in (500, 503):  # its conversion webhook or API server is gone
                checkpoint.unreadable[resource.api_version, resource.kind] = error.message
            elif error.code != 404:  # its CRD is being deleted
                raise
            return
        for item in items:
            path = resource.path(item["metadata"].get("namespace", ""), item["metadata"]["name"])
            checkpoint.objects[path] = {"apiVersion": resource.api_version, "kind": resource.kind, **item}

    resources: dict[str, Resource] = {}
    for resource in build_rest_mapper(await fetch_discovery_documents(client)).types:
        if {"list", "delete"} <= set(resource.verbs) and resource.group_resource not in _DERIVED:
            resources.setdefault(resource.group_resource, resource)
    await for_each_concurrently(list(resources.values()), read, CONCURRENT_REQUESTS)
    return checkpoint


def differences(saved: Objects, current: Objects) -> dict[str, Obj | None]:
    """Returns, by path, the saved objects that have to be restored, and None for each object to delete.

    What controllers maintain for the cluster or for saved objects, such as a Deployment's pods, is left to them.
    """
    kept = _kept_paths(saved, current)
    changes: dict[str, Obj | None] = {path: None for path in current if path not in kept}
    for path, obj in saved.items():
        metadata = obj["metadata"]
        if (
            obj["kind"] in ("Event", "Lease", "Endpoints")
            or metadata.get("ownerReferences")
            or metadata.get("deletionTimestamp")
        ):
            continue
        now = current.get(path)
        if now is None:
            if obj["kind"] not in ("Job", *_BOUND_KINDS):  # their results and data are lost
                changes[path] = obj
        elif now["metadata"].get("deletionTimestamp"):
            changes[path] = None  # first; the next pass creates it again
        elif _content(now) != _content(obj) and obj["kind"] not in _BOUND_KINDS:
            changes[path] = obj
    return changes


def _kept_paths(saved: Objects, current: Objects) -> set[str]:
    """Returns the paths of the saved objects and of those that controllers have made for them, however late."""
    paths = {obj["metadata"]["uid"]: path for path, obj in current.items()}
    kept = {
        path
        for path, obj in current.items()
        if path in saved or _has_saved_owner(obj, saved, current, paths) or _is_system_object(obj, saved)
    }
    # The objects as the rollback leaves them: it does not restore those that have an owner.
    final = {path: current[path] for path in kept}
    final |= {path: obj for path, obj in saved.items() if not obj["metadata"].get("ownerReferences")}
    # A StatefulSet's PVCs and a PVC's volume have no ownerReference.
    stateful_sets = [obj for obj in final.values() if obj["kind"] == "StatefulSet"]
    for path, obj in current.items():
        if obj["kind"] == "PersistentVolumeClaim" and any(_is_claim_of(obj, each) for each in stateful_sets):
            kept.add(path)
    for path, obj in current.items():
        if obj["kind"] == "PersistentVolume" and paths.get(obj["spec"].get("claimRef", {}).get("uid")) in kept:
            kept.add(path)
    return kept


def _is_claim_of(claim: Obj, stateful_set: Obj) -> bool:
    """Returns whether the PVC is that of one of the StatefulSet's desired replicas."""
    metadata, spec = stateful_set["metadata"], stateful_set.get("spec", {})
    prefixes = [
        f"{each.get('metadata', {}).get('name')}-{metadata['name']}" for each in spec.get("volumeClaimTemplates", ())
    ]
    prefix, _, ordinal = claim["metadata"]["name"].rpartition("-")
    if claim["metadata"]["namespace"] != metadata.get("namespace") or prefix not in prefixes or not ordinal.isdigit():
        return False
    return 0 <= int(ordinal) - spec.get("ordinals", {}).get("start", 0) < spec.get("replicas", 1)


def _has_saved_owner(obj: Obj, saved: Objects, current: Objects, paths: dict[str, str]) -> bool:
    visited = set()
    while (owners := obj["metadata"].get("ownerReferences")) and (path := paths.get(owners[0]["uid"])):
        if path in visited or not owners[0].get("controller"):
            break
        if path in saved:
            return True
        visited.add(path)
        obj = current[path]
    return False


def _is_system_object(obj: Obj, saved: Objects) -> bool:
    """Returns whether the cluster has made the object for itself, which it may do at any time after its start."""
    metadata = obj["metadata"]
    if obj["kind"] == "ServiceAccount":
        subject = {"kind": "ServiceAccount", "namespace": metadata["namespace"], "name": metadata["name"]}
        is_controller = any(subject in item.get("subjects", ()) and not _user_fields(item) for item in saved.values())
        return is_controller or metadata["name"] == "default"
    if obj["kind"] in ("Event", *_BOUND_KINDS):
        return False
    return bool(metadata.get("managedFields")) and not _user_fields(obj) and not metadata.get("ownerReferences")


def _user_fields(obj: Obj) -> list[Obj]:
    return [entry for entry in obj["metadata"].get("managedFields", ()) if entry.get("manager") not in _COMPONENTS]


def _content(obj: Obj) -> Obj:
    metadata = {key: obj["metadata"].get(key) for key in ("name", "namespace", "labels", "annotations", "finalizers")}
    return {key: value for key, value in obj.items() if key != "status"} | {"metadata": metadata}


async def roll_back(client: RestClient, saved: Checkpoint) -> None:
    """Deletes new objects and waits until they are gone, and restores changed and deleted ones.

    Kinds that `saved` could not list are left alone. Raises TimeoutError, which names what remains.
    """
    pending: dict[str, Obj | None] = {}
    others: list[str] = []
    unlisted: list[str] = []
    errors: dict[str, str] = {}
    #: Each is written once: controllers may change it again, as they do a Deployment's revision.
    restored: set[str] = set()

    async def undo(path: str) -> None:
        try:
            if (obj := pending[path]) is None:
                await _delete(client, path, current[path])
            else:
                await _restore(client, path, obj, current.get(path))
                restored.add(path)
        except StatusError as error:  # a webhook may deny it until this pass has deleted the webhook
            errors[path] = error.message

    with suppress(TimeoutError):
        async with asyncio.timeout(TIMEOUT_SECONDS):
            async for _ in poll(SystemClock(), POLL_SECONDS):
                now = await read_checkpoint(client)
                unlisted = [
                    f"cannot list {kind}: {message}"
                    for (version, kind), message in now.unreadable.items()
                    if (version, kind) not in saved.unreadable
                ]
                current = now.objects_known_to(saved)
                changes = differences(saved.objects_known_to(now), current)
                pending = {path: obj for path, obj in changes.items() if path not in restored}
                # Events go last, and only once: objects that stay may cause more of them.
                others = [path for path in pending if current.get(path, {}).get("kind") != "Event"]
                others.sort(key=lambda path: not path.startswith("/apis/admissionregistration.k8s.io/"))
                await for_each_concurrently(others or list(pending), undo, CONCURRENT_REQUESTS)
                if not others and not unlisted:
                    return
    remaining = "; ".join([*unlisted, *(f"{path} {errors.get(path, '')}".strip() for path in others)][:10])
    raise TimeoutError(f"the cluster was not reset within {TIMEOUT_SECONDS:g} s: {remaining}")


async def _delete(client: RestClient, path: str, obj: Obj) -> None:
    # With a grace period of 0, a pod would be gone before its containers are.
    grace = {"gracePeriodSeconds": 1} if obj["kind"] == "Pod" else {}
    if grace or not obj["metadata"].get("deletionTimestamp"):
        await client.delete(path, {"propagationPolicy": "Background", **grace})
    finalizers = obj["metadata"].get("finalizers", [])
    if (kept := [name for name in finalizers if name in _BUILT_IN_FINALIZERS]) != finalizers:
        await client.patch(path, {"metadata": {"finalizers": kept}}, MERGE_PATCH)


async def _restore(client: RestClient, path: str, saved: Obj, current: Obj | None) -> None:
    body = _content(saved)
    if current is None:
        await client.create(path.rpartition("/")[0], body)
    else:
        body["metadata"]["resourceVersion"] = current["metadata"]["resourceVersion"]
        await client.replace(path, body)
