"""The cluster's zone as data: looks up names, without sockets or the wire format.

Follows the Kubernetes DNS specification 1.1.0 (kubernetes/dns, docs/specification.md):

    SERVICE.NAMESPACE.svc.ZONE              A/AAAA of the Service or of headless endpoints; CNAME for ExternalName
    HOST.SERVICE.NAMESPACE.svc.ZONE         one endpoint, by hostname or by dashed address
    _PORT._PROTO.SERVICE.NAMESPACE.svc.ZONE SRV
    A-B-C-D.NAMESPACE.pod.ZONE              the address in the name
    D.C.B.A.in-addr.arpa                    PTR back to the Service, endpoint or node
    ZONE, ns.dns.ZONE                       SOA and NS; the server that the SOA names (as in CoreDNS)
    NODE                                    A/AAAA of a node (as in k3s)

If a name exists (or one below it does) without records of the type, the answer is NODATA; for all others below ZONE it
is NXDOMAIN. The difference matters for every pod: some resolvers (musl's) only try the next domain of their search list
after NXDOMAIN.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from enum import Enum
from ipaddress import ip_address

import dns.exception
import dns.name
import dns.reversename
from msgspec import Struct

from cluster_dns import views
from kubeclient.views import LABEL_HEADLESS, ServicePort

SPECIFICATION = "1.1.0"
#: Short, so that clients soon drop a removed endpoint. The default of CoreDNS's kubernetes plugin.
TTL_SECONDS = 5
#: The Service of this server.
DNS_SERVICE = "kube-system/kube-dns"
#: The label and its value on EndpointSlices that list a Service's pods.
MANAGED_BY, SLICE_CONTROLLER = "endpointslice.kubernetes.io/managed-by", "endpointslice-controller.k8s.io"


class ZoneRecord(Struct, frozen=True, gc=False):
    """A resource record. `data` is in presentation format: an address, `target`, or `priority weight port target`."""

    name: str
    type: str
    data: str


class ZoneOutcome(Enum):
    FOUND = "found"
    NODATA = "no data"
    NXDOMAIN = "no such name"
    NOT_AUTHORITATIVE = "not authoritative"


class ZoneAnswer(Struct, frozen=True):
    outcome: ZoneOutcome
    records: tuple[ZoneRecord, ...] = ()
    #: The addresses of SRV and NS targets.
    additional: tuple[ZoneRecord, ...] = ()


#: The only answers without records.
NO_DATA = ZoneAnswer(ZoneOutcome.NODATA)
NO_SUCH_NAME = ZoneAnswer(ZoneOutcome.NXDOMAIN)
NOT_AUTHORITATIVE = ZoneAnswer(ZoneOutcome.NOT_AUTHORITATIVE)


class ServiceDnsTarget(Struct, frozen=True):
    """An IP and its ports, to which a Service's name resolves. `hostname` is "" for a cluster IP."""

    address: str
    hostname: str
    ports: tuple[ServicePort, ...]


class Zone:
    """The cluster's DNS zone: an in-memory index of Service, endpoint and node names that informers keep up to date.

    Names are lowercase, without the trailing dot. `own_address` is the name server's IP while the Service kube-dns does
    not exist.
    """

    def __init__(self, domain: str, own_address: str = "", is_synced: bool = True) -> None:
        self.domain = domain.lower().strip(".")
        #: Whether all objects have been listed, so that a missing name does not exist.
        self.is_synced = is_synced
        #: Called for every update.
        self.on_change: Callable[[], None] = lambda: None
        #: IP -> its owners: (Service key, EndpointSlice name), (Service key, "") or ("", node name).
        self.reverse_index: dict[str, tuple[tuple[str, str], ...]] = {}
        self._suffix = "." + self.domain
        self._own_address = own_address
        self._namespaces: set[str] = set()
        #: Both by the Service's key, `namespace/name`.
        self._services: dict[str, views.Service] = {}
        self._slices: dict[str, dict[str, views.EndpointSlice]] = {}
        self._node_ips: dict[str, list[str]] = {}

    def mark_synced(self) -> None:
        self.is_synced = True
        self.on_change()

    def set_namespace(self, name: str, present: bool) -> None:
        (self._namespaces.add if present else self._namespaces.discard)(name)
        self.on_change()

    def set_service(self, key: str, service: views.Service | None) -> None:
        old = self._services.pop(key, None)
        if service is not None:
            self._services[key] = service
        self._reindex((key, ""), _cluster_ips(old), _cluster_ips(service))
        self.on_change()

    def set_slice(self, service: str, name: str, endpoint_slice: views.EndpointSlice | None) -> None:
        """Stores an EndpointSlice, or removes it if None.

        `service` is the key of its owner by label. If that label changes, first remove the slice from the old owner.
        """
        slices = self._slices.setdefault(service, {})
        old = slices.pop(name, None)
        if endpoint_slice is not None:
            slices[name] = endpoint_slice
        elif not slices:
            del self._slices[service]
        self._reindex((service, name), _ips_with_ptr(old), _ips_with_ptr(endpoint_slice))
        self.on_change()

    def set_node(self, name: str, node: views.Node | None) -> None:
        """Publishes DNS records for a Node's name, or removes them if `node` is None.

        Its Hostname address is not published, since a kubelet can set that to any domain.
        """
        old = self._node_ips.pop(name, [])
        is_reserved = name == "localhost" or name.endswith(self._suffix)
        new = [] if node is None or is_reserved else _node_ips(node)
        if new:
            self._node_ips[name] = new
        self._reindex(("", name), old, new)
        self.on_change()

    def _reindex(self, owner: tuple[str, str], old: list[str], new: list[str]) -> None:
        present, sole_owner = set(new), (owner,)  # one shared tuple: most addresses have no other owner
        for address in present.union(old):
            others = tuple(other for other in self.reverse_index.pop(address, ()) if other != owner)
            if owners := others + (sole_owner if address in present else ()):
                self.reverse_index[address] = owners

    def lookup(self, name: str, record_type: str) -> ZoneAnswer:
        """Looks up a name. `record_type` is a mnemonic such as "AAAA"."""
        if name.endswith(self._suffix):
            return self._lookup_subdomain(name, record_type)
        if name == self.domain:
            server, addresses = self._name_server()
            ns_record = ZoneRecord(name, "NS", f"{server}.")
            if record_type == "NS":
                return ZoneAnswer(ZoneOutcome.FOUND, (ns_record,), _address_records(server, addresses))
            return _select(record_type, [self.soa(), ns_record])
        if name.endswith((".in-addr.arpa", ".ip6.arpa")):
            return self._lookup_reverse(name, record_type)
        if name in self._node_ips and record_type in ("A", "AAAA"):
            return _select(record_type, _address_records(name, self._node_ips[name]))
        return NOT_AUTHORITATIVE

    def _lookup_subdomain(self, name: str, record_type: str) -> ZoneAnswer:
        match name.removesuffix(self._suffix).split("."):
            case [*prefix, service, namespace, "svc"]:
                if len(prefix) <= 2 and (key := f"{namespace}/{service}") in self._services:
                    return self._lookup_service(name, prefix, key, record_type)
            case [namespace, "svc" | "pod"] if namespace in self._namespaces:
                return NO_DATA
            case [dashed, namespace, "pod"] if namespace in self._namespaces and "%" not in dashed:
                for address in (dashed.replace("-", "."), dashed.replace("-", ":")):
                    with suppress(ValueError):
                        return _select(record_type, _address_records(name, [str(ip_address(address))]))
            case ["svc" | "pod" | "dns"]:
                return NO_DATA
            case ["ns", "dns"]:
                return _select(record_type, _address_records(name, self._name_server()[1]))
            case ["dns-version"]:
                return _select(record_type, [ZoneRecord(name, "TXT", f'"{SPECIFICATION}"')])
        return NO_SUCH_NAME

    def soa(self) -> ZoneRecord:
        """Returns the SOA record, whose last field is the TTL of negative answers."""
        data = f"ns.dns.{self.domain}. hostmaster.{self.domain}. 1 7200 1800 86400 {TTL_SECONDS}"
        return ZoneRecord(self.domain, "SOA", data)

    def _name_server(self) -> tuple[str, list[str]]:
        """Returns the name and the addresses of the cluster's DNS Service."""
        if addresses := _cluster_ips(self._services.get(DNS_SERVICE)):
            return self._fqdn(DNS_SERVICE), addresses
        return f"ns.dns.{self.domain}", [self._own_address] if self._own_address else []

    def _lookup_service(self, name: str, prefix: list[str], key: str, record_type: str) -> ZoneAnswer:
        """`prefix` has the labels before the Service's name: none, a hostname, or a port and a protocol."""
        service = self._services[key]
        if service.spec.type == "ExternalName":
            cname = ZoneRecord(name, "CNAME", service.spec.externalName.rstrip(".") + ".")
            return NO_SUCH_NAME if prefix else ZoneAnswer(ZoneOutcome.FOUND, (cname,))
        hostname = prefix[0] if len(prefix) == 1 else ""
        port_name, protocol = (label.removeprefix("_") for label in prefix) if len(prefix) == 2 else ("", "")
        # As in CoreDNS, endpoints have names whether the Service is headless or not.
        if hostname or _is_headless(service):
            endpoints = _endpoint_targets(service, self._slices.get(key, {}).values())
            targets = [target for target in endpoints if hostname in ("", target.hostname)]
        else:
            targets = [ServiceDnsTarget(address, "", tuple(service.spec.ports)) for address in _cluster_ips(service)]
        ports = [
            (target, port.port)
            for target in targets
            for port in target.ports
            if port_name in ("", port.name) and protocol.upper() in ("", port.protocol)
        ]
        if len(prefix) == 2:
            targets = [target for target, _ in ports]
        if not targets:
            return NO_SUCH_NAME
        if record_type == "SRV" and ports:
            return self._srv_answer(name, key, ports)
        return _select(record_type, _address_records(name, [target.address for target in targets]))

    def _srv_answer(self, name: str, key: str, ports: list[tuple[ServiceDnsTarget, int]]) -> ZoneAnswer:
        weight = max(1, 100 // len(ports))
        records: list[ZoneRecord] = []
        additional: list[ZoneRecord] = []
        for target, port in ports:
            fqdn = self._fqdn(key, target.hostname)
            records.append(ZoneRecord(name, "SRV", f"0 {weight} {port} {fqdn}."))
            additional += _address_records(fqdn, [target.address])
        return ZoneAnswer(ZoneOutcome.FOUND, tuple(dict.fromkeys(records)), tuple(dict.fromkeys(additional)))

    def _lookup_reverse(self, name: str, record_type: str) -> ZoneAnswer:
        address = ""
        with suppress(dns.exception.DNSException, ValueError):
            address = dns.reversename.to_address(dns.name.Name(f"{name}.".encode("ascii").split(b".")))
        owners = sorted(self.reverse_index.get(address, ()))
        names = (
            [self._fqdn(key) for key, slice_name in owners if not slice_name]
            or self._endpoint_names(address, owners)
            or [node for key, node in owners if not key]
        )
        if not names:
            return NOT_AUTHORITATIVE
        return _select(record_type, [ZoneRecord(name, "PTR", f"{target}.") for target in dict.fromkeys(names)])

    def _endpoint_names(self, address: str, owners: list[tuple[str, str]]) -> list[str]:
        names = [
            self._fqdn(key, target.hostname)
            for key, slice_name in owners
            if key in self._services
            for target in _endpoint_targets(self._services[key], [self._slices[key][slice_name]])
            if target.address == address
        ]
        # A pod with a hostname gets no second name: some applications compare it with their reverse lookup.
        return [name for name in names if not name.startswith(_dashed(address) + ".")] or names

    def _fqdn(self, key: str, hostname: str = "") -> str:
        namespace, _, name = key.partition("/")
        return f"{hostname}.{name}.{namespace}.svc.{self.domain}".removeprefix(".")


def _endpoint_targets(service: views.Service, slices: Iterable[views.EndpointSlice]) -> Iterator[ServiceDnsTarget]:
    for endpoint_slice in slices:
        ports = tuple(
            ServicePort(port.port, port.name or "", port.protocol or "TCP")
            for port in endpoint_slice.ports or ()
            if port.port
        )
        for endpoint in endpoint_slice.endpoints or ():
            if endpoint.conditions.ready is False and not service.spec.publishNotReadyAddresses:
                continue
            for address in endpoint.addresses:
                yield ServiceDnsTarget(address, (endpoint.hostname or _dashed(address)).lower(), ports)


def _dashed(address: str) -> str:
    return address.replace(".", "-").replace(":", "-")


def _is_headless(service: views.Service) -> bool:
    return service.spec.clusterIP == "None" or LABEL_HEADLESS in service.metadata.labels


def _cluster_ips(service: views.Service | None) -> list[str]:
    if service is None or _is_headless(service):
        return []
    return [ip for ip in service.spec.clusterIPs or [service.spec.clusterIP] if ip not in ("", "None")]


def _node_ips(node: views.Node) -> list[str]:
    """Returns the node's first InternalIP of each IP family."""
    by_family: dict[int, str] = {}
    for address in node.status.addresses:
        if address.type == "InternalIP":
            with suppress(ValueError):
                ip = ip_address(address.address)
                by_family.setdefault(ip.version, str(ip))
    return list(by_family.values())


def _ips_with_ptr(endpoint_slice: views.EndpointSlice | None) -> list[str]:
    """Returns the IPs that get PTR records: pods, endpoints of headless Services, and endpoints with a hostname.

    Other IPs may have a name outside the cluster.
    """
    if endpoint_slice is None:
        return []
    labels = endpoint_slice.metadata.labels
    all_have_ptr = LABEL_HEADLESS in labels or labels.get(MANAGED_BY) == SLICE_CONTROLLER
    endpoints = [endpoint for endpoint in endpoint_slice.endpoints or () if all_have_ptr or endpoint.hostname]
    return [address for endpoint in endpoints for address in endpoint.addresses]


def _address_records(name: str, addresses: Iterable[str]) -> tuple[ZoneRecord, ...]:
    return tuple(ZoneRecord(name, "AAAA" if ":" in address else "A", address) for address in dict.fromkeys(addresses))


def _select(record_type: str, records: Iterable[ZoneRecord]) -> ZoneAnswer:
    """Returns an answer with the records of the requested type, or NO_DATA if there are none."""
    matching = tuple(record for record in records if record_type in (record.type, "ANY"))
    return ZoneAnswer(ZoneOutcome.FOUND, matching) if matching else NO_DATA
