"""Tracks the device health that DRA drivers report, for pod statuses (KEP-4680)."""

import asyncio
import logging
from collections.abc import Callable, Iterable
from typing import Any

from apimachinery import Obj
from component_base.clock import Clock
from component_base.grpcio.channel import GrpcioChannel
from component_base.rpc import RpcError, service_in_package
from component_base.tasks import spawn
from skiff_pb.dra import health_pb2 as api

log = logging.getLogger(__name__)

_SERVICE = api.DESCRIPTOR.services_by_name["DRAResourceHealth"]
#: gRPC services by the version name that drivers register, in order of preference.
SERVICES = {"v1.DRAResourceHealth": _SERVICE, "v1alpha1.DRAResourceHealth": service_in_package(_SERVICE, "v1alpha1")}
#: Seconds for which a health report is valid, unless the driver sets a timeout.
HEALTH_TIMEOUT = 30.0
#: The delay before reconnecting to a driver.
RETRY_SECONDS = 5.0
#: The API's length limit for a health message.
MAX_MESSAGE_LENGTH = 1024


class DeviceHealth:
    """Caches the device health reports that DRA drivers stream."""

    def __init__(self, clock: Clock, on_change: Callable[[], None]) -> None:
        self._clock = clock
        self._on_change = on_change
        #: Per socket: (time received, reports by (driver, pool, device)). During an update, a driver has two sockets.
        self._reports: dict[str, tuple[float, dict[tuple[str, str, str], api.DeviceHealth]]] = {}
        #: By the driver's socket.
        self._watches: dict[str, asyncio.Task[None]] = {}

    def start_watch(self, driver: str, socket: str, offered: Iterable[str]) -> None:
        """Starts watching a driver's device health, if the optional health service is among those `offered`."""
        self.stop_watch(socket)
        if supported := [service for name, service in SERVICES.items() if name in offered]:
            self._watches[socket] = spawn(
                self._watch(driver, socket, supported[0]), f"health of the devices of {driver}"
            )

    def stop_watch(self, socket: str) -> None:
        if (watch := self._watches.pop(socket, None)) is not None:
            watch.cancel()

    async def _watch(self, driver: str, socket: str, service: Any) -> None:
        """Streams health reports and reconnects, until cancelled."""
        while True:
            channel = GrpcioChannel(f"unix://{socket}")
            try:
                async for response in channel.stream(service, "NodeWatchResources", api.NodeWatchResourcesRequest()):
                    self._record_reports(driver, socket, response.devices)
            except RpcError as error:
                log.debug("device health stream of driver %s failed: %s", driver, error)
            finally:
                self._record_reports(driver, socket, ())
                await channel.close()
            await self._clock.sleep(RETRY_SECONDS)

    def _record_reports(self, driver: str, socket: str, devices: Iterable[api.DeviceHealth]) -> None:
        _, previous = self._reports.pop(socket, (0.0, {}))
        if reports := {(driver, report.device.pool_name, report.device.device_name): report for report in devices}:
            self._reports[socket] = self._clock.monotonic(), reports  # the newest is last
        if reports != previous:
            self._on_change()

    def device_status(self, driver: str, pool: str, device: str) -> Obj:
        """Returns a device's health as shown in a pod's status; Unknown if the report is missing or stale."""
        key = (driver, pool, device)
        reports = reversed(self._reports.values())
        received_at, report = next(
            ((received_at, devices[key]) for received_at, devices in reports if key in devices), (0.0, None)
        )
        if (
            report is None
            or received_at + (max(report.health_check_timeout_seconds, 0) or HEALTH_TIMEOUT) < self._clock.monotonic()
        ):
            return {"health": "Unknown"}
        status: Obj = {"health": api.HealthStatus.Name(report.health).capitalize()}
        if message := report.message:
            status["message"] = (
                message if len(message) <= MAX_MESSAGE_LENGTH else f"{message[: MAX_MESSAGE_LENGTH - 3]}..."
            )
        return status
