"""Services, namespaces, secrets, config maps, and all kinds without a description of their own."""

import base64
from collections.abc import Mapping
from typing import Any

from apimachinery import Obj
from skiff.ctl.describe.sections import (
    NONE,
    RelatedObjects,
    event_lines,
    field_lines,
    field_name_to_title,
    header_lines,
    join_or_none,
    map_lines,
)

_TOKEN = "kubernetes.io/service-account-token"


def describe_service(obj: Obj, related: RelatedObjects) -> list[str]:
    spec = obj["spec"]
    lines = header_lines(obj) + map_lines("Selector:", spec.get("selector"))
    lines.append(f"Type:\t{spec.get('type', 'ClusterIP')}")
    lines += field_lines(spec, {"ipFamilyPolicy": "IP Family Policy", "ipFamilies": "IP Families"})
    lines.append(f"IP:\t{spec.get('clusterIP', '')}")
    lines.append(f"IPs:\t{','.join(spec.get('clusterIPs') or ()) or NONE}")
    external = {"externalIPs": "External IPs", "loadBalancerIP": "Desired LoadBalancer IP"}
    lines += field_lines(spec, external | {"externalName": "External Name"})
    ingress = ((obj.get("status") or {}).get("loadBalancer") or {}).get("ingress")
    if ingress:
        lines.append(
            f"LoadBalancer Ingress:\t{join_or_none(item.get('ip') or item.get('hostname') for item in ingress)}"
        )
    for port in spec.get("ports") or ():
        name = port.get("name") or "<unset>"
        protocol = port.get("protocol", "TCP")
        lines.append(f"Port:\t{name}\t{port['port']}/{protocol}")
        lines.append(f"TargetPort:\t{port.get('targetPort', port['port'])}/{protocol}")
        if port.get("nodePort"):
            lines.append(f"NodePort:\t{name}\t{port['nodePort']}/{protocol}")
        lines.append(f"Endpoints:\t{_endpoints(port, related.endpoint_slices or [])}")
    lines.append(f"Session Affinity:\t{spec.get('sessionAffinity', 'None')}")
    lines += field_lines(
        spec, {item: field_name_to_title(item) for item in ("externalTrafficPolicy", "internalTrafficPolicy")}
    )
    return lines + event_lines(related.events, related.now)


def _endpoints(port: Mapping[str, Any], slices: list[Obj]) -> str:
    """The first three endpoints, and the number of further ones."""
    addresses = []
    for item in slices:
        numbers = [p["port"] for p in item.get("ports") or () if (p.get("name") or "") == (port.get("name") or "")]
        for endpoint in item.get("endpoints") or ():
            if (endpoint.get("conditions") or {}).get("ready", True):
                addresses += [f"{address}:{number}" for number in numbers for address in endpoint["addresses"]]
    shown = ",".join(addresses[:3])
    return f"{shown} + {len(addresses) - 3} more..." if len(addresses) > 3 else shown


def describe_namespace(obj: Obj, related: RelatedObjects) -> list[str]:
    lines = header_lines(obj, namespaced=False)
    lines += [f"Status:\t{(obj.get('status') or {}).get('phase', '')}", ""]
    lines.append("Resource Quotas" if related.quotas else "No resource quota.")
    for quota in related.quotas or ():
        status = quota.get("status") or {}
        lines += [f"  Name:\t{quota['metadata']['name']}", "  Resource\tUsed\tHard", "  --------\t---\t---"]
        hard = status.get("hard") or {}
        used = status.get("used") or {}
        lines += [f"  {name}\t{used.get(name, 0)}\t{hard[name]}" for name in sorted(hard)]
    lines.append("")
    if not related.limit_ranges:
        return [*lines, "No LimitRange resource."]
    lines.append("Resource Limits")
    lines.append(" Type\tResource\tMin\tMax\tDefault Request\tDefault Limit\tMax Limit/Request Ratio")
    lines.append(" ----\t--------\t---\t---\t---------------\t-------------\t-----------------------")
    for limits in related.limit_ranges:
        for item in limits["spec"].get("limits") or ():
            kinds = [item.get(key) or {} for key in ("min", "max", "defaultRequest", "default", "maxLimitRequestRatio")]
            for name in sorted({name for kind in kinds for name in kind}):
                cells = "\t".join(str(kind.get(name, "-")) for kind in kinds)
                lines.append(f" {item.get('type')}\t{name}\t{cells}")
    return lines


def describe_secret(obj: Obj, related: RelatedObjects) -> list[str]:
    """Describes a Secret by the sizes of its values. Like kubectl, it prints ServiceAccount tokens in full."""
    lines = [*header_lines(obj), "", f"Type:\t{obj.get('type', 'Opaque')}", "", "Data", "===="]
    data = obj.get("data") or {}
    for key in sorted(data):
        content = base64.b64decode(data[key])
        shown = content.decode() if key == "token" and obj.get("type") == _TOKEN else f"{len(content)} bytes"
        lines.append(f"{key}:\t{shown}")
    return lines


def describe_service_account(obj: Obj, related: RelatedObjects) -> list[str]:
    lines = header_lines(obj)
    for title, field in (("Image pull secrets", "imagePullSecrets"), ("Mountable secrets", "secrets")):
        lines.append(f"{title}:\t{join_or_none(reference.get('name', '') for reference in obj.get(field) or ())}")
    return lines + event_lines(related.events, related.now)


def describe_config_map(obj: Obj, related: RelatedObjects) -> list[str]:
    lines = [*header_lines(obj), "", "Data", "===="]
    data = obj.get("data") or {}
    for key in sorted(data):
        lines += [f"{key}:", "----", data[key].replace("\t", "        "), ""]
    lines += ["", "BinaryData", "===="]
    binary = obj.get("binaryData") or {}
    lines += [f"{key}: {len(base64.b64decode(binary[key]))} bytes" for key in sorted(binary)]
    return [*lines, "", *event_lines(related.events, related.now)]


_HIDDEN = frozenset({"managedFields", "name", "namespace", "labels", "annotations"})


def describe_generic(obj: Obj, related: RelatedObjects) -> list[str]:
    """Returns `describe` output that lists all fields of an object as an indented outline, as kubectl does for unknown
    kinds.
    """
    shown = {**obj, "metadata": {key: value for key, value in obj["metadata"].items() if key not in _HIDDEN}}
    return header_lines(obj) + _outline(shown, "") + event_lines(related.events, related.now)


def _outline(value: dict[str, Any], indent: str) -> list[str]:
    lines: list[str] = []
    for key, one in sorted(value.items()):
        title = field_name_to_title(key)
        if isinstance(one, dict):
            lines += [f"{indent}{title}:", *_outline(one, indent + "  ")]
        elif isinstance(one, list):
            lines.append(f"{indent}{title}:")
            for item in one:
                lines += _outline(item, indent + "  ") if isinstance(item, dict) else [f"{indent}  {_scalar(item)}"]
        else:
            lines.append(f"{indent}{title}:\t{_scalar(one)}")
    return lines


def _scalar(value: Any) -> str:
    return str(value).lower() if isinstance(value, bool) else "<nil>" if value is None else str(value)
