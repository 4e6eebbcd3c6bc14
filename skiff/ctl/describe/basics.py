"""Services, namespaces, secrets, config maps, and all kinds without a description of their own."""

import base64
from collections.abc import Mapping
from typing import Any

from apimachinery import Obj
from skiff.ctl.describe.sections import NONE, RelatedObjects, events, fields, head, pairs, title_of, words

_TOKEN = "kubernetes.io/service-account-token"


def service(obj: Obj, around: RelatedObjects) -> list[str]:
    spec = obj["spec"]
    lines = head(obj) + pairs("Selector:", spec.get("selector"))
    lines.append(f"Type:\t{spec.get('type', 'ClusterIP')}")
    lines += fields(spec, {"ipFamilyPolicy": "IP Family Policy", "ipFamilies": "IP Families"})
    lines.append(f"IP:\t{spec.get('clusterIP', '')}")
    lines.append(f"IPs:\t{','.join(spec.get('clusterIPs') or ()) or NONE}")
    outside = {"externalIPs": "External IPs", "loadBalancerIP": "Desired LoadBalancer IP"}
    lines += fields(spec, outside | {"externalName": "External Name"})
    ingress = ((obj.get("status") or {}).get("loadBalancer") or {}).get("ingress")
    if ingress:
        lines.append(f"LoadBalancer Ingress:\t{words(one.get('ip') or one.get('hostname') for one in ingress)}")
    for port in spec.get("ports") or ():
        name, protocol = port.get("name") or "<unset>", port.get("protocol", "TCP")
        lines.append(f"Port:\t{name}\t{port['port']}/{protocol}")
        lines.append(f"TargetPort:\t{port.get('targetPort', port['port'])}/{protocol}")
        if port.get("nodePort"):
            lines.append(f"NodePort:\t{name}\t{port['nodePort']}/{protocol}")
        lines.append(f"Endpoints:\t{_endpoints(port, around.endpoint_slices or [])}")
    lines.append(f"Session Affinity:\t{spec.get('sessionAffinity', 'None')}")
    lines += fields(spec, {one: title_of(one) for one in ("externalTrafficPolicy", "internalTrafficPolicy")})
    return lines + events(around.events, around.now)


def _endpoints(port: Mapping[str, Any], slices: list[Obj]) -> str:
    """The first three endpoints, and the number of further ones."""
    found = []
    for one in slices:
        numbers = [p["port"] for p in one.get("ports") or () if (p.get("name") or "") == (port.get("name") or "")]
        for endpoint in one.get("endpoints") or ():
            if (endpoint.get("conditions") or {}).get("ready", True):
                found += [f"{address}:{number}" for number in numbers for address in endpoint["addresses"]]
    shown = ",".join(found[:3])
    return f"{shown} + {len(found) - 3} more..." if len(found) > 3 else shown


def namespace(obj: Obj, around: RelatedObjects) -> list[str]:
    lines = head(obj, namespaced=False)
    lines += [f"Status:\t{(obj.get('status') or {}).get('phase', '')}", ""]
    lines.append("Resource Quotas" if around.quotas else "No resource quota.")
    for quota in around.quotas or ():
        status = quota.get("status") or {}
        lines += [f"  Name:\t{quota['metadata']['name']}", "  Resource\tUsed\tHard", "  --------\t---\t---"]
        hard, used = status.get("hard") or {}, status.get("used") or {}
        lines += [f"  {name}\t{used.get(name, 0)}\t{hard[name]}" for name in sorted(hard)]
    lines.append("")
    if not around.limit_ranges:
        return [*lines, "No LimitRange resource."]
    lines.append("Resource Limits")
    lines.append(" Type\tResource\tMin\tMax\tDefault Request\tDefault Limit\tMax Limit/Request Ratio")
    lines.append(" ----\t--------\t---\t---\t---------------\t-------------\t-----------------------")
    for limits in around.limit_ranges:
        for item in limits["spec"].get("limits") or ():
            kinds = [item.get(key) or {} for key in ("min", "max", "defaultRequest", "default", "maxLimitRequestRatio")]
            for name in sorted({name for kind in kinds for name in kind}):
                cells = "\t".join(str(kind.get(name, "-")) for kind in kinds)
                lines.append(f" {item.get('type')}\t{name}\t{cells}")
    return lines


def secret(obj: Obj, around: RelatedObjects) -> list[str]:
    """Describes a Secret by the sizes of its values. Like kubectl, it prints ServiceAccount tokens in full."""
    lines = [*head(obj), "", f"Type:\t{obj.get('type', 'Opaque')}", "", "Data", "===="]
    data = obj.get("data") or {}
    for key in sorted(data):
        content = base64.b64decode(data[key])
        shown = content.decode() if key == "token" and obj.get("type") == _TOKEN else f"{len(content)} bytes"
        lines.append(f"{key}:\t{shown}")
    return lines


def config_map(obj: Obj, around: RelatedObjects) -> list[str]:
    lines = [*head(obj), "", "Data", "===="]
    data = obj.get("data") or {}
    for key in sorted(data):
        lines += [f"{key}:", "----", data[key].replace("\t", "        "), ""]
    lines += ["", "BinaryData", "===="]
    binary = obj.get("binaryData") or {}
    lines += [f"{key}: {len(base64.b64decode(binary[key]))} bytes" for key in sorted(binary)]
    return [*lines, "", *events(around.events, around.now)]


_HIDDEN = frozenset({"managedFields", "name", "namespace", "labels", "annotations"})


def generic(obj: Obj, around: RelatedObjects) -> list[str]:
    """All fields as an outline, as kubectl does for unknown types."""
    shown = {**obj, "metadata": {key: value for key, value in obj["metadata"].items() if key not in _HIDDEN}}
    return head(obj) + _outline(shown, "") + events(around.events, around.now)


def _outline(value: dict[str, Any], indent: str) -> list[str]:
    lines: list[str] = []
    for key, one in sorted(value.items()):
        title = title_of(key)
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
