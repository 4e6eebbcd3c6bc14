"""Writes the addresses of all apiservers to a file, which this node's other components read for failover.

The proxy watches all EndpointSlices anyway; that of the Service default/kubernetes lists the running apiservers.
"""

from pathlib import Path

from component_base.hosts import join_host_port
from component_base.pki import write_file
from kube_proxy.views import EndpointSlice

NAMESPACE, NAME = "default", "kubernetes"


def apiserver_urls(endpoint_slice: EndpointSlice) -> list[str]:
    """https://ADDRESS:PORT of each apiserver, in a fixed order."""
    ports = [port.port for port in endpoint_slice.ports or () if port.name == "https" and port.port]
    addresses = sorted({address for endpoint in endpoint_slice.endpoints or () for address in endpoint.addresses})
    return [f"https://{join_host_port(address, port)}" for address in addresses for port in ports]


class ApiServersFile:
    """An EndpointSlice event handler that writes the apiservers' URLs to a file. Raises OSError, so that the informer
    retries.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._written: list[str] = []

    def __call__(self, old: EndpointSlice | None, new: EndpointSlice | None) -> None:
        if new is None or (new.metadata.namespace, new.metadata.name) != (NAMESPACE, NAME):
            return
        current = apiserver_urls(new)
        if not current or current == self._written:
            return  # An empty list would help nobody: keep the last one.
        write_file(self._path, "".join(f"{url}\n" for url in current).encode(), 0o644)
        self._written = current
