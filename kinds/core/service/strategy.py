"""Removes fields of a Service that have no meaning after its type has changed. The allocator handles addresses and
ports.
"""

from apimachinery import Obj


def create(service: Obj, now: str) -> None:
    """Fills in `clusterIPs` for old clients, which set only `clusterIP`."""
    spec = service.setdefault("spec", {})
    if spec.get("clusterIP") and not spec.get("clusterIPs"):
        spec["clusterIPs"] = [spec["clusterIP"]]


def _keep_allocated(service: Obj, old: Obj) -> None:
    """Keeps allocated values that the update leaves out, and keeps both forms of the address equal."""
    spec, before = service.setdefault("spec", {}), old.get("spec") or {}
    if "ExternalName" not in {_type(spec), _type(before)}:
        for field in ("clusterIP", "clusterIPs"):
            if not spec.get(field) and before.get(field):
                spec[field] = before[field]
    if needs_node_ports(before) and needs_node_ports(spec):
        used = node_ports(before) & node_ports(spec)
        known = {port.get("name") or "": port.get("nodePort") for port in before.get("ports") or ()}
        for port in spec.get("ports") or ():
            number = known.get(port.get("name") or "")
            if not port.get("nodePort") and number and number not in used:
                port["nodePort"] = number
    if needs_health_port(before) and needs_health_port(spec) and not spec.get("healthCheckNodePort"):
        spec["healthCheckNodePort"] = before.get("healthCheckNodePort") or 0
    first, known_first = spec.get("clusterIP") or "", before.get("clusterIP") or ""
    every, known_every = spec.get("clusterIPs") or [], before.get("clusterIPs") or []
    if known_every and not every and first == known_first:
        spec["clusterIPs"] = known_every
    elif first != known_first and every == known_every:
        if first:
            spec["clusterIPs"] = [first]
        else:
            spec.pop("clusterIPs", None)


def update(service: Obj, old: Obj, now: str) -> None:
    """Prepares a Service update: keeps allocated IPs and ports, and drops unchanged fields that the new type does not
    use.
    """
    _keep_allocated(service, old)  # first, so that what an old client leaves out counts as unchanged
    spec, before = service["spec"], old.get("spec") or {}
    unused: list[str] = []
    if _type(before) != "ExternalName" and _type(spec) == "ExternalName":
        if all(spec.get(field) == before.get(field) for field in ("clusterIP", "clusterIPs")):
            unused += ("clusterIP", "clusterIPs")
        unused += ("ipFamilies", "ipFamilyPolicy")
    if has_node_ports(before) and not has_node_ports(spec) and node_ports(spec) <= node_ports(before):
        for port in spec.get("ports") or ():
            port.pop("nodePort", None)
    if needs_health_port(before) and not needs_health_port(spec):
        unused.append("healthCheckNodePort")
    if _type(before) == "LoadBalancer" and _type(spec) != "LoadBalancer":
        unused += ("allocateLoadBalancerNodePorts", "loadBalancerClass")
    if externally_accessible(before) and not externally_accessible(spec):
        unused.append("externalTrafficPolicy")
    for field in unused:
        if spec.get(field) == before.get(field):
            spec.pop(field, None)
    if _type(spec) != "LoadBalancer":
        service["status"] = {**(service.get("status") or {}), "loadBalancer": {}}


def shown(service: Obj) -> Obj:
    """Returns the Service as clients read it: ExternalName hides `internalTrafficPolicy`.

    The stored value applies again when the type changes.
    """
    spec = service.get("spec") or {}
    if spec.get("type") != "ExternalName" or "internalTrafficPolicy" not in spec:
        return service
    return {**service, "spec": {name: value for name, value in spec.items() if name != "internalTrafficPolicy"}}


def externally_accessible(spec: Obj) -> bool:
    return has_node_ports(spec) or (_type(spec) == "ClusterIP" and bool(spec.get("externalIPs")))


def _type(spec: Obj) -> str:
    return spec.get("type") or "ClusterIP"


def has_node_ports(spec: Obj) -> bool:
    return _type(spec) in {"NodePort", "LoadBalancer"}


def needs_node_ports(spec: Obj) -> bool:
    """Returns whether node ports are allocated automatically for this Service."""
    kind = _type(spec)
    return kind == "NodePort" or (kind == "LoadBalancer" and spec.get("allocateLoadBalancerNodePorts") is not False)


def node_ports(spec: Obj) -> set[int]:
    """Returns the node ports that are set in `spec.ports`."""
    return {port["nodePort"] for port in spec.get("ports") or () if port.get("nodePort")}


def needs_health_port(spec: Obj) -> bool:
    return _type(spec) == "LoadBalancer" and spec.get("externalTrafficPolicy") == "Local"
