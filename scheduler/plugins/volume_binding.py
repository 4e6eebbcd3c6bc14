"""VolumeBinding: selects nodes that can use the pod's volumes.

With a bound claim, only the nodes that can reach its volume are possible. A claim whose class waits for the first
consumer gets a volume when the node is chosen: an existing one, or one that a provisioner creates for this node, if it
has room for it there (KEP-1472). While a claim with immediate binding is unbound, no node is possible.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import chain

import msgspec

from kinds.podspec.node_matching import NodeSelector, NodeSelectorTerm, Requirement
from kubeclient.contracts import volumes
from scheduler import selectors
from scheduler.arrays import Mask, Scores, np
from scheduler.node_table import NodeTable
from scheduler.plugins import FilterResult
from scheduler.pod_info import PodInfo
from scheduler.storage import ClaimBinding, StorageCache

NO_PROVISIONER = "kubernetes.io/no-provisioner"
CONFLICT = "node(s) didn't match PersistentVolume's node affinity"
NOTHING_TO_BIND = "node(s) didn't find available persistent volumes to bind"
NO_ROOM = "node(s) did not have enough free storage"
NO_SUCH_VOLUME = "node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)"
UNBOUND = "pod has unbound immediate PersistentVolumeClaims"


@dataclass(frozen=True, slots=True)
class VolumeCandidates:
    """The existing PV or the dynamic provisioning available on each node for an unbound PVC of `size` bytes."""

    claim: volumes.PersistentVolumeClaim
    size: int
    present: dict[int, volumes.PersistentVolume]
    #: The nodes on which the PVC can get an existing or a newly provisioned PV.
    served: Mask
    #: The provisioner's free capacity by node row, where this size fits; None without storage capacity tracking.
    free: dict[int, int] | None


class VolumeBinding:
    name = "VolumeBinding"

    def __init__(self, storage: StorageCache) -> None:
        self._storage = storage
        #: PVC key -> the binding in progress for another pod, and its node. Pods that share the PVC must use the same
        #: one.
        self._assumed: dict[str, tuple[ClaimBinding, str]] = {}
        self._taken: set[str] = set()  # the names of their volumes
        #: The last filtered pod and its candidates, reused for the rest of its scheduling cycle.
        self._filtered: tuple[PodInfo | None, list[VolumeCandidates]] = None, []

    def assume(self, bindings: Iterable[ClaimBinding], node: str) -> None:
        """Reserves `bindings` in memory before they are written. Call `forget` once they are bound or have failed."""
        for one in bindings:
            if self._assumed.setdefault(one.claim.metadata.key, (one, node))[0] is one and one.volume is not None:
                self._taken.add(one.volume.metadata.name)

    def forget(self, bindings: Iterable[ClaimBinding]) -> None:
        for one in bindings:
            if self._assumed.get(one.claim.metadata.key, (None, ""))[0] is one:
                del self._assumed[one.claim.metadata.key]
                self._taken.discard(one.volume.metadata.name if one.volume is not None else "")

    def check(self, bindings: Iterable[ClaimBinding], table: NodeTable, node: str) -> None:
        """Raises ValueError if a PVC was bound to a PV whose node affinity does not match the node."""
        for one in bindings:
            claim = self._storage.claims.get(one.claim.metadata.key)
            volume = self._storage.volumes.get(claim.spec.volumeName) if claim is not None else None
            if volume is not None and not selectors.selects_node(_required(volume), table, node):
                where = f'pv "{volume.metadata.name}" node affinity doesn\'t match node "{node}"'
                raise ValueError(f"{where}: no matching NodeSelectorTerms")

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        if not pod.claims:
            return FilterResult()
        result = FilterResult()
        claims: list[volumes.PersistentVolumeClaim] = []
        for key in pod.claims:
            claim = self._storage.claims.get(key)
            reason = _rejection_reason(pod, key, claim)
            if claim is None or reason:
                return FilterResult(everywhere=reason)
            claims.append(claim)
        for claim in claims:
            storage_class = self._storage.classes.get(claim.class_name)
            waits = storage_class is not None and storage_class.waits_for_consumer
            if claim.is_bound:
                volume = self._storage.volumes.get(claim.spec.volumeName)
                if volume is None:
                    result.add(NO_SUCH_VOLUME, table.live.copy())
                else:
                    result.add(CONFLICT, table.live & ~selectors.selector_mask(_required(volume), table))
            elif not waits or claim.spec.volumeName:  # the PV controller binds a PVC that names its volume
                return FilterResult(everywhere=UNBOUND)
        supplies, served = self._supplies(pod, table), table.live
        self._filtered = pod, supplies
        for candidates in supplies:
            served = served & candidates.served
        result.add(NOTHING_TO_BIND, table.live & ~served)
        for candidates in supplies:
            if candidates.free is not None:
                result.add(NO_ROOM, served & ~table.mask([*candidates.present, *candidates.free]))
        return result

    def score(self, pod: PodInfo, table: NodeTable, feasible: Mask) -> Scores | None:
        """Scores nodes higher the smaller the share of free storage that the pod's new volumes take (KEP-4049).

        If existing PVs match, only their capacity counts, compared with the PVCs' requests.
        """
        supplies = self._recalled(pod, table)
        if not any(candidates.present or candidates.free for candidates in supplies):
            return np.zeros(table.size) if supplies else None
        scores = np.zeros(table.size)
        for candidates in supplies:
            feasible = feasible & candidates.served  # a profile may do without the filter
        for row in map(int, np.flatnonzero(feasible)):
            used: dict[str, tuple[int, int]] = {}
            for candidates in [candidates for candidates in supplies if row in candidates.present] or supplies:
                requested, capacity = used.get(name := candidates.claim.class_name, (0, 0))
                if row in candidates.present:
                    used[name] = (
                        requested + candidates.size,
                        capacity + volumes.storage(candidates.present[row].spec.capacity),
                    )
                elif candidates.free and row in candidates.free:
                    used[name] = requested + candidates.size, candidates.free[row]
            marks = [
                100 - requested * 100 // capacity if 0 < capacity >= requested else 0
                for requested, capacity in used.values()
            ]
            scores[row] = int(sum(marks) / len(marks) + 0.5) if marks else 0
        return scores

    def bindings(self, pod: PodInfo, table: NodeTable, node: str) -> list[ClaimBinding]:
        """Returns the bindings for the pod's unbound PVCs on `node`, which must have just passed the filter."""
        supplies, row = self._recalled(pod, table), table.rows[node]
        is_served = all(one.served[row] for one in supplies)
        return [ClaimBinding(one.claim, one.present.get(row)) for one in supplies if is_served]

    def _recalled(self, pod: PodInfo, table: NodeTable) -> list[VolumeCandidates]:
        return self._filtered[1] if self._filtered[0] is pod else self._supplies(pod, table)

    def _supplies(self, pod: PodInfo, table: NodeTable) -> list[VolumeCandidates]:
        """Returns the candidates for each unbound PVC of the pod. The smallest PVC chooses first."""
        claims = [claim for claim in map(self._storage.claims.get, pod.claims) if claim and not claim.is_bound]
        found: list[VolumeCandidates] = []
        for claim in sorted(claims, key=lambda one: volumes.storage(one.spec.resources.requests)):
            offered, made = self._sources(claim, table)
            present, size = _first_reached(offered, found, table), volumes.storage(claim.spec.resources.requests)
            found.append(
                VolumeCandidates(claim, size, present, made | table.mask(present), self._free(claim, size, table))
            )
        return found

    def _sources(
        self, claim: volumes.PersistentVolumeClaim, table: NodeTable
    ) -> tuple[list[volumes.PersistentVolume], Mask]:
        """The volumes that the claim may get, the best first, and the nodes for which a new one may be made."""
        assumed, node = self._assumed.get(claim.metadata.key, (None, ""))
        if assumed is not None and assumed.volume is not None:
            return [assumed.volume], table.mask(())
        made = _provisioned(self._storage.classes.get(claim.class_name), table)
        # A provisioner that cannot serve the node removes the annotation. Until then, it may be at work there.
        if node := node or claim.metadata.annotations.get(volumes.SELECTED_NODE, ""):
            return [], made & table.named([node])
        free = (one for one in self._storage.volumes_for(claim) if one.metadata.name not in self._taken)
        fitting = [one for one in free if volumes.can_serve(one, claim)]
        # With a volume that is reserved for it, the claim gets no other one.
        return [one for one in fitting if one.spec.claimRef] or sorted(fitting, key=volumes.preference), made

    def _free(self, claim: volumes.PersistentVolumeClaim, size: int, table: NodeTable) -> dict[int, int] | None:
        found = self._storage.classes.get(claim.class_name)
        if found is None or (capacities := self._storage.capacities(found)) is None:
            return None
        free: dict[int, int] = {}
        for one in reversed(capacities):  # of several for a node, the first counts
            if one.nodeTopology is not None and one.largest_volume >= size:
                free |= dict.fromkeys(selectors.labels_rows(one.nodeTopology, table), one.free)
        return free


def _first_reached(
    offered: list[volumes.PersistentVolume], earlier: list[VolumeCandidates], table: NodeTable
) -> dict[int, volumes.PersistentVolume]:
    """Returns per node row the first accessible PV that no `earlier` PVC of the pod gets on that node."""
    found: dict[int, volumes.PersistentVolume] = {}
    seen: Counter[bytes] = Counter()
    for volume in offered:
        reach = msgspec.json.encode(required := _required(volume))
        seen[reach] += 1
        if seen[reach] > len(earlier) + 1:  # these nodes have had a better volume for each claim
            continue
        parts = [selectors.term_rows(term, table) for term in required.nodeSelectorTerms] if required else []
        for row in chain(*parts) if required else table.rows.values():
            if row not in found and all(one.present.get(row) is not volume for one in earlier):
                found[row] = volume
    return found


def _provisioned(found: volumes.StorageClass | None, table: NodeTable) -> Mask:
    """The nodes for which volumes of a class can be made."""
    if found is None or found.provisioner == NO_PROVISIONER:
        return table.mask(())
    terms = [[Requirement(e.key, "In", e.values) for e in t.matchLabelExpressions] for t in found.allowedTopologies]
    return selectors.selector_mask(NodeSelector(list(map(NodeSelectorTerm, terms))) if terms else None, table)


def _rejection_reason(pod: PodInfo, key: str, claim: volumes.PersistentVolumeClaim | None) -> str:
    """Why the pod may not use the claim, however it is bound; "" if it may."""
    name = key.partition("/")[2]
    if claim is None and key in pod.own_claims:
        return f'waiting for ephemeral volume controller to create the persistentvolumeclaim "{name}"'
    if claim is None:
        return f'persistentvolumeclaim "{name}" not found'
    if claim.status.phase == "Lost":
        return f'persistentvolumeclaim "{name}" bound to non-existent persistentvolume "{claim.spec.volumeName}"'
    if claim.metadata.deletionTimestamp is not None:
        return f'persistentvolumeclaim "{name}" is being deleted'
    owner = claim.metadata.controller
    if key in pod.own_claims and (owner is None or owner.uid != pod.uid):
        return f"PVC {key} was not created for pod {pod.key} (pod is not owner)"
    return ""


def _required(volume: volumes.PersistentVolume) -> NodeSelector | None:
    return volume.spec.nodeAffinity.required if volume.spec.nodeAffinity is not None else None
