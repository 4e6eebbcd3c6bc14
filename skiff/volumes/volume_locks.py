"""Gives one attempt of one VolumeTransfer the records of its volumes."""

from collections.abc import Callable
from functools import partial
from typing import Any

import msgspec
from msgspec.structs import replace

from apimachinery import Obj
from component_base.polling import poll
from contracts.storage_operations import TRANSFERS, Phase, VolumeTransfer
from skiff.errors import CommandError
from skiff.operations.claimed_operation import ClaimedOperation, LostOperationError
from skiff.operations.cluster import Volume

WAIT_SECONDS = 600.0


class VolumeLocks:
    """All methods raise CommandError, StatusError or TransportError."""

    def __init__(self, operation: ClaimedOperation[VolumeTransfer]) -> None:
        self._operation = operation
        self._cluster = operation.cluster
        metadata = operation.object.metadata
        self._prefix = f"{metadata.name}/{metadata.uid}/"
        self._holder = f"{self._prefix}{operation.status.attempts}"
        #: Sorted, so that two transfers cannot wait for each other.
        self._names = sorted({volume.name for volume in operation.object.spec.volumes})

    async def acquire(self) -> list[Volume]:
        """Waits for other transfers, and returns the volumes that exist."""
        attempts = poll(self._cluster.clock, 1, WAIT_SECONDS)
        volumes = []
        for name in self._names:
            async for attempt in attempts:
                volume = await self._take_if_abandoned(name)
                if volume is None or volume.record.transfer == self._holder:
                    break
                message = f"PVC {volume.claim} is busy with volumetransfer/{volume.record.transfer.partition('/')[0]}"
                if attempt.is_last:
                    raise CommandError(f"{message}; try again later, or cancel that with `kubectl delete`")
                if self._operation.status.message != message:
                    self._operation.report(message)
            volumes += [volume] if volume else []
        return volumes

    async def _take_if_abandoned(self, name: str) -> Volume | None:
        """Returns a volume once this transfer or another live one has it; None if it does not exist."""
        while (volume := await self._cluster.find_volume(name)) and volume.record.transfer != self._holder:
            if not await self._is_abandoned(volume.record.transfer):
                break
            await self._cluster.update(name, partial(self._take_from, volume.record.transfer))
        return volume

    def _take_from(self, holder: str, volume: Volume) -> Obj | None:
        # An interrupted attempt begins again while the pods run, unless its copies are complete.
        stopped = volume.record.stopped and self._operation.status.phase == Phase.SWITCHING
        record = replace(volume.record, transfer=self._holder, stopped=stopped)
        return volume.patch(record) if volume.record.transfer == holder else None

    def _is_own(self, holder: str) -> bool:
        return holder.startswith(self._prefix) and int(holder.rpartition("/")[2]) <= self._operation.status.attempts

    async def _is_abandoned(self, holder: str) -> bool:
        if not holder or self._is_own(holder):
            return True
        if holder.startswith(self._prefix):
            raise LostOperationError("another coordinator has taken the transfer over")
        body = await self._cluster.find(f"{TRANSFERS}/{holder.partition('/')[0]}")
        other = msgspec.convert(body, VolumeTransfer) if body else None
        return other is None or other.metadata.uid not in holder or other.status.phase.is_final

    async def update(self, make_patch: Callable[[Volume], Obj | None]) -> list[Volume]:
        """Changes the volumes that exist, and returns them. Fails if the lock of one is lost."""

        def checked(volume: Volume) -> Obj | None:
            if volume.record.transfer != self._holder:
                raise LostOperationError(f"PVC {volume.claim} is no longer locked for this transfer")
            return make_patch(volume)

        return [volume for name in self._names if (volume := await self._cluster.update(name, checked))]

    async def set(self, **fields: Any) -> list[Volume]:
        return await self.update(lambda volume: volume.patch(replace(volume.record, **fields)))

    async def release(self) -> None:
        """Lets pods start again, and other transfers run."""

        def unlock(volume: Volume) -> Obj | None:
            record = replace(volume.record, transfer="", stopped=False)
            return volume.patch(record) if self._is_own(volume.record.transfer) else None

        for name in self._names:
            await self._cluster.update(name, unlock)
