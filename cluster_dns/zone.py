"""The cluster's zone as data: looks up names, without sockets or the wire format.

Follows the Kubernetes DNS specification 1.1.0 (kubernetes/dns, docs/specification.md):

    SERVICE.NAMESPACE.svc.ZONE              A/AAAA of the Service or of headless endpoints; CNAME for ExternalName
    HOST.SERVICE.NAMESPACE.svc.ZONE         one endpoint, by hostname or by dashed address
    _PORT._PROTO.SERVICE.NAMESPACE.svc.ZONE SRV
    A-B-C-D.NAMESPACE.pod.ZONE              the address spelled in the name
    D.C.B.A.in-addr.arpa                    PTR back to the Service or endpoint
    ZONE, ns.dns.ZONE                       SOA and NS; the server that the SOA names (as CoreDNS has them)

If a name exists (or one below it does) without records of the type, the answer is NODATA; for all others below ZONE it
is NXDOMAIN. The difference matters for every pod: some resolvers (musl's) only try the next domain of their search list
after NXDOMAIN.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum
from ipaddress import ip_address

import dns.exception
import dns.name
import dns.reversename

from cluster_dns import views
from kubeclient.views import LABEL_HEADLESS, ServicePort

SPECIFICATION = "1.1.0"
TTL_SECONDS = 5  # an endpoint that left must be forgotten soon; as CoreDNS's kubernetes plugin by default
#: The Service of this server.
DNS_SERVICE = "kube-system/kube-dns"
#: The label and its value for slices that are made from a Service's pods.
MANAGED_BY, OF_PODS = "endpointslice.kubernetes.io/managed-by", "endpointslice-controller.k8s.io"


@dataclass(frozen=True, slots=True, order=True)
class DnsRecord:
    """A DNS resource record. `data` is in presentation format: an address, `target`, or `priority weight
    port target`.
    """

    name: str
    type: str
    data: str


class ZoneOutcome(Enum):
    FOUND = "found"
    NODATA = "no data"
    NXDOMAIN = "no such name"
    NOT_OURS = "not ours"


@dataclass(frozen=True, slots=True)
class ZoneAnswer:
    verdict: ZoneOutcome
    records: tuple[DnsRecord, ...] = ()
    extra: tuple[DnsRecord, ...] = ()  # addresses of SRV targets


@dataclass(slots=True)
class Zone:
    """An index that the watches update and lookups read. All names are in lower case without the final dot."""

    domain: str
    #: This server's own address, used for the name server while there is no Service for it.
    own_address: str = ""
    namespaces: set[str] = field(default_factory=set)
    #: By `namespace/name` of the Service.
    services: dict[str, views.Service] = field(default_factory=dict)
    slices: dict[str, dict[str, views.EndpointSlice]] = field(default_factory=dict)
    #: Address -> the Services that have it, and the slice with it, "" for a Service's own address.
    pointers: dict[str, tuple[tuple[str, str], ...]] = field(default_factory=dict)
    #: Whether a name that is not here does not exist.
    is_complete: bool = True

    def set_namespace(self, name: str, present: bool) -> None:
        (self.namespaces.add if present else self.namespaces.discard)(name)

    def set_service(self, key: str, service: views.Service | None) -> None:
        before = self.services.pop(key, None)
        if service is not None:
            self.services[key] = service
        self._point((key, ""), addresses_of(before), addresses_of(service))

    def set_slice(self, service: str, name: str, piece: views.EndpointSlice | None) -> None:
        """Stores an EndpointSlice, or removes it if None. `service` is the owner by label; if that label changes, first
        remove the slice from the old owner.
        """
        group = self.slices.setdefault(service, {})
        before = group.pop(name, None)
        if piece is not None:
            group[name] = piece
        elif not group:
            del self.slices[service]
        self._point((service, name), named_addresses(before), named_addresses(piece))

    def _point(self, owner: tuple[str, str], before: list[str], after: list[str]) -> None:
        present, only = set(after), (owner,)  # one object for all: most addresses have no other owner
        for address in present.union(before):
            others = tuple(one for one in self.pointers.pop(address, ()) if one != owner)
            if owners := others + (only if address in present else ()):
                self.pointers[address] = owners

    def lookup(self, name: str, kind: str) -> ZoneAnswer:
        name = name.lower().rstrip(".")
        if name.endswith((".in-addr.arpa", ".ip6.arpa")):
            return self._pointer(name, kind)
        if name != self.domain and not name.endswith("." + self.domain):
            return ZoneAnswer(ZoneOutcome.NOT_OURS)
        labels = name[: -len(self.domain)].rstrip(".").split(".") if name != self.domain else []
        match labels:
            case []:
                server, addresses = self._server()
                answer = found(kind, [self.authority(), DnsRecord(self.domain, "NS", f"{server}.")])
                extra = tuple(address_record(server, address) for address in addresses) if kind == "NS" else ()
                return ZoneAnswer(answer.verdict, answer.records, extra)
            case ["svc" | "pod" | "dns"]:
                return ZoneAnswer(ZoneOutcome.NODATA)
            case ["ns", "dns"]:
                return found(kind, [address_record(name, address) for address in self._server()[1]])
            case ["dns-version"]:
                return found(kind, [DnsRecord(name, "TXT", f'"{SPECIFICATION}"')])
            case [namespace, "svc" | "pod"]:
                return ZoneAnswer(ZoneOutcome.NODATA if namespace in self.namespaces else ZoneOutcome.NXDOMAIN)
            case [address, namespace, "pod"] if namespace in self.namespaces:
                for spelled in (address.replace("-", "."), address.replace("-", ":")):
                    with suppress(ValueError):
                        return found(kind, [address_record(name, str(ip_address(spelled)))])
            case [*inner, service, namespace, "svc"] if len(inner) <= 2:
                return self._service(name, inner, f"{namespace}/{service}", kind)
        return ZoneAnswer(ZoneOutcome.NXDOMAIN)

    def authority(self) -> DnsRecord:
        """The SOA record, which also tells how long a negative answer may be cached."""
        data = f"ns.dns.{self.domain}. hostmaster.{self.domain}. 1 7200 1800 86400 {TTL_SECONDS}"
        return DnsRecord(self.domain, "SOA", data)

    def _server(self) -> tuple[str, list[str]]:
        """The name and addresses of the cluster's DNS service."""
        service = self.services.get(DNS_SERVICE)
        if addresses := addresses_of(service):
            return self.service_name(DNS_SERVICE), addresses
        return f"ns.dns.{self.domain}", [self.own_address] if self.own_address else []

    def _service(self, name: str, inner: list[str], key: str, kind: str) -> ZoneAnswer:
        service = self.services.get(key)
        if service is None or (inner and service.spec.type == "ExternalName"):
            return ZoneAnswer(ZoneOutcome.NXDOMAIN)
        if service.spec.type == "ExternalName":
            alias = DnsRecord(name, "CNAME", service.spec.externalName.rstrip(".") + ".")
            return ZoneAnswer(ZoneOutcome.FOUND, (alias,))
        host = inner[0] if len(inner) == 1 else ""
        port, protocol = (one.removeprefix("_") for one in inner) if len(inner) == 2 else ("", "")
        # Endpoints have names of their own whether the Service is headless or not, as with CoreDNS.
        if host or is_headless(service):
            known = [one for piece in self.slices.get(key, {}).values() for one in targets_of(service, piece)]
        else:
            known = [EndpointTarget(address, "", tuple(service.spec.ports)) for address in addresses_of(service)]
        targets = [one for one in known if host in ("", one.host)]
        offers = [(one, offer) for one in targets for offer in one.ports if port in ("", offer.name)]
        offers = [(one, offer) for one, offer in offers if protocol.upper() in ("", offer.protocol)]
        if len(inner) == 2:
            targets = [one for one, _ in offers]
        if not targets:
            return ZoneAnswer(ZoneOutcome.NXDOMAIN)
        if kind == "SRV" and offers:
            base, weight = self.service_name(key), max(1, 100 // len(offers))
            places = [f"{one.host}.{base}" if one.host else base for one, _ in offers]
            data = [f"0 {weight} {offer.port} {place}." for place, (_, offer) in zip(places, offers, strict=True)]
            extra = [address_record(place, one.address) for place, (one, _) in zip(places, offers, strict=True)]
            srv = tuple(DnsRecord(name, "SRV", one) for one in dict.fromkeys(data))
            return ZoneAnswer(ZoneOutcome.FOUND, srv, tuple(dict.fromkeys(extra)))
        return found(kind, [address_record(name, address) for address in dict.fromkeys(one.address for one in targets)])

    def _pointer(self, name: str, kind: str) -> ZoneAnswer:
        address = ""
        with suppress(dns.exception.DNSException):
            address = dns.reversename.to_address(dns.name.from_text(name)) or ""
        owners = sorted(self.pointers.get(address, ()))
        names = [self.service_name(key) for key, piece in owners if not piece]
        hosts: list[tuple[str, str]] = []
        for key, piece in owners if not names else ():
            service = self.services.get(key)
            ends = targets_of(service, self.slices[key][piece]) if service is not None else ()
            hosts += [(one.host, key) for one in ends if one.address == address]
        # A pod with a host name has no second one: some programs compare it with what its address leads to.
        own = [one for one in hosts if one[0] != dashed(address)]
        names += [f"{host}.{self.service_name(key)}" for host, key in own or hosts]
        if not names:
            return ZoneAnswer(ZoneOutcome.NOT_OURS)
        return found(kind, [DnsRecord(name, "PTR", one + ".") for one in dict.fromkeys(names)])

    def service_name(self, key: str) -> str:
        namespace, _, name = key.partition("/")
        return f"{name}.{namespace}.svc.{self.domain}"


@dataclass(frozen=True, slots=True)
class EndpointTarget:
    """An IP and its ports, to which a Service's name resolves. `host` is the endpoint's hostname, or "" for a cluster
    IP.
    """

    address: str
    host: str
    ports: tuple[ServicePort, ...]


def targets_of(service: views.Service, piece: views.EndpointSlice) -> Iterator[EndpointTarget]:
    ports = tuple(ServicePort(p.port, p.name or "", p.protocol or "TCP") for p in piece.ports or [] if p.port)
    for endpoint in piece.endpoints or []:
        if endpoint.conditions.ready is False and not service.spec.publishNotReadyAddresses:
            continue
        for address in endpoint.addresses:
            yield EndpointTarget(address, (endpoint.hostname or dashed(address)).lower(), ports)


def dashed(address: str) -> str:
    return address.replace(".", "-").replace(":", "-")


def is_headless(service: views.Service) -> bool:
    return service.spec.clusterIP == "None" or LABEL_HEADLESS in service.metadata.labels


def addresses_of(service: views.Service | None) -> list[str]:
    if service is None or is_headless(service):
        return []
    return [a for a in service.spec.clusterIPs or [service.spec.clusterIP] if a not in ("", "None")]


def named_addresses(piece: views.EndpointSlice | None) -> list[str]:
    """Returns the IPs of an EndpointSlice that get PTR records: pods, endpoints of headless Services, and endpoints
    with a hostname. Other IPs may have a name outside the cluster.
    """
    if piece is None:
        return []
    labels = piece.metadata.labels
    are_named = LABEL_HEADLESS in labels or labels.get(MANAGED_BY) == OF_PODS
    return [address for one in piece.endpoints or () if are_named or one.hostname for address in one.addresses]


def address_record(name: str, address: str) -> DnsRecord:
    return DnsRecord(name, "AAAA" if ":" in address else "A", address)


def found(kind: str, records: Iterable[DnsRecord]) -> ZoneAnswer:
    """Returns an answer with the records of the requested type, or NODATA if there are none."""
    matching = tuple(r for r in records if kind in (r.type, "ANY"))
    return ZoneAnswer(ZoneOutcome.FOUND if matching else ZoneOutcome.NODATA, matching)
