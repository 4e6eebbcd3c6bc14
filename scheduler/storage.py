"""The scheduler's cache of PVCs, PVs and StorageClasses, and the volume bindings that precede a pod's binding."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from component_base.tasks import first_of
from kubeclient.contracts import volumes
from kubeclient.informer import InformerFactory


@dataclass(frozen=True, slots=True)
class ClaimBinding:
    """A write that must precede the pod's binding: pre-binds `volume`, or sets the selected node on the PVC."""

    claim: volumes.PersistentVolumeClaim
    volume: volumes.PersistentVolume | None
    #: The resourceVersion of the claim in which the node is set.
    told_at: int = 0


class StorageCache:
    """Informer caches of PVCs, PVs, StorageClasses, VolumeAttachments and CSI objects."""

    def __init__(self, informers: InformerFactory) -> None:
        self.claims = informers.of(volumes.CLAIMS, volumes.PersistentVolumeClaim)
        self.volumes = informers.of(volumes.VOLUMES, volumes.PersistentVolume)
        self.classes = informers.of(volumes.CLASSES, volumes.StorageClass)
        self._csi_nodes = informers.of(volumes.CSI_NODES, volumes.CsiNode)
        self._attachments = informers.of(volumes.ATTACHMENTS, volumes.VolumeAttachment)
        self._csi_drivers = informers.of(volumes.CSI_DRIVERS, volumes.CsiDriver)
        self._capacities = informers.of(volumes.CAPACITIES, volumes.StorageCapacity)
        self._capacities.add_index("class", lambda one: [one.storageClassName])
        self.volumes.add_index("offered to", _offered_to)
        self._attachments.add_index("node", lambda one: [one.spec.nodeName])
        self._csi_nodes.add_index("driver", lambda one: [driver.name for driver in one.spec.drivers or ()])
        self._csi_nodes.add_handler(self._csi_node_changed)
        #: By node and driver: how many volumes can be attached.
        self.limits: dict[str, dict[str, int]] = {}

    def on_change(self, callback: Callable[[str | None], None]) -> None:
        """Registers a callback that receives the key of the PVC a change affects: "" for any, None for none
        (KEP-4247).
        """

        def on_volume(old: volumes.PersistentVolume | None, new: volumes.PersistentVolume | None) -> None:
            for one in (old, new):
                if one is not None and (one.spec.claimRef or one is new):
                    callback(one.spec.claimRef.key if one.spec.claimRef else "")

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

    def nodes_with(self, driver: str) -> set[str] | None:
        """Returns the nodes that have the CSI driver, or None unless it sets preventPodSchedulingIfMissing."""
        found = self._csi_drivers.get(driver)
        if found is None or not found.spec.preventPodSchedulingIfMissing:
            return None
        return {one.metadata.name for one in self._csi_nodes.indexed("driver", driver)}

    def attached(self, node: str) -> list[str]:
        """Returns the names of the PVs that are attached to the node, attaching or detaching."""
        return [one.spec.source.persistentVolumeName for one in self._attachments.indexed("node", node)]

    def volumes_for(self, claim: volumes.PersistentVolumeClaim) -> list[volumes.PersistentVolume]:
        """Returns the PVs of the PVC's StorageClass that are unclaimed or pre-bound to its name."""
        free = self.volumes.indexed("offered to", claim.class_name)
        return free + self.volumes.indexed("offered to", f"{claim.class_name} {claim.metadata.key}")

    def capacities(self, storage_class: volumes.StorageClass) -> Sequence[volumes.StorageCapacity] | None:
        """Returns the class's CSIStorageCapacity objects, or None if its driver does not publish capacity."""
        driver = self._csi_drivers.get(storage_class.provisioner)
        if driver is None or not driver.spec.storageCapacity:
            return None
        return self._capacities.indexed("class", storage_class.metadata.name)

    async def until_bound(self, bindings: Sequence[ClaimBinding], node: str, timeout: float) -> None:
        """Waits until the PVCs are bound. Raises ValueError if that fails for this node, or after `timeout` seconds."""

        def settled() -> bool:
            return all(self._is_bound(binding) for binding in bindings) or self._given_up(bindings, node) != ""

        claims = {one.claim.metadata.key for one in bindings}  # thousands of pods may wait for one provisioner
        chosen = {one.volume.metadata.name for one in bindings if one.volume is not None}
        try:
            async with asyncio.timeout(timeout):
                await first_of(self.claims.wait_for(settled, claims), self.volumes.wait_for(settled, chosen))
                # The claims' volumes have to be known as well.
                await self.volumes.wait_for(lambda: all(self._is_known(binding) for binding in bindings))
        except TimeoutError:
            raise ValueError("context deadline exceeded") from None
        if complaint := self._given_up(bindings, node):
            raise ValueError(complaint)

    def _is_bound(self, binding: ClaimBinding) -> bool:
        claim = self.claims.get(binding.claim.metadata.key)
        return claim is not None and claim.is_bound and claim.metadata.uid == binding.claim.metadata.uid

    def _is_known(self, binding: ClaimBinding) -> bool:
        claim = self.claims.get(binding.claim.metadata.key)
        if claim is None or not claim.spec.volumeName or claim.status.phase == "Lost":
            return True
        return self.volumes.get(claim.spec.volumeName) is not None

    def _given_up(self, bindings: Sequence[ClaimBinding], node: str) -> str:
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
            news = int(claim.metadata.resourceVersion or 0) > binding.told_at > 0
            if news and not claim.is_bound and claim.metadata.annotations.get(volumes.SELECTED_NODE) != node:
                return f'provisioning failed for PVC "{claim.metadata.name}"'
        return ""


def _offered_to(volume: volumes.PersistentVolume) -> list[str]:
    """Indexes an unclaimed PV by its StorageClass, and a claimed PV by its class and PVC."""
    reference = volume.spec.claimRef
    return [volume.class_name if reference is None else f"{volume.class_name} {reference.key}"]
