"""`skiff service`: where an application answers, as `minikube service` says it."""

from pathlib import Path

import click

from apimachinery import Obj
from component_base.hosts import authority
from kubeclient.rest import RestClient
from skiff.commands.conventions import STATE_DIR, stop
from skiff.commands.token import ask, control_plane
from skiff.ctl.printing.columns import show


@click.command(short_help="the address of an application")
@click.argument("name")
@STATE_DIR
@click.option("-n", "--namespace", default="default", show_default=True, help="Its namespace.")
@click.option("--url", "only_urls", is_flag=True, help="Print the URLs and nothing else.")
@click.option("--https", is_flag=True, help="Print URLs with https.")
def service(name: str, state_dir: Path, namespace: str, only_urls: bool, https: bool) -> None:
    """Print where Service NAME answers: at its load balancer, its node port, or its own address on nodes alone."""
    layout, _ = control_plane(state_dir)

    async def read(client: RestClient) -> tuple[Obj, list[Obj]]:
        found = await client.get(f"/api/v1/namespaces/{namespace}/services/{name}")
        return found, (await client.get("/api/v1/nodes"))["items"]

    places = places_of(*ask(layout, read))
    if not places:
        stop(f"Service {namespace}/{name} has no address: it is headless or leads to another name")
    scheme = "https" if https else "http"
    rows = [(port, f"{scheme}://{address}") for port, address in places]
    if only_urls:
        click.echo("\n".join(url for _, url in rows))
    else:
        show([("PORT", "URL"), *rows])


def places_of(found: Obj, nodes: list[Obj]) -> list[tuple[str, str]]:
    """(port, `ADDRESS:PORT`) of each TCP port: at the load balancer, else at a node, else at the Service itself."""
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
