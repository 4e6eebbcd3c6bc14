"""Simulates a pod's lifecycle by the kubelet's rules: container states, restarts and back-offs. No I/O."""

from dataclasses import dataclass, field
from operator import attrgetter

from apimachinery import Obj, timestamps
from component_base.durations import format_duration
from kubeclient.reconcile_plan import min_delay
from kubelet.backoff import KeyedBackoff
from simcluster.pod_behavior import TERMINAL_STATES, Container, Pod, PodBehavior

#: How long a failed pull shows as ErrImagePull before it shows as ImagePullBackOff, as in the kubelet.
PULL_STATUS_SECONDS = 3.0
#: The exit code of a process that was killed, as by the kernel when memory is short.
KILLED = 137
#: The phases in which nothing starts again.
TERMINAL_PHASES = ("Succeeded", "Failed")


@dataclass(slots=True)
class PodLifecycle:
    """The state machine of a simulated pod. All its containers behave alike.

    Call `step`, then write `status`. Repeat after the returned delay, or when the configured behaviour changes.
    """

    pod: Pod
    ip: str
    phase: str = "Pending"
    #: What `state` of the containers shows, as in the API.
    state: Obj = field(default_factory=dict)
    #: The containers' `lastState`.
    last_state: Obj = field(default_factory=dict)
    started_at: float = 0.0
    restarts: int = 0
    is_ready: bool = False
    #: The end of the present back-off.
    backoff_until: float = 0.0
    backoff: KeyedBackoff = field(default_factory=KeyedBackoff)
    #: When the node first wrote a status.
    start_time: str = ""
    #: The status of each condition, and since when it has had it.
    condition_transitions: dict[str, tuple[str, str]] = field(default_factory=dict)
    #: The behaviour that `toolbox_image.py` inferred from the spec.
    inferred: Obj = field(default_factory=dict)
    #: For toolbox pods: `PodConfig.environments` and `PodConfig.files` when the containers started.
    environments: Obj = field(default_factory=dict)
    files: Obj = field(default_factory=dict)
    #: When the node first saw the pod; activeDeadlineSeconds counts from then.
    admitted_at: float = 0.0
    #: Reason and message if the node has ended the pod.
    termination: Obj = field(default_factory=dict)
    #: Why a volume cannot be mounted, and by container name why its environment cannot be built; see `pod_config.py`.
    mount_error: str = ""
    config_errors: dict[str, str] = field(default_factory=dict)
    #: The (resource, namespace, name) of the objects that the pod needs in order to start.
    references: set[tuple[str, str, str]] = field(default_factory=set)
    #: By container name, the restart count of the last run that `start_events` has reported.
    announced: dict[str, int] = field(default_factory=dict)

    @property
    def is_initialized(self) -> bool:
        init_containers = self.pod.spec.initContainers
        return not any(self.mount_error or container.name in self.config_errors for container in init_containers)

    @property
    def is_running(self) -> bool:
        return "running" in self.state

    def step(self, behavior: PodBehavior, now: float) -> float | None:
        """Makes the state transitions that are due. Returns the seconds until the next, or None if none is pending."""
        self.admitted_at, limit = self.admitted_at or now, self.pod.spec.activeDeadlineSeconds
        remaining = self.admitted_at + limit - now if limit else None
        if remaining is not None and remaining <= 0 and self.phase not in TERMINAL_PHASES:
            from kubelet.sync.admit import ACTIVE_DEADLINE_EXCEEDED  # few tests need it, and it takes long to import

            self.kill(now)
            self.termination = {"reason": ACTIVE_DEADLINE_EXCEEDED.reason, "message": ACTIVE_DEADLINE_EXCEEDED.message}
        due = None if self.phase in TERMINAL_PHASES else self._transition(behavior, now)
        return None if self.phase in TERMINAL_PHASES else min_delay(due, remaining)

    def _transition(self, behavior: PodBehavior, now: float) -> float | None:
        if self.phase == "Pending" and behavior.state == "Pending":
            return None
        if self.mount_error and not self.is_running:
            reason = "PodInitializing" if self.pod.spec.initContainers else "ContainerCreating"
            self.state = {"waiting": {"reason": reason}}
            return None
        if self.phase == "Pending" and behavior.state == "ImagePullBackOff":
            image = self.pod.spec.containers[0].image
            failure = f"failed to pull and unpack image {image!r}: not found"
            if now >= self.backoff_until:  # the next attempt
                self.backoff.next(image, now, now)
                self.backoff_until = self.backoff.expires_at(image, now, now)
                self.state = {"waiting": {"reason": "ErrImagePull", "message": failure}}
                return PULL_STATUS_SECONDS
            message = f'Back-off pulling image "{image}": ErrImagePull: {failure}'
            self.state = {"waiting": {"reason": "ImagePullBackOff", "message": message}}
            return self.backoff_until - now
        if not self.is_running:
            if self.config_errors:
                message = next(iter(self.config_errors.values()))
                self.state = {"waiting": {"reason": "CreateContainerConfigError", "message": message}}
                return None
            if now < self.backoff_until:
                return self.backoff_until - now
            if "terminated" in self.state:
                self.last_state = self.state
            if self.started_at:
                self.restarts += 1
            self.phase = "Running"
            self.started_at = now
            self.state = {"running": {"startedAt": timestamps.format(now)}}
        elif behavior.exits and now - self.started_at >= behavior.exit_after:
            return self._exit_containers(behavior, now)
        age = now - self.started_at
        self.is_ready = behavior.state != "NotReady" and age >= behavior.ready_after
        dues = [behavior.exit_after] if behavior.exits else []
        if not self.is_ready and behavior.state != "NotReady":
            dues.append(behavior.ready_after)
        return max(0.0, min(dues) - age) if dues else None

    def kill(self, now: float) -> None:
        if self.phase not in TERMINAL_PHASES:
            self._exit_containers(PodBehavior("Failed", exit_code=KILLED), now)

    def shut_down(self, now: float) -> None:
        """Stops the containers of a deleted pod. A server exits with 0; work that has not completed is killed."""
        if self.is_running and self.pod.spec.restartPolicy == "Always":
            self._exit_containers(PodBehavior("Completed"), now)
        else:
            self.kill(now)

    def start_events(self) -> list[tuple[str, str, str]]:
        """Returns (container, reason, message) of the Events for containers that have started since the last call."""
        events = []
        for container in (*self.pod.spec.initContainers, *self.pod.spec.containers):
            name = container.name
            status_of = self._container_status if container in self.pod.spec.containers else self._init_container_status
            status = status_of(container)
            if status["containerID"] and self.announced.get(name) != status["restartCount"]:
                self.announced[name] = status["restartCount"]
                present = "already present on machine and can be accessed by the pod"
                events += [
                    (name, "Pulled", f'Container image "{container.image}" {present}'),
                    (name, "Created", "Container created"),
                    (name, "Started", "Container started"),
                ]
        return events

    def events(self) -> list[tuple[str, str, str]]:
        """Returns the (type, reason, message) of each Event that a kubelet would record for the current failure."""
        container = self.pod.spec.containers[0]
        waiting = self.state.get("waiting")
        if termination := self.termination:
            return [
                (
                    "Warning" if termination["reason"] == "Evicted" else "Normal",
                    termination["reason"],
                    termination["message"],
                )
            ]
        if waiting is None:
            cause = self.inferred.get("message", "simulated by the test")
            is_unhealthy = self.is_running and not self.is_ready
            return [("Warning", "Unhealthy", f"Readiness probe failed: {cause}")] if is_unhealthy else []
        if waiting["reason"] in ("ContainerCreating", "PodInitializing"):
            return [("Warning", "FailedMount", self.mount_error)] if self.mount_error else []
        if waiting["reason"] == "CrashLoopBackOff":
            details = f"{container.name} in pod {self._full_name}"
            return [("Warning", "BackOff", f"Back-off restarting failed container {details}")]
        if waiting["reason"] == "CreateContainerConfigError":
            return [("Warning", "Failed", f"Error: {waiting['message']}")]
        first = "Normal", "BackOff", f'Back-off pulling image "{container.image}"'
        if waiting["reason"] == "ErrImagePull":
            first = "Warning", "Failed", f'Failed to pull image "{container.image}": {waiting["message"]}'
        return [first, ("Warning", "Failed", f"Error: {waiting['reason']}")]

    @property
    def _full_name(self) -> str:
        meta = self.pod.metadata
        return f"{meta.name}_{meta.namespace}({meta.uid})"

    def _exit_containers(self, behavior: PodBehavior, now: float) -> float | None:
        """Terminates the containers.

        If the restartPolicy allows, they restart immediately the first time, then with back-off.
        """
        self.is_ready = False
        code = {"Completed": 0, "OOMKilled": KILLED, "Evicted": KILLED}.get(behavior.state, behavior.exit_code)
        reason = "OOMKilled" if behavior.state == "OOMKilled" else "Error" if code else "Completed"
        times = {"startedAt": timestamps.format(self.started_at or now), "finishedAt": timestamps.format(now)}
        terminated = {"terminated": {"exitCode": code, "reason": reason, **times}}
        policy = self.pod.spec.restartPolicy
        if behavior.state in TERMINAL_STATES or policy == "Never" or (policy == "OnFailure" and not code):
            self.phase = "Failed" if code or behavior.state == "Failed" else "Succeeded"
            self.state = terminated
            if behavior.state == "Evicted":
                self.termination = {"reason": "Evicted", "message": "The node was low on resource: memory. "}
            return None
        delay = self.backoff.delay("", now)
        self.backoff.next("", now, now + delay)
        self.backoff_until = now + delay
        if not delay:
            self.state = terminated
            return 0.0
        self.last_state = terminated
        details = f"container={self.pod.spec.containers[0].name} pod={self._full_name}"
        message = f"back-off {format_duration(delay)} restarting failed {details}"
        self.state = {"waiting": {"reason": "CrashLoopBackOff", "message": message}}
        return delay

    def status(self, now: str) -> Obj:
        """A strategic merge patch of the pod's status."""
        self.start_time = self.start_time or now
        patch: Obj = {"phase": self.phase, "conditions": self._conditions(now), "startTime": self.start_time}
        patch |= self.termination
        patch |= {"podIP": self.ip, "podIPs": [{"ip": self.ip}]}
        containers = sorted(self.pod.spec.containers, key=attrgetter("name"))
        patch["containerStatuses"] = [self._container_status(container) for container in containers]
        if self.pod.spec.initContainers:
            patch["initContainerStatuses"] = list(map(self._init_container_status, self.pod.spec.initContainers))
        return patch

    def _conditions(self, now: str) -> list[Obj]:
        reason = {"Succeeded": "PodCompleted", "Failed": "PodFailed"}.get(self.phase, "ContainersNotReady")
        names = " ".join(container.name for container in self.pod.spec.containers)
        message = f"containers with unready status: [{names}]" if reason == "ContainersNotReady" else None
        # Conditions merge by type: without null, the earlier reason would stay.
        cause = {"reason": None, "message": None} if self.is_ready else {"reason": reason, "message": message}
        unmet_gates = ", ".join(f'readiness gate "{gate}" is not True' for gate in self.pod.unmet_readiness_gates)
        gated = {"reason": "ReadinessGatesNotReady", "message": unmet_gates} if unmet_gates and self.is_ready else cause
        conditions = []
        for kind, is_true, extra in (
            ("PodReadyToStartContainers", self.phase not in TERMINAL_PHASES, {}),
            ("Initialized", self.is_initialized, {}),
            ("ContainersReady", self.is_ready, cause),
            ("Ready", self.is_ready and not unmet_gates, gated),
        ):
            status = "True" if is_true else "False"
            if self.condition_transitions.get(kind, ("",))[0] != status:
                self.condition_transitions[kind] = status, now
            conditions.append(
                {"type": kind, "status": status, "lastTransitionTime": self.condition_transitions[kind][1], **extra}
            )
        if self.termination.get("reason") == "Evicted":
            details = {"reason": "TerminationByKubelet", "message": self.termination["message"]}
            conditions.append({"type": "DisruptionTarget", "status": "True", "lastTransitionTime": now, **details})
        return conditions

    def _init_container_status(self, container: Container) -> Obj:
        if not self.is_initialized:
            return self._container_status(container)
        times = {"startedAt": self.start_time, "finishedAt": self.start_time}
        state = {"terminated": {"exitCode": 0, "reason": "Completed", **times}}
        done = {"ready": True, "started": False, "restartCount": 0, "state": state, "lastState": {}}
        return self._container_status(container) | done

    def _container_status(self, container: Container) -> Obj:
        return {
            "name": container.name,
            "image": container.image,
            "imageID": container.image if self.started_at else "",
            "containerID": f"simcluster://{container.name}-{self.restarts}" if self.started_at else "",
            "ready": self.is_ready,
            "started": self.is_running,
            "restartCount": self.restarts,
            "state": self.state,
            "lastState": self.last_state,
        }
