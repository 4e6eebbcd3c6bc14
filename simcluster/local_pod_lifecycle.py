"""The lifecycle of a pod with registered images, in which each container has its own state. No I/O."""

from dataclasses import dataclass, field, replace

import msgspec

from apimachinery import Obj
from kubeclient.reconcile_plan import min_delay
from simcluster.pod_behavior import Container, PodBehavior
from simcluster.pod_lifecycle import TERMINAL_PHASES, PodLifecycle


@dataclass
class LocalPodLifecycle(PodLifecycle):
    """The state machine of a simulated pod in which the test process really executes some containers.

    Init containers run in order, then the others. Each container has its own state, tracked as a pod with one
    container.
    """

    #: The names of the containers that really run; the others are simulated.
    local_names: frozenset[str] = frozenset()
    #: By container name: the exit code of its present run, once it has exited.
    exit_codes: dict[str, int] = field(default_factory=dict)
    #: By container name: the output of its present and its previous run.
    logs: dict[str, str] = field(default_factory=dict)
    previous_logs: dict[str, str] = field(default_factory=dict)
    containers: dict[str, PodLifecycle] = field(default_factory=dict)

    def __post_init__(self) -> None:
        spec = self.pod.spec
        for container in (*spec.initContainers, *spec.containers):
            policy = container.restartPolicy or spec.restartPolicy
            if self._is_init(container) and policy == "Always":
                policy = "OnFailure"
            own_spec = msgspec.structs.replace(spec, containers=[container], initContainers=[], restartPolicy=policy)
            lifecycle = PodLifecycle(msgspec.structs.replace(self.pod, spec=own_spec), self.ip)
            lifecycle.state = {"waiting": {"reason": "PodInitializing" if spec.initContainers else "ContainerCreating"}}
            self.containers[container.name] = lifecycle

    def _is_init(self, container: Container) -> bool:
        """Returns whether it is an init container, and not a sidecar."""
        return container in self.pod.spec.initContainers and container.restartPolicy != "Always"

    @property
    def is_running(self) -> bool:
        return any(container.is_running for container in self.containers.values())

    @property
    def is_initialized(self) -> bool:
        init_containers = filter(self._is_init, self.pod.spec.initContainers)
        return all(self.containers[container.name].phase == "Succeeded" for container in init_containers)

    def _transition(self, behavior: PodBehavior, now: float) -> float | None:
        spec = self.pod.spec
        due = None
        for container in (*spec.initContainers, *spec.containers):
            lifecycle = self.containers[container.name]
            if lifecycle.phase not in TERMINAL_PHASES:
                lifecycle.mount_error = self.mount_error
                error = self.config_errors.get(container.name)
                lifecycle.config_errors = {container.name: error} if error else {}
                due = min_delay(due, lifecycle._transition(self._behavior_of(container, behavior), now))
                self.termination = self.termination or lifecycle.termination
            self.state = lifecycle.state
            if self._is_init(container) and lifecycle.phase != "Succeeded":
                if lifecycle.phase == "Failed":
                    self._finish("Failed", now)
                return due
        phases = {self.containers[container.name].phase for container in spec.containers}
        if phases <= set(TERMINAL_PHASES):
            self._finish("Failed" if "Failed" in phases else "Succeeded", now)
        else:
            self.phase = "Pending" if "Pending" in phases else "Running"
            long_running = [item for item in (*spec.initContainers, *spec.containers) if not self._is_init(item)]
            self.is_ready = all(self.containers[container.name].is_ready for container in long_running)
        return due

    def _behavior_of(self, container: Container, behavior: PodBehavior) -> PodBehavior:
        if container.name in self.exit_codes:
            return PodBehavior("CrashLoopBackOff", exit_code=self.exit_codes.pop(container.name))
        is_local = container.name in self.local_names
        if container in self.pod.spec.initContainers:
            return PodBehavior("Completed" if self._is_init(container) and not is_local else "Running")
        return replace(behavior, state="Running") if is_local and behavior.state == "Completed" else behavior

    def kill(self, now: float) -> None:
        if self.phase not in TERMINAL_PHASES:
            self._finish("Failed", now)

    def shut_down(self, now: float) -> None:
        for lifecycle in self.containers.values():
            if lifecycle.is_running:
                lifecycle.shut_down(now)
        has_succeeded = all(self.containers[item.name].phase == "Succeeded" for item in self.pod.spec.containers)
        self._finish("Succeeded" if has_succeeded else "Failed", now)

    def _finish(self, phase: str, now: float) -> None:
        self.phase = phase
        self.is_ready = False
        self.state = {"terminated": {}}
        for lifecycle in self.containers.values():
            if lifecycle.is_running:
                lifecycle.kill(now)

    def events(self) -> list[tuple[str, str, str]]:
        if self.termination:
            return super().events()
        return list(dict.fromkeys(event for container in self.containers.values() for event in container.events()))

    def _container_status(self, container: Container) -> Obj:
        return self.containers[container.name]._container_status(container)

    def _init_container_status(self, container: Container) -> Obj:
        status = self._container_status(container)
        if self._is_init(container):
            status["ready"] = self.containers[container.name].phase == "Succeeded"
        return status
