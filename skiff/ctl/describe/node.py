"""A node: its state, its resources, and how much of them its pods request."""

from apimachinery import Obj
from apimachinery.quantity import ZERO, Quantity
from kinds.parts import ages
from kinds.podspec import resources
from skiff.ctl.describe.sections import (
    NONE,
    RelatedObjects,
    condition_lines,
    event_lines,
    field_lines,
    field_name_to_title,
    format_time,
    header_lines,
    list_lines,
)

_ROLE = "node-role.kubernetes.io/"
_FIELDS = ("Status", "LastHeartbeatTime", "LastTransitionTime", "Reason", "Message")
_INFO = ("machineID", "systemUUID", "bootID", "kernelVersion", "osImage", "operatingSystem", "architecture")
_VERSIONS = ("containerRuntimeVersion", "kubeletVersion")


def describe_node(obj: Obj, related: RelatedObjects) -> list[str]:
    metadata = obj["metadata"]
    spec = obj.get("spec") or {}
    status = obj.get("status") or {}
    roles = [key.removeprefix(_ROLE) for key in sorted(metadata.get("labels") or {}) if key.startswith(_ROLE)]
    top = header_lines(obj, namespaced=False)
    output = [top[0], f"Roles:\t{','.join(roles) or NONE}", *top[1:]]
    output.append(f"CreationTimestamp:\t{format_time(metadata.get('creationTimestamp'))}")
    taints = [(item, f"={item['value']}" if item.get("value") else "") for item in spec.get("taints") or ()]
    output += list_lines("Taints:", [f"{item['key']}{value}:{item['effect']}" for item, value in taints])
    output.append(f"Unschedulable:\t{str(spec.get('unschedulable', False)).lower()}")
    for item in related.leases or ():
        lease = item["spec"]
        output += ["Lease:", f"  HolderIdentity:\t{lease.get('holderIdentity', '<unset>')}"]
        output += [
            f"  {name}:\t{format_time(lease.get(name[0].lower() + name[1:]))}" for name in ("AcquireTime", "RenewTime")
        ]
    output += condition_lines(status.get("conditions"), _FIELDS)
    output.append("Addresses:")
    output += [f"  {item['type']}:\t{item['address']}" for item in status.get("addresses") or ()]
    for key in ("capacity", "allocatable"):
        if amounts := status.get(key):
            output += [f"{key.capitalize()}:", *(f"  {name}:\t{amounts[name]}" for name in sorted(amounts))]
    info = status.get("nodeInfo") or {}
    output += ["System Info:", *(f"  {field_name_to_title(key)}:\t{info.get(key, '')}" for key in _INFO + _VERSIONS)]
    output += field_lines(spec, {"podCIDR": "PodCIDR", "podCIDRs": "PodCIDRs", "providerID": "ProviderID"})
    if related.pods is not None:
        output += _usage(related.pods, status.get("allocatable") or status.get("capacity") or {}, related.now)
    return output + event_lines(related.events, related.now)


def _usage(pods: list[Obj], allocatable: dict[str, str], now: float) -> list[str]:
    available = {name: Quantity.parse(text) for name, text in allocatable.items()}
    output = [f"Non-terminated Pods:\t({len(pods)} in total)"]
    output.append("  Namespace\tName\tCPU Requests\tCPU Limits\tMemory Requests\tMemory Limits\tAge")
    output.append("  ---------\t----\t------------\t----------\t---------------\t-------------\t---")
    sums: tuple[dict[str, Quantity], ...] = ({}, {})
    for pod in pods:
        kinds = resources.requests(pod), resources.limits(pod)
        cells = [
            _format_share(kind.get(name, ZERO), available.get(name, ZERO))
            for name in ("cpu", "memory")
            for kind in kinds
        ]
        metadata = pod["metadata"]
        output.append("  " + "\t".join([metadata["namespace"], metadata["name"], *cells, ages.object_age(pod, now)]))
        for total, kind in zip(sums, kinds, strict=True):
            total |= {name: amount + total.get(name, ZERO) for name, amount in kind.items()}
    output += ["Allocated resources:", "  (Total limits may be over 100 percent, i.e., overcommitted.)"]
    output += ["  Resource\tRequests\tLimits", "  --------\t--------\t------"]
    names = [
        "cpu",
        "memory",
        "ephemeral-storage",
        *sorted(set(available) - {"cpu", "memory", "ephemeral-storage", "pods"}),
    ]
    for name in names:
        shares = "\t".join(_format_share(total.get(name, ZERO), available.get(name, ZERO)) for total in sums)
        output.append(f"  {name}\t{shares}")
    return output


def _format_share(amount: Quantity, total: Quantity) -> str:
    """`250m (12%)`, `64Mi (1%)`."""
    return f"{amount} ({amount.milli_value() * 100 // total.milli_value() if total else 0}%)"
