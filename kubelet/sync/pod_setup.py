"""Sets up and tears down a pod's cgroup and volumes."""

import asyncio
from dataclasses import dataclass, replace

from kubelet import metrics
from kubelet.containers.cgroups import pod_cgroup_path
from kubelet.containers.resources import pod_cgroup
from kubelet.events import WARNING, pod_reference
from kubelet.pod import Pod
from kubelet.runtime_state import RuntimePod
from kubelet.sync.admit import PodFailure
from kubelet.sync.dependencies import KubeletDependencies
from kubelet.volumes.payload import AttachLimitError, VolumeError, VolumePendingError

VOLUME_RETRY = 2.0
#: The maximum interval between events about a failing volume. They back off because a pod has a budget of only 25
#: events.
MAX_EVENT_INTERVAL = 122.0


@dataclass(frozen=True, slots=True)
class MountEventBackoff:
    """The last event about a volume that cannot be set up, and the time from which it may be repeated."""

    text: str = ""
    silence: float = 0.0
    again_at: float = 0.0

    def postponed(self, text: str, now: float) -> "MountEventBackoff":
        """Returns a state that delays the first event, for conditions that are only errors if they persist."""
        return self if text == self.text else MountEventBackoff(text, MAX_EVENT_INTERVAL, now + MAX_EVENT_INTERVAL)

    def repeated(self, text: str, now: float) -> "MountEventBackoff | None":
        """Returns the state after emitting an event; None if it would repeat the last event too soon."""
        if text != self.text:
            return MountEventBackoff(text, VOLUME_RETRY, now + VOLUME_RETRY)
        if now < self.again_at:
            return None
        silence = min(2 * self.silence, MAX_EVENT_INTERVAL)
        return MountEventBackoff(text, silence, now + silence)


class PodSetup:
    """Sets up what a pod needs before its first container starts: cgroup, volumes, Secrets."""

    def __init__(self, parts: KubeletDependencies) -> None:
        #: Setup must run again, even if no container is started.
        self.is_stale = True
        #: Set if the pod must be rejected from this node.
        self.refusal: PodFailure | None = None
        self._parts = parts
        self._complaint = MountEventBackoff()

    async def write(self, pod: Pod, seen: RuntimePod) -> bool:
        """Sets up a pod's cgroup and volumes. Returns False if a volume is not ready: retry after VOLUME_RETRY."""
        parts = self._parts
        ips = seen.sandbox.ips if seen.sandbox is not None else ()
        # Reset first, so that a change during setup triggers another sync.
        self.is_stale = False
        self.refusal = None
        # Concurrently: the kernel creates the cgroup while the apiserver issues the token.
        cgroup, volumes = await asyncio.gather(
            self._write_cgroup(pod, is_new=seen.sandbox is None), parts.volumes.set_up(pod, ips), return_exceptions=True
        )
        self.is_stale |= cgroup is not None or volumes is not None
        if cgroup is not None:
            raise cgroup
        if isinstance(volumes, VolumeError):
            if isinstance(volumes, AttachLimitError):
                self.refusal = PodFailure("VolumeAttachmentLimitExceeded", str(volumes))
                return False
            text, now = str(volumes), parts.clock.now()
            if isinstance(volumes, VolumePendingError):
                self._complaint = self._complaint.postponed(text, now)
            if (error_message := self._complaint.repeated(text, now)) is not None:
                self._complaint = error_message
                reason = "FailedMapVolume" if text.startswith("MapVolume.") else "FailedMount"
                parts.events.event(pod_reference(pod), WARNING, reason, text)
            return False
        if volumes is not None:
            raise volumes
        self._complaint = MountEventBackoff()
        return True

    async def _write_cgroup(self, pod: Pod, *, is_new: bool) -> None:
        parts = self._parts
        began = parts.clock.monotonic()
        path, limits = pod_cgroup_path(pod, parts.settings.cgroup_root), pod_cgroup(pod, parts.settings.pod_pids_limit)
        if any(parts.devices.cpus_of(pod.uid, one.name) for one in pod.members):
            limits = replace(limits, quota=None)
        await asyncio.to_thread(parts.cgroups.ensure, path, limits)
        metrics.CGROUP_SECONDS.observe(parts.clock.monotonic() - began, "create" if is_new else "update")

    async def remove(self, pod: Pod) -> None:
        """Tears down a pod's volumes and cgroup. Raises VolumeError or OSError while a volume is in use."""
        parts = self._parts
        await parts.volumes.tear_down(pod.uid)
        began = parts.clock.monotonic()
        await asyncio.to_thread(parts.cgroups.remove, pod_cgroup_path(pod, parts.settings.cgroup_root), kill=True)
        metrics.CGROUP_SECONDS.observe(parts.clock.monotonic() - began, "destroy")
