"""What a pod's spec means, however it is written: the pure helpers of a lesson's check."""

from collections.abc import Mapping
from pathlib import PurePosixPath

from apimachinery import Obj
from apimachinery.quantity import Quantity
from apimachinery.selectors import from_label_selector, from_labels
from diagnostics.trace.policies import serving_containers
from kinds.batch import cron

#: More than a year of daily runs.
_COMPARED_RUNS = 400


def container(pod: Obj, name: str = "") -> Obj:
    """Returns a regular or sidecar container, by default the first; {} if there is none with this name."""
    return next((item for item in serving_containers(pod) if name in ("", item["name"])), {})


def mount_at(pod: Obj, path: str, name: str = "") -> Obj:
    """Returns the innermost volumeMount that contains a path in the container `name`, or {}."""
    mounts = container(pod, name).get("volumeMounts", ())
    covering = [mount for mount in mounts if PurePosixPath(path).is_relative_to(PurePosixPath("/", mount["mountPath"]))]
    return max(covering, key=lambda mount: len(mount["mountPath"]), default={})


def volume_at(pod: Obj, path: str) -> Obj:
    """Returns the volume that contains a path in the first container, or {}."""
    name = mount_at(pod, path).get("name")
    return next((volume for volume in pod["spec"].get("volumes", ()) if volume["name"] == name), {})


def claim_at(pod: Obj, path: str) -> str:
    """Returns the name of the PVC that stores what the first container writes to a path, or ""."""
    source = volume_at(pod, path).get("persistentVolumeClaim", {})
    return "" if source.get("readOnly") or mount_at(pod, path).get("readOnly") else source.get("claimName", "")


def fits_node(pod: Obj, labels: Mapping[str, str]) -> bool:
    """Returns whether the nodeName, nodeSelector and required affinity of a pod template admit a new node."""
    spec = pod["spec"]
    if spec.get("nodeName") or not from_labels(spec.get("nodeSelector")).matches(labels):
        return False
    required = spec.get("affinity", {}).get("nodeAffinity", {}).get("requiredDuringSchedulingIgnoredDuringExecution")
    if not required:
        return True
    terms = [term for term in required["nodeSelectorTerms"] if term.get("matchExpressions")]
    return any(from_label_selector(term).matches(labels) for term in terms)


def quantity(text: str | None) -> Quantity:
    """Parses a quantity for comparisons. None is zero."""
    return Quantity.parse(text or "0")


def same_schedule(left: str, right: str) -> bool:
    """Returns whether two cron schedules run at the same times."""
    first, second = cron.parse(left), cron.parse(right)
    time = 0.0
    for _ in range(_COMPARED_RUNS):
        following = first.next(time)
        if following is None or following != second.next(time):
            return False
        time = following
    return True
