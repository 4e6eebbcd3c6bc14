"""The kubelet's events, and references that name a container within its pod, as in upstream."""

from typing import Any, Protocol

from kubeclient.events import build_object_reference
from kubelet.pod import Container, Pod

NORMAL = "Normal"
WARNING = "Warning"


class KubeletEventRecorder(Protocol):
    def event(self, reference: dict[str, Any], event_type: str, reason: str, message: str) -> None:
        """Records an event without waiting; a repeated one increases the count of the first."""


def pod_reference(pod: Pod, container: Container | None = None) -> dict[str, Any]:
    reference = build_object_reference("v1", "Pod", pod.metadata)
    if container is not None:
        spec_fields = {c.name: "initContainers" for c in pod.spec.initContainers or ()}
        spec_fields |= {c.name: "ephemeralContainers" for c in pod.spec.ephemeralContainers or ()}
        reference["fieldPath"] = f"spec.{spec_fields.get(container.name, 'containers')}{{{container.name}}}"
    return reference
