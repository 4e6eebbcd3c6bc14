"""Maintains Service kube-system/kube-dns, unless another DNS server such as CoreDNS has taken it over."""

from apimachinery import Obj
from kubeclient.rest import MERGE_PATCH, RestClient
from skiff.node.addons.bootstrap_manifests import is_managed
from skiff.node.config.settings import ClusterSettings

SERVICES = "/api/v1/namespaces/kube-system/services"
NAME = "kube-dns"


async def find_replacement(client: RestClient, settings: ClusterSettings) -> Obj | None:
    """Returns the Service in kube-system through which another server provides cluster DNS, if there is one."""
    services: list[Obj] = (await client.get(SERVICES))["items"]
    for service in services:
        spec = service.get("spec") or {}
        if spec.get("selector") if service["metadata"]["name"] == NAME else spec.get("clusterIP") == settings.dns_ip:
            return service
    return None


async def repair_target_ports(client: RestClient, service: Obj, settings: ClusterSettings) -> None:
    """Resets the ports of a replaced Service that still lead to the port of skiff's DNS server.

    `kubectl apply` merges ports by number, so CoreDNS' manifest changes 53/UDP but not 53/TCP.
    """
    ports = service["spec"].get("ports") or []
    repaired = [
        port | {"targetPort": port["port"]} if port.get("targetPort") == settings.ports.dns else port for port in ports
    ]
    if repaired != ports and is_managed(service):
        await client.patch(f"{SERVICES}/{service['metadata']['name']}", {"spec": {"ports": repaired}}, MERGE_PATCH)
