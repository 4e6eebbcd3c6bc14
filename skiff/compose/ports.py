"""Checks that a project can have its published ports. NAT rules would take a port from its holder without an error."""

from collections.abc import Collection, Iterator
from typing import NamedTuple

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from component_base.port_owners import WILDCARD_ADDRESSES, find_listening_process
from diagnostics.client import resource_path
from skiff.compose import networking, target
from skiff.compose.networking import LOCALHOST
from skiff.compose.objects import ProjectObjects, name_of, service_of
from skiff.compose.storage import toolbox_container

#: A rootless node publishes lower ports under other numbers.
FIRST_UNPRIVILEGED = 1024


class Binding(NamedTuple):
    """A port of the host and what holds it."""

    protocol: str
    number: int
    addresses: Collection[str]
    holder: str

    def overlaps(self, other: "Binding") -> bool:
        if (self.protocol, self.number) != (other.protocol, other.number):
            return False
        has_wildcard = any(address in WILDCARD_ADDRESSES for address in (*self.addresses, *other.addresses))
        return has_wildcard or not set(self.addresses).isdisjoint(other.addresses)


def _bindings(obj: Obj, node_addresses: list[str]) -> Iterator[Binding]:
    holder = f"{obj['kind']} {obj['metadata']['namespace']}/{name_of(obj)}"
    if obj["kind"] == "Service":
        addresses = [entry.get("ip", "") for entry in obj["status"].get("loadBalancer", {}).get("ingress", ())]
        for port in obj["spec"].get("ports", ()):
            yield Binding(port["protocol"].lower(), port["port"], addresses, holder)
            yield Binding(port["protocol"].lower(), port.get("nodePort", 0), node_addresses, holder)
    elif obj["status"].get("phase") not in ("Succeeded", "Failed"):
        for port in (port for container in obj["spec"]["containers"] for port in container.get("ports", ())):
            yield Binding(port["protocol"].lower(), port.get("hostPort", 0), [port.get("hostIP", "0.0.0.0")], holder)


async def check(objects: ProjectObjects, cluster: target.Target, nodes: list[Obj], replaced: Collection[str]) -> None:
    """Adds an error for each port that something holds, other than the services `replaced`, by `object_name`.

    On other clusters than this host alone, the Service gets no address instead.
    """
    project = objects.project
    ports = [(name, port) for name in project.services for port in networking.published_ports(project, name)]
    if not ports or not (cluster.rootless or project.cluster.host_address):
        return
    addresses = target.node_addresses(nodes)
    held: list[Binding] = []
    for kind in ("Service", "Pod"):
        with tolerate(403):
            for item in (await objects.client.get(resource_path(kind, "")))["items"]:
                obj = {"kind": kind, **item}
                if obj["metadata"]["namespace"] != project.namespace or service_of(obj) not in replaced:
                    held += _bindings(obj, addresses)
    published = cluster.rootless.read().ports if cluster.rootless else []
    forwarded = {(port.protocol, port.host_port) for port in published if port.namespace == project.namespace}
    for name, port in ports:
        protocol, number = port.get("protocol", "tcp"), networking.host_port(port)
        if not number or not project.replicas(name):
            continue
        is_bound = networking.is_bound_to_address(port) and not cluster.rootless
        binding = Binding(
            protocol, number, [port["host_ip"]] if is_bound else [LOCALHOST, *addresses], f"service {name}"
        )
        holder = next((each.holder for each in held if each.holder != binding.holder and each.overlaps(binding)), "")
        if not holder and (protocol, number) not in forwarded:
            holder = find_listening_process(protocol, number, binding.addresses)
        if holder:
            project.errors.append(f"services.{name}.ports: {number}/{protocol} is already in use by {holder}")
        held.append(binding)


async def check_localhost(objects: ProjectObjects) -> None:
    """Turns off `publishes_on_localhost` with a warning if admission denies hostPorts, as Pod Security does."""
    project = objects.project
    if not project.cluster.publishes_on_localhost or not any("ports" in each for each in project.services.values()):
        return
    path = resource_path("Pod", await objects.dry_run_namespace())

    async def is_admitted(**port: object) -> bool:
        container = toolbox_container("check", "", []) | {"ports": [{"containerPort": 80, **port}]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"generateName": "check-"}}
        try:
            await objects.client.create(path, {**pod, "spec": {"containers": [container]}}, {"dryRun": "All"})
        except StatusError:
            return False
        return True

    if not await is_admitted(hostIP=LOCALHOST, hostPort=80) and await is_admitted():
        project.cluster.publishes_on_localhost = False
        project.warnings.append(
            "ports do not respond on localhost, since the cluster denies hostPorts; use the URLs below"
        )
