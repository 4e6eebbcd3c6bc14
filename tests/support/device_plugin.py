"""A small device plugin, as hardware vendors write them: gRPC by grpcio, nothing of skiff but the messages."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import grpc

from skiff_pb.csi import registration_pb2 as registration
from skiff_pb.deviceplugin import v1beta1_pb2 as api


class DevicePlugin:
    def __init__(
        self,
        directory: Path,
        resource: str,
        devices: Sequence[str],
        *,
        prefers: str = "",
        resets: bool = False,
        nodes: Mapping[str, int] | None = None,
        answer: api.ContainerAllocateResponse | None = None,
    ) -> None:
        """`directory`: the kubelet's. `prefers`: the device to be given first. `resets`: wants a call before each
        start. `nodes`: the NUMA nodes of devices. `answer`: in addition to the name of the devices in GPUS.
        """
        self._directory, self._resource, self._nodes = directory, resource, nodes or {}
        self._prefers, self._resets = prefers, resets
        self._answer = answer or api.ContainerAllocateResponse()
        self._states = dict.fromkeys(devices, "Healthy")
        self._news = asyncio.Condition()
        self.calls: list[str] = []
        self.refusal = ""

    async def start(self) -> None:
        await self.listen()
        await self.register()

    async def listen(self) -> None:
        """For a kubelet that finds it by its socket."""
        self._server = grpc.aio.server()
        for package, name in ((api, "DevicePlugin"), (registration, "Registration")):
            service = package.DESCRIPTOR.services_by_name[name]
            handlers: dict[str, grpc.RpcMethodHandler[Any, Any]] = {}
            for method in service.methods:
                kind = (
                    grpc.unary_stream_rpc_method_handler
                    if method.server_streaming
                    else grpc.unary_unary_rpc_method_handler
                )
                request = getattr(package, method.input_type.name)
                handlers[method.name] = kind(
                    getattr(self, f"_{method.name}"), request.FromString, lambda message: message.SerializeToString()
                )
            self._server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service.full_name, handlers),))
        self._server.add_insecure_port(f"unix://{self._directory}/{self._resource.rpartition('/')[2]}.sock")
        await self._server.start()

    async def register(self, version: str = "v1beta1") -> None:
        request = api.RegisterRequest(
            version=version, endpoint=f"{self._resource.rpartition('/')[2]}.sock", resource_name=self._resource
        )
        async with grpc.aio.insecure_channel(f"unix://{self._directory}/kubelet.sock") as channel:
            call = channel.unary_unary(
                "/v1beta1.Registration/Register", api.RegisterRequest.SerializeToString, api.Empty.FromString
            )
            await call(request, timeout=100)

    async def stop(self) -> None:
        await self._server.stop(None)

    async def report(self, states: dict[str, str]) -> None:
        async with self._news:
            self._states = states
            self._news.notify_all()

    async def _GetInfo(self, _: registration.Empty, __: Any) -> registration.PluginInfo:
        endpoint = f"/var/lib/kubelet/plugins_registry/{self._resource.rpartition('/')[2]}.sock"  # as its pod sees it
        versions = ["v1alpha1", "v1beta1"]
        return registration.PluginInfo(
            type="DevicePlugin", name=self._resource, endpoint=endpoint, supported_versions=versions
        )

    async def _NotifyRegistrationStatus(self, told: registration.RegistrationStatus, _: Any) -> registration.Empty:
        self.calls.append(told.error or "registered")
        return registration.Empty()

    async def _GetDevicePluginOptions(self, _: api.Empty, __: Any) -> api.DevicePluginOptions:
        return api.DevicePluginOptions(
            pre_start_required=self._resets, get_preferred_allocation_available=bool(self._prefers)
        )

    async def _ListAndWatch(self, _: api.Empty, __: Any) -> AsyncIterator[api.ListAndWatchResponse]:
        near = {name: api.TopologyInfo(nodes=[api.NUMANode(ID=node)]) for name, node in self._nodes.items()}
        while True:
            devices = [api.Device(ID=one, health=state, topology=near.get(one)) for one, state in self._states.items()]
            yield api.ListAndWatchResponse(devices=devices)
            async with self._news:
                await self._news.wait()

    async def _GetPreferredAllocation(
        self, _: api.PreferredAllocationRequest, __: Any
    ) -> api.PreferredAllocationResponse:
        self.calls.append("GetPreferredAllocation")
        return api.PreferredAllocationResponse(
            container_responses=[api.ContainerPreferredAllocationResponse(deviceIDs=[self._prefers])]
        )

    async def _Allocate(self, request: api.AllocateRequest, context: Any) -> api.AllocateResponse:
        self.calls.append("Allocate")
        if self.refusal:
            await context.abort(grpc.StatusCode.INTERNAL, self.refusal)
        response = api.AllocateResponse()
        for container in request.container_requests:
            one = response.container_responses.add()
            one.MergeFrom(self._answer)
            one.envs["GPUS"] = ",".join(container.devices_ids)
            for name in container.devices_ids if not self._answer.ByteSize() else ():
                one.cdi_devices.add(name=f"{self._resource}={name}")
        return response

    async def _PreStartContainer(self, _: api.Devices, __: Any) -> api.Empty:
        self.calls.append("PreStartContainer")
        return api.Empty()
