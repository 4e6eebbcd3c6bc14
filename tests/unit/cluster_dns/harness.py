"""A DNS server on loopback with a small zone, two fake upstream resolvers and a manual clock."""

import asyncio
from typing import Any

import dns.asyncquery
import dns.message
from dns.message import Message

from cluster_dns import views
from cluster_dns.client_acl import ClientACL
from cluster_dns.corefile import parse_config
from cluster_dns.forward import Forwarder
from cluster_dns.resolver import Resolver
from cluster_dns.server import DnsServer
from cluster_dns.upstream import Upstream
from cluster_dns.zone import Zone
from component_base.rng import system_rng
from kubeclient.views import BriefMeta, ServicePort
from tests.integration.ports import free_port
from tests.support.fake_resolver import FakeResolver
from tests.support.manual_clock import ManualClock
from tests.support.waiting import SECONDS

WEB, WEB_IP = "web.x.svc.cluster.local", "10.96.0.5"
#: What the two resolvers respond with by default.
PRIMARY_IP, SECONDARY_IP = "192.0.2.1", "192.0.2.2"
KUBE_DNS = Upstream("127.0.0.10")


def rdata(response: Message) -> list[str]:
    return [record.to_text() for rrset in response.answer for record in rrset]


class RecordingTransport(asyncio.DatagramTransport):
    def __init__(self) -> None:
        super().__init__()
        #: Client IP and rcode.
        self.sent: list[tuple[str, int]] = []

    def sendto(self, data: Any, addr: Any = None) -> None:
        self.sent.append((addr[0], dns.message.from_wire(data).rcode()))

    def is_closing(self) -> bool:
        return False


class Harness:
    def __init__(self) -> None:
        self.port = free_port()
        self.clock = ManualClock()
        self.primary, self.secondary = FakeResolver(PRIMARY_IP), FakeResolver(SECONDARY_IP)
        self.upstreams = tuple(Upstream("127.0.0.1", fake.port) for fake in (self.primary, self.secondary))
        self.loop_warnings: list[str] = []
        self.zone = Zone("cluster.local")
        self.resolver = Resolver(self.zone)
        self.acl = ClientACL(["10.244.0.0/16"])
        self.server = self.new_server()
        self.set_service("web", clusterIP=WEB_IP, ports=[ServicePort(80, "http")])

    def new_server(self) -> DnsServer:
        forwarder = Forwarder(lambda: self.upstreams, system_rng(), self.clock, [KUBE_DNS], self.loop_warnings.append)
        return DnsServer(self.resolver, self.acl, forwarder, self.clock)

    def set_service(self, name: str, **spec: Any) -> None:
        self.zone.set_service(f"x/{name}", views.Service(BriefMeta(name, "x"), views.ServiceSpec(**spec)))

    def set_endpoints(self, service: str, count: int) -> None:
        endpoints = tuple(views.SliceEndpoint((f"10.244.0.{number + 1}",)) for number in range(count))
        self.zone.set_slice(f"x/{service}", service, views.EndpointSlice(BriefMeta(service, "x"), endpoints=endpoints))

    def configure(self, override: str = "", server: str = "") -> None:
        """Applies a custom configuration, in which SECONDARY stands for the second resolver's address."""
        data = {"a.override": override, "a.server": server}
        address = f"127.0.0.1:{self.secondary.port}"
        self.resolver.configure(parse_config({key: text.replace("SECONDARY", address) for key, text in data.items()}))

    async def query(self, name: str, record_type: str = "A", tcp: bool = False, **options: Any) -> Message:
        query = dns.message.make_query(name, record_type, **options)
        return await (dns.asyncquery.tcp if tcp else dns.asyncquery.udp)(query, "127.0.0.1", SECONDS, self.port)

    async def lookup(self, name: str, record_type: str = "A") -> list[str]:
        return rdata(await self.query(name, record_type))
