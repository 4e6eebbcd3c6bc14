"""`skiff service`: prints a Service's URLs, like `minikube service`."""

from pathlib import Path

import click

from apimachinery import Obj
from component_base.hosts import authority
from kubeclient.rest import RestClient
from skiff.commands.conventions import STATE_DIR, stop
from skiff.commands.token import ask, control_plane
from skiff.ctl.printing.columns import show


@click.command(short_help="Print the URLs of a Service.")
@click.argument("name")
@STATE_DIR
@click.option("-n", "--namespace", default="default", show_default=True, help="Namespace of the Service.")
@click.option("--url", "only_urls", is_flag=True, help="Print the URLs and nothing else.")
@click.option("--https", is_flag=True, help="Print URLs with https.")
def service(name: str, state_dir: Path, namespace: str, only_urls: bool, https: bool) -> None:
    """Print the URLs of Service NAME.

    Uses its load balancer address, else its node port, else its cluster IP, which only nodes can reach.
    """
    layout, _ = control_plane(state_dir)

    async def read(client: RestClient) -> tuple[Obj, list[Obj]]:
        found = await client.get(f"/api/v1/namespaces/{namespace}/services/{name}")
        return found, (await client.get("/api/v1/nodes"))["items"]

    places = places_of(*ask(layout, read))
    if not places:
        stop(f"Service {namespace}/{name} has no address: it is headless or of type ExternalName")
    scheme = "https" if https else "http"
    rows = [(port, f"{scheme}://{address}") for port, address in places]
    if only_urls:
        click.echo("\n".join(url for _, url in rows))
    else:
        show([("PORT", "URL"), *rows])


def places_of(found: Obj, nodes: list[Obj]) -> list[tuple[str, str]]:
    """Returns (port name, `ADDRESS:PORT`) for each TCP port, preferring the load balancer, then a node port, then the
    cluster IP.
    """
    spec = found["spec"]
    balancer = ((found.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
    outside = next((one.get("ip") or one.get("hostname") for one in balancer), None)
    addresses = [one for node in nodes for one in (node.get("status") or {}).get("addresses") or ()]
    node = next((one["address"] for one in addresses if one["type"] == "InternalIP"), "")
    places = []
    for port in spec.get("ports") or ():
        if port.get("protocol", "TCP") != "TCP":
            continue
        if outside:
            address = authority(outside, port["port"])
        elif port.get("nodePort") and node:
            address = authority(node, port["nodePort"])
        elif spec.get("clusterIP") not in (None, "", "None"):
            address = authority(spec["clusterIP"], port["port"])
        else:
            continue
        places.append((f"{port.get('name') or port['port']}", address))
    return places
