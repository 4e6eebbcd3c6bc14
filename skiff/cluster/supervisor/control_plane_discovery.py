"""Rediscovers the control-plane nodes after all their addresses changed while the hosts were off.

A node that cannot reach any known control-plane node sends a query by UDP broadcast or IPv6 multicast:

    query:     skiff where CA_HASH [the sender's URL, if it is a control-plane node]
    response:  skiff here CA_HASH URL

These messages are unauthenticated, so an address is only recorded once a TLS handshake has shown that it is a
control-plane node of this cluster. It is written to the file `apiservers`, which clients and the local etcd member
read when they lose their connections. Nothing is sent while the control-plane nodes keep their addresses.
"""

import asyncio
import hashlib
import logging
import ssl
from contextlib import suppress
from functools import partial
from ipaddress import IPv6Address
from pathlib import Path
from typing import cast
from urllib.parse import urlsplit

from component_base.clock import Clock
from component_base.pki import write_file
from kubeclient.failover import read_server_urls
from kubeclient.kubeconfig import APISERVERS
from skiff.cluster.config.settings import ClusterSettings, Layout
from skiff.cluster.host.probe import accepts

log = logging.getLogger(__name__)

POLL_SECONDS, ASK_SECONDS = 15.0, 2.0
#: How long a verified address is trusted. Another machine may take it over, so the certificate is then checked again.
TRUST_SECONDS = 300.0
#: Queries are padded to be longer than responses, which prevents amplification attacks.
QUESTION_BYTES = 256
#: The link-local all-nodes multicast address (RFC 4291).
ALL_NODES = "ff02::1"
MAX_WAITING, MAX_NOTED = 8, 16


def authority(ca: Path) -> str:
    return hashlib.sha256(ca.read_bytes().strip()).hexdigest()


def _is_current(cluster: str, ca: Path) -> bool:
    """Returns False once a rotation has changed the CA."""
    try:
        return authority(ca) == cluster
    except OSError:
        return False


def question(cluster: str, own: str = "") -> bytes:
    return f"skiff where {cluster} {own}".ljust(QUESTION_BYTES).encode()


def answer(cluster: str, own: str) -> bytes:
    return f"skiff here {cluster} {own}".encode()


def understand(data: bytes, cluster: str) -> tuple[bool, str] | None:
    """Returns (whether it is a valid query, its URL or ""), or None if the datagram is not for this cluster."""
    words = data[:QUESTION_BYTES].decode("ascii", "replace").split()
    if len(words) not in (3, 4) or words[0] != "skiff" or words[1] not in ("where", "here") or words[2] != cluster:
        return None
    url = words[3] if len(words) == 4 else ""
    return words[1] == "where" and len(data) >= QUESTION_BYTES, url if url.startswith("https://") else ""


class _DiscoveryProtocol(asyncio.DatagramProtocol):
    """Responds to queries if `own_url` is set, and queues the URLs of other nodes in `candidates`."""

    def __init__(self, cluster: str, own: str, heard: asyncio.Queue[str]) -> None:
        self._cluster = cluster
        self._own = own
        self._heard = heard
        self._transport: asyncio.DatagramTransport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.DatagramTransport", transport)  # Python 3.11's are not of this class

    def datagram_received(self, data: bytes, address: tuple[str, int]) -> None:
        understood = understand(data, self._cluster)
        if understood is None:
            return
        is_question, url = understood
        if is_question and self._own and self._transport is not None:
            self._transport.sendto(answer(self._cluster, self._own), address)
        if url != self._own and _names(url, address[0]):
            with suppress(asyncio.QueueFull):
                self._heard.put_nowait(url)


class ControlPlaneDiscovery:
    def __init__(self, node: ClusterSettings, layout: Layout, clock: Clock) -> None:
        self._wanted = node
        self._layout = layout
        self._clock = clock
        self._file = layout.kubeconfigs / APISERVERS
        self._is_control_plane = node.role == "control-plane"
        self._heard: asyncio.Queue[str] = asyncio.Queue(MAX_WAITING)
        #: URL -> the time until which a plain TCP check suffices.
        self._trusted: dict[str, float] = {}

    async def run(self) -> None:
        """Runs until cancelled. Retries if it cannot listen, since the host may get its address late after boot."""
        told = ""
        while True:
            try:
                await self._discover()
            except OSError as error:
                if str(error) != told:
                    told = str(error)
                    log.warning("control-plane discovery cannot start yet: %s", error)
            await self._clock.sleep(POLL_SECONDS)

    async def _discover(self) -> None:
        cluster = await asyncio.to_thread(authority, self._layout.pki / "ca.crt")
        own = self._wanted.server if self._is_control_plane else ""
        loop = asyncio.get_running_loop()
        protocol = partial(_DiscoveryProtocol, cluster, own, self._heard)
        transports = []
        try:
            port = self._wanted.ports.apiserver if self._is_control_plane else _port_of(self._wanted.server)
            # Broadcasts leave through the interface that has the source address.
            asking, _ = await loop.create_datagram_endpoint(
                protocol, local_addr=(self._wanted.node_ip, 0), allow_broadcast=True
            )
            transports.append(asking)
            v6 = ":" in self._wanted.node_ip
            if self._is_control_plane:
                everywhere = "::" if v6 else "0.0.0.0"
                transports.append((await loop.create_datagram_endpoint(protocol, local_addr=(everywhere, port)))[0])
            everybody = (ALL_NODES, port, 0, _device_of(self._wanted.node_ip)) if v6 else ("255.255.255.255", port)
            async with asyncio.TaskGroup() as group:
                noting = group.create_task(self._note_what_is_heard())
                while _is_current(cluster, self._layout.pki / "ca.crt"):
                    is_lost = await self._is_lost()
                    if is_lost:
                        asking.sendto(question(cluster, own), everybody)
                    await self._clock.sleep(ASK_SECONDS if is_lost else POLL_SECONDS)
                noting.cancel()
        finally:
            for transport in transports:
                transport.close()

    async def _is_lost(self) -> bool:
        """Returns True on a control-plane node that has peers but whose apiserver is down, and on a worker that reaches
        no apiserver.
        """
        known = [url for url in {self._wanted.server, *read_server_urls(self._file)} if url]
        if self._is_control_plane:
            return len(known) > 1 and not await accepts("127.0.0.1", self._wanted.ports.apiserver)
        for url in known:
            if await self._is_there(url):
                return False
        return True

    async def _is_there(self, url: str) -> bool:
        """Checks a URL by TCP, and only occasionally by TLS, since handshakes are expensive for a busy node."""
        now = self._clock.monotonic()
        if now < self._trusted.get(url, 0.0) and await accepts(urlsplit(url).hostname or "", _port_of(url)):
            return True
        self._trusted[url] = now + TRUST_SECONDS if await self._is_ours(url) else 0.0
        return self._trusted[url] > now

    async def _note_what_is_heard(self) -> None:
        while True:
            url = await self._heard.get()
            if url not in read_server_urls(self._file) and await self._is_ours(url):
                log.info("discovered a control-plane node at %s", url)
                known = [url, *read_server_urls(self._file)][:MAX_NOTED]
                try:
                    write_file(self._file, "".join(f"{one}\n" for one in known).encode(), 0o644)
                except OSError as error:  # The disk may be full; the next response retries.
                    log.warning("cannot write %s: %s", self._file, error)

    async def _is_ours(self, url: str) -> bool:
        """Verifies by TLS that the URL belongs to this cluster.

        Control-plane nodes check the peer's etcd member instead, since its apiserver may be waiting for quorum.
        """
        pki, parts = self._layout.pki, urlsplit(url)
        port = _port_of(url)
        try:
            if self._is_control_plane and not self._wanted.etcd_servers:
                tls = await asyncio.to_thread(ssl.create_default_context, cafile=str(pki / "etcd" / "ca.crt"))
                tls.load_cert_chain(pki / "etcd" / "peer.crt", pki / "etcd" / "peer.key")
                port = self._wanted.ports.etcd_peer
            else:
                tls = await asyncio.to_thread(ssl.create_default_context, cafile=str(pki / "ca.crt"))
            return await accepts(parts.hostname or "", port, tls)
        except (OSError, ValueError):
            return False


def _device_of(address: str) -> int:
    """Returns the index of the interface that has this IPv6 address. Raises OSError."""
    wanted = IPv6Address(address).packed.hex()
    lines = map(str.split, Path("/proc/net/if_inet6").read_text().splitlines())
    return next((int(line[1], 16) for line in lines if line[0] == wanted), 0)


def _names(url: str, host: str) -> bool:
    """Returns whether the URL's host is the sender, so that a message cannot redirect us to a third party."""
    try:
        return urlsplit(url).hostname == host and _port_of(url) > 0
    except ValueError:
        return False


def _port_of(url: str) -> int:
    return urlsplit(url).port or 443
