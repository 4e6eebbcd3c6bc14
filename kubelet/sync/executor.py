"""Executes PodActions with CRI calls. A container that cannot start gets a waiting reason and is retried."""

import logging
from dataclasses import dataclass, field, replace

from apimachinery.errors import StatusError
from component_base.processes import text_of
from kubelet import metrics
from kubelet.backoff import Backoff
from kubelet.containers.cgroups import pod_cgroup_path
from kubelet.containers.config import log_directory, sandbox_config
from kubelet.containers.config_inputs import ConfigError
from kubelet.containers.dns import host_name_and_domain, parse_resolv_conf, pod_resolver
from kubelet.containers.user_namespaces import allocate_user_namespace
from kubelet.cri.client import CriError
from kubelet.cri.runtime_status import addresses
from kubelet.devices.dra_manager import ClaimError
from kubelet.events import NORMAL, WARNING, pod_reference
from kubelet.images.pull import LaunchError
from kubelet.pod import Pod
from kubelet.runtime_state import RuntimePod, State, Waiting
from kubelet.sync.dependencies import KubeletDependencies
from kubelet.sync.launch import ContainerLauncher, SandboxContext
from kubelet.sync.network_policy_gate import PolicyTimeoutError
from kubelet.sync.plan import RESIZE, PodActions, backoff_key, decided_at, is_outdated, restarted_at, restarts_all
from skiff_pb.cri import runtime_pb2 as cri

log = logging.getLogger(__name__)
SANDBOX_RETRY = 5.0
#: A younger sandbox is not recreated yet: each one may exit immediately, e.g. if the memory limit is too low.
SANDBOX_PAUSE = 1.0
#: Values of the `container_type` metric label.
CONTAINER_TYPES = {
    "container": "container",
    "init": "init_container",
    "sidecar": "init_container",
    "ephemeral": "ephemeral_container",
}


@dataclass(slots=True)
class SyncResult:
    """The result of executing PodActions. `waiting` holds containers that could not start; `retry_at` is pod-wide."""

    waiting: dict[str, Waiting] = field(default_factory=dict)
    retry_at: float = 0.0
    #: Triggers another sync immediately, so a repeating failure must not set it.
    changed: bool = False


class PodActionExecutor:
    def __init__(self, parts: KubeletDependencies) -> None:
        self._parts = parts
        self._launcher = ContainerLauncher(parts)

    async def carry_out(self, pod: Pod, seen: RuntimePod, actions: PodActions, backoff: Backoff) -> SyncResult:
        """Executes a plan: kills, sandbox creation and container starts. A finished pod is stopped by its worker
        instead.
        """
        progress = SyncResult(waiting=dict(actions.waiting))
        if not pod.spec.hostNetwork and (error_message := self._parts.state.network_complaint):
            self._parts.events.event(
                pod_reference(pod), WARNING, "NetworkNotReady", f"network is not ready: {error_message}"
            )
            progress.retry_at = self._parts.clock.now() + SANDBOX_RETRY
            return progress
        if actions.kill_pod:
            if any(0 <= self._parts.clock.now() - one.created_at < SANDBOX_PAUSE for one in seen.sandboxes):
                progress.retry_at = self._parts.clock.now() + SANDBOX_PAUSE
                return progress
            text = "Pod sandbox changed, it will be killed and re-created."
            self._parts.events.event(pod_reference(pod), NORMAL, "SandboxChanged", text)
            await self._parts.stopper.stop_pod(pod, seen)
            progress.changed = bool(seen.running) or any(one.ready for one in seen.sandboxes)
        await self._kill(pod, seen, actions, progress)
        for name in actions.waiting:
            text = f"Back-off restarting failed container {name} in pod {pod.full_name}"
            self._parts.events.event(pod_reference(pod, pod.container(name)), WARNING, "BackOff", text)
        if not (actions.create_sandbox or actions.starts):
            return progress
        site = await self._prepare(pod, seen, actions, progress)
        if site is not None:
            await self._start_all(pod, seen, actions, site, backoff, progress)
        if actions.create_sandbox and pod.spec.hostUsers is False:
            metrics.USERNS_PODS.add()
            metrics.USERNS_PODS_ERRORS.add(by=progress.retry_at > 0 or progress.waiting != actions.waiting)
        return progress

    async def _prepare(
        self, pod: Pod, seen: RuntimePod, actions: PodActions, progress: SyncResult
    ) -> SandboxContext | None:
        """Creates or reuses the sandbox. Returns None if containers must start later; failures are
        recorded as events.
        """
        sandbox_id, ips = actions.sandbox_id, (seen.sandbox.ips if seen.sandbox is not None else ())
        try:
            config = self.sandbox_config(pod, actions.sandbox_attempt)
            handler = await self._handler(pod, seen)
            features = self._parts.state.features(handler)
            if pod.spec.hostUsers is False:
                # In the host's user namespace, the pod would have more privileges than requested.
                if not features.user_namespaces:
                    whose = f"RuntimeClass handler {handler!r}" if handler else "runtime"
                    raise ConfigError(f"can't set `spec.hostUsers: false`, {whose} does not support user namespaces")
                users = allocate_user_namespace(self._parts.settings.root / "pods", pod.uid)
                config.linux.security_context.namespace_options.userns_options.CopyFrom(users)
            if actions.create_sandbox:
                await self._parts.claims.prepare(pod)
                metrics.STARTED_PODS.add()
                sandbox_id = await self._parts.runtime.run_sandbox(config, handler)
                ips = addresses((await self._parts.runtime.sandbox_status(sandbox_id)).status)
                progress.changed = True
            policies = not pod.spec.hostNetwork and await self._parts.announcer.announce(pod, sandbox_id, ips)
            if policies and actions.create_sandbox:
                return None  # the next sync reports the pod IP first: other nodes need it for their rules
            is_recursive = features.recursive_read_only_mounts
            return SandboxContext(
                sandbox_id, config, ips, recursive_read_only=is_recursive, decided_at=decided_at(pod, seen)
            )
        except ClaimError as failure:
            text = f"Failed to prepare dynamic resources: prepare dynamic resources: {failure}"
            self._parts.events.event(pod_reference(pod), WARNING, "FailedPrepareDynamicResources", text)
        except (ConfigError, CriError, StatusError, PolicyTimeoutError) as failure:
            metrics.STARTED_PODS_ERRORS.add()
            text = f"Failed to create pod sandbox: {failure}"
            self._parts.events.event(pod_reference(pod), WARNING, "FailedCreatePodSandBox", text)
        progress.retry_at = self._parts.clock.now() + SANDBOX_RETRY
        return None

    async def _handler(self, pod: Pod, seen: RuntimePod) -> str:
        """Returns the handler of the pod's RuntimeClass, "" for the default. Raises StatusError for an
        unknown class.
        """
        if not pod.spec.runtimeClassName:
            return ""
        if seen.sandbox is not None and seen.sandbox.handler:  # immutable; the apiserver may be down
            return seen.sandbox.handler
        response = await self._parts.api.get(f"/apis/node.k8s.io/v1/runtimeclasses/{pod.spec.runtimeClassName}")
        return str(response.get("handler") or "")

    async def _kill(self, pod: Pod, seen: RuntimePod, actions: PodActions, progress: SyncResult) -> None:
        by_id = {c.id: c for c in seen.containers}
        for kill in actions.kills:
            target = by_id[kill.container_id]
            ip = seen.sandbox.ips[0] if seen.sandbox is not None and seen.sandbox.ips else ""
            try:
                await self._parts.stopper.stop_container(pod, target, message=kill.message, cause=kill.cause, pod_ip=ip)
                progress.changed |= target.state is State.RUNNING  # other states may not change
            except CriError as failure:
                log.warning("cannot stop %s of %s: %s", kill.name, pod.full_name, failure)
                progress.retry_at = self._parts.clock.now() + SANDBOX_RETRY

    async def _start_all(
        self,
        pod: Pod,
        seen: RuntimePod,
        actions: PodActions,
        site: SandboxContext,
        backoff: Backoff,
        progress: SyncResult,
    ) -> None:
        resized = {kill.container_id for kill in actions.kills if kill.cause == RESIZE}
        since = restarted_at(pod, seen)
        for start in actions.starts:
            container = pod.container(start.name)
            if container is None:
                continue
            last, exited = seen.latest(start.name), seen.exited(start.name)
            if last is not None and is_outdated(last, since) and not restarts_all(container, last):
                pass  # another container restarts the pod, which is no failure of this one
            elif last is not None and exited is not None and last.id not in resized:
                backoff.next(backoff_key(container), exited.finished_at, self._parts.clock.now())
            kind = CONTAINER_TYPES[start.kind]
            metrics.STARTED_CONTAINERS.add(kind)
            place = site
            if start.kind == "ephemeral" and container.targetContainerName:
                target = seen.latest(container.targetContainerName)
                place = replace(site, target_id=target.id if target is not None else "")
            try:
                await self._launcher.launch(pod, container, start, place)
                progress.changed = True
            except LaunchError as error:
                log.info("container %s of %s: %s: %s", start.name, pod.full_name, error.reason, error.message)
                metrics.STARTED_CONTAINERS_ERRORS.add(kind, error.reason)
                progress.waiting[start.name] = Waiting(error.reason, error.message, error.retry_at)
                if error.reason == "PostStartHookError" or (error.reason == "RunContainerError" and not start.created):
                    progress.changed = True

    def sandbox_config(self, pod: Pod, attempt: int) -> cri.PodSandboxConfig:
        settings = self._parts.settings
        hostname, _ = host_name_and_domain(pod, settings.cluster_domain)
        host = parse_resolv_conf(text_of(settings.resolv_conf))
        return sandbox_config(
            pod,
            attempt=attempt,
            hostname=hostname,
            resolver=pod_resolver(pod, settings.cluster_dns, settings.cluster_domain, host),
            log_dir=log_directory(str(settings.pod_log_dir), pod),
            cgroup_parent=pod_cgroup_path(pod, settings.cgroup_root),
        )
