"""A node: its state, its resources, and how much of them its pods request."""

from apimachinery import Obj
from apimachinery.quantity import ZERO, Quantity
from kinds.parts import ages
from kinds.podspec import resources
from skiff.ctl.describe.sections import NONE, RelatedObjects, column, conditions, events, fields, head, time, title_of

_ROLE = "node-role.kubernetes.io/"
_FIELDS = ("Status", "LastHeartbeatTime", "LastTransitionTime", "Reason", "Message")
_INFO = ("machineID", "systemUUID", "bootID", "kernelVersion", "osImage", "operatingSystem", "architecture")
_VERSIONS = ("containerRuntimeVersion", "kubeletVersion")


def lines(obj: Obj, around: RelatedObjects) -> list[str]:
    metadata, spec, status = obj["metadata"], obj.get("spec") or {}, obj.get("status") or {}
    roles = [key.removeprefix(_ROLE) for key in sorted(metadata.get("labels") or {}) if key.startswith(_ROLE)]
    top = head(obj, namespaced=False)
    found = [top[0], f"Roles:\t{','.join(roles) or NONE}", *top[1:]]
    found.append(f"CreationTimestamp:\t{time(metadata.get('creationTimestamp'))}")
    taints = [(one, f"={one['value']}" if one.get("value") else "") for one in spec.get("taints") or ()]
    found += column("Taints:", [f"{one['key']}{value}:{one['effect']}" for one, value in taints])
    found.append(f"Unschedulable:\t{str(spec.get('unschedulable', False)).lower()}")
    for one in around.leases or ():
        lease = one["spec"]
        found += ["Lease:", f"  HolderIdentity:\t{lease.get('holderIdentity', '<unset>')}"]
        found += [f"  {name}:\t{time(lease.get(name[0].lower() + name[1:]))}" for name in ("AcquireTime", "RenewTime")]
    found += conditions(status.get("conditions"), _FIELDS)
    found.append("Addresses:")
    found += [f"  {one['type']}:\t{one['address']}" for one in status.get("addresses") or ()]
    for key in ("capacity", "allocatable"):
        if amounts := status.get(key):
            found += [f"{key.capitalize()}:", *(f"  {name}:\t{amounts[name]}" for name in sorted(amounts))]
    info = status.get("nodeInfo") or {}
    found += ["System Info:", *(f"  {title_of(key)}:\t{info.get(key, '')}" for key in _INFO + _VERSIONS)]
    found += fields(spec, {"podCIDR": "PodCIDR", "podCIDRs": "PodCIDRs", "providerID": "ProviderID"})
    if around.pods is not None:
        found += _usage(around.pods, status.get("allocatable") or status.get("capacity") or {}, around.now)
    return found + events(around.events, around.now)


def _usage(pods: list[Obj], allocatable: dict[str, str], now: float) -> list[str]:
    have = {name: Quantity.parse(text) for name, text in allocatable.items()}
    found = [f"Non-terminated Pods:\t({len(pods)} in total)"]
    found.append("  Namespace\tName\tCPU Requests\tCPU Limits\tMemory Requests\tMemory Limits\tAge")
    found.append("  ---------\t----\t------------\t----------\t---------------\t-------------\t---")
    sums: tuple[dict[str, Quantity], ...] = ({}, {})
    for pod in pods:
        kinds = resources.requests(pod), resources.limits(pod)
        cells = [_share(kind.get(name, ZERO), have.get(name, ZERO)) for name in ("cpu", "memory") for kind in kinds]
        metadata = pod["metadata"]
        found.append("  " + "\t".join([metadata["namespace"], metadata["name"], *cells, ages.of(pod, now)]))
        for total, kind in zip(sums, kinds, strict=True):
            total |= {name: amount + total.get(name, ZERO) for name, amount in kind.items()}
    found += ["Allocated resources:", "  (Total limits may be over 100 percent, i.e., overcommitted.)"]
    found += ["  Resource\tRequests\tLimits", "  --------\t--------\t------"]
    names = ["cpu", "memory", "ephemeral-storage", *sorted(set(have) - {"cpu", "memory", "ephemeral-storage", "pods"})]
    for name in names:
        shares = "\t".join(_share(total.get(name, ZERO), have.get(name, ZERO)) for total in sums)
        found.append(f"  {name}\t{shares}")
    return found


def _share(amount: Quantity, of: Quantity) -> str:
    """`250m (12%)`, `64Mi (1%)`."""
    return f"{amount} ({amount.milli_value() * 100 // of.milli_value() if of else 0}%)"
