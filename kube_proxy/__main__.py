"""`python -m kube_proxy`: has the flags and ports of upstream's kube-proxy in nftables mode.

It also maintains the routes to the pods on other nodes.
"""

import asyncio
import contextlib
import os
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from ipaddress import ip_network
from pathlib import Path

from component_base.clock import SystemClock
from component_base.flags import Flag, FlagSet, Values, fail
from component_base.nft_monitor import watch_chain
from component_base.tasks import restart_on_failure, run_until
from kube_proxy import anti_spoofing, conntrack
from kube_proxy.anti_spoofing import AntiSpoofingFilter
from kube_proxy.apiservers import ApiServersFile
from kube_proxy.health import ServiceHealthServer, proxy_health, proxy_metrics
from kube_proxy.http.service import create_http_proxy
from kube_proxy.load_balancer_ips import LoadBalancerIPs
from kube_proxy.nft import Nft, NftError
from kube_proxy.policies import announcements
from kube_proxy.policies.service import NetworkPolicyController
from kube_proxy.policies.table import TABLE as POLICY_TABLE
from kube_proxy.policies.views import PodAddress
from kube_proxy.proxier import Proxier
from kube_proxy.routes import RouteTable
from kube_proxy.rules import transaction
from kube_proxy.rules.base import TABLE, NetworkConfig
from kube_proxy.views import EndpointSlice
from kubeclient.informer import InformerFactory
from serving import component_flags, config_file
from serving.component import load_client, run_program, serve_metrics, start_port

PROGRAM = "kube_proxy"


def flags() -> FlagSet:
    found = FlagSet(PROGRAM, "forwards Service traffic to endpoints, with nftables")
    found.string("kubeconfig", "", "Path to the kubeconfig with the apiserver's address and the credentials.")
    found.string("hostname-override", "", "Name of this node; the hostname by default.")
    which = "Pod CIDR, or one per IP family. Service traffic from outside of it is masqueraded."
    found.string("cluster-cidr", "", which)
    found.choice("proxy-mode", "nftables", ("nftables",), "How Services are implemented.")
    found.boolean("masquerade-all", False, "Masquerade all traffic to Services.")
    which = "CIDRs of the node IPs that serve NodePorts, or `primary`. Default: all except loopback."
    found.add(Flag("nodeport-addresses", (), which, "strings", node_port_ranges, repeated=True))
    found.duration("nftables-min-sync-period", 1.0, "Minimum interval between nftables rule syncs.")
    found.boolean("configure-pod-routes", True, "Maintain routes to the pod CIDRs of other nodes.")
    found.string("pod-bridge", "cbr0", "Bridge of this node's pods.")
    found.string("metrics-bind-address", "127.0.0.1:10249", "Address of the metrics server; empty to disable.")
    found.string("secure-metrics-address", "", "Address for metrics over HTTPS with RBAC; empty to disable.")
    found.string("tls-cert-file", "", "Certificate for --secure-metrics-address; it may be created later.")
    found.string("tls-private-key-file", "", "Private key of --tls-cert-file.")
    found.string("healthz-bind-address", "0.0.0.0:10256", "Address of the health check server; empty to disable.")
    found.string(
        "network-policy-socket",
        "",
        "Unix socket on which the kubelet announces new pods. Without it, first packets may bypass NetworkPolicies.",
    )
    found.string("apiservers-file", "", "File to write all apiserver addresses to, for this node's components.")
    found.string("http-proxy-dir", "", "Directory of the Ingress and Gateway proxy, which runs while routes exist.")
    found.boolean("cleanup", False, "Remove kube-proxy's nftables rules and routes, and exit.")
    component_flags.declare(found)
    config_file.declare(found, Path(__file__).with_name("config.yaml"))
    return found


def node_port_ranges(text: str) -> tuple[str, ...]:
    """Parses --nodeport-addresses into CIDRs or `primary`. Raises ValueError for anything else: nft would look it up in
    DNS and reject the rules of all Services.
    """
    ranges = tuple(one.strip() for one in text.split(",") if one.strip())
    return ranges if ranges == ("primary",) else tuple(str(ip_network(one, strict=False)) for one in ranges)


async def clean_up(values: Values) -> int:
    try:
        own, other = (
            transaction.remove(one) + transaction.remove(one, POLICY_TABLE)
            for one in (NetworkConfig(""), NetworkConfig("", v6=True))
        )
        await Nft().apply(own)
        for words in (other, anti_spoofing.REMOVE):  # some kernels have no IPv6, or do not filter bridges
            with contextlib.suppress(NftError):
                await Nft().apply(words)
    except NftError as error:
        fail(PROGRAM, str(error))
    if values["configure-pod-routes"]:
        tables = RouteTable(), RouteTable(v6=True)
        for v6, routes in zip((False, True), tables, strict=True):
            await asyncio.to_thread(routes.reconcile, {})
            await asyncio.to_thread(LoadBalancerIPs(v6).reconcile, ())
        if troubles := tables[0].troubles | tables[1].troubles:
            fail(PROGRAM, "; ".join(sorted(troubles)))
    return 0


def networks_of(values: Values) -> list[NetworkConfig]:
    """Returns the network configuration of each IP family, the primary family first."""
    return [
        NetworkConfig(
            values["hostname-override"] or os.uname().nodename.lower(),
            cluster_cidr=cidr.strip(),
            pod_bridge=values["pod-bridge"],
            node_port_addresses=tuple(
                one for one in values["nodeport-addresses"] if one == "primary" or (":" in one) == (":" in cidr)
            ),
            masquerade_all=values["masquerade-all"],
            v6=":" in cidr,
        )
        for cidr in values["cluster-cidr"].split(",")
    ]


def family_tasks(
    family: str, proxier: Proxier, policies: NetworkPolicyController, informers: InformerFactory
) -> dict[str, Callable[[], Awaitable[None]]]:
    """Returns the long-lived tasks for one IP family, by name."""

    async def sync_services() -> None:
        await informers.synced()
        await proxier.run()

    return {
        f"Services by {family}": sync_services,
        f"NetworkPolicies for {family}": policies.run,
        f"monitor of {family} {TABLE}": partial(watch_chain, TABLE, "nat-prerouting", proxier.verify_table),
        f"monitor of {family} {POLICY_TABLE}": partial(watch_chain, POLICY_TABLE, "ingress", policies.verify_table),
    }


async def serve(values: Values, stop: asyncio.Event) -> int:
    if os.geteuid() != 0:
        fail(PROGRAM, "must run as root: it changes nftables and routes")
    if values["cleanup"]:
        return await clean_up(values)
    clock = SystemClock()
    client = load_client(PROGRAM, values, "kube-proxy")
    networks = networks_of(values)
    informers = InformerFactory(client, clock)
    pause = values["nftables-min-sync-period"]
    services: list[Proxier] = []

    def is_healthy() -> bool:
        return all(service.is_healthy for service in services)

    health = ServiceHealthServer(is_healthy, "::" if any(network.v6 for network in networks) else "0.0.0.0")
    for network in networks:
        routes = RouteTable(network.v6) if values["configure-pod-routes"] else None
        held = LoadBalancerIPs(network.v6) if routes is not None else None
        services.append(Proxier(informers, Nft(), routes, network, clock, pause, held, health))
    if values["apiservers-file"]:
        slices = informers.of("/apis/discovery.k8s.io/v1/endpointslices", EndpointSlice)
        slices.add_handler(ApiServersFile(Path(values["apiservers-file"])))
    policies = [NetworkPolicyController(client, Nft(), network, clock) for network in networks]
    socket = values["network-policy-socket"]
    guard = AntiSpoofingFilter(Nft(), networks[0].pod_bridge, {network.family for network in networks})

    async def announce(pod: PodAddress) -> bool:
        await guard.look()
        return any(await asyncio.gather(*(one.announce(pod) for one in policies)))

    directory = values["http-proxy-dir"]
    http = (
        create_http_proxy(Path(directory), client, informers, clock, any(one.v6 for one in networks))
        if directory
        else None
    )
    parts: dict[str, Callable[[], Awaitable[None]]] = {"conntrack": partial(conntrack.enforce_sysctls, clock)}
    for network, service, policy in zip(networks, services, policies, strict=True):
        parts |= family_tasks(network.family, service, policy, informers)
    if socket:
        parts["pod announcements"] = partial(announcements.serve, Path(socket), announce)
        parts["anti-spoofing"] = partial(guard.run, clock)
    if http is not None:
        parts["Ingresses"] = partial(http.run, informers)
    if values["secure-metrics-address"]:
        parts["metrics"] = partial(serve_metrics, values, client, clock)
    app = proxy_health(is_healthy, lambda: services[0].node_is_leaving, clock)
    ports = [
        await start_port(PROGRAM, "metrics-bind-address", values["metrics-bind-address"], proxy_metrics()),
        await start_port(PROGRAM, "healthz-bind-address", values["healthz-bind-address"], app),
    ]
    print(f"{PROGRAM}: ready on {values['healthz-bind-address']}", file=sys.stderr, flush=True)
    try:
        await run_until(stop, informers.run(), *(restart_on_failure(work, name, clock) for name, work in parts.items()))
    finally:
        await health.stop()
        await asyncio.gather(*(port.stop(0) for port in ports if port is not None))
        await client.close()
    return 0


if __name__ == "__main__":
    run_program(flags(), serve)
