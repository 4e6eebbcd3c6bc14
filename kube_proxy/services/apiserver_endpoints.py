"""Writes the addresses of all apiservers to a file, which this node's other components read for failover.

The proxy watches all EndpointSlices anyway; that of the Service default/kubernetes lists the running apiservers.
"""

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from component_base.durability import write_file
from component_base.hosts import join_host_port
from kube_proxy.views import EndpointSlice

NAMESPACE, NAME = "default", "kubernetes"
SERVICE = f"{NAMESPACE}/{NAME}"


def with_external_apiserver_ips(apiservers: EndpointSlice, external_ips: Mapping[str, str]) -> EndpointSlice:
    """Returns the apiservers' EndpointSlice with only their external IPs, or unchanged if none has one of the same IP
    family.

    `external_ips` is keyed by node IP.
    """
    endpoints = tuple(
        replace(endpoint, addresses=(external_ips[address],))
        for endpoint in apiservers.endpoints or ()
        for address in endpoint.addresses
        if address in external_ips and (":" in address) == (":" in external_ips[address])
    )
    return replace(apiservers, endpoints=endpoints) if endpoints else apiservers


def apiserver_urls(endpoint_slice: EndpointSlice) -> list[str]:
    """Returns the URL `https://ADDRESS:PORT` of each apiserver in an EndpointSlice, in a stable order."""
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
        self._slice: EndpointSlice | None = None
        self._external_ips: Mapping[str, str] = {}

    def use_external_ips(self, external_ips: Mapping[str, str]) -> None:
        """Switches the apiserver URL file to external IPs.

        `external_ips` maps node IPs to external IPs. A failed write is retried on the next call.
        """
        self._external_ips = external_ips
        with suppress(OSError):
            self(None, self._slice)

    def __call__(self, old: EndpointSlice | None, new: EndpointSlice | None) -> None:
        if new is None or (new.metadata.namespace, new.metadata.name) != (NAMESPACE, NAME):
            return
        self._slice = new
        current = apiserver_urls(with_external_apiserver_ips(new, self._external_ips))
        if not current or current == self._written:
            return  # An empty list would help nobody: keep the last one.
        write_file(self._path, "".join(f"{url}\n" for url in current).encode(), 0o644)
        self._written = current
