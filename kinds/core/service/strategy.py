"""Removes fields of a Service that have no meaning after its type has changed. The allocator handles addresses and
ports.
"""

from apimachinery import Obj


def prepare_for_create(service: Obj, now: str) -> None:
    """Fills in `clusterIPs` for old clients, which set only `clusterIP`."""
    spec = service.setdefault("spec", {})
    if spec.get("clusterIP") and not spec.get("clusterIPs"):
        spec["clusterIPs"] = [spec["clusterIP"]]


def _keep_allocated(service: Obj, old: Obj) -> None:
    """Keeps allocated values that the update leaves out, and keeps both forms of the address equal."""
    spec, old_spec = service.setdefault("spec", {}), old.get("spec") or {}
    if "ExternalName" not in {_service_type(spec), _service_type(old_spec)}:
        for field in ("clusterIP", "clusterIPs"):
            if not spec.get(field) and old_spec.get(field):
                spec[field] = old_spec[field]
    if needs_node_ports(old_spec) and needs_node_ports(spec):
        used = node_ports(old_spec) & node_ports(spec)
        old_node_ports = {port.get("name") or "": port.get("nodePort") for port in old_spec.get("ports") or ()}
        for port in spec.get("ports") or ():
            number = old_node_ports.get(port.get("name") or "")
            if not port.get("nodePort") and number and number not in used:
                port["nodePort"] = number
    if needs_health_port(old_spec) and needs_health_port(spec) and not spec.get("healthCheckNodePort"):
        spec["healthCheckNodePort"] = old_spec.get("healthCheckNodePort") or 0
    cluster_ip = spec.get("clusterIP") or ""
    old_cluster_ip = old_spec.get("clusterIP") or ""
    cluster_ips = spec.get("clusterIPs") or []
    old_cluster_ips = old_spec.get("clusterIPs") or []
    if old_cluster_ips and not cluster_ips and cluster_ip == old_cluster_ip:
        spec["clusterIPs"] = old_cluster_ips
    elif cluster_ip != old_cluster_ip and cluster_ips == old_cluster_ips:
        if cluster_ip:
            spec["clusterIPs"] = [cluster_ip]
        else:
            spec.pop("clusterIPs", None)


def prepare_for_update(service: Obj, old: Obj, now: str) -> None:
    """Prepares a Service update: keeps allocated IPs and ports, and drops unchanged fields that the new type does not
    use.
    """
    _keep_allocated(service, old)  # first, so that what an old client leaves out counts as unchanged
    spec, old_spec = service["spec"], old.get("spec") or {}
    unused: list[str] = []
    if _service_type(old_spec) != "ExternalName" and _service_type(spec) == "ExternalName":
        if all(spec.get(field) == old_spec.get(field) for field in ("clusterIP", "clusterIPs")):
            unused += ("clusterIP", "clusterIPs")
        unused += ("ipFamilies", "ipFamilyPolicy")
    if has_node_ports(old_spec) and not has_node_ports(spec) and node_ports(spec) <= node_ports(old_spec):
        for port in spec.get("ports") or ():
            port.pop("nodePort", None)
    if needs_health_port(old_spec) and not needs_health_port(spec):
        unused.append("healthCheckNodePort")
    if _service_type(old_spec) == "LoadBalancer" and _service_type(spec) != "LoadBalancer":
        unused += ("allocateLoadBalancerNodePorts", "loadBalancerClass")
    if externally_accessible(old_spec) and not externally_accessible(spec):
        unused.append("externalTrafficPolicy")
    for field in unused:
        if spec.get(field) == old_spec.get(field):
            spec.pop(field, None)
    if _service_type(spec) != "LoadBalancer":
        service["status"] = {**(service.get("status") or {}), "loadBalancer": {}}


def decorate_on_read(service: Obj) -> Obj:
    """Returns the Service as clients read it: ExternalName hides `internalTrafficPolicy`.

    The stored value applies again when the type changes.
    """
    spec = service.get("spec") or {}
    if spec.get("type") != "ExternalName" or "internalTrafficPolicy" not in spec:
        return service
    return {**service, "spec": {name: value for name, value in spec.items() if name != "internalTrafficPolicy"}}


def externally_accessible(spec: Obj) -> bool:
    return has_node_ports(spec) or (_service_type(spec) == "ClusterIP" and bool(spec.get("externalIPs")))


def _service_type(spec: Obj) -> str:
    return spec.get("type") or "ClusterIP"


def has_node_ports(spec: Obj) -> bool:
    return _service_type(spec) in {"NodePort", "LoadBalancer"}


def needs_node_ports(spec: Obj) -> bool:
    """Returns whether node ports are allocated automatically for this Service."""
    kind = _service_type(spec)
    return kind == "NodePort" or (kind == "LoadBalancer" and spec.get("allocateLoadBalancerNodePorts") is not False)


def node_ports(spec: Obj) -> set[int]:
    """Returns the node ports that are set in `spec.ports`."""
    return {port["nodePort"] for port in spec.get("ports") or () if port.get("nodePort")}


def needs_health_port(spec: Obj) -> bool:
    return _service_type(spec) == "LoadBalancer" and spec.get("externalTrafficPolicy") == "Local"
