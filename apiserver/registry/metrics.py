"""Metrics computed at scrape time: object and watch counts, cluster IP and node port usage, and etcd's size."""

import asyncio
import ipaddress
import logging
from collections.abc import Callable, Iterator, Sequence

from apiserver.catalog import Catalog
from apiserver.registry.services import ServiceAllocators
from apiserver.storage.reflector import Reflector
from component_base.metrics_text import MetricFamily, format_labels
from component_base.rpc import RpcError
from kinds.networking.service_ranges import Network
from kinds.resources import require
from kubeclient.etcd3 import EtcdClient

log = logging.getLogger(__name__)
TIMEOUT_SECONDS = 2.0


def storage_collector(
    loop: asyncio.AbstractEventLoop, store: EtcdClient, reflector: Reflector, services: ServiceAllocators
) -> Callable[[], Iterator[MetricFamily]]:
    """Returns a collector of etcd size and allocator metrics. It runs in another thread and queries etcd on `loop`."""
    ports = services.ports
    addresses = reflector.cache(require("networking.k8s.io/v1", "ipaddresses"))

    async def query_etcd() -> tuple[int, int]:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            return (await store.status()).dbSize, await ports.count_allocated()

    def families() -> Iterator[MetricFamily]:
        yield from _cluster_ip_metrics(services.addresses.networks, list(addresses.entries))
        try:
            size, allocated = asyncio.run_coroutine_threadsafe(query_etcd(), loop).result()
        except (RpcError, TimeoutError) as error:
            log.info("failed to get the etcd database size: %s", str(error) or "no response")
            return
        bytes_used = MetricFamily("apiserver_storage_size_bytes", "gauge", "Size of the etcd database")
        bytes_used.add('storage_cluster_id="etcd-0"', size)
        yield bytes_used
        yield from _used_and_free("nodeport", "ports", [("", allocated, len(ports.ports) - allocated)])

    return families


def _cluster_ip_metrics(networks: Sequence[Network], allocated: Sequence[str]) -> Iterator[MetricFamily]:
    parsed = [ipaddress.ip_address(address) for address in allocated]
    rows = []
    for network in networks:
        used = sum(address in network for address in parsed)
        reserved = min(2 if network.version == 4 else 1, network.num_addresses - 1)
        rows.append((f'cidr="{network}"', used, network.num_addresses - reserved - used))
    yield from _used_and_free("clusterip", "ips", rows)


def _used_and_free(
    allocator: str, unit: str, rows: Sequence[tuple[str, int, int]]
) -> tuple[MetricFamily, MetricFamily]:
    used = MetricFamily(f"kube_apiserver_{allocator}_allocator_allocated_{unit}", "gauge", "Allocated to Services")
    free = MetricFamily(f"kube_apiserver_{allocator}_allocator_available_{unit}", "gauge", "Available for Services")
    for labels, allocated, available in rows:
        used.add(labels, allocated)
        free.add(labels, available)
    return used, free


_WATCH = ("verb", "group", "version", "resource", "subresource", "scope", "component")


def collect_resource_metrics(catalog: Catalog, reflector: Reflector) -> Iterator[MetricFamily]:
    objects = MetricFamily("apiserver_resource_objects", "gauge", "Stored objects")
    legacy = MetricFamily("apiserver_storage_objects", "gauge", "Stored objects (deprecated)")
    watches = MetricFamily("apiserver_longrunning_requests", "gauge", "Active long-running requests")
    counted = set()
    for info in catalog.stored():
        if info.storage_api_version != info.api_version or info.group_resource in counted:
            continue
        counted.add(info.group_resource)
        if (counts := reflector.counts(info)) is None:
            continue
        count, watchers = counts
        objects.add(format_labels(("group", "resource"), (info.group, info.plural)), float(count))
        legacy.add(format_labels(("resource",), (info.group_resource,)), float(count))
        if watchers:
            labels = ("WATCH", info.group, info.version, info.plural, "", "cluster", "apiserver")
            watches.add(format_labels(_WATCH, labels), float(watchers))
    yield from (objects, legacy, watches)
