"""PodAddresses: the pod fields needed to enforce NetworkPolicies, for components that may not read pods.

The apiserver derives them from the stored pods on each request, so they are read-only and always current.
"""

from apimachinery import Obj

KIND, API_VERSION = "PodAddress", "networking.skiff.dev/v1"
_METADATA = ("name", "namespace", "uid", "resourceVersion", "deletionTimestamp", "labels")


def from_pod(pod: Obj) -> Obj:
    """Returns the PodAddress of a pod. `addresses` is empty for terminated and hostNetwork pods."""
    spec = pod.get("spec") or {}
    status = pod.get("status") or {}
    metadata = pod["metadata"]
    sidecars = [
        container for container in spec.get("initContainers") or () if container.get("restartPolicy") == "Always"
    ]
    has_pod_ip = not spec.get("hostNetwork") and status.get("phase") not in ("Succeeded", "Failed")
    return {
        "kind": KIND,
        "apiVersion": API_VERSION,
        "metadata": {name: metadata[name] for name in _METADATA if name in metadata},
        "nodeName": spec.get("nodeName") or "",
        "addresses": [pod_ip["ip"] for pod_ip in status.get("podIPs") or () if pod_ip.get("ip")] if has_pod_ip else [],
        "ports": [
            {"name": port["name"], "port": port["containerPort"], "protocol": port.get("protocol") or "TCP"}
            for container in [*(spec.get("containers") or ()), *sidecars]
            for port in container.get("ports") or ()
            if port.get("name")
        ],
    }
