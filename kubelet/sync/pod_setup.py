"""Sets up and tears down a pod's cgroup and volumes."""

import asyncio
from dataclasses import dataclass, replace

from component_base.backoff import next_delay
from kubelet import metrics
from kubelet.containers.cgroups import pod_cgroup_path
from kubelet.containers.resources import pod_cgroup
from kubelet.events import WARNING, pod_reference
from kubelet.pod import Pod
from kubelet.runtime_state import RuntimePod
from kubelet.sync.admit import PodFailure
from kubelet.sync.dependencies import KubeletDependencies
from kubelet.volumes.projected_files import AttachLimitError, VolumeError, VolumePendingError

VOLUME_RETRY = 2.0
#: The maximum interval between events about a failing volume. They back off because a pod has a budget of only 25
#: events.
MAX_EVENT_INTERVAL = 122.0


@dataclass(frozen=True, slots=True)
class MountEventBackoff:
    """The back-off state that limits how often a pod's volume mount failure is reported as an Event: the last message,
    and when it may be repeated.
    """

    message: str = ""
    interval: float = 0.0
    next_event_at: float = 0.0

    def postponed(self, message: str, now: float) -> "MountEventBackoff":
        """Returns a back-off state that delays the first Event with `message`.

        Used for volume mount problems that are only errors if they persist.
        """
        return (
            self
            if message == self.message
            else MountEventBackoff(message, MAX_EVENT_INTERVAL, now + MAX_EVENT_INTERVAL)
        )

    def after_event(self, message: str, now: float) -> "MountEventBackoff | None":
        """Returns the new back-off state if a mount failure Event with `message` may be recorded now, or None if it
        would repeat the last Event too soon.
        """
        if message != self.message:
            return MountEventBackoff(message, VOLUME_RETRY, now + VOLUME_RETRY)
        if now < self.next_event_at:
            return None
        interval = next_delay(self.interval, VOLUME_RETRY, MAX_EVENT_INTERVAL)
        return MountEventBackoff(message, interval, now + interval)


class PodSetup:
    """Sets up what a pod needs before its first container starts: cgroup, volumes, Secrets."""

    def __init__(self, deps: KubeletDependencies) -> None:
        #: Setup must run again, even if no container is started.
        self.is_stale = True
        #: Set if the pod must be rejected from this node.
        self.rejection: PodFailure | None = None
        self._deps = deps
        self._event_backoff = MountEventBackoff()

    async def set_up(self, pod: Pod, runtime_pod: RuntimePod) -> bool:
        """Sets up a pod's cgroup and volumes. Returns False if a volume is not ready: retry after VOLUME_RETRY."""
        deps = self._deps
        ips = runtime_pod.sandbox.ips if runtime_pod.sandbox is not None else ()
        # Reset first, so that a change during setup triggers another sync.
        self.is_stale = False
        self.rejection = None
        # Concurrently: the kernel creates the cgroup while the apiserver issues the token.
        cgroup_error, volume_error = await asyncio.gather(
            self._ensure_cgroup(pod, is_new=runtime_pod.sandbox is None),
            deps.volumes.set_up(pod, ips, bool(runtime_pod.running)),
            return_exceptions=True,
        )
        self.is_stale |= cgroup_error is not None or volume_error is not None
        if cgroup_error is not None:
            raise cgroup_error
        if isinstance(volume_error, VolumeError):
            if isinstance(volume_error, AttachLimitError):
                self.rejection = PodFailure("VolumeAttachmentLimitExceeded", str(volume_error))
                return False
            message = str(volume_error)
            now = deps.clock.now()
            if isinstance(volume_error, VolumePendingError):
                self._event_backoff = self._event_backoff.postponed(message, now)
            if (backoff := self._event_backoff.after_event(message, now)) is not None:
                self._event_backoff = backoff
                reason = "FailedMapVolume" if message.startswith("MapVolume.") else "FailedMount"
                deps.events.event(pod_reference(pod), WARNING, reason, message)
            return False
        if volume_error is not None:
            raise volume_error
        self._event_backoff = MountEventBackoff()
        return True

    async def _ensure_cgroup(self, pod: Pod, *, is_new: bool) -> None:
        deps = self._deps
        start = deps.clock.monotonic()
        path = pod_cgroup_path(pod, deps.settings.cgroup_root)
        limits = pod_cgroup(pod, deps.settings.pod_pids_limit)
        if any(
            deps.device_manager.exclusive_cpus(pod.uid, container.name) for container in pod.init_and_app_containers
        ):
            limits = replace(limits, quota=None)
        await asyncio.to_thread(deps.cgroups.ensure, path, limits)
        metrics.CGROUP_SECONDS.labels("create" if is_new else "update").observe(deps.clock.monotonic() - start)

    async def tear_down(self, pod: Pod) -> None:
        """Tears down a pod's volumes and cgroup. Raises VolumeError or OSError while a volume is in use."""
        deps = self._deps
        await deps.volumes.tear_down(pod.uid)
        start = deps.clock.monotonic()
        await asyncio.to_thread(deps.cgroups.remove, pod_cgroup_path(pod, deps.settings.cgroup_root), kill=True)
        metrics.CGROUP_SECONDS.labels("destroy").observe(deps.clock.monotonic() - start)
