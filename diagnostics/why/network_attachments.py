"""Finds running pods that lack a network which they request from Multus."""

import msgspec

from apimachinery import Obj
from contracts.cni_chaining import NETWORKS_ANNOTATION, STATUS_ANNOTATION, network_request
from diagnostics.why.model import Finding
from diagnostics.why.objects import field, namespace_of, owner_of, reference

MAX_NAME_LENGTH = 200


class _Network(msgspec.Struct):
    """An entry of the request or of the status; see the Network Plumbing Working Group's multi-network standard."""

    name: str = ""
    namespace: str = ""
    ips: list[str] = []


def check_attachments(pod: Obj) -> Finding | None:
    """Compares the networks that a pod with a running container requests with those that Multus has reported."""
    annotations = field(pod, "metadata.annotations", {})
    key = network_request(annotations)
    if not key:
        return None
    attached = _parse(annotations.get(STATUS_ANNOTATION, ""))
    # The status stays when the pod gets a new sandbox without Multus.
    is_current = any(field(pod, "status.podIP") in network.ips for network in attached)
    missing = _requested(annotations[key], namespace_of(pod))
    if field(pod, "spec.hostNetwork"):
        reason = "it has hostNetwork"
        fix = f"remove either hostNetwork or the annotation in {owner_of(pod)}"
    elif not is_current:
        reason = "nothing on its node provided it when the pod started"
        fix = (
            f"run `skiff up --cni-chaining` on node {pod['spec']['nodeName']}, install Multus, and recreate the pod; "
            f"or remove the annotation in {owner_of(pod)}"
        )
    else:
        names = {network.name for network in attached}
        missing = [name for name in missing if name not in names]
        if key != NETWORKS_ANNOTATION or not missing:
            return None
        reason = "Multus attaches networks only when a pod starts"
        fix = "recreate the pod"
    name = missing[0][:MAX_NAME_LENGTH] if missing else "that it requests"
    finding = Finding(f"the pod has no interface in the network {name}: {reason}", fix)
    return finding.observing(f"{reference(pod)} has the annotation {key}")


def _requested(request: str, namespace: str) -> list[str]:
    """Returns NAMESPACE/NAME for each network of a JSON list, or of a list such as `lan, other/iot@eth1`."""
    if request.lstrip().startswith("["):
        return [f"{network.namespace or namespace}/{network.name}" for network in _parse(request)]
    names = [item.partition("@")[0] for item in "".join(request.split()).split(",")]
    return [name if "/" in name else f"{namespace}/{name}" for name in names]


def _parse(text: str) -> list[_Network]:
    try:
        return msgspec.json.decode(text, type=list[_Network])
    except (msgspec.MsgspecError, RecursionError):
        return []
