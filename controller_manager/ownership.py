"""Manages controller ownerReferences: adopts matching orphans and releases objects that no longer match."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Protocol, TypeVar

from kubeclient.events import build_object_reference
from kubeclient.informer import Informer
from kubeclient.reconcile_plan import OutcomeEvents, Patch
from kubeclient.rest import STRATEGIC_MERGE_PATCH
from kubeclient.views import LabelSelector, Meta


class OwnedObject(Protocol):
    @property
    def metadata(self) -> Meta: ...


T = TypeVar("T", bound=OwnedObject)


@dataclass(frozen=True, slots=True)
class ControllerOwner:
    """An owning object, such as a ReplicaSet. Builds its ownerReferences, Events and pods."""

    api_version: str
    kind: str
    meta: Meta

    @property
    def path(self) -> str:
        """The owner's REST path. Valid only for built-in kinds."""
        group = "apis" if "/" in self.api_version else "api"
        return self.meta.path(f"/{group}/{self.api_version}/{self.kind.lower()}s")

    def controller_ref(self) -> dict[str, Any]:
        identity = {"apiVersion": self.api_version, "kind": self.kind, "name": self.meta.name, "uid": self.meta.uid}
        return {**identity, "controller": True, "blockOwnerDeletion": True}

    def event_reference(self) -> dict[str, Any]:
        return build_object_reference(self.api_version, self.kind, self.meta)

    @property
    def create_events(self) -> OutcomeEvents:
        """The SuccessfulCreate and FailedCreate Events for the owner's pods."""
        on_success = ("SuccessfulCreate", "Created pod: {name}")
        on_failure = ("FailedCreate", "Error creating: {error}")
        return OutcomeEvents(self.event_reference(), on_success, on_failure)

    @property
    def delete_events(self) -> OutcomeEvents:
        on_success = ("SuccessfulDelete", "Deleted pod: {name}")
        on_failure = ("FailedDelete", "Error deleting: {error}")
        return OutcomeEvents(self.event_reference(), on_success, on_failure)

    def new_pod(self, template: dict[str, Any], **metadata: Any) -> dict[str, Any]:
        """Builds a pod from a template; `metadata` overrides its fields. The apiserver generates the name."""
        template_meta = template.get("metadata") or {}
        inherited = {
            key: template_meta[key] for key in ("labels", "annotations", "finalizers") if template_meta.get(key)
        }
        generated = {"generateName": f"{self.meta.name}-", "ownerReferences": [self.controller_ref()]}
        pod_meta = {**inherited, "namespace": self.meta.namespace, **generated, **metadata}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": pod_meta, "spec": template.get("spec") or {}}


def claim_objects(
    owner: ControllerOwner, selector: LabelSelector, candidates: Iterable[T], collection: str
) -> tuple[list[T], list[Patch]]:
    """Returns the objects that the owner controls, and the patches that adopt or release others.

    An owner that is being deleted adopts nothing; an object that is being deleted is not adopted. Adopted objects count
    as owned only when the watch shows it, so while there are patches, create and delete nothing else.
    """
    owned: list[T] = []
    patches: list[Patch] = []
    for candidate in candidates:
        meta = candidate.metadata
        if (controller := meta.controller) is not None and controller.uid != owner.meta.uid:
            continue
        matches = selector.matches(meta.labels)
        is_owned = controller is not None
        if is_owned and matches:
            owned.append(candidate)
        elif owner.meta.deletionTimestamp is None and (is_owned or (matches and meta.deletionTimestamp is None)):
            reference = {"$patch": "delete", "uid": owner.meta.uid} if is_owned else owner.controller_ref()
            body = {"metadata": {"uid": meta.uid, "ownerReferences": [reference]}}
            # Adoption requires that the owner still exists: otherwise the objects that it orphaned would be garbage
            # collected.
            required_owner = None if is_owned else (owner.path, owner.meta.uid)
            patches.append(Patch(meta.path(collection), body, STRATEGIC_MERGE_PATCH, required_owner=required_owner))
    return owned, patches


def enqueue_owners(
    owned: Informer[Any],
    owners: Informer[Any],
    kind: str,
    enqueue: Callable[[str], None],
    selector: Callable[[Any], LabelSelector] = lambda owner: owner.spec.selector,
    on_create: bool = True,
) -> None:
    """After each change of an owned object, enqueues its owner; for an orphan, all `owners` that may adopt it.

    With `on_create`, also enqueues the owner when an object is created with that owner.
    """

    def on_change(old: OwnedObject | None, new: OwnedObject | None) -> None:
        for obj in (old, new):
            if obj is None:
                continue
            namespace = obj.metadata.namespace
            controller = obj.metadata.controller
            if controller is None:
                for owner in owners.in_namespace(namespace):
                    owner_selector = selector(owner)
                    if not owner_selector.is_empty and owner_selector.matches(obj.metadata.labels):
                        enqueue(owner.metadata.key)
            elif controller.kind == kind and (on_create or old is not None):
                enqueue(f"{namespace}/{controller.name}")

    owned.add_handler(on_change)


def index_by_controller(obj: OwnedObject) -> list[str]:
    """Indexes an object by namespace and controller UID; the namespace matters because anybody can name any UID."""
    controller = obj.metadata.controller
    return [f"{obj.metadata.namespace}/{controller.uid if controller is not None else ''}"]


def controlled_by(informer: Informer[T], owner: Meta) -> list[T]:
    """Returns the cached objects whose controller ownerReference points to `owner`.

    The informer needs the `index_by_controller` index.
    """
    return informer.by_index("controller", f"{owner.namespace}/{owner.uid}")


def owned_and_orphans(informer: Informer[T], owner: Meta) -> list[T]:
    """Returns the objects that `owner` controls, and the orphans in its namespace that it might adopt."""
    return controlled_by(informer, owner) + informer.by_index("controller", f"{owner.namespace}/")
