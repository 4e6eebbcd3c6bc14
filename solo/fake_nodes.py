"""Simulated nodes: writes node and pod status through the API as kubelets do, without running containers.

`pod_lifecycle.py` decides what happens to a pod. Controllers and schedulers see no difference from real nodes.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from itertools import count
from typing import Any

from apimachinery import RELEASE, Obj, timestamps
from apimachinery.errors import StatusError, tolerate
from component_base.tasks import spawn
from controller_manager.views import Node
from kubeclient.contracts import local_path_volumes, node_features
from kubeclient.events import EventRecorder, reference_to
from kubeclient.failures import failures
from kubeclient.informer import Informer
from kubeclient.rest import MERGE, RestClient
from solo import pod_behavior, toolbox_image
from solo.clock import ClusterClock
from solo.pod_lifecycle import TERMINAL_PHASES, PodLifecycle

log = logging.getLogger(__name__)
#: The node controller counts a node as lost after 50 s. With this pause, 1,000 nodes cost 40 writes a second.
HEARTBEAT_SECONDS = 25.0
PODS = "/api/v1/pods"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
#: The most writes at the same time.
MAX_CONCURRENT_WRITES = 32
#: The maximum delay before a failed write is retried.
RETRY_SECONDS = 10.0
NODE_NETWORK, POD_NETWORK = "10.1.0.0", "10.244.0.0"


class FakeNodes:
    """A fake kubelet for all simulated nodes of a cluster and their pods."""

    def __init__(
        self, client: RestClient, clock: ClusterClock, beat_seconds: float = HEARTBEAT_SECONDS, has_events: bool = False
    ) -> None:
        """With `has_events`, failing pods get the Events that a kubelet would record."""
        self._client = client
        self._has_events = has_events
        #: By node, made at its first Event.
        self._recorders: dict[str, EventRecorder] = {}
        self._beat_seconds = beat_seconds
        self._clock = clock
        self._slots = asyncio.Semaphore(MAX_CONCURRENT_WRITES)
        self._names: dict[str, int] = {}
        #: Nodes that have stopped writing, as if their machine had lost power.
        self._silent: set[str] = set()
        self._pods: Informer[pod_behavior.Pod] = Informer(client, PODS, pod_behavior.Pod, clock)
        self._pods.add_handler(self._on_pod)
        self._pods.add_index("address", lambda pod: (pod.status.podIP,))
        self._pods.add_index("node", lambda pod: (pod.spec.nodeName,))
        self._nodes: Informer[Node] = Informer(client, "/api/v1/nodes", Node, clock)
        self._nodes.add_handler(self._on_node)
        #: This and the next are keyed by pod UID.
        self._lives: dict[str, PodLifecycle] = {}
        self._acting: dict[str, asyncio.Task[None]] = {}
        self._addresses, self._node_addresses = count(1), count(1)
        #: The test's pod behaviour rules; later ones take precedence. Use `add_rule` to add one.
        self.rules: list[pod_behavior.BehaviorRule] = []

    async def start(self) -> None:
        spawn(self._pods.run(), "fake nodes: pod informer")
        spawn(self._nodes.run(), "fake nodes: node informer")
        spawn(self._heartbeat_loop(), "fake nodes: heartbeats")
        await self._pods.synced.wait()
        await self._nodes.synced.wait()

    # Nodes

    async def add(self, names: list[str], capacity: dict[str, str], labels: dict[str, str]) -> None:
        """Registers simulated nodes. Raises StatusError, for example if a name is taken."""
        self._names |= {name: next(self._node_addresses) for name in names}
        await asyncio.gather(*(self._add(name, capacity, labels) for name in names))
        for pod in self._pods.values():
            if pod.metadata.uid not in self._acting:  # it may have been bound before its node existed
                self._on_pod(None, pod)

    async def _add(self, name: str, capacity: dict[str, str], labels: dict[str, str]) -> None:
        async with self._slots:
            address = pod_behavior.address(NODE_NETWORK, self._names[name])
            node = new_node(name, address, capacity, labels, self._clock.now())
            await self._client.create("/api/v1/nodes", node)
            self._silent.discard(name)
            with tolerate(409):  # an earlier node of this name has left it
                await self._client.create(LEASES, new_lease(name, self._clock.now()))

    def silence(self, name: str, is_silent: bool) -> None:
        """Stops or resumes a node's heartbeats and status updates, to simulate an outage."""
        (self._silent.add if is_silent else self._silent.discard)(name)
        self._on_node(None, self._nodes.get(name))  # volume requests may have arrived meanwhile

    async def _heartbeat_loop(self) -> None:
        while True:
            await self._clock.sleep(self._beat_seconds)
            await self.beat()

    async def beat(self) -> None:
        """Renews the Leases of all existing nodes, except nodes in a simulated outage."""
        there = [name for name in self._names if self._nodes.get(name) and name not in self._silent]
        await asyncio.gather(*(self._renew(name) for name in there))

    async def _renew(self, name: str) -> None:
        lease = new_lease(name, self._clock.now())
        if not await self._write(self._client.patch, f"{LEASES}/{name}", lease, MERGE, once=True):
            await self._write(self._client.create, LEASES, lease, once=True)  # somebody has deleted it
        node = self._nodes.get(name)
        self._on_node(None, node)  # redoes failed volume replies from the current request
        if node is not None and node.is_silent:
            # The node controller has marked the node Unknown and its pods not ready, so report their real status.
            status = {"status": {"conditions": conditions(timestamps.format(self._clock.now()))}}
            await self._write(self._client.patch, f"/api/v1/nodes/{name}/status", status, once=True)
            for pod in self._pods.indexed("node", name):
                if life := self._lives.get(pod.metadata.uid):
                    life.since.pop("Ready", None)
                    self._play(life)

    def _on_node(self, old: Node | None, new: Node | None) -> None:
        """Acknowledges requests for local volume directories without creating any, since no container uses them."""
        if new is None or new.metadata.name not in self._names or new.metadata.name in self._silent:
            return
        for volume, order in local_path_volumes.notes(new.metadata.annotations).items():
            if order in local_path_volumes.ORDERS:
                answer = (
                    local_path_volumes.made(f"/played/{volume}")
                    if order == local_path_volumes.MAKE
                    else local_path_volumes.GONE
                )
                change = {"metadata": {"annotations": {local_path_volumes.PREFIX + volume: answer}}}
                path = f"/api/v1/nodes/{new.metadata.name}/status"
                spawn(self._write(self._client.patch, path, change, MERGE, once=True), f"volume {volume}")

    # Pods

    def pod(self, namespace: str, name: str) -> pod_behavior.Pod | None:
        return self._pods.get(f"{namespace}/{name}")

    def at(self, address: str) -> pod_behavior.Pod | None:
        """Returns the running pod with this IP address, or None."""
        return next((pod for pod in self._pods.indexed("address", address) if self.runs(pod)), None)

    def running(self) -> list[pod_behavior.Pod]:
        return [pod for pod in self._pods.values() if self.runs(pod)]

    def runs(self, pod: pod_behavior.Pod) -> bool:
        """Returns whether the pod's containers are running; in the phase Running they may be waiting for a restart."""
        life = self._lives.get(pod.metadata.uid)
        return life is not None and life.runs

    def has_restarted(self, pod: pod_behavior.Pod) -> bool:
        life = self._lives.get(pod.metadata.uid)
        return life is not None and life.restarts > 0

    def follow(self, rule: pod_behavior.BehaviorRule) -> None:
        """Adds a behaviour rule, which also applies to pods that are already running."""
        self.rules.append(rule)
        if rule.said.keys() & pod_behavior.LIFECYCLE_FIELDS:
            for life in self._lives.values():
                if rule.pods.matches(life.pod.metadata.labels):
                    self._play(life)

    def script(self, pod: pod_behavior.Pod) -> pod_behavior.PodBehavior:
        life = self._lives.get(pod.metadata.uid)
        return pod_behavior.script(pod, self.rules, life.known if life is not None else {})

    async def ended(self, pod: pod_behavior.Pod) -> None:
        """Waits until the pod no longer runs."""

        def is_over() -> bool:
            now = self._pods.get(pod.metadata.key)
            return now is None or now.metadata.uid != pod.metadata.uid or now.status.phase != "Running"

        await self._pods.wait_for(is_over, {pod.metadata.key})

    def _on_pod(self, old: pod_behavior.Pod | None, new: pod_behavior.Pod | None) -> None:
        pod = new or old
        assert pod is not None
        uid = pod.metadata.uid
        life = self._lives.get(uid)
        if life is not None and new is not None:
            life.pod = new
        if new is None:
            self._lives.pop(uid, None)
            self._stop(uid)
        elif new.spec.nodeName not in self._names:
            return
        elif new.metadata.deletionTimestamp is not None:
            if old is None or old.metadata.deletionTimestamp is None:
                self._stop(uid)
                self._acting[uid] = spawn(self._end(new), f"end {new.metadata.key}")
        elif life is None and new.status.phase not in TERMINAL_PHASES:
            life = self._lives[uid] = self._new_lifecycle(new)
            self._play(life)
        elif life is not None and old is not None:
            before, now = ((self.script(one), one.closed_gates, one.spec.activeDeadlineSeconds) for one in (old, new))
            if before != now:
                self._play(life)

    def _new_lifecycle(self, pod: pod_behavior.Pod) -> PodLifecycle:
        """Creates a pod's lifecycle, keeping the IP, start time and restart count from an earlier process."""
        addresses = (pod_behavior.address(POD_NETWORK, number) for number in self._addresses)
        address = pod.status.podIP or next(one for one in addresses if not self._pods.indexed("address", one))
        restarts = max((one.restartCount for one in pod.status.containerStatuses), default=0)
        return PodLifecycle(pod, address, restarts=restarts, seen_at=pod.status.startTime)

    def _stop(self, uid: str) -> None:
        if (acting := self._acting.pop(uid, None)) is not None:
            acting.cancel()

    def _play(self, life: PodLifecycle) -> None:
        """Restarts the pod's simulation from its current state, unless the pod is terminating."""
        meta = life.pod.metadata
        if meta.deletionTimestamp is None:
            self._stop(meta.uid)
            self._acting[meta.uid] = spawn(self._live(life), f"simulate {life.pod.metadata.key}")

    async def _live(self, life: PodLifecycle) -> None:
        due: float | None = 0.0
        while due is not None:
            if due:
                await self._clock.sleep_exactly(due)
            await self._wait_until_node_up(life.pod)
            is_local = any(one.image.startswith(toolbox_image.REGISTRY) for one in life.pod.spec.containers)
            if life.phase == "Pending" and (is_local or life.known):  # it may have been inferred from an earlier image
                try:
                    life.known = await toolbox_image.behaviour(self._client, life.pod.metadata.path(PODS))
                except failures():  # if the pod has gone, the watch ends this task
                    due = RETRY_SECONDS
                    continue
            due = life.go_on(self.script(life.pod), self._clock.now())
            if not life.state or not await self._report(life):  # no state: nothing to report yet
                return
            if self._has_events and (events := life.events()):
                node = life.pod.spec.nodeName
                if node not in self._recorders:
                    self._recorders[node] = EventRecorder(self._client, "kubelet", node, self._clock)
                    spawn(self._recorders[node].run(), f"events of {node}")
                about = reference_to("v1", "Pod", life.pod.metadata)
                about["fieldPath"] = f"spec.containers{{{life.pod.spec.containers[0].name}}}"
                for event in events:
                    self._recorders[node].event(about, *event)

    async def _end(self, pod: pod_behavior.Pod) -> None:
        if seconds := self.script(pod).end_after:
            await self._clock.sleep_exactly(seconds)
        await self._wait_until_node_up(pod)
        # A finalizer keeps the pod, and its Job may be waiting for a terminal phase.
        if pod.metadata.finalizers and pod.status.phase not in TERMINAL_PHASES:
            life = self._lives.get(pod.metadata.uid) or self._new_lifecycle(pod)
            life.kill(self._clock.now())
            await self._report(life)
        condition = {"gracePeriodSeconds": 0, "preconditions": {"uid": pod.metadata.uid}}
        await self._write(self._client.delete, pod.metadata.path(PODS), condition)

    async def _report(self, life: PodLifecycle) -> bool:
        meta = life.pod.metadata
        change = {"metadata": {"uid": meta.uid}, "status": life.status(timestamps.format(self._clock.now()))}
        return await self._write(self._client.patch, f"{meta.path(PODS)}/status", change)

    async def _wait_until_node_up(self, pod: pod_behavior.Pod) -> None:
        while pod.spec.nodeName in self._silent:
            await self._clock.sleep(self._beat_seconds)

    async def _write(
        self, request: Callable[..., Awaitable[Any]], path: str, *arguments: Any, once: bool = False
    ) -> bool:
        """Sends a write, retrying as a kubelet does, since a webhook may be down. Returns False if the object is gone
        or has changed.

        `once` disables retries, for writes that the next heartbeat repeats anyway.
        """
        for attempt in count():
            try:
                async with self._slots:
                    await request(path, *arguments)
                return True
            except failures() as error:
                code = error.code if isinstance(error, StatusError) else 0
                if not attempt and code not in (404, 409):
                    log.warning("%s: %s", path, error)
                if once or code in (404, 409, 422):
                    break
            await self._clock.sleep(min(attempt + 1, RETRY_SECONDS))
        return False


def conditions(at: str) -> list[Obj]:
    """Returns the conditions of a healthy node, with the timestamp `at`."""
    pressures = {"MemoryPressure": "SufficientMemory", "DiskPressure": "NoDiskPressure", "PIDPressure": "SufficientPID"}
    states = [("Ready", "True", "Ready"), *((kind, "False", f"Has{reason}") for kind, reason in pressures.items())]
    common = {"message": "simulated by skiff", "lastHeartbeatTime": at, "lastTransitionTime": at}
    return [{"type": kind, "status": status, "reason": f"Kubelet{reason}", **common} for kind, status, reason in states]


def new_lease(name: str, now: float) -> Obj:
    spec = {"holderIdentity": name, "leaseDurationSeconds": 40, "renewTime": timestamps.format_micro(now)}
    return {"metadata": {"name": name}, "spec": spec}


def new_node(name: str, address: str, capacity: dict[str, str], labels: dict[str, str], now: float) -> Obj:
    resources = {"cpu": "8", "memory": "32Gi", "ephemeral-storage": "100Gi", "pods": "110", **capacity}
    info = dict.fromkeys(("machineID", "systemUUID", "bootID"), name)
    info |= dict.fromkeys(("kernelVersion", "osImage", "kubeProxyVersion"), "")
    info |= {"containerRuntimeVersion": "solo://1", "kubeletVersion": f"v{RELEASE}.0"}
    info |= {"operatingSystem": "linux", "architecture": "amd64"}
    machine = {"os": "linux", "arch": "amd64"}
    named = {f"{beta}kubernetes.io/{key}": value for key, value in machine.items() for beta in ("", "beta.")}
    named["kubernetes.io/hostname"] = name
    return {
        "metadata": {"name": name, "labels": {**named, **labels}},
        "status": {
            "capacity": resources,
            "allocatable": resources,
            "addresses": [{"type": "InternalIP", "address": address}, {"type": "Hostname", "address": name}],
            "conditions": conditions(timestamps.format(now)),
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
            "nodeInfo": info,
            "declaredFeatures": list(node_features.DECLARED),
        },
    }
