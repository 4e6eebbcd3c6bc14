"""VolumeBinding: selects nodes that can use the pod's volumes.

With a bound claim, only the nodes that can reach its volume are possible. A claim whose class waits for the first
consumer gets a volume when the node is chosen: an existing one, or one that a provisioner creates for this node, if it
has room for it there (KEP-1472). While a claim with immediate binding is unbound, no node is possible.
"""

from collections.abc import Iterable

from kinds.podspec.node_matching import NodeSelector, NodeSelectorTerm, Requirement
from kubeclient.agreements import volumes
from scheduler import selectors
from scheduler.arrays import Mask, Scores, np
from scheduler.columns import NodeTable
from scheduler.plugins import FilterResult
from scheduler.pod_info import PodInfo
from scheduler.storage import Binding, Storage

NO_PROVISIONER = "kubernetes.io/no-provisioner"
CONFLICT = "node(s) didn't match PersistentVolume's node affinity"
NOTHING_TO_BIND = "node(s) didn't find available persistent volumes to bind"
NO_ROOM = "node(s) did not have enough free storage"
NO_SUCH_VOLUME = "node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)"
UNBOUND = "pod has unbound immediate PersistentVolumeClaims"


class VolumeBinding:
    name = "VolumeBinding"

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        #: By claim: the write that is under way for another pod, and its node. Pods that share a claim follow it.
        self._assumed: dict[str, tuple[Binding, str]] = {}
        self._taken: set[str] = set()  # the names of their volumes

    def assume(self, bindings: Iterable[Binding], node: str) -> None:
        """To be called before `bindings` are written; `forget` once their claims are bound, or if that has failed."""
        for one in bindings:
            if self._assumed.setdefault(one.claim.metadata.key, (one, node))[0] is one and one.volume is not None:
                self._taken.add(one.volume.metadata.name)

    def forget(self, bindings: Iterable[Binding]) -> None:
        for one in bindings:
            if self._assumed.get(one.claim.metadata.key, (None, ""))[0] is one:
                del self._assumed[one.claim.metadata.key]
                self._taken.discard(one.volume.metadata.name if one.volume is not None else "")

    def check(self, bindings: Iterable[Binding], table: NodeTable, node: str) -> None:
        """Raises ValueError if a claim has got a volume that the node cannot reach, by its provisioner or otherwise."""
        for one in bindings:
            claim = self._storage.claims.get(one.claim.metadata.key)
            volume = self._storage.volumes.get(claim.spec.volumeName) if claim is not None else None
            if volume is not None and not _selects(_required(volume), table, node):
                where = f'pv "{volume.metadata.name}" node affinity doesn\'t match node "{node}"'
                raise ValueError(f"{where}: no matching NodeSelectorTerms")

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        if not pod.claims:
            return FilterResult()
        reasons: dict[str, Mask] = {}
        claims, waiting = list[volumes.Claim](), list[volumes.Claim]()
        for key in pod.claims:
            claim = self._storage.claims.get(key)
            refusal = _refusal(pod, key, claim)
            if claim is None or refusal:
                return FilterResult(everywhere=refusal)
            claims.append(claim)
        for claim in claims:
            storage_class = self._storage.classes.get(claim.class_name)
            waits = storage_class is not None and storage_class.waits_for_consumer
            if claim.is_bound:
                volume = self._storage.volumes.get(claim.spec.volumeName)
                if volume is None:
                    _add(reasons, NO_SUCH_VOLUME, table.live.copy())
                else:
                    _add(reasons, CONFLICT, table.live & ~selectors.selector_mask(_required(volume), table))
            elif waits and not claim.spec.volumeName:  # the binder looks after a volume asked for by name
                waiting.append(claim)
            else:
                return FilterResult(everywhere=UNBOUND)
        if waiting and all(map(self._is_made_anywhere, waiting)):
            for claim in waiting:
                _add(reasons, NO_ROOM, table.live & ~self._room(claim, table))
        elif waiting:
            missing, full = table.live.copy(), np.zeros(table.size, dtype=np.bool_)
            room = {claim.metadata.key: self._room(claim, table) for claim in waiting}
            for name, row in table.rows.items():
                chosen = self.bindings_of(waiting, table, name)
                missing[row] = chosen is None
                full[row] = any(one.volume is None and not room[one.claim.metadata.key][row] for one in chosen or ())
            _add(reasons, NOTHING_TO_BIND, missing)
            _add(reasons, NO_ROOM, full)
        return FilterResult(reasons)

    def score(self, pod: PodInfo, table: NodeTable, feasible: Mask) -> Scores | None:
        """Nodes are better the smaller the part of the free storage is that the pod's new volumes take (KEP-4049).

        Present volumes that they would get count alone, compared with the claims' sizes.
        """
        claims = [claim for claim in map(self._storage.claims.get, pod.claims) if claim and not claim.is_bound]
        if not claims:
            return None
        scores, free = np.zeros(table.size), {claim.metadata.key: self._free(claim, table) for claim in claims}
        if all(map(self._is_made_anywhere, claims)) and not any((one >= 0).any() for one in free.values()):
            return scores
        for row in np.flatnonzero(feasible):
            bindings = self.bindings_of(claims, table, table.names[int(row)]) or []
            used: dict[str, tuple[int, int]] = {}
            for one in [one for one in bindings if one.volume is not None] or bindings:
                name, size = one.claim.class_name, volumes.storage(one.claim.spec.resources.requests)
                asked, room = used.get(name, (0, 0))
                if one.volume is not None:
                    room += volumes.storage(one.volume.spec.capacity)
                elif (room := int(free[one.claim.metadata.key][row])) < 0:
                    continue
                used[name] = asked + size, room
            marks = [100 - asked * 100 // room if 0 < room >= asked else 0 for asked, room in used.values()]
            scores[row] = int(sum(marks) / len(marks) + 0.5) if marks else 0
        return scores

    def _is_made_anywhere(self, claim: volumes.Claim) -> bool:
        """Whether it would get a new volume on every node, as most claims do. Then no node needs a look of its own."""
        found, meta = self._storage.classes.get(claim.class_name), claim.metadata
        if found is None or found.provisioner == NO_PROVISIONER or found.allowedTopologies:
            return False
        has_node = meta.key in self._assumed or meta.annotations.get(volumes.SELECTED_NODE)
        return not has_node and not self._storage.volumes_for(claim)

    def bindings(self, pod: PodInfo, table: NodeTable, node: str) -> list[Binding]:
        """`node` must have passed the filter."""
        claims = [claim for claim in map(self._storage.claims.get, pod.claims) if claim and not claim.is_bound]
        return self.bindings_of(claims, table, node) or []

    def bindings_of(self, claims: list[volumes.Claim], table: NodeTable, node: str) -> list[Binding] | None:
        """A different volume for each claim, smallest claim first; None if one of them finds none."""
        chosen: list[Binding] = []
        for claim in sorted(claims, key=lambda c: volumes.storage(c.spec.resources.requests)):
            one = self._binding(claim, chosen, table, node)
            if one is None:
                return None
            chosen.append(one)
        return chosen

    def _binding(self, claim: volumes.Claim, chosen: list[Binding], table: NodeTable, node: str) -> Binding | None:
        assumed, chosen_node = self._assumed.get(claim.metadata.key, (None, ""))
        if assumed is not None and assumed.volume is not None:
            return Binding(claim, assumed.volume) if _selects(_required(assumed.volume), table, node) else None
        # A provisioner that cannot serve the node removes the annotation. Until then, it may be at work there.
        chosen_node = chosen_node or claim.metadata.annotations.get(volumes.SELECTED_NODE, "")
        if chosen_node not in ("", node):
            return None
        if not chosen_node and (there := table.nodes[table.rows[node]]) is not None:
            offered, others = self._storage.volumes_for(claim, there.metadata.labels), [one.volume for one in chosen]
            free = [one for one in offered if one.metadata.name not in self._taken and one not in others]
            # With a volume that is reserved for it, the claim gets no other one.
            own = [one for one in free if one.spec.claimRef and not volumes.mismatch(one, claim, is_reserved=True)]
            volume = volumes.best_volume([one for one in own or free if _selects(_required(one), table, node)], claim)
            if volume is not None:
                return Binding(claim, volume)
        return Binding(claim, None) if self._can_be_made(claim, table, node) else None

    def _room(self, claim: volumes.Claim, table: NodeTable) -> Mask:
        """Nodes for which the provisioner can create a volume of the claim's size, as far as it tells."""
        found = self._storage.classes.get(claim.class_name)
        if found is None or self._storage.capacities(found) is None:
            return table.live
        return self._free(claim, table) >= 0

    def _free(self, claim: volumes.Claim, table: NodeTable) -> Scores:
        """How much storage the provisioner has for each node, if a volume of the claim's size fits; otherwise -1."""
        found = self._storage.classes.get(claim.class_name)
        size, free = volumes.storage(claim.spec.resources.requests), np.full(table.size, -1.0)
        for one in (self._storage.capacities(found) if found is not None else None) or ():
            if one.nodeTopology is not None and one.largest_volume >= size:
                free = np.where(selectors.labels_mask(one.nodeTopology, table) & (free < 0), float(one.free), free)
        return free

    def _can_be_made(self, claim: volumes.Claim, table: NodeTable, node: str) -> bool:
        found = self._storage.classes.get(claim.class_name)
        if found is None or found.provisioner == NO_PROVISIONER:
            return False
        terms = [[Requirement(e.key, "In", e.values) for e in t.matchLabelExpressions] for t in found.allowedTopologies]
        return not terms or _selects(NodeSelector(list(map(NodeSelectorTerm, terms))), table, node)


def _refusal(pod: PodInfo, key: str, claim: volumes.Claim | None) -> str:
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


def _required(volume: volumes.Volume) -> NodeSelector | None:
    return volume.spec.nodeAffinity.required if volume.spec.nodeAffinity is not None else None


def _selects(selector: NodeSelector | None, table: NodeTable, node: str) -> bool:
    """Looks at this node alone: it is asked for each volume and node, so columns would take their time squared."""
    there = table.nodes[table.rows[node]]
    return selector is None or (there is not None and selector.selects(node, there.metadata.labels))


def _add(reasons: dict[str, Mask], sentence: str, mask: Mask) -> None:
    if mask.any():
        reasons[sentence] = reasons[sentence] | mask if sentence in reasons else mask
