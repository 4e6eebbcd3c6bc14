"""Simulates a pod's lifecycle by the kubelet's rules: container states, restarts and back-offs. No I/O."""

from dataclasses import dataclass, field
from operator import attrgetter

from apimachinery import Obj, timestamps
from component_base.durations import format_duration
from kubeclient.plan import soonest
from kubelet.backoff import Backoff
from solo.pod_behavior import TERMINAL_STATES, Container, Pod, PodBehavior

#: How long a failed pull shows as ErrImagePull before it shows as ImagePullBackOff, as in the kubelet. After the same
#: time, a container looks again for settings that are missing.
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
    last: Obj = field(default_factory=dict)
    started_at: float = 0.0
    restarts: int = 0
    is_ready: bool = False
    #: The end of the present back-off.
    until: float = 0.0
    backoff: Backoff = field(default_factory=Backoff)
    #: When the node first wrote a status.
    seen_at: str = ""
    #: The status of each condition, and since when it has had it.
    since: dict[str, tuple[str, str]] = field(default_factory=dict)
    #: The behaviour that `toolbox_image.py` inferred from the spec.
    known: Obj = field(default_factory=dict)
    #: When the node first saw the pod; activeDeadlineSeconds counts from then.
    taken_at: float = 0.0
    #: Reason and message if the node has ended the pod.
    verdict: Obj = field(default_factory=dict)

    @property
    def runs(self) -> bool:
        return "running" in self.state

    def go_on(self, script: PodBehavior, now: float) -> float | None:
        """Makes the state transitions that are due. Returns the seconds until the next, or None if none is pending."""
        self.taken_at, limit = self.taken_at or now, self.pod.spec.activeDeadlineSeconds
        left = self.taken_at + limit - now if limit else None
        if left is not None and left <= 0 and self.phase not in TERMINAL_PHASES:
            from kubelet.sync.admit import PAST_DEADLINE  # few tests need it, and it takes long to import

            self.kill(now)
            self.verdict = {"reason": PAST_DEADLINE.reason, "message": PAST_DEADLINE.message}
        due = None if self.phase in TERMINAL_PHASES else self._follow(script, now)
        return None if self.phase in TERMINAL_PHASES else soonest(due, left)

    def _follow(self, script: PodBehavior, now: float) -> float | None:
        if self.phase == "Pending" and script.fate == "Pending":
            if not script.why:
                return None
            self.state = {"waiting": {"reason": "CreateContainerConfigError", "message": script.why}}
            return PULL_STATUS_SECONDS
        if self.phase == "Pending" and script.fate == "ImagePullBackOff":
            image = self.pod.spec.containers[0].image
            failure = f"failed to pull and unpack image {image!r}: not found"
            if now >= self.until:  # the next attempt
                self.backoff.next(image, now, now)
                self.until = self.backoff.until(image, now, now)
                self.state = {"waiting": {"reason": "ErrImagePull", "message": failure}}
                return PULL_STATUS_SECONDS
            message = f'Back-off pulling image "{image}": ErrImagePull: {failure}'
            self.state = {"waiting": {"reason": "ImagePullBackOff", "message": message}}
            return self.until - now
        if not self.runs:
            if now < self.until:
                return self.until - now
            if "terminated" in self.state:
                self.last = self.state
            if self.started_at:
                self.restarts += 1
            self.phase, self.started_at = "Running", now
            self.state = {"running": {"startedAt": timestamps.format(now)}}
        elif script.ends and now - self.started_at >= script.after:
            return self._end(script, now)
        age = now - self.started_at
        self.is_ready = script.fate != "NotReady" and age >= script.ready_after
        dues = [script.after] if script.ends else []
        if not self.is_ready and script.fate != "NotReady":
            dues.append(script.ready_after)
        return max(0.0, min(dues) - age) if dues else None

    def kill(self, now: float) -> None:
        if self.phase not in TERMINAL_PHASES:
            self._end(PodBehavior("Failed", exit_code=KILLED), now)

    def events(self) -> list[tuple[str, str, str]]:
        """Returns the (type, reason, message) of each Event that a kubelet would record for the current failure."""
        container, waiting = self.pod.spec.containers[0], self.state.get("waiting")
        if verdict := self.verdict:
            return [("Warning" if verdict["reason"] == "Evicted" else "Normal", verdict["reason"], verdict["message"])]
        if waiting is None:
            why = self.known.get("why", "simulated by the test")
            is_unhealthy = self.runs and not self.is_ready
            return [("Warning", "Unhealthy", f"Readiness probe failed: {why}")] if is_unhealthy else []
        if waiting["reason"] == "CrashLoopBackOff":
            about = f"{container.name} in pod {self._full_name}"
            return [("Warning", "BackOff", f"Back-off restarting failed container {about}")]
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

    def _end(self, script: PodBehavior, now: float) -> float | None:
        """Terminates the containers.

        If the restartPolicy allows, they restart immediately the first time, then with back-off.
        """
        self.is_ready = False
        code = {"Completed": 0, "OOMKilled": KILLED, "Evicted": KILLED}.get(script.fate, script.exit_code)
        reason = "OOMKilled" if script.fate == "OOMKilled" else "Error" if code else "Completed"
        times = {"startedAt": timestamps.format(self.started_at or now), "finishedAt": timestamps.format(now)}
        ended = {"terminated": {"exitCode": code, "reason": reason, **times}}
        policy = self.pod.spec.restartPolicy
        if script.fate in TERMINAL_STATES or policy == "Never" or (policy == "OnFailure" and not code):
            self.phase, self.state = "Failed" if code or script.fate == "Failed" else "Succeeded", ended
            if script.fate == "Evicted":
                self.verdict = {"reason": "Evicted", "message": "The node was low on resource: memory. "}
            return None
        delay = self.backoff.delay("", now)
        self.backoff.next("", now, now + delay)
        self.until = now + delay
        if not delay:
            self.state = ended
            return 0.0
        self.last = ended
        about = f"container={self.pod.spec.containers[0].name} pod={self._full_name}"
        message = f"back-off {format_duration(delay)} restarting failed {about}"
        self.state = {"waiting": {"reason": "CrashLoopBackOff", "message": message}}
        return delay

    def status(self, now: str) -> Obj:
        """A strategic merge patch of the pod's status."""
        self.seen_at = self.seen_at or now
        found: Obj = {"phase": self.phase, "conditions": self._conditions(now), "startTime": self.seen_at}
        found |= self.verdict
        found |= {"podIP": self.ip, "podIPs": [{"ip": self.ip}]}
        containers = sorted(self.pod.spec.containers, key=attrgetter("name"))
        found["containerStatuses"] = [self._container(one) for one in containers]
        if self.pod.spec.initContainers:
            times = {"startedAt": self.seen_at, "finishedAt": self.seen_at}
            state = {"terminated": {"exitCode": 0, "reason": "Completed", **times}}
            done = {"ready": True, "started": False, "restartCount": 0, "state": state, "lastState": {}}
            found["initContainerStatuses"] = [self._container(one) | done for one in self.pod.spec.initContainers]
        return found

    def _conditions(self, now: str) -> list[Obj]:
        reason = {"Succeeded": "PodCompleted", "Failed": "PodFailed"}.get(self.phase, "ContainersNotReady")
        names = " ".join(one.name for one in self.pod.spec.containers)
        message = f"containers with unready status: [{names}]" if reason == "ContainersNotReady" else None
        # Conditions merge by type: without null, the earlier reason would stay.
        why = {"reason": None, "message": None} if self.is_ready else {"reason": reason, "message": message}
        closed = ", ".join(f'readiness gate "{gate}" is not True' for gate in self.pod.closed_gates)
        gated = {"reason": "ReadinessGatesNotReady", "message": closed} if closed and self.is_ready else why
        found = []
        for kind, is_true, more in (
            ("PodReadyToStartContainers", self.phase not in TERMINAL_PHASES, {}),
            ("Initialized", True, {}),
            ("ContainersReady", self.is_ready, why),
            ("Ready", self.is_ready and not closed, gated),
        ):
            status = "True" if is_true else "False"
            if self.since.get(kind, ("",))[0] != status:
                self.since[kind] = status, now
            found.append({"type": kind, "status": status, "lastTransitionTime": self.since[kind][1], **more})
        if self.verdict.get("reason") == "Evicted":
            about = {"reason": "TerminationByKubelet", "message": self.verdict["message"]}
            found.append({"type": "DisruptionTarget", "status": "True", "lastTransitionTime": now, **about})
        return found

    def _container(self, container: Container) -> Obj:
        return {
            "name": container.name,
            "image": container.image,
            "imageID": container.image if self.started_at else "",
            "containerID": f"solo://{container.name}-{self.restarts}" if self.started_at else "",
            "ready": self.is_ready,
            "started": self.runs,
            "restartCount": self.restarts,
            "state": self.state,
            "lastState": self.last,
        }
