"""Services: defaulting, warnings, table columns and the `Kind` declaration."""

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Warnings
from apimachinery.kind import Kind, Rules
from apimachinery.selectable import in_spec
from kinds.core.service import strategy
from kinds.core.service import validation as service_validation
from kinds.parts.addresses import address, balancer_addresses, network
from kinds.parts.table_cells import AGE, NAME, NONE, Cells, parts


def default(obj: Obj) -> None:
    spec = obj["spec"]
    if spec["sessionAffinity"] == "None":
        spec.pop("sessionAffinityConfig", None)
    for port in spec.get("ports") or ():
        if port.get("targetPort") in (None, 0, ""):
            port["targetPort"] = port.get("port", 0)
    for ingress in obj["status"]["loadBalancer"].get("ingress") or () if spec["type"] == "LoadBalancer" else ():
        if ingress.get("ip") and ingress.get("ipMode") is None:
            ingress["ipMode"] = "VIP"


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    spec = obj["spec"]
    kind, external = spec.get("type"), spec.get("externalIPs") or ()
    headless = kind == "ClusterIP" and spec.get("clusterIP") == "None"
    if service_validation.HINTS in (obj["metadata"].get("annotations") or ()):
        old_key, new_key = service_validation.HINTS, service_validation.MODE
        yield f"annotation {old_key} is deprecated, please use {new_key} instead"
    if spec.get("clusterIP") not in (None, "", "None"):
        yield from [text for place, one in SPEC.each(spec, "clusterIPs") for text in address(one, place)]
    if headless:
        fields = [field for field in ("loadBalancerIP", "externalIPs") if spec.get(field)]
        if spec.get("sessionAffinity") != "None":
            fields.append("SessionAffinity")
        yield from [f"spec.{field} is ignored for headless services" for field in fields]
    yield from [text for place, one in SPEC.each(spec, "externalIPs") for text in address(one, place)]
    if external and not headless and kind != "ExternalName":
        yield "spec.externalIPs is deprecated and may no longer be implemented in some clusters"
    if spec.get("loadBalancerIP"):
        yield from address(spec["loadBalancerIP"], SPEC.child("loadBalancerIP"))
    for place, one in SPEC.each(spec, "loadBalancerSourceRanges"):
        yield from network(one, place)
    if kind == "ExternalName" and external:
        yield 'spec.externalIPs is ignored when spec.type is "ExternalName"'
    if kind != "ExternalName" and spec.get("externalName"):
        yield 'spec.externalName is ignored when spec.type is not "ExternalName"'
    if spec.get("trafficDistribution") == "PreferClose":
        yield 'spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"'


def row(obj: Obj, now: float) -> Cells:
    spec, _ = parts(obj)
    ports = [
        f"{port.get('port') or 0}{':' + str(port['nodePort']) if port.get('nodePort') else ''}/{port.get('protocol')}"
        for port in spec.get("ports") or ()
    ]
    addresses = spec.get("clusterIPs") or ([spec["clusterIP"]] if spec.get("clusterIP") else [])
    return [addresses[0] if addresses else NONE, _external_addresses(obj), ",".join(ports) or NONE]


def _external_addresses(obj: Obj) -> str:
    spec, status = parts(obj)
    given = spec.get("externalIPs") or []
    match spec.get("type"):
        case "ClusterIP" | "NodePort":
            return ",".join(given) or NONE
        case "LoadBalancer":
            balancer = balancer_addresses(status)
            return ",".join([*([balancer] if balancer else []), *given]) or "<pending>"
        case "ExternalName":
            return str(spec.get("externalName") or "")
    return "<unknown>"


SERVICE = Kind(
    "v1 services Service n all short=svc cat=all proxy:proxy:ServiceProxyOptions status:status key=services/specs",
    defaults=default,
    rules=Rules(
        name=names.dns1123_label,
        create=service_validation.create,
        update=service_validation.update,
        create_on_update=False,
        subresources={"status": service_validation.status_update},
    ),
    advice=warnings,
    columns=(
        NAME,
        "Type|string||0|ServiceSpec.type|spec.type",
        "Cluster-IP|string||0|ServiceSpec.clusterIP",
        "External-IP|string||0|ServiceSpec.externalIPs",
        "Port(s)|string||0|ServiceSpec.ports",
        AGE,
        "Selector|string||1|ServiceSpec.selector|spec.selector=<none>",
    ),
    row=row,
    first_status={"loadBalancer": {}},
    created_by_put=True,
    returned_when_deleted=True,
    prepare_for_create=strategy.create,
    prepare_for_update=strategy.update,
    selectable=in_spec(clusterIP="", type=""),
    shown=(b'"type":"ExternalName"', strategy.shown),
)
