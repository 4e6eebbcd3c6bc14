"""The scheduler's cache of PVCs, PVs and StorageClasses, and the volume bindings that precede a pod's binding."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from component_base.tasks import wait_for_first
from contracts import volumes
from kubeclient.informer import InformerFactory


@dataclass(frozen=True, slots=True)
class ClaimBinding:
    """A planned binding of a PVC, which must be written before its pod is bound.

    It pre-binds the existing PV `volume` or, if that is None, sets the selected node on the PVC for dynamic
    provisioning.
    """

    claim: volumes.PersistentVolumeClaim
    volume: volumes.PersistentVolume | None
    #: The resourceVersion of the claim in which the node is set.
    written_revision: int = 0


class StorageCache:
    """Informer caches of PVCs, PVs, StorageClasses, VolumeAttachments and CSI objects."""

    def __init__(self, informers: InformerFactory) -> None:
        self.claims = informers.informer_for(volumes.CLAIMS, volumes.PersistentVolumeClaim)
        self.volumes = informers.informer_for(volumes.VOLUMES, volumes.PersistentVolume)
        self.classes = informers.informer_for(volumes.CLASSES, volumes.StorageClass)
        self._csi_nodes = informers.informer_for(volumes.CSI_NODES, volumes.CsiNode)
        self._attachments = informers.informer_for(volumes.ATTACHMENTS, volumes.VolumeAttachment)
        self._csi_drivers = informers.informer_for(volumes.CSI_DRIVERS, volumes.CsiDriver)
        self._capacities = informers.informer_for(volumes.CAPACITIES, volumes.StorageCapacity)
        self._capacities.add_index("class", lambda obj: [obj.storageClassName])
        self.volumes.add_index("offered to", _availability_index)
        self._attachments.add_index("node", lambda obj: [obj.spec.nodeName])
        self._csi_nodes.add_index("driver", lambda obj: [driver.name for driver in obj.spec.drivers or ()])
        self._csi_nodes.add_handler(self._csi_node_changed)
        #: By node and driver: how many volumes can be attached.
        self.limits: dict[str, dict[str, int]] = {}

    def on_change(self, callback: Callable[[str | None], None]) -> None:
        """Registers a callback for changes to storage objects, for queueing hints (KEP-4247).

        The callback receives the key of the affected PVC, "" if any PVC may be affected, or None if no PVC is.
        """

        def on_volume(old: volumes.PersistentVolume | None, new: volumes.PersistentVolume | None) -> None:
            for volume in (old, new):
                if volume is not None and (volume.spec.claimRef or volume is new):
                    callback(volume.spec.claimRef.key if volume.spec.claimRef else "")

        self.claims.add_key_handler(callback)
        self.volumes.add_handler(on_volume)
        self._attachments.add_key_handler(lambda key: callback(None))
        for informer in (self.classes, self._csi_nodes, self._csi_drivers, self._capacities):
            informer.add_key_handler(lambda key: callback(""))

    def _csi_node_changed(self, old: volumes.CsiNode | None, new: volumes.CsiNode | None) -> None:
        if old is not None:
            self.limits.pop(old.metadata.name, None)
        if new is not None and new.limits:
            self.limits[new.metadata.name] = new.limits

    def class_of(self, claim: volumes.PersistentVolumeClaim) -> volumes.StorageClass | None:
        return volumes.find_class(self.classes, claim.class_name)

    def nodes_with_driver(self, driver: str) -> set[str] | None:
        """Returns the nodes that have the CSI driver, or None unless it sets preventPodSchedulingIfMissing."""
        csi_driver = self._csi_drivers.get(driver)
        if csi_driver is None or not csi_driver.spec.preventPodSchedulingIfMissing:
            return None
        return {csi_node.metadata.name for csi_node in self._csi_nodes.by_index("driver", driver)}

    def attached_volumes(self, node: str) -> list[str]:
        """Returns the names of the PVs that are attached to the node, attaching or detaching."""
        return [va.spec.source.persistentVolumeName for va in self._attachments.by_index("node", node)]

    def volumes_for(self, claim: volumes.PersistentVolumeClaim) -> list[volumes.PersistentVolume]:
        """Returns the PVs of the PVC's StorageClass that are unclaimed or pre-bound to its name."""
        free = self.volumes.by_index("offered to", claim.class_name)
        return free + self.volumes.by_index("offered to", f"{claim.class_name} {claim.metadata.key}")

    def capacities(self, storage_class: volumes.StorageClass) -> Sequence[volumes.StorageCapacity] | None:
        """Returns the class's CSIStorageCapacity objects, or None if its driver does not publish capacity."""
        driver = self._csi_drivers.get(storage_class.provisioner)
        if driver is None or not driver.spec.storageCapacity:
            return None
        return self._capacities.by_index("class", storage_class.metadata.name)

    async def wait_until_bound(self, bindings: Sequence[ClaimBinding], node: str, timeout: float) -> None:
        """Waits until the PVCs are bound. Raises ValueError if that fails for this node, or after `timeout` seconds."""

        def is_done() -> bool:
            return all(self._is_bound(binding) for binding in bindings) or self._binding_error(bindings, node) != ""

        claim_keys = {b.claim.metadata.key for b in bindings}  # thousands of pods may wait for one provisioner
        volume_names = {b.volume.metadata.name for b in bindings if b.volume is not None}
        try:
            async with asyncio.timeout(timeout):
                await wait_for_first(
                    self.claims.wait_for(is_done, claim_keys), self.volumes.wait_for(is_done, volume_names)
                )
                # The claims' volumes have to be known as well.
                await self.volumes.wait_for(lambda: all(self._is_volume_cached(binding) for binding in bindings))
        except TimeoutError:
            raise ValueError("context deadline exceeded") from None
        if error := self._binding_error(bindings, node):
            raise ValueError(error)

    def _is_bound(self, binding: ClaimBinding) -> bool:
        claim = self.claims.get(binding.claim.metadata.key)
        return claim is not None and claim.is_bound and claim.metadata.uid == binding.claim.metadata.uid

    def _is_volume_cached(self, binding: ClaimBinding) -> bool:
        claim = self.claims.get(binding.claim.metadata.key)
        if claim is None or not claim.spec.volumeName or claim.status.phase == "Lost":
            return True
        return self.volumes.get(claim.spec.volumeName) is not None

    def _binding_error(self, bindings: Sequence[ClaimBinding], node: str) -> str:
        """Returns why binding has failed, or "".

        A provisioner rejects a node by removing the selected-node annotation.
        """
        for binding in bindings:
            claim = self.claims.get(binding.claim.metadata.key)
            if claim is None or claim.metadata.uid != binding.claim.metadata.uid:
                return f'could not find v1.PersistentVolumeClaim "{binding.claim.metadata.key}"'
            if binding.volume is not None and not claim.is_bound:
                volume = self.volumes.get(binding.volume.metadata.name)
                if volume is None or volume.metadata.uid != binding.volume.metadata.uid:
                    return f'could not find v1.PersistentVolume "{binding.volume.metadata.name}"'
            is_newer = int(claim.metadata.resourceVersion or 0) > binding.written_revision > 0
            if is_newer and not claim.is_bound and claim.metadata.annotations.get(volumes.SELECTED_NODE) != node:
                return f'provisioning failed for PVC "{claim.metadata.name}"'
        return ""


def _availability_index(volume: volumes.PersistentVolume) -> list[str]:
    """Indexes an unclaimed PV by its StorageClass, and a claimed PV by its class and PVC."""
    reference = volume.spec.claimRef
    return [volume.class_name if reference is None else f"{volume.class_name} {reference.key}"]
