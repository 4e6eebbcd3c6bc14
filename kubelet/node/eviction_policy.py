"""Decides when the node reports pressure, and which pods to evict for node pressure or exceeded storage limits.

`EvictionManager` measures and acts. Containers can write beyond their limits, so their disk usage is measured too.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from apimachinery.quantity import BINARY_SI, ZERO, Quantity
from component_base.safe_paths import disk_usage, is_mount_point
from kubelet.containers.config import log_directory
from kubelet.containers.quantities import whole
from kubelet.containers.resources import is_critical, pod_total
from kubelet.eviction_thresholds import SIGNALS, EvictionSettings, Observation, Threshold, amount_of
from kubelet.pod import Amount, Pod
from kubelet.sync.admit import pod_requests

#: By signal; signals that cannot be measured are missing.
Observations = Mapping[str, Observation]


class ThresholdTracker:
    """Tracks since when each eviction threshold has been met. Call `update` every few seconds."""

    def __init__(self, wanted: EvictionSettings) -> None:
        self._thresholds = wanted.thresholds
        self._lasting = wanted.lasting
        self._since: dict[Threshold, float] = {}
        self._due: list[Threshold] = []
        self._last: dict[str, float] = {}

    def look(self, seen: Observations, now: float) -> list[Threshold]:
        """Returns the thresholds that require an eviction, having been met for their grace period; memory first."""
        met = [one for one in self._thresholds if _is_met(one, seen)]
        met += [one for one in self._due if one not in met and _is_met(one, seen, reclaimed=True)]
        self._since = {one: self._since.get(one, now) for one in met}
        self._last |= dict.fromkeys((SIGNALS[one.signal].condition for one in met), now)
        self._due = [one for one, since in self._since.items() if now - since >= one.grace]
        return sorted(self._due, key=lambda one: SIGNALS[one.signal].resource != "memory")

    def conditions(self, now: float) -> tuple[str, ...]:
        return tuple(kind for kind, at in self._last.items() if now - at < self._lasting)

    def is_over(self, seen: Observations) -> bool:
        """Returns whether enough has been reclaimed that no eviction is needed."""
        return not any(_is_met(one, seen, reclaimed=True) for one in self._thresholds)


def _is_met(threshold: Threshold, seen: Observations, reclaimed: bool = False) -> bool:
    """Returns whether a threshold is met. `enforce_min_reclaim` raises it by the minimum reclaim."""
    one = seen.get(threshold.signal)
    if one is None:
        return False
    more = amount_of(threshold.reclaim, one.capacity) if reclaimed and threshold.reclaim else 0
    return one.available < amount_of(threshold.amount, one.capacity) + more


@dataclass(frozen=True, slots=True)
class PodUsage:
    """A pod's usage of one resource."""

    total: int = 0
    #: By container name, for the message.
    containers: Mapping[str, int] = field(default_factory=dict)


def select_victim(pods: Iterable[Pod], resource: str, usage: Mapping[str, PodUsage]) -> Pod | None:
    """Returns the pod to evict, or None. `usage` is keyed by pod UID.

    Pods with unknown usage or usage above their requests rank first, then lower priority, then the largest excess over
    requests. Critical pods are exempt.
    """

    def rank(pod: Pod) -> tuple[bool, bool, int, int]:
        used = usage.get(pod.uid)
        if used is None:
            return (False, False, 0, 0)
        if resource == "pids":
            return (True, False, pod.spec.priority or 0, -used.total)
        requests = pod_requests(pod)
        above = used.total - requests.get(resource, ZERO).value()
        # Upstream sorts by requested bytes even if inodes are short.
        beyond = used.total - requests.get("memory" if resource == "memory" else "ephemeral-storage", ZERO).value()
        return (True, above <= 0, pod.spec.priority or 0, -beyond)

    return min((pod for pod in pods if not is_critical(pod)), key=rank, default=None)


def message(
    pod: Pod, due: Sequence[Threshold], resource: str, seen: Mapping[str, Observation], use: PodUsage | None
) -> str:
    """Returns the status message for a node-pressure eviction."""
    text = f"The node was low on resource: {resource}. "
    threshold = next((one for one in due if SIGNALS[one.signal].resource == resource and one.signal in seen), None)
    if threshold is not None:
        notation, found = SIGNALS[threshold.signal].notation, seen[threshold.signal]
        wanted = Quantity.of(amount_of(threshold.amount, found.capacity), notation)
        if not threshold.amount.endswith("%"):
            wanted = Quantity.parse(threshold.amount)
        text += f"Threshold quantity: {wanted}, available: {Quantity.of(found.available, notation)}. "
    if use is None or resource not in ("memory", "ephemeral-storage"):
        return text
    if resource == "memory" and pod.spec.resources is not None:
        pod_request = (pod.spec.resources.requests or {}).get(resource)
        if pod_request is not None:
            text += _larger("Pod", pod.metadata.name, use.total, Quantity.parse(pod_request), resource)
    for container in (*pod.spec.containers, *(pod.spec.initContainers or ())):
        request = Quantity.parse((container.resources.requests or {}).get(resource, "0"))
        used = use.containers.get(container.name)
        if used is not None and used > request.value():
            text += _larger("Container", container.name, used, request, resource)
    return text


def _larger(kind: str, name: str, used: int, request: Quantity, resource: str) -> str:
    amount = Quantity.of(used, BINARY_SI)
    return f"{kind} {name} was using {amount}, request is {request}, has larger consumption of {resource}. "


RESOURCE = "ephemeral-storage"


@dataclass(frozen=True, slots=True)
class PodDiskUsage:
    """A pod's ephemeral storage usage, in bytes by name and in inodes. Writable layers may be on a separate disk."""

    #: emptyDir volumes on the disk.
    volumes: Mapping[str, int] = field(default_factory=dict)
    logs: Mapping[str, int] = field(default_factory=dict)
    #: The containers' writable layers.
    layers: Mapping[str, int] = field(default_factory=dict)
    file_inodes: int = 0
    layer_inodes: int = 0
    #: /etc/hosts and termination logs: files of the kubelet that containers can write to.
    mounted_files: int = 0

    @property
    def containers(self) -> dict[str, int]:
        return {name: self.logs.get(name, 0) + self.layers.get(name, 0) for name in {**self.logs, **self.layers}}

    def bytes(self, files: bool = True, layers: bool = True) -> int:
        on_node = sum(self.volumes.values()) + sum(self.logs.values()) + self.mounted_files
        return files * on_node + layers * sum(self.layers.values())

    def inodes(self, files: bool = True, layers: bool = True) -> int:
        return files * self.file_inodes + layers * self.layer_inodes


def has_limits(pod: Pod) -> bool:
    """Returns whether a pod has an ephemeral storage or emptyDir size limit. Critical pods are exempt."""
    return not is_critical(pod) and (bool(_sizes(pod)) or RESOURCE in pod_total(pod, "limits"))


def exceeded_storage_limit(pod: Pod, use: PodDiskUsage, layers_apart: bool = False) -> tuple[str, str]:
    """Returns (eviction signal, status message) for the first exceeded storage limit; ("", "") if there is none.

    With `dedicated_imagefs`, writable layers count towards the pod's limit but not towards container limits, as in
    upstream.
    """
    for name, limit in _sizes(pod).items():
        if use.volumes.get(name, 0) > whole(limit):
            return "emptydirfs.limit", f'Usage of EmptyDir volume "{name}" exceeds the limit "{limit}". '
    total = pod_total(pod, "limits").get(RESOURCE)
    if total is not None and use.bytes() > total.value():
        text = f"Pod ephemeral local storage usage exceeds the total limit of containers {total}. "
        return "ephemeralpodfs.limit", text
    written = use.logs if layers_apart else use.containers
    for container in pod.lasting:
        own = (container.resources.limits or {}).get(RESOURCE, 0)
        if 0 < whole(own) < written.get(container.name, 0):
            text = f'Container {container.name} exceeded its local ephemeral storage limit "{own}". '
            return "ephemeralcontainerfs.limit", text
    return "", ""


def _sizes(pod: Pod) -> dict[str, Amount]:
    """Size limits of volumes on disk; for volumes in memory the kernel enforces the limit. 0 means none."""
    volumes = [(v.name, v.emptyDir) for v in pod.spec.volumes or () if v.emptyDir is not None and not v.emptyDir.medium]
    return {name: source.sizeLimit for name, source in volumes if source.sizeLimit and whole(source.sizeLimit)}


def measure(pod: Pod, pod_folder: Path, pod_logs: Path, layers: Iterable[tuple[str, int, int]]) -> PodDiskUsage:
    """Measures a pod's ephemeral storage usage. Blocks.

    `layers` holds each container's writable layer as (name, bytes, inodes).
    """
    own = pod_folder / "volumes" / "kubernetes.io~empty-dir"
    on_disk = [v.name for v in pod.spec.volumes or () if v.emptyDir is not None and not v.emptyDir.medium]
    # What a container has mounted over its emptyDir is not on the node's disk, and may be unresponsive.
    volumes = {name: (0, 0) if is_mount_point(own / name) else disk_usage(own / name) for name in on_disk}
    logs = Path(log_directory(str(pod_logs), pod))
    files = {container.name: disk_usage(logs / container.name) for container in pod.all_containers()}
    written: Counter[str] = Counter()
    layer_inodes = 0
    for name, size, count in layers:
        written[name] += size
        layer_inodes += count
    return PodDiskUsage(
        {name: size for name, (size, _) in volumes.items()},
        {name: size for name, (size, _) in files.items()},
        written,
        sum(count for _, count in (*volumes.values(), *files.values())),
        layer_inodes,
        sum(map(_allocated_bytes, (pod_folder / "etc-hosts", *pod_folder.glob("containers/*/*")))),
    )


def _allocated_bytes(file: Path) -> int:
    try:
        return file.lstat().st_blocks * 512
    except OSError:
        return 0
