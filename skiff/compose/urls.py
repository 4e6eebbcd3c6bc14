"""Finds the addresses at which a Compose project's published ports can be reached, and checks them."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from apimachinery import Obj
from component_base.clock import SystemClock
from component_base.hosts import join_host_port
from component_base.polling import poll
from component_base.suggested_commands import shell_command
from kubeclient.rest import RestClient
from skiff.compose.documents import SERVICE_LABEL, Document
from skiff.compose.target import Target, node_addresses
from skiff.rootless.port_probe import accepts_connections

WAIT_SECONDS = 30.0
POLL_SECONDS = 0.3
#: Well-known ports of containers that do not speak plain HTTP.
_SCHEMES = {443: "https", 8443: "https"} | dict.fromkeys((22, 25, 53, 1433, 3306, 5432, 5672, 6379, 9092, 27017), "tcp")


@dataclass
class Endpoint:
    """A published port. `port` is an entry of the ports of the document's Service or container."""

    document: Document
    port: Obj
    #: None if the cluster has assigned none.
    address: tuple[str, int] | None = None
    is_listening: bool = False

    @property
    def protocol(self) -> str:
        return str(self.port.get("protocol", "TCP")).lower()

    @property
    def target_port(self) -> int:
        return int(self.port.get("targetPort") or self.port["containerPort"])

    @property
    def requested_port(self) -> int:
        """The number that the Compose file asks for, or 0."""
        if self.document.manifest["spec"].get("type") == "NodePort":
            return 0
        return int(self.port.get("hostPort") or self.port["port"])

    def describe(self) -> str:
        if self.address is None:
            command = shell_command("kubectl describe", self.document.kind.lower(), self.document.name)
            return f"has no address; see `{command}`"
        scheme = _SCHEMES.get(self.target_port, "http") if self.protocol == "tcp" else self.protocol
        remark = " (accepts no connections)" if self.protocol == "tcp" and not self.is_listening else ""
        return f"{scheme}://{join_host_port(*self.address)}{remark}"


def _endpoints(documents: Sequence[Document]) -> list[Endpoint]:
    endpoints = []
    for document in documents:
        spec = document.manifest.get("spec", {})
        endpoints += [Endpoint(document, port) for port in spec.get("ports", ())]
        if "template" in spec:
            ports = spec["template"]["spec"]["containers"][0].get("ports", ())
            endpoints += [Endpoint(document, port) for port in ports if port.get("hostPort")]
    return endpoints


async def mappings(
    client: RestClient, target: Target, documents: Sequence[Document], nodes: list[Obj]
) -> dict[str, list[str]]:
    """Returns each service's published ports in Docker's form, such as 127.0.0.1:8000->80/tcp."""
    found: dict[str, list[str]] = {}
    for endpoint in _endpoints(documents):
        if address := await _address(client, target, endpoint, nodes):
            mapping = f"{join_host_port(*address)}->{endpoint.target_port}/{endpoint.protocol}"
            found.setdefault(endpoint.document.service, []).append(mapping)
    return found


async def find(client: RestClient, target: Target, documents: Sequence[Document], nodes: list[Obj]) -> list[Endpoint]:
    """Returns all published ports, once they accept connections or WAIT_SECONDS have passed."""
    endpoints = _endpoints(documents)

    async def resolve(endpoint: Endpoint) -> None:
        async for _ in poll(SystemClock(), POLL_SECONDS):
            endpoint.address = await _address(client, target, endpoint, nodes)
            if endpoint.address and (endpoint.protocol != "tcp" or await accepts_connections(*endpoint.address)):
                endpoint.is_listening = endpoint.protocol == "tcp"
                return

    with suppress(TimeoutError):
        async with asyncio.timeout(WAIT_SECONDS):
            await asyncio.gather(*map(resolve, endpoints))
    return endpoints


async def _address(client: RestClient, target: Target, endpoint: Endpoint, nodes: list[Obj]) -> tuple[str, int] | None:
    document = endpoint.document
    if document.kind == "Service":
        service = await client.get(document.path)
        port = next(port for port in service["spec"]["ports"] if port["name"] == endpoint.port["name"])
        backends = [service["spec"]["clusterIP"]]
        if service["spec"]["type"] == "NodePort":
            number = port["nodePort"]
            hosts = node_addresses(nodes)
        else:
            number = port["port"]
            entries = service["status"].get("loadBalancer", {}).get("ingress", [])
            hosts = [entry.get("ip") or entry["hostname"] for entry in entries]
    else:
        path = f"/api/v1/namespaces/{document.manifest['metadata']['namespace']}/pods"
        pods = await client.get(path, {"labelSelector": f"{SERVICE_LABEL}={document.name}"})
        backends = [pod["status"].get("podIP") for pod in pods["items"]]
        number = endpoint.port["hostPort"]
        hosts = [endpoint.port["hostIP"]]
    if target.rootless is None:
        return (hosts[0], number) if hosts else None
    for published in target.rootless.read().ports:
        if published.target_ip in backends and (published.requested, published.protocol) == (number, endpoint.protocol):
            return "127.0.0.1", published.host_port
    return None
