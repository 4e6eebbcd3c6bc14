"""Applies in-place resizes to running containers, whose annotations keep the resources they were created with."""

import logging

from component_base.rpc import Code
from kubelet.containers.cgroups import pod_cgroup_path
from kubelet.containers.resources import container_resources, pod_cgroup, resize_requires_restart, serialize_resources
from kubelet.cri.client import CriError
from kubelet.events import WARNING, pod_reference
from kubelet.pod import Pod, Resources
from kubelet.runtime_state import ContainerState, RuntimePod
from kubelet.sync.dependencies import KubeletDependencies
from kubelet.sync.resize_allocation import resize_summary

log = logging.getLogger(__name__)


class InPlacePodResizer:
    """Applies in-place resizes to the containers of one pod."""

    def __init__(self, deps: KubeletDependencies) -> None:
        self._deps = deps
        #: Container id -> the resources that were applied last, if they are not those it started with.
        self.actuated: dict[str, str] = {}
        #: Container id -> the CPUs that were applied last.
        self._actuated_cpusets: dict[str, str] = {}
        #: The pod-level resources applied last; None if it had none, or before the first sync.
        self._actuated_pod_resources: Resources | None = None
        #: Why the last attempt has failed.
        self.error = ""

    def is_pending(self, pod: Pod) -> bool:
        """Returns whether pod-level resources have not been applied yet, as far as this kubelet knows."""
        return self._actuated_pod_resources != pod.spec.resources

    async def resize(self, pod: Pod, runtime_pod: RuntimePod) -> bool:
        """Updates the resources of running containers. Returns whether any changed. The caller retries
        after a failure.
        """
        previous_error = self.error
        self.error = ""
        updated = False
        changed = False
        pod_changed = self.is_pending(pod)
        cgroup_path = pod_cgroup_path(pod, self._deps.settings.cgroup_root)
        if pod_changed:
            try:
                # Its containers can use too much together while each of them stays below its limit.
                self._check_usage("pod", cgroup_path, pod_cgroup(pod).memory)
            except CriError as failure:
                self._record_error(pod, failure, previous_error)
                return False
        for container in pod.init_and_app_containers:
            latest = runtime_pod.latest(container.name)
            if latest is None or latest.state is not ContainerState.RUNNING:
                continue
            if resize_requires_restart(pod, container, latest):  # the plan restarts it
                continue
            desired = serialize_resources(container)
            is_same = self.actuated.get(latest.id, latest.resources or desired) == desired
            cpuset_changed = self._actuated_cpusets.get(latest.id, "") != self._deps.device_manager.cpuset(
                pod, container
            )
            if is_same and not cpuset_changed and not pod_changed:
                continue
            limits = container_resources(pod, container, self._deps.node_properties())
            self._deps.device_manager.apply_cpuset(pod, container, limits)
            try:
                subject = f'container "{container.name}"'
                self._check_usage(subject, f"{cgroup_path}/{latest.id}", limits.memory_limit_in_bytes)
                await self._deps.runtime.update_resources(latest.id, limits)
            except CriError as failure:
                # Not a requested resize: the shared pool changed because another pod got exclusive CPUs.
                if is_same and not pod_changed:
                    log.warning("cannot update cpuset of %s in %s: %s", container.name, pod.full_name, failure)
                    self.error = failure.message
                else:
                    self._record_error(pod, failure, previous_error)
                continue
            self.actuated[latest.id] = desired
            self._actuated_cpusets[latest.id] = limits.cpuset_cpus
            updated = True
            changed |= cpuset_changed or not is_same
        if self.error:
            return changed  # each sync retries until all containers have the pod-level resources
        self._actuated_pod_resources = pod.spec.resources
        return updated

    def _record_error(self, pod: Pod, failure: CriError, previous_error: str) -> None:
        self.error = failure.message
        if self.error != previous_error:
            message = f"Pod resize error: {resize_summary(pod, failure.message)}"
            self._deps.events.event(pod_reference(pod), WARNING, "ResizeError", message)

    def _check_usage(self, subject: str, cgroup_path: str, limit: int | None) -> None:
        """Raises `CriError` if current memory usage exceeds `limit`, which would cause an OOM kill."""
        used = self._deps.cgroups.memory_bytes(cgroup_path)
        if limit and used > limit:
            message = f"cannot decrease memory limits: attempting to set {subject} memory limit ({limit})"
            raise CriError(Code.FAILED_PRECONDITION, f"{message} below current usage ({used})")
