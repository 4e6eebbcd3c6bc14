"""The graph of owners and dependents of all kinds, by uid, built from metadata watches. Pure.

An owner that is referenced but was never seen is *virtual*: before any dependent is deleted, the apiserver is asked
once whether it exists. The same holds for references with the right uid but a wrong group, kind, namespace or name.
"""

import re

from msgspec import Struct

from kubeclient.discovery import Resource
from kubeclient.views import Meta, OwnerReference

ORPHAN = "orphan"
FOREGROUND = "foregroundDeletion"
_VERSION = re.compile(r"^(/apis/[^/]+)/[^/]+")


class Vertex(Struct, gc=False):
    """An object in the ownership graph. `collection` is its kind's REST path; empty for a virtual (unseen) owner."""

    uid: str
    collection: str
    meta: Meta
    #: The UIDs of its dependents. A dict, since most objects have none and an empty set takes three times the memory.
    dependents: dict[str, None] = {}
    #: For orphan deletion: the time by which all dependents have been observed, 0.0 before the first check.
    complete_at: float = 0.0
    #: The REST path at which it was deleted or last not found. Another reference may name a different, valid path.
    absent_at: str = ""

    @property
    def path(self) -> str:
        return self.meta.path(self.collection)

    @property
    def owners(self) -> tuple[OwnerReference, ...]:
        return self.meta.ownerReferences

    @property
    def is_virtual(self) -> bool:
        return not self.collection

    @property
    def is_deleting(self) -> bool:
        return self.meta.deletionTimestamp is not None

    @property
    def waits_for_dependents(self) -> bool:
        return self.is_deleting and FOREGROUND in self.meta.finalizers

    @property
    def orphans_dependents(self) -> bool:
        return self.is_deleting and ORPHAN in self.meta.finalizers


class OwnerGraph:
    """The graph of ownerReferences. `observe` and `forget` return the UIDs to enqueue after the change."""

    def __init__(self) -> None:
        self.vertices: dict[str, Vertex] = {}
        #: Everything that is served, in all versions, by apiVersion and kind; as in upstream, also in lower case.
        self.served: dict[tuple[str, str], Resource] = {}
        #: New invalid references: across namespaces, or from cluster-scoped objects to namespaced owners. The
        #: controller drains the list.
        self.misplaced: list[tuple[Vertex, OwnerReference]] = []

    def observe(self, collection: str, meta: Meta) -> set[str]:
        if (vertex := self.vertices.get(meta.uid)) is None:
            vertex = self.vertices[meta.uid] = Vertex(meta.uid, "", meta)
        if not (meta.ownerReferences or vertex.owners or vertex.dependents or meta.deletionTimestamp):  # fast path
            vertex.collection, vertex.meta, vertex.absent_at = collection, meta, ""
            return set()
        was_virtual, before, blocked = vertex.is_virtual, {o.uid for o in vertex.owners}, _blocked(vertex)
        vertex.collection, vertex.meta = collection, meta
        doubtful: set[str] = set()
        if was_virtual:
            before, vertex.absent_at = set(), ""
            doubtful = self._greet(vertex)
        after = {owner.uid for owner in vertex.owners}
        for gone in before - after:
            self._unlink(gone, meta.uid)
        for owner in vertex.owners:
            if (above := self.vertices.get(owner.uid)) is None:
                virtual = Meta(name=owner.name, namespace=meta.namespace, uid=owner.uid)
                above = self.vertices[owner.uid] = Vertex(owner.uid, "", virtual)
            above.dependents[meta.uid] = None
            if owner.uid not in before:
                self._check_place(vertex, owner, above)
        return doubtful | self._to_look_at(vertex, (before - after) | (blocked - _blocked(vertex)))

    def _greet(self, vertex: Vertex) -> set[str]:
        """Returns the dependents of a formerly virtual owner whose ownerReference does not match the observed
        object.
        """
        doubtful = set()
        for dependent in map(self.vertices.__getitem__, vertex.dependents):
            for owner in dependent.owners:
                if owner.uid == vertex.uid and not self.names(dependent, owner, vertex):
                    doubtful.add(dependent.uid)
                    self._check_place(dependent, owner, vertex)
        return doubtful

    def _check_place(self, vertex: Vertex, owner: OwnerReference, above: Vertex) -> None:
        if not above.is_virtual and above.meta.namespace not in ("", vertex.meta.namespace):
            self.misplaced.append((vertex, owner))

    def names(self, vertex: Vertex, owner: OwnerReference, above: Vertex) -> bool:
        """Returns whether an ownerReference matches the observed owner in group, kind, name and namespace."""
        resource = self.served.get((owner.apiVersion, owner.kind))
        if (
            resource is None
            or not equal_ignoring_version(resource.collection, above.collection)
            or owner.name != above.meta.name
        ):
            return False
        return above.meta.namespace in ("", vertex.meta.namespace)

    def _to_look_at(self, vertex: Vertex, freed_owners: set[str]) -> set[str]:
        wanted = {uid for uid in freed_owners if (o := self.vertices.get(uid)) and o.waits_for_dependents}
        if vertex.waits_for_dependents or vertex.orphans_dependents:
            wanted.add(vertex.uid)
            wanted.update(vertex.dependents)
        # An object with owners is processed after each change, since one of its owners may be gone already.
        for owner, above in ((one, self.vertices[one.uid]) for one in vertex.owners):
            if above.is_virtual or above.waits_for_dependents or not self.names(vertex, owner, above):
                wanted.add(vertex.uid)
        return wanted

    def forget(self, uid: str, is_deleted: bool = True) -> set[str]:
        """Removes an object and returns the UIDs to enqueue. `is_deleted` means that no API lookup has to
        confirm that.
        """
        if (vertex := self.vertices.pop(uid, None)) is None:
            return set()
        wanted = set(vertex.dependents)
        for owner in vertex.owners:
            self._unlink(owner.uid, uid)
            above = self.vertices.get(owner.uid)
            if above is not None and above.waits_for_dependents:
                wanted.add(above.uid)
        if vertex.dependents:
            # Stays as a virtual vertex while dependents refer to it.
            path = vertex.path if is_deleted and not vertex.is_virtual else vertex.absent_at
            self.vertices[uid] = Vertex(uid, "", vertex.meta, vertex.dependents, absent_at=path)
        return wanted

    def forget_kind(self, collection: str) -> set[str]:
        """Removes all objects of a kind that is no longer watched, since no delete events will arrive for them."""
        gone = [vertex.uid for vertex in self.vertices.values() if vertex.collection == collection]
        return set().union(*(self.forget(uid, is_deleted=False) for uid in gone))

    def _unlink(self, owner_uid: str, uid: str) -> None:
        owner = self.vertices.get(owner_uid)
        if owner is None:
            return
        owner.dependents.pop(uid, None)
        if owner.is_virtual and not owner.dependents:
            del self.vertices[owner_uid]

    def blocking(self, vertex: Vertex) -> list[Vertex]:
        """The dependents that block the foreground deletion of their owner."""
        return [one for one in map(self.vertices.__getitem__, vertex.dependents) if vertex.uid in _blocked(one)]

    def is_in_blocking_cycle(self, vertex: Vertex) -> bool:
        """Returns whether the object is part of a cycle of blockOwnerDeletion references in foreground deletion."""
        seen, left = set[str](), [vertex]
        while left and vertex.uid not in seen:
            below = [one for one in self.blocking(left.pop()) if one.uid not in seen]
            seen.update(one.uid for one in below)
            left += [one for one in below if one.waits_for_dependents]
        return vertex.uid in seen


def equal_ignoring_version(path: str, other: str) -> bool:
    """Whether two REST paths differ at most in the version of their group."""
    return path == other or _VERSION.sub(r"\1", path) == _VERSION.sub(r"\1", other)


def _blocked(vertex: Vertex) -> set[str]:
    return {owner.uid for owner in vertex.owners if owner.blockOwnerDeletion}
