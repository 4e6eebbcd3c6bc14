"""Applies in-place resizes to running containers, whose annotations keep the resources they were created with."""

import logging

from component_base.rpc import Code
from kubelet.containers.cgroups import pod_cgroup_path
from kubelet.containers.resources import container_resources, pod_cgroup, resize_requires_restart, resources_text
from kubelet.cri.client import CriError
from kubelet.events import WARNING, pod_reference
from kubelet.pod import Pod, Resources
from kubelet.runtime_state import RuntimePod, State
from kubelet.sync.allocation import summary
from kubelet.sync.dependencies import KubeletDependencies

log = logging.getLogger(__name__)


class Resizer:
    """Applies in-place resizes to the containers of one pod."""

    def __init__(self, parts: KubeletDependencies) -> None:
        self._parts = parts
        #: Container id -> the resources that were applied last, if they are not those it started with.
        self.given: dict[str, str] = {}
        #: Container id -> the CPUs that were applied last.
        self._cpus: dict[str, str] = {}
        #: The pod-level resources applied last; None if it had none, or before the first sync.
        self._whole: Resources | None = None
        #: Why the last attempt has failed.
        self.error = ""

    def is_pending(self, pod: Pod) -> bool:
        """Returns whether pod-level resources have not been applied yet, as far as this kubelet knows."""
        return self._whole != pod.spec.resources

    async def resize(self, pod: Pod, seen: RuntimePod) -> bool:
        """Updates the resources of running containers. Returns whether any changed. The caller retries
        after a failure.
        """
        before, self.error, written, changed = self.error, "", False, False
        pod_changed, group = self.is_pending(pod), pod_cgroup_path(pod, self._parts.settings.cgroup_root)
        if pod_changed:
            try:
                # Its containers can use too much together while each of them stays below its limit.
                self._check_usage("pod", group, pod_cgroup(pod).memory)
            except CriError as failure:
                self._fail(pod, failure, before)
                return False
        for container in pod.members:
            last = seen.latest(container.name)
            if last is None or last.state is not State.RUNNING:
                continue
            if resize_requires_restart(pod, container, last):  # the plan restarts it
                continue
            wanted = resources_text(container)
            is_same = self.given.get(last.id, last.resources or wanted) == wanted
            has_moved = self._cpus.get(last.id, "") != self._parts.devices.cpuset(pod, container)
            if is_same and not has_moved and not pod_changed:
                continue
            limits = container_resources(pod, container, self._parts.facts())
            self._parts.devices.pin(pod, container, limits)
            try:
                what = f'container "{container.name}"'
                self._check_usage(what, f"{group}/{last.id}", limits.memory_limit_in_bytes)
                await self._parts.runtime.update_resources(last.id, limits)
            except CriError as failure:
                # Not a requested resize: the shared pool changed because another pod got exclusive CPUs.
                if is_same and not pod_changed:
                    log.warning("cannot update cpuset of %s in %s: %s", container.name, pod.full_name, failure)
                    self.error = failure.message
                else:
                    self._fail(pod, failure, before)
                continue
            self.given[last.id], self._cpus[last.id], written = wanted, limits.cpuset_cpus, True
            changed |= has_moved or not is_same
        if self.error:
            return changed  # each sync retries until all containers have the pod-level resources
        self._whole = pod.spec.resources
        return written

    def _fail(self, pod: Pod, failure: CriError, before: str) -> None:
        self.error = failure.message
        if self.error != before:
            text = f"Pod resize error: {summary(pod, failure.message)}"
            self._parts.events.event(pod_reference(pod), WARNING, "ResizeError", text)

    def _check_usage(self, what: str, group: str, limit: int | None) -> None:
        """Raises `CriError` if current memory usage exceeds `limit`, which would cause an OOM kill."""
        used = self._parts.cgroups.memory_bytes(group)
        if limit and used > limit:
            text = f"cannot decrease memory limits: attempting to set {what} memory limit ({limit})"
            raise CriError(Code.FAILED_PRECONDITION, f"{text} below current usage ({used})")
