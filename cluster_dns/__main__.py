"""`python -m cluster_dns`: the cluster's DNS over UDP and TCP; one server on each node, behind Service kube-dns."""

import asyncio
import sys
from contextlib import closing
from pathlib import Path

from cluster_dns.client_acl import ClientACL
from cluster_dns.event_handlers import add_event_handlers
from cluster_dns.forward import Forwarder, HostResolvers
from cluster_dns.server import DnsServer, pages
from cluster_dns.zone import Zone
from component_base.clock import SystemClock
from component_base.flags import FlagSet, Values, fail
from component_base.rng import system_rng
from component_base.tasks import run_until
from kubeclient.informer import InformerFactory
from serving import component_flags
from serving.component import load_client, run_main, start_http_server

PROGRAM = "cluster_dns"


def flags() -> FlagSet:
    found = FlagSet(PROGRAM, "answers DNS for Services and pods, and asks the host's resolvers for the rest")
    found.string("kubeconfig", "", "Path to the kubeconfig that says where the apiserver is and who this service is.")
    found.string("bind-address", "", "Address to answer on, reachable from pods.", required=True)
    found.port("port", 10053, "Port to answer on, UDP and TCP.")
    found.string("cluster-domain", "cluster.local", "Domain of the cluster.")
    found.strings("cluster-cidr", (), "Ranges of pods whose addresses are not from their node's podCIDRs.")
    found.string("service-address", "", "Address of Service kube-dns: never asked as a resolver.")
    found.string("resolv-conf", "/etc/resolv.conf", "Resolvers for names outside of the cluster.")
    found.string("metrics-bind-address", "", "ADDRESS:PORT of /metrics, /health and /ready.", required=True)
    component_flags.add_flags(found)
    return found


async def serve(values: Values, stop: asyncio.Event) -> int:
    clock = SystemClock()
    client = load_client(PROGRAM, values, "skiff-cluster-dns")
    zone = Zone(values["cluster-domain"], values["service-address"] or values["bind-address"], is_complete=False)
    informers = InformerFactory(client, clock)
    try:
        audience = ClientACL(values["cluster-cidr"])
    except ValueError as error:
        fail(PROGRAM, f"--cluster-cidr: {error}")
    add_event_handlers(informers, zone, audience)
    address, port = values["bind-address"], values["port"]
    own = (address, values["service-address"])
    forwarder = Forwarder(HostResolvers(Path(values["resolv-conf"]), own), system_rng(), clock)
    ready = asyncio.Event()
    app = pages(ready.is_set, audience)

    async def answer() -> None:
        async with asyncio.TaskGroup() as group:
            server = DnsServer(zone, audience, forwarder, group)
            try:
                transport, listener = await server.start(address, port)
            except OSError as error:
                fail(PROGRAM, f"--port: cannot answer on {address}:{port}: {error.strerror}")
            with closing(transport), closing(listener):
                await informers.synced()
                zone.is_complete = True
                ready.set()
                print(f"{PROGRAM}: ready on {address}:{port}", file=sys.stderr, flush=True)
                await asyncio.Event().wait()

    host = await start_http_server(PROGRAM, "metrics-bind-address", values["metrics-bind-address"], app)
    try:
        await run_until(stop, informers.run(), answer())
    finally:
        if host is not None:
            await host.stop(0)
        await client.close()
    return 0


if __name__ == "__main__":
    run_main(flags(), serve)
