"""What the scheduler keeps of claims, devices and volumes after many changes is what the present objects say."""

from __future__ import annotations

import random
from typing import Any

import msgspec
import pytest

from contracts.devices import CLAIMS, SLICES, ResourceClaim, ResourceSlice
from contracts.volumes import (
    ATTACHMENTS,
    CSI_NODES,
    VOLUMES,
    ClaimSpec,
    CsiNode,
    PersistentVolume,
    PersistentVolumeClaim,
    VolumeAttachment,
)
from kubeclient.informer import InformerFactory
from kubeclient.rest import WatchEvent
from kubeclient.views import Meta
from scheduler.devices.state import DraCache, ResourceClaimReservation
from scheduler.storage import StorageCache
from tests.support.manual_clock import ManualClock
from tests.unit.kubeclient.memory_api import MemoryApi

NODES = ("a", "b", "c")
VIEWS: dict[str, type[Any]] = {
    CLAIMS: ResourceClaim,
    SLICES: ResourceSlice,
    VOLUMES: PersistentVolume,
    ATTACHMENTS: VolumeAttachment,
    CSI_NODES: CsiNode,
}


class Followed:
    def __init__(self) -> None:
        self.informers = InformerFactory(MemoryApi().client(), ManualClock())
        self.devices = DraCache(self.informers)
        self.storage = StorageCache(self.informers)

    def show(self, type: str, path: str, body: dict[str, Any]) -> None:
        self.informers.informer_for(path, VIEWS[path]).apply(WatchEvent(type, msgspec.json.encode(body)))

    def offered(self, claim: str, kind: str) -> list[str]:
        expected = PersistentVolumeClaim(Meta(name=claim, namespace="default"), ClaimSpec(storageClassName=kind))
        return sorted(volume.metadata.name for volume in self.storage.volumes_for(expected))

    def known(self) -> list[object]:
        """All that plugins read."""
        return [
            self.devices.allocated,
            [[repr(pool.slices) for pool in self.devices.pools(node)] for node in NODES],
            self.storage.limits,
            [sorted(self.storage.attached_volumes(node)) for node in NODES],
            [self.offered(name, kind) for name in NODES for kind in ("fast", "slow")],
        ]


def allocation(rng: random.Random) -> dict[str, Any]:
    devices = rng.sample(range(6), 2)
    results = [{"driver": "x", "pool": "p", "device": f"d{n}", "adminAccess": rng.random() < 0.2} for n in devices]
    return {"devices": {"results": results}}


def random_object(rng: random.Random, path: str) -> dict[str, Any]:
    """Objects of the same name are often different ones, as their UIDs say."""
    name, node = rng.choice(NODES), rng.choice(NODES)
    meta = {"name": name, "uid": f"{path}-{name}-{rng.randrange(2)}"}
    match path:
        case _ if path == CLAIMS:
            status = {"allocation": allocation(rng)} if rng.random() < 0.5 else {}
            return {"metadata": {**meta, "namespace": "default"}, "status": status}
        case _ if path == SLICES:
            where = {"nodeName": node} if rng.random() < 0.7 else {"allNodes": True}
            pool = {"name": rng.choice(("p", "q")), "generation": rng.randrange(2), "resourceSliceCount": 1}
            return {"metadata": meta, "spec": {"driver": "x", "pool": pool, "devices": [{"name": name}], **where}}
        case _ if path == VOLUMES:
            owner = {"claimRef": {"namespace": "default", "name": node}} if rng.random() < 0.5 else {}
            return {"metadata": meta, "spec": {"storageClassName": rng.choice(("fast", "slow")), **owner}}
        case _ if path == ATTACHMENTS:
            return {"metadata": meta, "spec": {"nodeName": node, "source": {"persistentVolumeName": name}}}
    drivers = [{"name": "disk", "nodeID": "n", "allocatable": {"count": rng.randrange(5)}}] * rng.randrange(2)
    return {"metadata": meta, "spec": {"drivers": drivers}}


def test_volumes_of_other_claims_are_not_looked_at() -> None:
    followed = Followed()
    for name, owner in (("free", None), ("mine", "data"), ("taken", "other")):
        spec = {"claimRef": {"namespace": "default", "name": owner}} if owner else {}
        body = {"metadata": {"name": name}, "spec": {"storageClassName": "fast", **spec}}
        followed.show("ADDED", VOLUMES, body)
    assert (followed.offered("data", "fast"), followed.offered("data", "slow")) == (["free", "mine"], [])


@pytest.mark.parametrize("seed", range(8))
async def test_cache_matches_current_objects(seed: int) -> None:
    rng = random.Random(seed)
    followed = Followed()
    present: dict[tuple[str, str], dict[str, Any]] = {}
    decided: dict[str, ResourceClaimReservation] = {}
    for step in range(300):
        path = rng.choice(list(VIEWS))
        body = random_object(rng, path)
        at = path, body["metadata"]["name"]
        before = present.get(at)
        if before is not None and rng.random() < 0.3:
            del present[at]
            followed.show("DELETED", path, before)
            decided.pop(before["metadata"]["uid"], None)
        else:
            present[at] = body
            followed.show("ADDED" if before is None else "MODIFIED", path, body)
            if before is not None and before["metadata"]["uid"] != body["metadata"]["uid"]:
                decided.pop(before["metadata"]["uid"], None)
            if path == CLAIMS and body["status"]:
                decided.pop(body["metadata"]["uid"], None)
        for claim in followed.informers.informer_for(CLAIMS, ResourceClaim).values():
            if claim.status.allocation is None and rng.random() < 0.2:
                uid = claim.metadata.uid
                if uid in decided:
                    await followed.devices.forget([decided.pop(uid)], [])
                else:
                    decided[uid] = ResourceClaimReservation(claim, allocation(rng))
                    followed.devices.assume([decided[uid]])
        if step % 10:
            continue
        anew = Followed()
        for (kind, _), body in present.items():
            anew.show("ADDED", kind, body)
        anew.devices.assume(list(decided.values()))
        assert followed.known() == anew.known(), f"seed {seed}, step {step}"
