"""`python -m controller_manager`: has the flags, ports and Lease of upstream's kube-controller-manager."""

import asyncio
from dataclasses import replace
from functools import partial

from component_base.clock import Clock, SystemClock
from component_base.flags import FlagValues
from controller_manager.addons.resource_metrics.api import ResourceMetricsApi
from controller_manager.addons.resource_metrics.scraper import KubeletConnections, KubeletScraper
from controller_manager.catalog import PROGRAM, ControllerManager, read_flag_file, run_controllers
from controller_manager.options import flags
from kubeclient.rest import RestClient
from kubeclient.service_account_clients import ServiceAccountClients
from serving.component import load_client, run_component, run_main

USER_AGENT = "kube-controller-manager"


def create_kubelet_connections(values: FlagValues, client: RestClient, clock: Clock) -> KubeletConnections:
    """Returns a kubelet client that authenticates with this process's credentials for the apiserver."""
    ca_flags = (
        "kubelet-certificate-authority",
        "cluster-signing-kubelet-serving-cert-file",
        "cluster-signing-cert-file",
    )
    flag = next((flag for flag in ca_flags if values[flag]), "")
    ca_bundle = read_flag_file(values, flag) if flag else client.config.ca
    return KubeletConnections(replace(client.config, ca=ca_bundle, tls_server_name=None), clock)


async def serve(values: FlagValues, stop: asyncio.Event) -> int:
    clock = SystemClock()
    client = load_client(PROGRAM, values, USER_AGENT)
    connections = create_kubelet_connections(values, client, clock)
    metrics = ResourceMetricsApi(client, KubeletScraper(connections, clock).get_usage)
    account_clients = (
        ServiceAccountClients(client, USER_AGENT, clock) if values["use-service-account-credentials"] else None
    )
    create_manager = partial(
        ControllerManager, values, client, clock, account_clients.client if account_clients else None
    )
    create_manager()  # exits on invalid flags before leader election
    try:
        return await run_component(
            PROGRAM, values, client, clock, stop, lambda: run_controllers(create_manager, clock), metrics
        )
    finally:
        await connections.close()
        if account_clients is not None:
            await account_clients.close()


if __name__ == "__main__":
    run_main(flags(), serve)
