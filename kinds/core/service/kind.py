"""Services: defaulting, warnings, table columns and the `Kind` declaration."""

from apimachinery import Obj, features, names
from apimachinery.fields import SPEC, Warnings
from apimachinery.kind import Kind, ValidationRules
from apimachinery.selectable import selectable_spec_fields
from kinds.core.service import strategy
from kinds.core.service import validation as service_validation
from kinds.parts.ip_validation import cidr_warnings, format_load_balancer_addresses, ip_warnings
from kinds.parts.table_cells import AGE, NAME, NONE, Cells, spec_and_status


def set_defaults(obj: Obj) -> None:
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
    service_type = spec.get("type")
    external = spec.get("externalIPs") or ()
    headless = service_type == "ClusterIP" and spec.get("clusterIP") == "None"
    if service_validation.TOPOLOGY_HINTS in (obj["metadata"].get("annotations") or ()):
        old_key = service_validation.TOPOLOGY_HINTS
        new_key = service_validation.TOPOLOGY_MODE
        yield f"annotation {old_key} is deprecated, please use {new_key} instead"
    if spec.get("clusterIP") not in (None, "", "None"):
        yield from [
            text for item_path, value in SPEC.each(spec, "clusterIPs") for text in ip_warnings(value, item_path)
        ]
    if headless:
        fields = [field for field in ("loadBalancerIP", "externalIPs") if spec.get(field)]
        if spec.get("sessionAffinity") != "None":
            fields.append("SessionAffinity")
        yield from [f"spec.{field} is ignored for headless services" for field in fields]
    yield from [text for item_path, value in SPEC.each(spec, "externalIPs") for text in ip_warnings(value, item_path)]
    if external and not headless and service_type != "ExternalName" and not features.is_before("1.36"):
        yield "spec.externalIPs is deprecated and may no longer be implemented in some clusters"
    if spec.get("loadBalancerIP"):
        yield from ip_warnings(spec["loadBalancerIP"], SPEC.child("loadBalancerIP"))
    for item_path, value in SPEC.each(spec, "loadBalancerSourceRanges"):
        yield from cidr_warnings(value, item_path)
    if service_type == "ExternalName" and external:
        yield 'spec.externalIPs is ignored when spec.type is "ExternalName"'
    if service_type != "ExternalName" and spec.get("externalName"):
        yield 'spec.externalName is ignored when spec.type is not "ExternalName"'
    if spec.get("trafficDistribution") == "PreferClose" and not features.is_before("1.35"):
        yield 'spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"'


def table_row(obj: Obj, now: float) -> Cells:
    spec, _ = spec_and_status(obj)
    ports = [
        f"{port.get('port') or 0}{':' + str(port['nodePort']) if port.get('nodePort') else ''}/{port.get('protocol')}"
        for port in spec.get("ports") or ()
    ]
    addresses = spec.get("clusterIPs") or ([spec["clusterIP"]] if spec.get("clusterIP") else [])
    return [addresses[0] if addresses else NONE, _external_addresses(obj), ",".join(ports) or NONE]


def _external_addresses(obj: Obj) -> str:
    spec, status = spec_and_status(obj)
    external_ips = spec.get("externalIPs") or []
    match spec.get("type"):
        case "ClusterIP" | "NodePort":
            return ",".join(external_ips) or NONE
        case "LoadBalancer":
            balancer = format_load_balancer_addresses(status)
            return ",".join([*([balancer] if balancer else []), *external_ips]) or "<pending>"
        case "ExternalName":
            return str(spec.get("externalName") or "")
    return "<unknown>"


def _validate_name(name: str) -> list[str]:
    if features.is_disabled("RelaxedServiceNameValidation"):
        return names.dns1035_label(name)
    return names.dns1123_label(name)


SERVICE = Kind(
    "v1 services Service n all short=svc cat=all proxy:proxy:ServiceProxyOptions status:status key=services/specs",
    defaults=set_defaults,
    rules=ValidationRules(
        name=_validate_name,
        create=service_validation.validate_service,
        update=service_validation.validate_update,
        create_on_update=False,
        subresources={"status": service_validation.validate_status_update},
    ),
    warnings=warnings,
    columns=(
        NAME,
        "Type|string||0|ServiceSpec.type|spec.type",
        "Cluster-IP|string||0|ServiceSpec.clusterIP",
        "External-IP|string||0|ServiceSpec.externalIPs",
        "Port(s)|string||0|ServiceSpec.ports",
        AGE,
        "Selector|string||1|ServiceSpec.selector|spec.selector=<none>",
    ),
    row=table_row,
    initial_status={"loadBalancer": {}},
    allow_create_on_update=True,
    return_deleted_object=True,
    prepare_for_create=strategy.prepare_for_create,
    prepare_for_update=strategy.prepare_for_update,
    selectable=selectable_spec_fields(clusterIP="", type=""),
    read_decorator=(b'"type":"ExternalName"', strategy.decorate_on_read),
)
