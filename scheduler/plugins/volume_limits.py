"""VolumeRestrictions: some volumes can only be used by one pod. NodeVolumeLimits: a node can only have a limited number
attached. VolumeZone: a volume whose labels name a zone or region is used there.
"""

from collections import Counter
from collections.abc import Mapping

from kinds.podspec.node_matching import NodeSelector, NodeSelectorTerm, SelectorRequirement
from scheduler import selectors
from scheduler.arrays import np
from scheduler.cache import Cache
from scheduler.node_table import NodeTable
from scheduler.plugins import FilterResult
from scheduler.pod_info import PodInfo
from scheduler.storage import StorageCache

RWOP_CONFLICT = (
    "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod"
)
MAX_VOLUME_COUNT_EXCEEDED = "node(s) exceed max volume count"


class VolumeRestrictions:
    name = "VolumeRestrictions"

    def __init__(self, cache: Cache, storage: StorageCache) -> None:
        self._cache = cache
        self._storage = storage

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        claims = ((key, self._storage.claims.get(key)) for key in pod.pvc_keys)
        rwop_claims = {
            key for key, claim in claims if claim is not None and "ReadWriteOncePod" in claim.spec.accessModes
        }
        in_use = any(key in self._cache.pvc_ref_counts for key in rwop_claims)
        return FilterResult({RWOP_CONFLICT: table.live.copy()}) if in_use else FilterResult()


class NodeVolumeLimits:
    name = "NodeVolumeLimits"

    def __init__(self, cache: Cache, storage: StorageCache) -> None:
        self._cache = cache
        self._storage = storage

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        pod_volumes = self._csi_volumes(pod)
        if not pod_volumes:
            return FilterResult()
        result = FilterResult()
        for driver in set(pod_volumes.values()):
            if (driver_nodes := self._storage.nodes_with_driver(driver)) is not None:
                result.add(
                    f"{driver} CSI driver is not installed on the node", table.live & ~table.mask_of_names(driver_nodes)
                )
        full = np.zeros(table.size, dtype=np.bool_)
        for node, row in table.rows.items():
            if (limits := self._storage.limits.get(node, {})).keys().isdisjoint(pod_volumes.values()):
                continue
            # Most nodes are so far below their limits that their volumes need no deduplication.
            upper_bound = (
                len(pod_volumes) + self._cache.pvcs_by_node.get(node, 0) + len(self._storage.attached_volumes(node))
            )
            full[row] = upper_bound > min(limits.values()) and self._exceeds_limit(node, limits, pod_volumes)
        result.add(MAX_VOLUME_COUNT_EXCEEDED, full)
        return result

    def _exceeds_limit(self, node: str, limits: Mapping[str, int], pod_volumes: Mapping[str, str]) -> bool:
        attached: dict[str, str] = {}
        for other in self._cache.pods_by_node.get(node, {}).values():
            attached |= self._csi_volumes(other)
        for name in self._storage.attached_volumes(node):
            volume = self._storage.volumes.get(name)
            if volume is not None and volume.spec.csi is not None:
                attached[volume.spec.csi.unique_name] = volume.spec.csi.driver
        new = Counter(driver for name, driver in pod_volumes.items() if name not in attached)
        attached_counts = Counter(attached.values())
        return any(
            attached_counts[driver] + count > limits[driver] for driver, count in new.items() if driver in limits
        )

    def _csi_volumes(self, pod: PodInfo) -> dict[str, str]:
        """The CSI driver of each of the pod's volumes. An unbound claim counts for the driver that will create it."""
        drivers: dict[str, str] = {}
        for key in pod.pvc_keys:
            claim = self._storage.claims.get(key)
            if claim is None:
                continue
            volume = self._storage.volumes.get(claim.spec.volumeName)
            storage_class = self._storage.class_of(claim)
            if volume is not None:
                if volume.spec.csi is not None:
                    drivers[volume.spec.csi.unique_name] = volume.spec.csi.driver
            elif storage_class is not None:
                drivers[key] = storage_class.provisioner
        return drivers


ZONE_CONFLICT = "node(s) had no available volume zone"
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
        topologies = [topology for key in pod.pvc_keys for topology in self._pv_topologies(key)]
        if not topologies:
            return FilterResult()
        matching = table.live.copy()
        for label, values in topologies:
            mask = selectors.requirement_mask(SelectorRequirement(label, "In", values), table)
            if LABELS[label] != label:
                lacks_label = selectors.requirement_mask(SelectorRequirement(label, "DoesNotExist"), table)
                mask |= lacks_label & selectors.requirement_mask(
                    SelectorRequirement(LABELS[label], "In", values), table
                )
            matching &= mask
        # Nodes without any such label belong to a cluster without zones.
        has_topology = NodeSelector([NodeSelectorTerm([SelectorRequirement(label, "Exists")]) for label in LABELS])
        return FilterResult({ZONE_CONFLICT: selectors.selector_mask(has_topology, table) & ~matching})

    def _pv_topologies(self, key: str) -> list[tuple[str, list[str]]]:
        claim = self._storage.claims.get(key)
        volume = self._storage.volumes.get(claim.spec.volumeName) if claim is not None else None
        labels = volume.metadata.labels if volume is not None else {}
        topologies = [(label, labels[label].split("__")) for label in LABELS if label in labels]
        return [(label, values) for label, values in topologies if all(values)]
