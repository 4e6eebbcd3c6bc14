"""The resource metrics API of a test cluster: pods report the CPU and memory usage that the test sets, at once."""

import asyncio
import json
from collections import defaultdict
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from apimachinery.conditions import is_condition_true
from component_base.clock import Clock
from controller_manager.addons.resource_metrics.api import ResourceMetricsApi
from controller_manager.addons.resource_metrics.responses import GROUP, VERSIONS
from controller_manager.addons.resource_metrics.scraper import NodeUsage, ResourceUsage
from kubeclient.rest import RestClient
from serving.health import HealthApp
from serving.http_server import HttpsServer
from simcluster.fake_nodes import FakeNodes
from simcluster.memory_transport import cluster_loop
from simcluster.pod_ports import ADDRESS
from simcluster.same_process_auth import own_process_only

#: metrics-server's default: the time over which usage is averaged.
WINDOW_SECONDS = 15.0
REGISTER_SECONDS = 60.0
SERVICE = "resource-metrics"
#: The event loop redirects it to a loopback port, which differs in each copy of a snapshot.
VIRTUAL_ADDRESS = "10.2.0.100"
_API_SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"


async def simulated_usage(fake_nodes: FakeNodes, clock: Clock, servers: Mapping[str, str]) -> dict[str, NodeUsage]:
    """Returns simulated usage by node, instead of scraping kubelets. A pod's usage is split evenly among containers."""
    now = clock.now()
    pods: dict[str, dict[tuple[str, str], dict[str, ResourceUsage]]] = defaultdict(dict)
    for pod in fake_nodes.running_pods():
        meta = pod.metadata
        behavior = fake_nodes.behavior_of(pod)
        count = len(pod.spec.containers)
        usage = ResourceUsage(now, WINDOW_SECONDS, float(behavior.cpu) / count, behavior.memory.value() // count)
        pods[pod.spec.nodeName][meta.namespace, meta.name] = {
            container.name: usage for container in pod.spec.containers
        }
    return {name: NodeUsage(_sum(pods[name], now), pods[name]) for name in servers}


def _sum(pods: Mapping[tuple[str, str], Mapping[str, ResourceUsage]], now: float) -> ResourceUsage:
    usages = [usage for containers in pods.values() for usage in containers.values()]
    return ResourceUsage(now, WINDOW_SECONDS, sum(usage.cpu for usage in usages), sum(usage.memory for usage in usages))


async def serve(fake_nodes: FakeNodes, client: RestClient, clock: Clock, directory: Path) -> None:
    """Opens the API's port, and returns when the apiserver forwards requests to it.

    `directory` has the server's certificate and key.
    """
    app = HealthApp(api=ResourceMetricsApi(client, partial(simulated_usage, fake_nodes, clock)))

    async def start() -> int:
        files = directory / "server.crt", directory / "server.key"
        server = HttpsServer(own_process_only(app), ADDRESS, 0, *files, clock=clock)
        await server.start()
        return server.port

    loop = cluster_loop()
    loop.redirect(VIRTUAL_ADDRESS, lambda host, port: loop.loopback_port(SERVICE, start))
    service = {"metadata": {"name": SERVICE}, "spec": {"type": "ExternalName", "externalName": VIRTUAL_ADDRESS}}
    await client.create("/api/v1/namespaces/kube-system/services", service)
    for version in VERSIONS:
        spec = {
            "group": GROUP,
            "version": version,
            "service": {"namespace": "kube-system", "name": SERVICE, "port": 443},
            "insecureSkipTLSVerify": True,
            "groupPriorityMinimum": 100,
            "versionPriority": 100,
        }
        await client.create(_API_SERVICES, {"metadata": {"name": f"{version}.{GROUP}"}, "spec": spec})
    for version in VERSIONS:
        async with asyncio.timeout(REGISTER_SECONDS):
            async for event in client.watch(_API_SERVICES, {"fieldSelector": f"metadata.name={version}.{GROUP}"}):
                if is_condition_true(json.loads(event.object), "Available"):
                    break
