"""Finds the address to forward a request to. Only addresses in the cluster's own objects are used."""

from __future__ import annotations  # or they would load httpx

import asyncio
import ssl
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from apimachinery import Obj, errors
from apimachinery.integers import int64, parse_unsigned
from apiserver import proxy_address_check
from apiserver.interfaces import Objects
from apiserver.webhooks.service_resolver import Address, describe, port_name
from component_base import server_trust
from component_base.late_httpx import httpx
from component_base.rng import Rng
from kinds.podspec.validation import CONTAINER_FIELDS
from kinds.resources import require
from serving.byte_streams import BackendStream, dial


@dataclass(frozen=True, slots=True)
class ProxyTarget(Address):
    """The address, scheme and path to proxy to. With `is_kubelet`, the connection uses kubelet mutual TLS."""

    scheme: str = "https"
    is_kubelet: bool = False
    verify: bool = True
    path: str = field(default="")

    def why(self, error: Exception) -> str:
        """Why the connection failed, in upstream's words."""
        return describe(error, self.authority, self.host)


class ProxyTargetResolver:
    """Resolves nodes, pods and Services to proxy targets. Raises StatusError if the target cannot be used."""

    def __init__(self, objects: Objects, address_types: Sequence[str], kubelet_port: int, rng: Rng) -> None:
        """`address_types` of nodes, the preferred one first; `kubelet_port` for nodes whose status gives none."""
        self._objects = objects
        self._address_types = address_types
        self._kubelet_port = kubelet_port
        self._rng = rng

    async def pod(self, namespace: str, name: str) -> Obj:
        return await self._objects.needed(require("v1", "pods"), namespace, name, newest=True)

    async def kubelet(self, node_name: str) -> ProxyTarget:
        node = await self._objects.needed(require("v1", "nodes"), "", node_name)
        status = node.get("status") or {}
        endpoint = (status.get("daemonEndpoints") or {}).get("kubeletEndpoint") or {}
        port = endpoint.get("Port") or self._kubelet_port
        return ProxyTarget(preferred_address(status.get("addresses") or (), self._address_types), port, is_kubelet=True)

    async def node(self, identifier: str) -> ProxyTarget:
        """Finds the node for `name`, `name:port` or `scheme:name:port`."""
        scheme, name, port = split_identifier(identifier, "node")
        kubelet = await self.kubelet(name)
        await proxy_address_check.require_host(kubelet.host)
        if not port or port == str(kubelet.port):
            return kubelet
        return ProxyTarget(kubelet.host, port_number(port), scheme or "http", verify=False)

    async def pod_port(self, namespace: str, identifier: str) -> ProxyTarget:
        scheme, name, port = split_identifier(identifier, "pod")
        pod = await self.pod(namespace, name)
        if not port:
            containers = pod["spec"].get("containers") or ()
            port = next((str(one["ports"][0]["containerPort"]) for one in containers if one.get("ports")), "")
        status = pod.get("status") or {}
        address = status.get("podIP") or next((one["ip"] for one in status.get("podIPs") or () if one.get("ip")), "")
        proxy_address_check.require(address)
        default = 443 if scheme == "https" else 80
        return ProxyTarget(address, port_number(port) if port else default, scheme or "http", verify=False)

    async def service_port(self, namespace: str, identifier: str) -> ProxyTarget:
        scheme, name, port = split_identifier(identifier, "service")
        if (number := int64(port)) is not None:
            port = port_name(
                await self._objects.needed(require("v1", "services"), namespace, name, newest=True), number
            )
        endpoints = await self._objects.get_latest(require("v1", "endpoints"), namespace, name)
        if endpoints is None:  # the client has asked for a Service, so the error names that
            raise errors.not_found("services", "", name)
        candidates = []
        for subset in endpoints.get("subsets") or ():
            numbers = [one["port"] for one in subset.get("ports") or () if (one.get("name") or "") == port]
            candidates += [
                (address["ip"], numbers[0])
                for address in subset.get("addresses") or ()
                if numbers
                and proxy_address_check.is_proxyable_ip(address["ip"])
                and self._is_pod_address(address, namespace)
            ]
        if not candidates:
            shown = identifier if endpoints.get("subsets") else name
            raise errors.service_unavailable(f'no endpoints available for service "{shown}"')
        host, found = candidates[self._rng.randrange(len(candidates))]
        return ProxyTarget(host, found, scheme or "http", verify=False)

    def _is_pod_address(self, address: Obj, namespace: str) -> bool:
        """Whether a pod of the namespace has this address: users can write any address into endpoints."""
        reference = address.get("targetRef") or {}
        if reference.get("kind") != "Pod" or reference.get("namespace", namespace) != namespace:
            return False
        pod = self._objects.get(require("v1", "pods"), namespace, reference.get("name") or "")
        if pod is None:
            return False
        status = pod.get("status") or {}
        own = {status.get("podIP"), *(one.get("ip") for one in status.get("podIPs") or ())}
        return address["ip"] in own


def choose_container(pod: Obj, wanted: str) -> str:
    """The requested container, or the only one. Raises StatusError 400."""
    spec, name = pod["spec"], pod["metadata"]["name"]
    everything = [container["name"] for key in CONTAINER_FIELDS for container in spec.get(key) or ()]
    if wanted:
        if wanted not in everything:
            raise errors.bad_request(f"container {wanted} is not valid for pod {name}")
        return wanted
    containers: list[Obj] = spec.get("containers") or []
    if len(containers) == 1:
        return str(containers[0]["name"])
    sentence = f"a container name must be specified for pod {name}"
    if containers:
        sentence += f", choose one of: [{' '.join(everything)}]"
    raise errors.bad_request(sentence)


def preferred_address(addresses: Sequence[Obj], types: Sequence[str]) -> str:
    for wanted in types:
        for address in addresses:
            if address.get("type") == wanted and address.get("address"):
                return str(address["address"])
    known = " ".join(f"{{{one.get('type')} {one.get('address')}}}" for one in addresses)
    raise errors.StatusError(500, "", f"no preferred addresses found; known addresses: [{known}]")


def split_identifier(identifier: str, word: str) -> tuple[str, str, str]:
    """(scheme, name, port) of `name`, `name:port`, `scheme:name:port`. Raises StatusError 400."""
    parts = identifier.split(":")
    if len(parts) == 1:
        parts = ["", parts[0], ""]
    elif len(parts) == 2:
        parts = ["", *parts]
    if len(parts) != 3 or parts[0] not in ("", "http", "https") or not parts[1]:
        raise errors.bad_request(f'invalid {word} request "{identifier}"')
    return parts[0], parts[1], parts[2]


def port_number(text: str) -> int:
    if not (port := parse_unsigned(text)) or port > 65535:
        raise errors.bad_request(f'invalid port "{text}"')
    return port


DIAL_SECONDS = 10.0


class TlsClients:
    """A cache of HTTP clients with their TLS contexts, rebuilt once changed certificate `files` load successfully."""

    def __init__(self, files: Iterable[str], idle_seconds: float) -> None:
        """Raises OSError, which names the file, if one is missing."""
        self._files = [Path(file) for file in files if file]
        self._stamps()
        self._idle_seconds = idle_seconds
        self._known: dict[Hashable, tuple[tuple[float, ...], ssl.SSLContext, httpx.AsyncClient]] = {}

    async def _tls(
        self, name: Hashable, make_context: Callable[[], ssl.SSLContext]
    ) -> tuple[ssl.SSLContext, httpx.AsyncClient]:
        """Returns the cached TLS context and client for `name`. Raises OSError or ValueError.

        The client follows no redirects and ignores proxy environment variables.
        """
        from http.cookiejar import CookieJar, DefaultCookiePolicy  # lazy import, like httpx

        found = self._known.get(name)
        try:
            stamps = self._stamps()
            if found is None or found[0] != stamps:
                context = await asyncio.to_thread(make_context)
                limits = httpx.Limits(max_keepalive_connections=64, keepalive_expiry=self._idle_seconds)
                timeout = httpx.Timeout(None, connect=DIAL_SECONDS)
                nowhere = CookieJar(DefaultCookiePolicy(allowed_domains=()))  # never share cookies between users
                client = httpx.AsyncClient(
                    verify=context, timeout=timeout, limits=limits, trust_env=False, cookies=nowhere
                )
                client.headers.clear()  # send only the user's headers, including their Accept-Encoding
                found = self._known[name] = stamps, context, client  # an old client closes with its last request
        except (OSError, ValueError):  # the files are being replaced; ssl.SSLError is an OSError
            if found is None:
                raise
        return found[1:]

    def _stamps(self) -> tuple[float, ...]:
        return tuple(file.stat().st_mtime for file in self._files)

    async def close(self) -> None:
        for _, _, client in self._known.values():
            await client.aclose()


class Transport(TlsClients):
    def __init__(self, certificate: str = "", key: str = "", authority: str = "") -> None:
        """Takes the paths of the kubelet client key pair and CA. As upstream, kubelets are not verified without a CA.

        Raises FileNotFoundError or ssl.SSLError for missing or mismatched files.
        """
        super().__init__((certificate, key, authority), idle_seconds=5.0)
        self._certificate, self._key, self._authority = certificate, key, authority
        self._context(is_kubelet=True, verify=True)

    async def client(self, target: ProxyTarget) -> httpx.AsyncClient:
        """Returns the HTTP client for ordinary, non-upgrade requests to the target."""
        return (await self._to(target))[1]

    async def open(self, target: ProxyTarget) -> BackendStream:
        """Opens a raw connection to the target. Raises StatusError 500 if that fails."""
        context = (await self._to(target))[0] if target.scheme == "https" else None
        try:
            async with asyncio.timeout(DIAL_SECONDS):
                return await dial(target.host, target.port, context)
        except OSError as error:  # also a TimeoutError
            raise errors.StatusError(500, "", f"error dialing backend: {target.why(error)}") from error

    async def _to(self, target: ProxyTarget) -> tuple[ssl.SSLContext, httpx.AsyncClient]:
        key = target.is_kubelet, target.verify
        return await self._tls(key, partial(self._context, *key))

    def _context(self, is_kubelet: bool, verify: bool) -> ssl.SSLContext:
        if not is_kubelet:
            return server_trust.unverified()  # pods: nobody can verify their certificates, as upstream
        is_checked = self._authority and verify
        context = server_trust.context(Path(self._authority).read_bytes()) if is_checked else server_trust.unverified()
        if self._certificate:
            context.load_cert_chain(self._certificate, self._key)
        return context
