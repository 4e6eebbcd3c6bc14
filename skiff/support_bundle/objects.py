"""Lists the API objects and fields that a support bundle may contain. Everything else is dropped."""

import base64
import re
from collections.abc import Iterable, Iterator
from typing import Any

from apimachinery import Obj


def _below(parents: str, children: str) -> str:
    return "".join(f" {parent}.{child}" for parent in parents.split() for child in children.split())


COMMON_FIELDS = (
    _below("metadata", "name namespace uid generation creationTimestamp deletionTimestamp finalizers")
    + _below("metadata.ownerReferences", "kind name")
    + _below("status.conditions", "type status reason message lastTransitionTime")
    + _below("status", "phase reason message observedGeneration")
)
_REPLICAS = "spec.replicas" + _below("status", "replicas readyReplicas updatedReplicas availableReplicas")
_CONTAINER_STATE = "running waiting.reason waiting.message terminated.reason terminated.exitCode terminated.finishedAt"
#: By list path: the fields in addition to COMMON_FIELDS. A field is kept with everything below it.
FIELDS = {
    "/api/v1/nodes": "spec.podCIDRs spec.unschedulable spec.taints.key spec.taints.effect"
    + _below("status", "addresses capacity allocatable")
    + _below("status.nodeInfo", "architecture kernelVersion osImage kubeletVersion containerRuntimeVersion"),
    "/api/v1/namespaces": "",
    "/api/v1/pods": "spec.nodeName spec.hostNetwork spec.restartPolicy status.podIPs status.qosClass"
    + _below("spec.volumes", "name persistentVolumeClaim.claimName configMap.name secret.secretName")
    + _below("spec.containers spec.initContainers", "name image resources ports")
    + _below(
        "status.containerStatuses status.initContainerStatuses",
        "name ready restartCount containerID" + _below("state lastState", _CONTAINER_STATE),
    ),
    "/api/v1/events": "type reason message count lastTimestamp eventTime involvedObject.kind involvedObject.name",
    "/api/v1/services": "spec.type spec.clusterIPs spec.ports status.loadBalancer",
    "/api/v1/persistentvolumes": "spec.capacity spec.storageClassName spec.claimRef.name spec.csi.driver",
    "/api/v1/persistentvolumeclaims": "spec.volumeName spec.storageClassName spec.accessModes spec.resources",
    "/apis/apps/v1/deployments": _REPLICAS,
    "/apis/apps/v1/statefulsets": _REPLICAS,
    "/apis/apps/v1/daemonsets": "status.desiredNumberScheduled status.numberReady",
    "/apis/batch/v1/jobs": "status.active status.succeeded status.failed",
    "/apis/discovery.k8s.io/v1/endpointslices": "ports endpoints.addresses endpoints.conditions endpoints.nodeName",
    "/apis/networking.k8s.io/v1/ingresses": "spec.ingressClassName spec.rules.host spec.rules.http.paths.backend",
    "/apis/networking.k8s.io/v1/networkpolicies": "spec.policyTypes",
    "/apis/coordination.k8s.io/v1/leases": "spec.holderIdentity spec.renewTime spec.leaseDurationSeconds",
    "/apis/apiregistration.k8s.io/v1/apiservices": "spec.service",
}
#: Read only so that their values can be removed from logs.
PRIVATE_LISTS = ("/api/v1/secrets", "/api/v1/configmaps")
#: Allowed fields that hold unvalidated text, and are redacted like logs.
TEXT_FIELDS = ("message", "reason", "image", "holderIdentity")
#: An image reference, which cannot contain credentials.
IMAGE = re.compile(r"[\w./:-]+(@sha256:[0-9a-f]{64})?")
PRIVATE_FIELDS = ("annotations", "data", "value", "args", "command")


def select(value: Any, paths: Iterable[str]) -> Any:
    """Returns the parts of a JSON value that the dotted paths name. A path applies to each item of a list."""
    if "" in paths:
        return value
    if isinstance(value, list):
        return [select(item, paths) for item in value]
    children: dict[str, list[str]] = {}
    for path in paths:
        key, _, rest = path.partition(".")
        if isinstance(value, dict) and key in value:
            children.setdefault(key, []).append(rest)
    return {key: select(value[key], rests) for key, rests in children.items()}


def strings(value: Any, fields: tuple[str, ...] = (), skipped: tuple[str, ...] = ()) -> Iterator[str]:
    """Yields the strings of a JSON value: all, or those below the keys in `fields`, but none below `skipped`."""
    pending = [(value, not fields)]
    while pending:
        value, is_selected = pending.pop()
        if isinstance(value, dict):
            pending += [(value[key], is_selected or key in fields) for key in reversed(value) if key not in skipped]
        elif isinstance(value, list | tuple):
            pending += [(item, is_selected) for item in reversed(value)]
        elif isinstance(value, str) and is_selected:
            yield value


def private_values(obj: Obj, is_secret: bool) -> Iterator[str]:
    """Yields what could be a credential: each line of a private field, and VALUE of a line NAME=VALUE."""
    decoded = [base64.b64decode(text).decode(errors="replace") for text in strings(obj.get("data")) if is_secret]
    for text in (*decoded, *strings(obj, PRIVATE_FIELDS)):
        for line in text.splitlines():
            for part in (line, line.partition("=")[2], line.partition(": ")[2]):
                yield part.strip(" \t\"'")
