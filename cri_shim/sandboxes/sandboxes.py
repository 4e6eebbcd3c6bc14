"""The pod sandbox lifecycle: creates and removes its network namespace and its pause container."""

import asyncio
import json
import logging
import socket
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from apimachinery.quantity import Quantity
from component_base import tasks
from component_base.arp import ETHERNET, build_gratuitous_arp
from component_base.rpc import Code, RpcError
from cri_shim import linux_syscalls
from cri_shim.backend import SandboxBackend
from cri_shim.cni import CniAttachment, CniError, load_network_list, load_pod_networks, parse_network_list, pod_ips
from cri_shim.records import SandboxRecord
from cri_shim.sandboxes import sandbox_files
from cri_shim.shim_context import ShimContext
from skiff_pb.cri import runtime_pb2 as cri

logger = logging.getLogger(__name__)

INTERFACE = "eth0"
PROTOCOLS = {cri.TCP: "tcp", cri.UDP: "udp", cri.SCTP: "sctp"}


def cni_attachment(record: SandboxRecord, config: cri.PodSandboxConfig) -> CniAttachment:
    """Builds the arguments that CNI plugins receive for a pod sandbox, including the standard K8S_POD_* values."""
    metadata = config.metadata
    args = {
        "IgnoreUnknown": "1",
        "K8S_POD_NAMESPACE": metadata.namespace,
        "K8S_POD_NAME": metadata.name,
        "K8S_POD_INFRA_CONTAINER_ID": record.id,
        "K8S_POD_UID": metadata.uid,
    }
    capabilities: dict[str, Any] = {"io.kubernetes.cri.pod-annotations": dict(config.annotations)}
    mappings = [
        {
            "hostPort": mapping.host_port,
            "containerPort": mapping.container_port,
            "protocol": PROTOCOLS[mapping.protocol],
            "hostIP": mapping.host_ip,
        }
        for mapping in config.port_mappings
        if mapping.host_port > 0
    ]
    if mappings:
        capabilities["portMappings"] = mappings
    limits = bandwidth_limits(config.annotations)
    if limits:
        capabilities["bandwidth"] = limits
    if config.HasField("dns_config"):
        dns = config.dns_config
        lists = {"servers": dns.servers, "searches": dns.searches, "options": dns.options}
        capabilities["dns"] = {name: list(values) for name, values in lists.items()}
    return CniAttachment(record.id, record.netns, INTERFACE, args, capabilities)


def bandwidth_limits(annotations: Mapping[str, str]) -> dict[str, int]:
    """Returns bandwidth plugin limits in bits per second from pod annotations. Out-of-range values are ignored."""
    limits: dict[str, int] = {}
    for direction in ("ingress", "egress"):
        with suppress(ValueError):
            rate = Quantity.parse(annotations.get(f"kubernetes.io/{direction}-bandwidth", "0")).value()
            if 1_000 <= rate <= 10**15:
                # The burst is one second of traffic. Other runtimes allow 256 MB before any limit applies.
                limits |= {f"{direction}Rate": rate, f"{direction}Burst": min(max(rate, 2**20), 2**31 - 1)}
    return limits


class SandboxLifecycle:
    def __init__(self, shim: ShimContext, backend: SandboxBackend) -> None:
        self._shim = shim
        self._backend = backend
        self._reserved_names: set[str] = set()

    async def run(self, config: cri.PodSandboxConfig, handler: str) -> str:
        try:
            self._shim.settings.runtime_binary(handler)
        except ValueError as error:
            raise RpcError(Code.INVALID_ARGUMENT, str(error)) from error
        if not config.HasField("metadata"):
            raise RpcError(Code.INVALID_ARGUMENT, "sandbox config must include metadata")
        name = _unique_name(config)
        existing_id = next(
            (record.id for record in self._shim.store.sandboxes.values() if _unique_name(record.pod_config()) == name),
            None,
        )
        if existing_id or name in self._reserved_names:
            owner = existing_id or "a sandbox that is being created"
            raise RpcError(Code.ALREADY_EXISTS, f'failed to reserve sandbox name "{name}": it is reserved for {owner}')
        self._reserved_names.add(name)
        try:
            return await self._run(config, handler)
        finally:
            self._reserved_names.discard(name)

    async def _run(self, config: cri.PodSandboxConfig, handler: str) -> str:
        shim = self._shim
        record = SandboxRecord(
            id="", config=config.SerializeToString(), runtime_handler=handler, created_at=shim.now_ns()
        )
        if config.linux.security_context.namespace_options.network != cri.NODE:
            try:
                directory = shim.settings.cni_conf_dir
                network, bundled = await asyncio.to_thread(load_pod_networks, directory, config.annotations)
                shim.cni.check_plugins(network)
            except CniError as error:
                raise RpcError(Code.UNKNOWN, f"failed to setup network for sandbox: {error}") from error
            record.network_list = network.to_json()
            if bundled is not None:
                record.bundled_list = bundled.to_json()
        try:
            await self._backend.create(record, config)
            # CNI and runc each take a tenth of a second and are independent, so they run in parallel.
            await tasks.wait_for_all(self._attach_network(record, config), self._start_pause(record, config))
            await shim.store.save(record)  # a record without a PID counts as incomplete, also after a restart
            shim.store.sandboxes[record.id] = record
            shim.store.live_sandboxes.add(record.id)
        except BaseException as error:  # after any error, release the pod's IP and processes
            await asyncio.shield(self._roll_back(record))
            if isinstance(error, RpcError) or not isinstance(error, Exception):
                raise
            code = Code.INVALID_ARGUMENT if isinstance(error, ValueError | ArithmeticError) else Code.UNKNOWN
            raise RpcError(code, f"failed to setup sandbox {config.metadata.name}: {error}") from error
        return record.id

    async def _attach_network(self, record: SandboxRecord, config: cri.PodSandboxConfig) -> None:
        if not record.netns:
            return
        network = parse_network_list(record.network_list, "the network list")
        result = await self._shim.cni.add(network, cni_attachment(record, config))
        record.cni_result = json.dumps(result)
        record.ips = pod_ips(result)
        if not record.ips:
            raise CniError(f"network {network.name} assigned no IP address to the pod")
        await send_gratuitous_arp(record.netns, INTERFACE, record.ips)

    async def _start_pause(self, record: SandboxRecord, config: cri.PodSandboxConfig) -> None:
        await asyncio.to_thread(sandbox_files.prepare_sandbox_files, self._shim.settings, record.id, config)
        await self._backend.start(record)

    async def _roll_back(self, record: SandboxRecord) -> None:
        """Removes an incomplete sandbox. If that fails, it stays listed, so that the kubelet tries again."""
        if not record.id:
            return
        try:
            await self._stop(record)
            await self._remove(record)
        except (RpcError, CniError, OSError) as error:
            logger.warning("sandbox %s could not be cleaned up after a failed start: %s", record.id, error)
            self._shim.store.sandboxes[record.id] = record

    async def stop(self, sandbox_id: str) -> None:
        """Stops a sandbox and tears down its network. Idempotent. The caller must have stopped its containers."""
        record = self._shim.store.sandbox(sandbox_id)
        async with self._shim.store.transient_state(record.id).lock:
            try:
                await self._stop(record)
            except (CniError, OSError) as error:
                raise RpcError(Code.UNKNOWN, f'failed to stop sandbox "{record.id}": {error}') from error

    async def _stop(self, record: SandboxRecord) -> None:
        shim = self._shim
        # No longer live, so its exit is expected.
        shim.store.live_sandboxes.discard(record.id)
        # Recorded first: after an interrupted stop, the next shim must not report half a network as ready.
        if not record.stopped:
            record.stopped = True
            if record.id in shim.store.sandboxes:
                try:
                    await shim.store.save(record)
                except RpcError:  # a full disk must not keep a pod running; it is tried again below
                    record.stopped = False
        await self._backend.stop(record.id)
        if record.network_list:
            await self._detach_network(record)
        await asyncio.to_thread(sandbox_files.release_sandbox_mounts, shim.settings, record.id)
        if not record.stopped:
            record.stopped = True
            if record.id in shim.store.sandboxes:
                await shim.store.save(record)

    async def _detach_network(self, record: SandboxRecord) -> None:
        """Runs CNI DEL and removes the network namespace, then clears `network_list` so that this runs only once."""
        network = parse_network_list(record.network_list, "the sandbox's record")
        attachment = cni_attachment(record, record.pod_config())
        if not await asyncio.to_thread(linux_syscalls.is_namespace_pinned, record.netns):
            attachment = replace(attachment, netns="")
        result = json.loads(record.cni_result) if record.cni_result else None
        try:
            await self._shim.cni.delete(network, attachment, result)
        except CniError as error:
            # An uninstalled provider would fail forever, and the pod could never move to the new network.
            if not record.bundled_list and not await self._is_replaced(network.name):
                raise
            logger.warning("sandbox %s leaves the network %s uncleanly: %s", record.id, network.name, error)
        if record.bundled_list:
            # While Multus' daemon is down, as after a reboot, its DEL succeeds without releasing the IP or host ports.
            bundled = parse_network_list(record.bundled_list, "the sandbox's record")
            await self._shim.cni.delete(bundled, attachment, result)
        await asyncio.to_thread(linux_syscalls.remove_namespace, record.netns)
        record.network_list = ""
        if record.id in self._shim.store.sandboxes:
            await self._shim.store.save(record)

    async def _is_replaced(self, network_name: str) -> bool:
        """Returns whether new sandboxes are attached to another network."""
        try:
            return (await asyncio.to_thread(load_network_list, self._shim.settings.cni_conf_dir)).name != network_name
        except CniError:
            return False

    async def remove(self, sandbox_id: str) -> None:
        record = self._shim.store.sandbox(sandbox_id)
        await self.stop(record.id)
        async with self._shim.store.transient_state(record.id).lock:
            await self._remove(record)

    async def _remove(self, record: SandboxRecord) -> None:
        shim = self._shim
        await self._backend.delete(record.id)
        await asyncio.to_thread(sandbox_files.remove, shim.settings, record.id)
        shim.store.forget(record.id)


def _unique_name(config: cri.PodSandboxConfig) -> str:
    metadata = config.metadata
    return "_".join([metadata.name, metadata.namespace, metadata.uid, str(metadata.attempt)])


async def send_gratuitous_arp(netns: str, interface: str, addresses: Iterable[str]) -> None:
    """Sends a gratuitous ARP for a new sandbox's IPv4 addresses. On failure, the pod may be unreachable at first.

    Addresses are reused after a few hundred pods. Hosts that talked to an address's previous pod, above all the node
    itself, would keep the stale MAC for about ten more seconds. CNI's bridge plugin leaves the announcement to the
    kernel, which sends it before the bridge forwards the new interface's packets.
    """
    try:
        raw_socket = await linux_syscalls.socket_in_netns(netns, socket.AF_PACKET, socket.SOCK_RAW)
        try:
            raw_socket.bind((interface, 0))
            _, _, _, hardware_type, mac = raw_socket.getsockname()
            if hardware_type == ETHERNET:
                for address in addresses:
                    if ":" not in address:
                        raw_socket.send(build_gratuitous_arp(mac, address))
        finally:
            # The kernel first waits until no core uses the socket any more, which takes 10 ms or more.
            tasks.spawn(asyncio.to_thread(raw_socket.close), "close the ARP socket")
    except OSError as error:
        logger.warning("cannot announce the address of %s in %s: %s", interface, netns, error)
