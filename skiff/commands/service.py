"""`skiff service`: prints a Service's URLs, like `minikube service`."""

from pathlib import Path

import click

from apimachinery import Obj
from component_base.hosts import join_host_port
from kubeclient.rest import RestClient
from skiff.commands.conventions import STATE_DIR, fail
from skiff.commands.token import call_api, require_control_plane
from skiff.ctl.printing.columns import print_table
from skiff.rootless.directory import enclosing_node


@click.command()
@click.argument("name")
@STATE_DIR
@click.option("-n", "--namespace", default="default", show_default=True, help="Namespace of the Service.")
@click.option("--url", "only_urls", is_flag=True, help="Print the URLs and nothing else.")
@click.option("--https", is_flag=True, help="Print URLs with https.")
def service(name: str, state_dir: Path, namespace: str, only_urls: bool, https: bool) -> None:
    """Print the URLs of Service NAME.

    Uses its load balancer address, else its node port, else its cluster IP, which only nodes can reach.
    """
    layout, _ = require_control_plane(state_dir)

    async def read(client: RestClient) -> tuple[Obj, list[Obj]]:
        service_object = await client.get(f"/api/v1/namespaces/{namespace}/services/{name}")
        return service_object, (await client.get("/api/v1/nodes"))["items"]

    endpoints = service_addresses(*call_api(layout, read))
    if rootless := enclosing_node():
        endpoints = [
            (str(port.requested), f"127.0.0.1:{port.host_port}")
            for port in rootless.read().ports
            if (port.namespace, port.owner, port.protocol) == (namespace, f"service/{name}", "tcp")
        ]
        if not endpoints:
            fail(f"Service {namespace}/{name} has no TCP port on localhost; its type must be NodePort or LoadBalancer")
    if not endpoints:
        fail(f"Service {namespace}/{name} has no address: it is headless or of type ExternalName")
    scheme = "https" if https else "http"
    rows = [(port, f"{scheme}://{address}") for port, address in endpoints]
    if only_urls:
        click.echo("\n".join(url for _, url in rows))
    else:
        print_table([("PORT", "URL"), *rows])


def service_addresses(service_object: Obj, nodes: list[Obj]) -> list[tuple[str, str]]:
    """Returns (port name, `ADDRESS:PORT`) for each TCP port, preferring the load balancer, then a node port, then the
    cluster IP.
    """
    spec = service_object["spec"]
    balancer = ((service_object.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
    external = next((entry.get("ip") or entry.get("hostname") for entry in balancer), None)
    addresses = [entry for node in nodes for entry in (node.get("status") or {}).get("addresses") or ()]
    node = next((entry["address"] for entry in addresses if entry["type"] == "InternalIP"), "")
    endpoints = []
    for port in spec.get("ports") or ():
        if port.get("protocol", "TCP") != "TCP":
            continue
        if external:
            address = join_host_port(external, port["port"])
        elif port.get("nodePort") and node:
            address = join_host_port(node, port["nodePort"])
        elif spec.get("clusterIP") not in (None, "", "None"):
            address = join_host_port(spec["clusterIP"], port["port"])
        else:
            continue
        endpoints.append((f"{port.get('name') or port['port']}", address))
    return endpoints
