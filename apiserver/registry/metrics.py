"""Metrics computed at scrape time: object and watch counts, cluster IP and node port usage, and etcd's size."""

import asyncio
import ipaddress
import logging
from collections.abc import Callable, Iterator, Sequence

from apiserver.catalog import Catalog
from apiserver.registry.services import ServiceAllocators
from apiserver.storage.reflector import Reflector
from component_base.metrics_text import Family, labelled
from component_base.rpc import RpcError
from kinds.networking.service_ranges import Network
from kinds.resources import require
from kubeclient.etcd3 import EtcdClient

log = logging.getLogger(__name__)
TIMEOUT_SECONDS = 2.0


def told(
    loop: asyncio.AbstractEventLoop, store: EtcdClient, feed: Reflector, services: ServiceAllocators
) -> Callable[[], Iterator[Family]]:
    """Returns a collector of etcd size and allocator metrics. It runs in another thread and queries etcd on `loop`."""
    ports, addresses = services.ports, feed.cache(require("networking.k8s.io/v1", "ipaddresses"))

    async def ask() -> tuple[int, int]:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            return (await store.status()).dbSize, await ports.taken()

    def families() -> Iterator[Family]:
        yield from _of_addresses(services.addresses.networks, list(addresses.entries))
        try:
            size, taken = asyncio.run_coroutine_threadsafe(ask(), loop).result()
        except (RpcError, TimeoutError) as error:
            log.info("failed to get the etcd database size: %s", error or "no response")
            return
        bytes_used = Family("apiserver_storage_size_bytes", "gauge", "Size of the etcd database")
        bytes_used.add('storage_cluster_id="etcd-0"', size)
        yield bytes_used
        yield from _used_and_free("nodeport", "ports", [("", taken, len(ports.ports) - taken)])

    return families


def _of_addresses(networks: Sequence[Network], taken: Sequence[str]) -> Iterator[Family]:
    parsed = [ipaddress.ip_address(one) for one in taken]
    rows = []
    for network in networks:
        used = sum(one in network for one in parsed)
        ends = min(2 if network.version == 4 else 1, network.num_addresses - 1)
        rows.append((f'cidr="{network}"', used, network.num_addresses - ends - used))
    yield from _used_and_free("clusterip", "ips", rows)


def _used_and_free(allocator: str, what: str, rows: Sequence[tuple[str, int, int]]) -> tuple[Family, Family]:
    used = Family(f"kube_apiserver_{allocator}_allocator_allocated_{what}", "gauge", "Allocated to Services")
    free = Family(f"kube_apiserver_{allocator}_allocator_available_{what}", "gauge", "Available for Services")
    for labels, taken, left in rows:
        used.add(labels, taken)
        free.add(labels, left)
    return used, free


_WATCH = ("verb", "group", "version", "resource", "subresource", "scope", "component")


def families(catalog: Catalog, feed: Reflector) -> Iterator[Family]:
    objects = Family("apiserver_resource_objects", "gauge", "Stored objects")
    older = Family("apiserver_storage_objects", "gauge", "Stored objects (deprecated)")
    watches = Family("apiserver_longrunning_requests", "gauge", "Active long-running requests")
    counted = set()
    for info in catalog.stored():
        if info.storage_api_version != info.api_version or info.group_resource in counted:
            continue
        counted.add(info.group_resource)
        if (known := feed.counts(info)) is None:
            continue
        count, watchers = known
        objects.add(labelled(("group", "resource"), (info.group, info.plural)), float(count))
        older.add(labelled(("resource",), (info.group_resource,)), float(count))
        if watchers:
            labels = ("WATCH", info.group, info.version, info.plural, "", "cluster", "apiserver")
            watches.add(labelled(_WATCH, labels), float(watchers))
    yield from (objects, older, watches)
