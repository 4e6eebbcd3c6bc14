"""VolumeRestrictions: some volumes can only be used by one pod. NodeVolumeLimits: a node can only have a limited number
attached. VolumeZone: a volume whose labels name a zone or region is used there.
"""

from collections import Counter
from collections.abc import Mapping

from kinds.podspec.node_matching import NodeSelector, NodeSelectorTerm, Requirement
from scheduler import selectors
from scheduler.arrays import np
from scheduler.cache import Cache
from scheduler.node_table import NodeTable
from scheduler.plugins import FilterResult
from scheduler.pod_info import PodInfo
from scheduler.storage import StorageCache

IN_USE = (
    "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod"
)
TOO_MANY = "node(s) exceed max volume count"


class VolumeRestrictions:
    name = "VolumeRestrictions"

    def __init__(self, cache: Cache, storage: StorageCache) -> None:
        self._cache = cache
        self._storage = storage

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        claims = ((key, self._storage.claims.get(key)) for key in pod.claims)
        alone = {key for key, claim in claims if claim is not None and "ReadWriteOncePod" in claim.spec.accessModes}
        taken = any(key in self._cache.users for key in alone)
        return FilterResult({IN_USE: table.live.copy()}) if taken else FilterResult()


class NodeVolumeLimits:
    name = "NodeVolumeLimits"

    def __init__(self, cache: Cache, storage: StorageCache) -> None:
        self._cache = cache
        self._storage = storage

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        wanted = self._volumes(pod)
        if not wanted:
            return FilterResult()
        result = FilterResult()
        for driver in set(wanted.values()):
            if (present := self._storage.nodes_with(driver)) is not None:
                result.add(f"{driver} CSI driver is not installed on the node", table.live & ~table.named(present))
        full = np.zeros(table.size, dtype=np.bool_)
        for node, row in table.rows.items():
            if (limits := self._storage.limits.get(node, {})).keys().isdisjoint(wanted.values()):
                continue
            # Most nodes are so far below their limits that their volumes need no deduplication.
            most = len(wanted) + self._cache.claims_on.get(node, 0) + len(self._storage.attached(node))
            full[row] = most > min(limits.values()) and self._is_full(node, limits, wanted)
        result.add(TOO_MANY, full)
        return result

    def _is_full(self, node: str, limits: Mapping[str, int], wanted: Mapping[str, str]) -> bool:
        present: dict[str, str] = {}
        for other in self._cache.on_node.get(node, {}).values():
            present |= self._volumes(other)
        for name in self._storage.attached(node):
            volume = self._storage.volumes.get(name)
            if volume is not None and volume.spec.csi is not None:
                present[volume.spec.csi.unique_name] = volume.spec.csi.driver
        new = Counter(driver for name, driver in wanted.items() if name not in present)
        have = Counter(present.values())
        return any(have[driver] + count > limits[driver] for driver, count in new.items() if driver in limits)

    def _volumes(self, pod: PodInfo) -> dict[str, str]:
        """The CSI driver of each of the pod's volumes. An unbound claim counts for the driver that will create it."""
        found: dict[str, str] = {}
        for key in pod.claims:
            claim = self._storage.claims.get(key)
            if claim is None:
                continue
            volume = self._storage.volumes.get(claim.spec.volumeName)
            storage_class = self._storage.classes.get(claim.class_name)
            if volume is not None:
                if volume.spec.csi is not None:
                    found[volume.spec.csi.unique_name] = volume.spec.csi.driver
            elif storage_class is not None:
                found[key] = storage_class.provisioner
        return found


ELSEWHERE = "node(s) had no available volume zone"
ZONE, REGION = "topology.kubernetes.io/zone", "topology.kubernetes.io/region"
#: PV topology labels, mapped to their current node label. Provisioned PVs use node affinity instead, but hand-written
#: PVs still have these.
LABELS = {
    "failure-domain.beta.kubernetes.io/zone": ZONE,
    "failure-domain.beta.kubernetes.io/region": REGION,
    ZONE: ZONE,
    REGION: REGION,
}


class VolumeZone:
    name = "VolumeZone"

    def __init__(self, storage: StorageCache) -> None:
        self._storage = storage

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        places = [place for key in pod.claims for place in self._places(key)]
        if not places:
            return FilterResult()
        fitting = table.live.copy()
        for label, values in places:
            mask = selectors.column_mask(Requirement(label, "In", values), table)
            if LABELS[label] != label:
                without = selectors.column_mask(Requirement(label, "DoesNotExist"), table)
                mask |= without & selectors.column_mask(Requirement(LABELS[label], "In", values), table)
            fitting &= mask
        # Nodes without any such label belong to a cluster without zones.
        known = NodeSelector([NodeSelectorTerm([Requirement(label, "Exists")]) for label in LABELS])
        return FilterResult({ELSEWHERE: selectors.selector_mask(known, table) & ~fitting})

    def _places(self, key: str) -> list[tuple[str, list[str]]]:
        claim = self._storage.claims.get(key)
        volume = self._storage.volumes.get(claim.spec.volumeName) if claim is not None else None
        labels = volume.metadata.labels if volume is not None else {}
        found = [(label, labels[label].split("__")) for label in LABELS if label in labels]
        return [(label, values) for label, values in found if all(values)]
