"""Manages controller ownerReferences: adopts matching orphans and releases objects that no longer match."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Protocol, TypeVar

from kubeclient.events import reference_to
from kubeclient.informer import Informer
from kubeclient.plan import OutcomeEvents, Patch
from kubeclient.rest import STRATEGIC
from kubeclient.views import LabelSelector, Meta


class Owned(Protocol):
    @property
    def metadata(self) -> Meta: ...


T = TypeVar("T", bound=Owned)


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

    def reference(self) -> dict[str, Any]:
        whose = {"apiVersion": self.api_version, "kind": self.kind, "name": self.meta.name, "uid": self.meta.uid}
        return {**whose, "controller": True, "blockOwnerDeletion": True}

    def event_reference(self) -> dict[str, Any]:
        return reference_to(self.api_version, self.kind, self.meta)

    @property
    def makes(self) -> OutcomeEvents:
        """The SuccessfulCreate and FailedCreate Events for the owner's pods."""
        done, failed = ("SuccessfulCreate", "Created pod: {name}"), ("FailedCreate", "Error creating: {error}")
        return OutcomeEvents(self.event_reference(), done, failed)

    @property
    def removes(self) -> OutcomeEvents:
        done, failed = ("SuccessfulDelete", "Deleted pod: {name}"), ("FailedDelete", "Error deleting: {error}")
        return OutcomeEvents(self.event_reference(), done, failed)

    def pod(self, template: dict[str, Any], **metadata: Any) -> dict[str, Any]:
        """Builds a pod from a template; `metadata` overrides its fields. The apiserver generates the name."""
        given = template.get("metadata") or {}
        kept = {key: given[key] for key in ("labels", "annotations", "finalizers") if given.get(key)}
        own = {"generateName": f"{self.meta.name}-", "ownerReferences": [self.reference()]}
        whole = {**kept, "namespace": self.meta.namespace, **own, **metadata}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": whole, "spec": template.get("spec") or {}}


def claim(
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
        matches, is_ours = selector.matches(meta.labels), controller is not None
        if is_ours and matches:
            owned.append(candidate)
        elif owner.meta.deletionTimestamp is None and (is_ours or (matches and meta.deletionTimestamp is None)):
            reference = {"$patch": "delete", "uid": owner.meta.uid} if is_ours else owner.reference()
            body = {"metadata": {"uid": meta.uid, "ownerReferences": [reference]}}
            # Adoption requires that the owner still exists: otherwise the objects that it orphaned would be garbage
            # collected.
            under = None if is_ours else (owner.path, owner.meta.uid)
            patches.append(Patch(meta.path(collection), body, STRATEGIC, under=under))
    return owned, patches


def enqueue_owners(
    owned: Informer[Any],
    owners: Informer[Any],
    kind: str,
    enqueue: Callable[[str], None],
    selector: Callable[[Any], LabelSelector] = lambda owner: owner.spec.selector,
    new_ones: bool = True,
) -> None:
    """After each change of an owned object, enqueues its owner; for an orphan, all `owners` that may adopt it.

    With `on_create`, also enqueues the owner when an object is created with that owner.
    """

    def on_change(old: Owned | None, new: Owned | None) -> None:
        for found in (old, new):
            if found is None:
                continue
            namespace, controller = found.metadata.namespace, found.metadata.controller
            if controller is None:
                for owner in owners.in_namespace(namespace):
                    wanted = selector(owner)
                    if not wanted.is_empty and wanted.matches(found.metadata.labels):
                        enqueue(owner.metadata.key)
            elif controller.kind == kind and (new_ones or old is not None):
                enqueue(f"{namespace}/{controller.name}")

    owned.add_handler(on_change)


def by_controller(found: Owned) -> list[str]:
    """Indexes an object by namespace and controller UID; the namespace matters because anybody can name any UID."""
    controller = found.metadata.controller
    return [f"{found.metadata.namespace}/{controller.uid if controller is not None else ''}"]


def controlled(informer: Informer[T], owner: Meta) -> list[T]:
    """Returns the objects that `owner` controls. The informer needs the `by_controller` index."""
    return informer.indexed("controller", f"{owner.namespace}/{owner.uid}")


def owned_and_orphans(informer: Informer[T], owner: Meta) -> list[T]:
    """Returns the objects that `owner` controls, and the orphans in its namespace that it might adopt."""
    return controlled(informer, owner) + informer.indexed("controller", f"{owner.namespace}/")
