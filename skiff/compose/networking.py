"""Converts the names, ports and networks of a Compose service. No I/O."""

import re
from collections.abc import Iterator

from apimachinery import Obj
from skiff.compose.containers import compact
from skiff.compose.documents import SERVICE_LABEL, Document, new_object
from skiff.compose.project import Project, object_name


def selector(name: str) -> Obj:
    """Returns the labels of a service's pods."""
    return {SERVICE_LABEL: object_name(name)}


def is_bound_to_address(port: Obj) -> bool:
    """Returns whether a port is published on one address of the host only, such as 127.0.0.1."""
    return port.get("host_ip", "") not in ("", "0.0.0.0", "::")


def _number(port: Obj) -> int:
    """Returns the published port, the first of a range, or 0 if any will do."""
    return int(str(port.get("published") or 0).partition("-")[0])


def _protocol(port: Obj) -> str | None:
    return None if port.get("protocol", "tcp") == "tcp" else port["protocol"].upper()


def container_ports(project: Project, name: str) -> list[Obj]:
    """Returns the container's ports. One that is bound to an address is a hostPort: Services use all addresses."""
    ports: dict[tuple[int, str | None], Obj] = {}
    for port in project.services[name].get("ports", ()):
        key = port["target"], _protocol(port)
        entry = ports.setdefault(key, compact(containerPort=port["target"], protocol=_protocol(port)))
        if is_bound_to_address(port):
            if "hostIP" in entry or port["host_ip"] == "::1":
                project.errors.append(f"services.{name}.ports: {port['target']} can be bound to one address, not ::1")
            entry |= {"hostIP": port["host_ip"], "hostPort": _number(port) or port["target"]}
    return list(ports.values())


def _dns_names(project: Project, name: str) -> list[str]:
    service = project.services[name]
    aliases = [
        alias for network in service.get("networks", {}).values() for alias in (network or {}).get("aliases", ())
    ]
    links = [link.partition(":") for other in project.services.values() for link in other.get("links", ())]
    others = [service.get("container_name"), service.get("hostname"), *aliases]
    others += [alias for target, _, alias in links if target == name]
    return list(dict.fromkeys([name, *(other for other in others if other and other not in project.services)]))


def _is_used_as_host(project: Project, host: str) -> bool:
    for service in project.services.values():
        words = [f"{key}={value}" for key, value in service.get("environment", {}).items()]
        text = " ".join([*words, *(service.get("command") or ())])
        if re.search(rf"(://|@|HOST\w*=){re.escape(host)}(?![\w.-])|\b{re.escape(host)}:\d", text):
            return True
    return False


def services(project: Project, name: str) -> Iterator[Document]:
    """Yields a headless Service for each DNS name, and the Services for published ports."""
    labels = set()
    for host in _dns_names(project, name):
        label = object_name(host)
        if label != host.lower():
            remarks = project.errors if _is_used_as_host(project, host) else project.warnings
            remarks.append(f"services.{name}: {host} is no valid Service name; other services must connect to {label}")
        if label not in labels:
            labels.add(label)
            spec = {"clusterIP": "None", "publishNotReadyAddresses": True, "selector": selector(name)}
            comment = f"The DNS name {label}. A headless Service resolves to the pod's address, so every port works."
            yield Document(new_object(project, "Service", label, spec=spec), comment, name)
    ports = [port for port in project.services[name].get("ports", ()) if not is_bound_to_address(port)]
    if fixed := [port for port in ports if _number(port)]:
        spec = {"type": "LoadBalancer", "allocateLoadBalancerNodePorts": False, **_forwarding(name, fixed)}
        manifest = new_object(project, "Service", object_name(f"{name}-published"), spec=spec)
        yield Document(manifest, f"The published ports of {name}, for clients outside the cluster.", name)
    if free := [port for port in ports if not _number(port)]:
        spec = {"type": "NodePort", **_forwarding(name, free)}
        manifest = new_object(project, "Service", object_name(f"{name}-node-ports"), spec=spec)
        yield Document(manifest, f"The published ports of {name} whose numbers the cluster chooses.", name)


def _forwarding(name: str, ports: list[Obj]) -> Obj:
    entries = {}
    for port in ports:
        number = _number(port) or port["target"]
        title = f"{port.get('protocol', 'tcp')}-{number}"
        entries[title] = compact(name=title, port=number, targetPort=port["target"], protocol=_protocol(port))
    return {"selector": selector(name), "ports": list(entries.values())}


def network_policies(project: Project, name: str) -> Iterator[Document]:
    """Yields a NetworkPolicy if some other service shares no network with this one."""
    service = project.services[name]
    networks = set(service.get("networks", ()))
    peers = [other for other, definition in project.services.items() if networks & set(definition.get("networks", ()))]
    if not peers or len(peers) == len(project.services):
        return
    rules: list[Obj] = [{"from": [{"podSelector": {"matchLabels": selector(peer)}} for peer in peers]}]
    # A policy does not apply to connections from the node, such as those to 127.0.0.1.
    if ports := [port for port in service.get("ports", ()) if not port.get("host_ip", "").startswith("127.")]:
        rules.append({"ports": [compact(port=port["target"], protocol=_protocol(port)) for port in ports]})
    spec = {"podSelector": {"matchLabels": selector(name)}, "ingress": rules}
    comment = f"Only services that share a network with {name} can connect to it, except at its published ports."
    yield Document(new_object(project, "NetworkPolicy", object_name(name), spec=spec), comment, name)
