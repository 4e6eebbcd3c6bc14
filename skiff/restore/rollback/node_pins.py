"""Decides which workloads keep a nodeSelector for one host that they got after the backup. Pure.

Earlier versions of `skiff compose` set none. On another node, such a pod would start on an empty directory.
"""

from collections.abc import Mapping, Sequence

from apimachinery import Obj
from diagnostics.why.objects import field
from skiff.operations.inventory import HOSTNAME
from skiff.repository.saved_objects import SavedObject


def choose(saved: Sequence[SavedObject], live: Sequence[SavedObject], earlier: Mapping[str, str]) -> dict[str, str]:
    """Returns the hostname label by RESOURCE/NAME, for the `saved` workloads that need their host but name none.

    `earlier` is the result for an interrupted rollback, which may have deleted a workload to create it again.
    """
    present, chosen = {str(obj): obj.pod_spec for obj in live}, {}
    for obj in filter(_could_lose_its_host, saved):
        if (spec := present.get(str(obj))) is None:
            hostname = earlier.get(str(obj))
        elif field(obj.pod_spec, "affinity.nodeAffinity") in (None, field(spec, "affinity.nodeAffinity")):
            hostname = field(spec, "nodeSelector", {}).get(HOSTNAME)
        else:  # its saved affinity may rule that node out
            continue
        if hostname:
            chosen[str(obj)] = hostname
    return chosen


def pin(objects: Sequence[SavedObject], hostnames: Mapping[str, str]) -> None:
    """Adds the results of `choose` to these workloads and their dependents, in place."""
    for owner in (obj for obj in objects if str(obj) in hostnames):
        for spec in filter(None, (obj.pod_spec for obj in (owner, *owner.dependents))):
            spec.setdefault("nodeSelector", {})[HOSTNAME] = hostnames[str(owner)]


def _could_lose_its_host(saved: SavedObject) -> bool:
    spec = saved.pod_spec
    if spec is None or saved.resource == "daemonsets.apps":  # its pods never move
        return False
    # A saved pod has the node that it was scheduled to, which a restore drops.
    names_node = HOSTNAME in field(spec, "nodeSelector", {}) or (saved.resource != "pods" and spec.get("nodeName"))
    return not names_node and _uses_host(spec)


def _uses_host(spec: Obj) -> bool:
    """Returns whether a pod has directories or addresses of its node."""
    ports = (port for container in field(spec, "containers", ()) for port in field(container, "ports", ()))
    return (
        any("hostPath" in volume for volume in field(spec, "volumes", ()))
        or bool(spec.get("hostNetwork"))
        or any(port.get("hostIP") for port in ports)
    )
