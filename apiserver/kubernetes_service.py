"""Service default/kubernetes, and its endpoints: the addresses of all running apiservers.

Each apiserver stores its address in a key under a lease, and makes Endpoints and an EndpointSlice of all such keys.
Renewing a lease writes nothing; the objects are written only when the set of addresses changes. A watch of the keys
tells every apiserver when another one appears, or when its lease expires.
"""

import asyncio
import contextlib
import ipaddress
import logging
from collections.abc import Sequence
from functools import partial

from apimachinery import Obj
from apimachinery.conditions import find_condition
from apimachinery.errors import StatusError
from apiserver.interfaces import InternalObjectClient
from apiserver.options import Options
from apiserver.registry.cluster_ips import DEFAULT_SERVICE_CIDR
from apiserver.registry.metadata import with_changed_condition
from apiserver.registry.objects import StoredObjects
from component_base.clock import Clock
from component_base.rpc import RpcError
from kinds.resources import require
from kubeclient.etcd3 import EtcdClient, prefix_end

log = logging.getLogger(__name__)
NAMESPACE, NAME = "default", "kubernetes"
PREFIX = "/registry/masterleases/"
#: A dead apiserver stays listed for this long, as in upstream.
LEASE_SECONDS = 15
RENEW_SECONDS = 5.0
#: Timeout for revoking the lease at shutdown, when etcd is often stopping too. After that it is left to expire.
WITHDRAW_SECONDS = 2.0


class KubernetesServiceReconciler:
    def __init__(self, objects: StoredObjects, etcd: EtcdClient, options: Options, clock: Clock) -> None:
        self._objects = objects
        self._etcd = etcd
        self._address = options.address
        self._service_cidrs = options.service_cidrs
        self._cidr_controller = DefaultServiceCIDRController(
            objects, [str(entry) for entry in options.service_cidrs], clock
        )
        loopback = ipaddress.ip_address(options.address).is_loopback
        #: Endpoints must not have loopback addresses, which would mean a different machine to every client.
        self._reconciles_endpoints = options.values["endpoint-reconciler-type"] != "none" and not loopback
        self._clock = clock
        self._lease = 0
        self._follows_members = bool(options.values["etcd-follow-members"])
        self._apiserver_addresses: list[str] = []

    async def publish(self, port: int) -> None:
        await self._cidr_controller.ensure()
        await self._ensure(port)

    async def _ensure(self, port: int) -> None:
        if self._reconciles_endpoints:
            await self._renew()  # first, since another Service may have taken the address of this one
        await self._objects.ensure(
            require("v1", "services"), service(str(self._service_cidrs[0].network_address + 1), port)
        )
        if self._reconciles_endpoints:
            await self._reconcile(port)

    async def run(self, port: int) -> None:
        """Renews this apiserver's lease, and reconciles the Service, its endpoints and the default
        ServiceCIDR forever.
        """
        async with asyncio.TaskGroup() as group:
            group.create_task(self._cidr_controller.run())
            if self._reconciles_endpoints:
                group.create_task(self._watch_leases(port))
            while True:
                await self._clock.sleep(RENEW_SECONDS)
                try:
                    await self._ensure(port)
                except (RpcError, StatusError) as error:
                    log.warning("failed to reconcile the kubernetes Service and its endpoints: %s", error)

    async def _watch_leases(self, port: int) -> None:
        """Updates the objects as soon as another apiserver appears or disappears."""
        prefix = PREFIX.encode()
        while True:
            try:
                async with contextlib.aclosing(self._etcd.watch(prefix, prefix_end(prefix))) as changes:
                    async for _ in changes:
                        await self._reconcile(port)
            except (RpcError, StatusError) as error:
                log.info("watch of apiserver leases failed: %s", error)
            await self._clock.sleep(RENEW_SECONDS)

    async def withdraw(self) -> None:
        """Removes this apiserver's address from the endpoints of the `kubernetes` Service at shutdown.

        The last apiserver keeps its address there, for clients that wait for it to restart.
        """
        lease = self._lease
        self._lease = 0
        self._reconciles_endpoints = False
        if not lease:
            return
        try:
            async with asyncio.timeout(WITHDRAW_SECONDS):
                await self._etcd.lease_revoke(lease)
        except (RpcError, TimeoutError) as error:
            log.debug("the lease of this apiserver's address is left to expire: %s", error)

    async def _renew(self) -> None:
        if self._lease and await self._etcd.lease_keepalive(self._lease) > 0:
            return
        lease = await self._etcd.lease_grant(LEASE_SECONDS)
        await self._etcd.put(f"{PREFIX}{self._address}".encode(), b"{}", lease=lease)
        self._lease = lease  # only now: a lease without its key would be renewed for ever

    async def _reconcile(self, port: int) -> None:
        prefix = PREFIX.encode()
        result = await self._etcd.range(prefix, prefix_end(prefix), keys_only=True)
        addresses = sorted(kv.key.decode()[len(PREFIX) :] for kv in result.kvs)
        if not addresses:
            return
        if self._follows_members and addresses != self._apiserver_addresses:
            await self._etcd.sync_endpoints()  # each control-plane node also runs an etcd member
            self._apiserver_addresses = addresses
        await self._create_or_update("v1", "endpoints", endpoints(addresses, port))
        await self._create_or_update("discovery.k8s.io/v1", "endpointslices", endpoint_slice(addresses, port))

    async def _create_or_update(self, api_version: str, plural: str, desired: Obj) -> None:
        info = require(api_version, plural)
        existing = self._objects.get(info, NAMESPACE, NAME)
        if existing is not None and existing.get("addressType") != desired.get("addressType"):  # which cannot change
            await self._objects.delete(info, NAMESPACE, NAME)
            await self._objects.create(info, desired)
        await self._objects.ensure(info, desired)
        fields = {name: value for name, value in desired.items() if name != "metadata"}
        await self._objects.update(
            info, NAMESPACE, NAME, lambda current: None if current | fields == current else current | fields
        )


def service(address: str, port: int) -> Obj:
    labels = {"component": "apiserver", "provider": "kubernetes"}
    ports = [{"name": "https", "protocol": "TCP", "port": 443, "targetPort": port}]
    spec = {
        "clusterIP": address,
        "clusterIPs": [address],
        "ports": ports,
        "sessionAffinity": "None",
        "type": "ClusterIP",
    }
    return {"metadata": {"name": NAME, "namespace": NAMESPACE, "labels": labels}, "spec": spec}


def endpoints(addresses: list[str], port: int) -> Obj:
    ports = [{"name": "https", "port": port, "protocol": "TCP"}]
    subset = {"addresses": [{"ip": address} for address in addresses], "ports": ports}
    labels = {"endpointslice.kubernetes.io/skip-mirror": "true"}
    return {"metadata": {"name": NAME, "namespace": NAMESPACE, "labels": labels}, "subsets": [subset]}


def endpoint_slice(addresses: list[str], port: int) -> Obj:
    """Builds the `kubernetes` EndpointSlice from the IPv4 addresses, or the IPv6 addresses if there are none."""
    selected = [entry for entry in addresses if ":" not in entry] or addresses
    return {
        "metadata": {"name": NAME, "namespace": NAMESPACE, "labels": {"kubernetes.io/service-name": NAME}},
        "addressType": "IPv6" if ":" in selected[0] else "IPv4",
        "endpoints": [{"addresses": [address], "conditions": {"ready": True}} for address in selected],
        "ports": [{"name": "https", "port": port, "protocol": "TCP"}],
    }


RETRY_SECONDS = 5.0
_SERVICE_CIDRS = require("networking.k8s.io/v1", "servicecidrs")


class DefaultServiceCIDRController:
    """Maintains the default ServiceCIDR from `--service-cluster-ip-range`, which has at most one CIDR per IP family."""

    def __init__(self, objects: InternalObjectClient, cidrs: Sequence[str], clock: Clock) -> None:
        self._objects = objects
        self._cidrs = list(cidrs)
        self._clock = clock
        #: Avoids logging the same warning repeatedly.
        self._last_warning = ""

    async def ensure(self) -> None:
        """Creates the default ServiceCIDR, or adds a secondary CIDR that the flag has gained, and marks it Ready."""
        await self._objects.ensure(
            _SERVICE_CIDRS, {"metadata": {"name": DEFAULT_SERVICE_CIDR}, "spec": {"cidrs": self._cidrs}}
        )
        await self._objects.update(
            _SERVICE_CIDRS, "", DEFAULT_SERVICE_CIDR, partial(with_secondary_cidr, cidrs=self._cidrs)
        )
        ready = partial(with_ready_condition, cidrs=self._cidrs, now=self._clock.now())
        stored = await self._objects.update_raw(_SERVICE_CIDRS, "", DEFAULT_SERVICE_CIDR, ready)
        problem = service_cidr_problem(stored, self._cidrs)
        if problem and problem != self._last_warning:
            log.warning("the ServiceCIDR %s: %s", DEFAULT_SERVICE_CIDR, problem)
        self._last_warning = problem

    async def run(self) -> None:
        """Reconciles the default ServiceCIDR whenever it changes or is deleted. Runs forever."""
        changed = asyncio.Event()

        def on_change(old: Obj | None, new: Obj | None) -> None:
            if (new or old or {})["metadata"]["name"] == DEFAULT_SERVICE_CIDR:
                changed.set()

        self._objects.on_change(_SERVICE_CIDRS, on_change)
        while True:
            await changed.wait()
            changed.clear()
            try:
                await self.ensure()
            except StatusError as error:
                log.warning("the ServiceCIDR %s: %s; trying again", DEFAULT_SERVICE_CIDR, error)
                changed.set()
                await self._clock.sleep(RETRY_SECONDS)


def service_cidr_problem(service_cidr: Obj, cidrs: Sequence[str]) -> str:
    """Returns a message if the ServiceCIDR differs from the flag or is not ready, otherwise ""."""
    if service_cidr["metadata"].get("deletionTimestamp"):
        return ""
    actual = service_cidr["spec"].get("cidrs") or []
    if actual != list(cidrs):
        return f"it has [{' '.join(actual)}], but --service-cluster-ip-range is [{' '.join(cidrs)}]"
    conditions = (service_cidr.get("status") or {}).get("conditions") or ()
    return next((entry.get("message") or "not ready" for entry in conditions if entry.get("status") == "False"), "")


def with_secondary_cidr(service_cidr: Obj, cidrs: list[str]) -> Obj | None:
    """Returns the ServiceCIDR upgraded to dual-stack, or None unless the flag adds a second IP family."""
    if len(cidrs) != 2 or service_cidr["spec"]["cidrs"] != cidrs[:1]:
        return None
    return {**service_cidr, "spec": {**service_cidr["spec"], "cidrs": cidrs}}


def with_ready_condition(service_cidr: Obj, cidrs: Sequence[str], now: float) -> Obj | None:
    """Returns the default ServiceCIDR with a Ready condition added.

    Returns None if it already has one, is being deleted, or differs from `cidrs` (`--service-cluster-ip-range`).
    """
    if find_condition(service_cidr, "Ready") or service_cidr["metadata"].get("deletionTimestamp"):
        return None
    if service_cidr["spec"]["cidrs"] != list(cidrs):
        return None
    ready = {"type": "Ready", "status": "True", "reason": "", "message": "Kubernetes default Service CIDR is ready"}
    return with_changed_condition(service_cidr, ready, now)
