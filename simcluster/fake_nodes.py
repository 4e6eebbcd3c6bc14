"""Simulated nodes: writes node and pod status through the API as kubelets do, without running containers.

`pod_lifecycle.py` decides what happens to a pod. Controllers and schedulers see no difference from real nodes.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, Any

from apimachinery import Obj, features, timestamps
from apimachinery.errors import StatusError, tolerate
from component_base.tasks import spawn
from contracts import local_path_volumes, node_features
from controller_manager.views import MetadataOnlyObject, Node
from kubeclient.events import EventRecorder, build_object_reference
from kubeclient.informer import Informer
from kubeclient.request_errors import failures
from kubeclient.rest import MERGE_PATCH, RestClient
from simcluster import pod_behavior, toolbox_image
from simcluster.clock import ClusterClock
from simcluster.local_pod_lifecycle import LocalPodLifecycle
from simcluster.pod_lifecycle import TERMINAL_PHASES, PodLifecycle
from simcluster.toolbox_commands import ToolboxContainer, mounted_files

if TYPE_CHECKING:
    from simcluster.local_containers import LocalContainers
    from simcluster.pod_config import PodConfig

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
        self,
        client: RestClient,
        clock: ClusterClock,
        heartbeat_seconds: float = HEARTBEAT_SECONDS,
        has_events: bool = False,
        checks_references: bool = True,
    ) -> None:
        """With `has_events`, pods get the Events that a kubelet would record.

        With `checks_references`, pods wait for the Secrets, ConfigMaps and PVCs that they use.
        """
        self._checks_references = checks_references
        self._client = client
        self._has_events = has_events
        #: By node, made at its first Event.
        self._recorders: dict[str, EventRecorder] = {}
        self._heartbeat_seconds = heartbeat_seconds
        self._clock = clock
        self._slots = asyncio.Semaphore(MAX_CONCURRENT_WRITES)
        self._names: dict[str, int] = {}
        #: Nodes that have stopped writing, as if their machine had lost power.
        self._down_nodes: set[str] = set()
        self._pods: Informer[pod_behavior.Pod] = Informer(client, PODS, pod_behavior.Pod, clock)
        self._pods.add_handler(self._on_pod)
        self._pods.add_index("address", lambda pod: (pod.status.podIP,))
        self._pods.add_index("node", lambda pod: (pod.spec.nodeName,))
        self._nodes: Informer[Node] = Informer(client, "/api/v1/nodes", Node, clock)
        self._nodes.add_handler(self._on_node)
        #: This and the next are keyed by pod UID.
        self._lifecycles: dict[str, PodLifecycle] = {}
        self._pod_tasks: dict[str, asyncio.Task[None]] = {}
        self._addresses = count(1)
        self._node_addresses = count(1)
        #: The test's pod behaviour rules; later ones take precedence. Use `add_rule` to add one.
        self.rules: list[pod_behavior.BehaviorRule] = []
        #: None until a test registers an image.
        self.local_containers: LocalContainers | None = None
        self._watches_references = False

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
            if pod.metadata.uid not in self._pod_tasks:  # it may have been bound before its node existed
                self._on_pod(None, pod)

    async def _add(self, name: str, capacity: dict[str, str], labels: dict[str, str]) -> None:
        async with self._slots:
            address = pod_behavior.nth_ip_address(NODE_NETWORK, self._names[name])
            node = new_node(name, address, capacity, labels, self._clock.now())
            await self._client.create("/api/v1/nodes", node)
            self._down_nodes.discard(name)
            with tolerate(409):  # an earlier node of this name has left it
                await self._client.create(LEASES, new_lease(name, self._clock.now()))

    def set_node_down(self, name: str, is_down: bool) -> None:
        """Stops or resumes a node's heartbeats and status updates, to simulate an outage."""
        (self._down_nodes.add if is_down else self._down_nodes.discard)(name)
        self._on_node(None, self._nodes.get(name))  # volume requests may have arrived meanwhile

    async def _heartbeat_loop(self) -> None:
        while True:
            await self._clock.sleep(self._heartbeat_seconds)
            await self.send_heartbeats()

    async def send_heartbeats(self) -> None:
        """Renews the Leases of all existing nodes, except nodes in a simulated outage."""
        active = [name for name in self._names if self._nodes.get(name) and name not in self._down_nodes]
        await asyncio.gather(*(self._renew(name) for name in active))

    async def _renew(self, name: str) -> None:
        lease = new_lease(name, self._clock.now())
        if not await self._write(self._client.patch, f"{LEASES}/{name}", lease, MERGE_PATCH, once=True):
            await self._write(self._client.create, LEASES, lease, once=True)  # somebody has deleted it
        node = self._nodes.get(name)
        self._on_node(None, node)  # redoes failed volume replies from the current request
        if node is not None and node.is_unreachable:
            # The node controller has marked the node Unknown and its pods not ready, so report their real status.
            status = {"status": {"conditions": healthy_node_conditions(timestamps.format(self._clock.now()))}}
            await self._write(self._client.patch, f"/api/v1/nodes/{name}/status", status, once=True)
            for pod in self._pods.by_index("node", name):
                if lifecycle := self._lifecycles.get(pod.metadata.uid):
                    lifecycle.condition_transitions.pop("Ready", None)
                    self._start_simulation(lifecycle)

    def _on_node(self, old: Node | None, new: Node | None) -> None:
        """Acknowledges requests for local volume directories without creating any, since no container uses them."""
        if new is None or new.metadata.name not in self._names or new.metadata.name in self._down_nodes:
            return
        for volume, request in local_path_volumes.parse_annotations(new.metadata.annotations).items():
            if request in local_path_volumes.REQUESTS:
                reply = (
                    local_path_volumes.format_created(f"/simulated/{volume}")
                    if request == local_path_volumes.MAKE
                    else local_path_volumes.GONE
                )
                patch = {"metadata": {"annotations": {local_path_volumes.PREFIX + volume: reply}}}
                path = f"/api/v1/nodes/{new.metadata.name}/status"
                spawn(self._write(self._client.patch, path, patch, MERGE_PATCH, once=True), f"volume {volume}")

    # Pods

    def pod(self, namespace: str, name: str) -> pod_behavior.Pod | None:
        return self._pods.get(f"{namespace}/{name}")

    def pod_by_ip(self, address: str) -> pod_behavior.Pod | None:
        """Returns the running pod with this IP address, or None."""
        return next((pod for pod in self._pods.by_index("address", address) if self.is_running(pod)), None)

    def running_pods(self) -> list[pod_behavior.Pod]:
        return [pod for pod in self._pods.values() if self.is_running(pod)]

    def is_running(self, pod: pod_behavior.Pod) -> bool:
        """Returns whether the pod's containers are running; in the phase Running they may be waiting for a restart."""
        lifecycle = self._lifecycles.get(pod.metadata.uid)
        return lifecycle is not None and lifecycle.is_running

    def container_log(self, pod: pod_behavior.Pod, container: str, previous: bool) -> str | None:
        """Returns the output of a container's present or previous run, or None if there is no such run."""
        lifecycle = self._lifecycles.get(pod.metadata.uid)
        if isinstance(lifecycle, LocalPodLifecycle) and container in lifecycle.local_names:
            # During a back-off, the latest run is the previous one.
            is_waiting = "waiting" in lifecycle.containers[container].state
            return (lifecycle.previous_logs if previous and not is_waiting else lifecycle.logs).get(container)
        if pod.status.phase in ("", "Pending") or (previous and not (lifecycle and lifecycle.restarts)):
            return None
        return self.behavior_of(pod).logs

    def is_running_locally(self, pod: pod_behavior.Pod, container: str) -> bool | None:
        """Returns whether a container that the test process really executes (see `register_images`) is running, or None
        if the container is only simulated.
        """
        lifecycle = self._lifecycles.get(pod.metadata.uid)
        if isinstance(lifecycle, LocalPodLifecycle) and container in lifecycle.local_names:
            return lifecycle.containers[container].is_running
        return None

    def register_images(self, patterns: list[str], address: str) -> None:
        """Runs matching containers in the test's process, for pods that have not started yet."""
        from simcluster.local_containers import LocalContainers  # the kubelet's modules take long to import

        self.local_containers = self.local_containers or LocalContainers(self._client, self._start_simulation)
        self.local_containers.register(patterns, address)
        for uid, lifecycle in self._lifecycles.items():
            if lifecycle.phase == "Pending" and not isinstance(lifecycle, LocalPodLifecycle):
                self._lifecycles[uid] = self._new_lifecycle(lifecycle.pod)
                self._start_simulation(self._lifecycles[uid])

    def add_rule(self, rule: pod_behavior.BehaviorRule) -> None:
        """Adds a behaviour rule, which also applies to pods that are already running."""
        self.rules.append(rule)
        if rule.overrides.keys() & pod_behavior.LIFECYCLE_FIELDS:
            for lifecycle in self._lifecycles.values():
                if rule.pods.matches(lifecycle.pod.metadata.labels):
                    self._start_simulation(lifecycle)

    def behavior_of(self, pod: pod_behavior.Pod) -> pod_behavior.PodBehavior:
        lifecycle = self._lifecycles.get(pod.metadata.uid)
        return pod_behavior.resolve_behavior(pod, self.rules, lifecycle.inferred if lifecycle is not None else {})

    def fail_pod(self, pod: pod_behavior.Pod) -> None:
        """Lets a pod's containers exit with an error, unless the test has configured their state."""
        if lifecycle := self._lifecycles.get(pod.metadata.uid):
            lifecycle.inferred = {**lifecycle.inferred, "state": "Failed"}
            self._start_simulation(lifecycle)

    async def wait_until_stopped(self, pod: pod_behavior.Pod) -> None:
        """Waits until the pod no longer runs."""

        def has_stopped() -> bool:
            current = self._pods.get(pod.metadata.key)
            return current is None or current.metadata.uid != pod.metadata.uid or current.status.phase != "Running"

        await self._pods.wait_for(has_stopped, {pod.metadata.key})

    def _on_pod(self, old: pod_behavior.Pod | None, new: pod_behavior.Pod | None) -> None:
        pod = new or old
        assert pod is not None
        uid = pod.metadata.uid
        lifecycle = self._lifecycles.get(uid)
        if lifecycle is not None and new is not None:
            lifecycle.pod = new
        if new is None:
            self._lifecycles.pop(uid, None)
            if self.local_containers is not None:
                self.local_containers.stop(uid)
            self._stop(uid)
        elif new.spec.nodeName not in self._names:
            return
        elif new.metadata.deletionTimestamp is not None:
            if old is None or old.metadata.deletionTimestamp is None:
                self._stop(uid)
                self._pod_tasks[uid] = spawn(self._terminate(new), f"end {new.metadata.key}")
        elif lifecycle is None and new.status.phase not in TERMINAL_PHASES:
            lifecycle = self._lifecycles[uid] = self._new_lifecycle(new)
            self._start_simulation(lifecycle)
        elif lifecycle is not None and old is not None:
            before, now = (
                (self.behavior_of(item), item.unmet_readiness_gates, item.spec.activeDeadlineSeconds)
                for item in (old, new)
            )
            if before != now:
                self._start_simulation(lifecycle)

    def _new_lifecycle(self, pod: pod_behavior.Pod) -> PodLifecycle:
        """Creates a pod's lifecycle, keeping the IP, start time and restart count from an earlier process."""
        addresses = (pod_behavior.nth_ip_address(POD_NETWORK, number) for number in self._addresses)
        address = pod.status.podIP or next(item for item in addresses if not self._pods.by_index("address", item))
        restarts = max((item.restartCount for item in pod.status.containerStatuses), default=0)
        if local := self.local_containers:
            containers = *pod.spec.initContainers, *pod.spec.containers
            if names := frozenset(container.name for container in containers if local.pattern_for(container.image)):
                return LocalPodLifecycle(pod, address, local_names=names)
        return PodLifecycle(pod, address, restarts=restarts, start_time=pod.status.startTime)

    def _stop(self, uid: str) -> None:
        if (task := self._pod_tasks.pop(uid, None)) is not None:
            task.cancel()

    def _start_simulation(self, lifecycle: PodLifecycle) -> None:
        """Restarts the pod's simulation from its current state, unless the pod is terminating."""
        meta = lifecycle.pod.metadata
        if meta.deletionTimestamp is None:
            self._stop(meta.uid)
            self._pod_tasks[meta.uid] = spawn(self._simulate(lifecycle), f"simulate {lifecycle.pod.metadata.key}")

    async def _simulate(self, lifecycle: PodLifecycle) -> None:
        due: float | None = 0.0
        while due is not None:
            if due:
                await self._clock.sleep_exactly(due)
            await self._wait_until_node_up(lifecycle.pod)
            try:
                config = await self._resolve_config(lifecycle)
            except failures():  # if the pod has gone, the watch ends this task
                due = RETRY_SECONDS
                continue
            due = lifecycle.step(self.behavior_of(lifecycle.pod), self._clock.now())
            if isinstance(lifecycle, LocalPodLifecycle) and self.local_containers and config:
                self.local_containers.sync(lifecycle, config)
            if not lifecycle.state or not await self._report_status(lifecycle):  # no state: nothing to report yet
                return
            if self._has_events:
                for container, reason, message in lifecycle.start_events():
                    self._record_event(lifecycle.pod, container, "Normal", reason, message)
                for event in lifecycle.events():
                    self._record_event(lifecycle.pod, lifecycle.pod.spec.containers[0].name, *event)

    def _record_event(self, pod: pod_behavior.Pod, container: str, event_type: str, reason: str, message: str) -> None:
        node = pod.spec.nodeName
        if node not in self._recorders:
            self._recorders[node] = EventRecorder(self._client, "kubelet", node, self._clock)
            spawn(self._recorders[node].run(), f"events of {node}")
        field = "initContainers" if any(item.name == container for item in pod.spec.initContainers) else "containers"
        reference = build_object_reference("v1", "Pod", pod.metadata) | {"fieldPath": f"spec.{field}{{{container}}}"}
        self._recorders[node].event(reference, event_type, reason, message)

    async def _resolve_config(self, lifecycle: PodLifecycle) -> "PodConfig | None":
        """Checks the objects that a pod needs before its containers start. Returns None if there is no need to."""
        pod = lifecycle.pod
        is_local = isinstance(lifecycle, LocalPodLifecycle)
        # An earlier image may have been the toolbox.
        is_toolbox = lifecycle.inferred or any(c.image.startswith(toolbox_image.REGISTRY) for c in pod.spec.containers)
        has_references = self._checks_references and pod.has_references
        if not is_local and not (lifecycle.phase == "Pending" and (is_toolbox or has_references)):
            return None
        from simcluster import pod_config  # the kubelet's modules take long to import

        node_ip = pod_behavior.nth_ip_address(NODE_NETWORK, self._names[pod.spec.nodeName])
        path = pod.metadata.path(PODS)
        config = await pod_config.fetch_pod_config(self._client, path, lifecycle.ip, node_ip, lifecycle.references)
        lifecycle.mount_error = config.mount_error
        lifecycle.config_errors = config.errors
        if config.mount_error or config.errors:
            self._watch_references()
        else:
            lifecycle.references.clear()
        if is_toolbox and not is_local:
            lifecycle.inferred = toolbox_image.infer_pod_behavior(config.manifest, config.environments)
            lifecycle.environments = config.environments
            lifecycle.files = config.files
        return config

    async def toolbox_container(self, pod: pod_behavior.Pod, name: str) -> ToolboxContainer | None:
        """Returns what commands in a container see, or None unless it has the toolbox image."""
        lifecycle = self._lifecycles.get(pod.metadata.uid)
        if lifecycle is None:
            return None
        from simcluster import pod_config  # the kubelet's modules take long to import

        node_ip = pod_behavior.nth_ip_address(NODE_NETWORK, self._names[pod.spec.nodeName])
        try:
            config = await pod_config.fetch_pod_config(
                self._client, pod.metadata.path(PODS), lifecycle.ip, node_ip, set()
            )
        except failures():  # the pod has gone
            return None
        for field in ("containers", "initContainers", "ephemeralContainers"):
            for container in config.manifest["spec"].get(field) or ():
                if container["name"] == name and toolbox_image.is_toolbox(container):
                    environments = config.environments | lifecycle.environments
                    environment = environments.get(name, {"HOSTNAME": pod.metadata.name})
                    files = mounted_files(container, lifecycle.files | config.files, config.files | lifecycle.files)
                    return ToolboxContainer(environment, files, self.behavior_of(pod).ports)
        return None

    def _watch_references(self) -> None:
        """Starts the informers that retry blocked pods; most tests never need them."""
        if not self._watches_references:
            self._watches_references = True
            for resource in ("configmaps", "secrets", "persistentvolumeclaims"):
                informer = Informer(
                    self._client, f"/api/v1/{resource}", MetadataOnlyObject, self._clock, metadata_only=True
                )
                informer.add_handler(partial(self._on_reference, resource))
                spawn(informer.run(), f"fake nodes: {resource} informer")

    def _on_reference(self, resource: str, old: MetadataOnlyObject | None, new: MetadataOnlyObject | None) -> None:
        if new is None:
            return
        for pod in self._pods.in_namespace(new.metadata.namespace):
            lifecycle = self._lifecycles.get(pod.metadata.uid)
            if lifecycle is not None and (resource, new.metadata.namespace, new.metadata.name) in lifecycle.references:
                self._start_simulation(lifecycle)

    async def _terminate(self, pod: pod_behavior.Pod) -> None:
        await self._wait_until_node_up(pod)
        if self._has_events and self.is_running(pod):
            for container in pod.spec.containers:
                self._record_event(pod, container.name, "Normal", "Killing", f"Stopping container {container.name}")
        if seconds := self.behavior_of(pod).shutdown_delay:
            await self._clock.sleep_exactly(seconds)
        await self._wait_until_node_up(pod)
        if self.local_containers is not None:
            self.local_containers.stop(pod.metadata.uid)
        if pod.status.phase not in TERMINAL_PHASES:
            lifecycle = self._lifecycles.get(pod.metadata.uid) or self._new_lifecycle(pod)
            lifecycle.shut_down(self._clock.now())
            await self._report_status(lifecycle)
        delete_options = {"gracePeriodSeconds": 0, "preconditions": {"uid": pod.metadata.uid}}
        await self._write(self._client.delete, pod.metadata.path(PODS), delete_options)

    async def _report_status(self, lifecycle: PodLifecycle) -> bool:
        meta = lifecycle.pod.metadata
        patch = {"metadata": {"uid": meta.uid}, "status": lifecycle.status(timestamps.format(self._clock.now()))}
        return await self._write(self._client.patch, f"{meta.path(PODS)}/status", patch)

    async def _wait_until_node_up(self, pod: pod_behavior.Pod) -> None:
        while pod.spec.nodeName in self._down_nodes:
            await self._clock.sleep(self._heartbeat_seconds)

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


def healthy_node_conditions(at: str) -> list[Obj]:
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
    info |= {"containerRuntimeVersion": "simcluster://1", "kubeletVersion": f"v{features.version()}.0"}
    info |= {"operatingSystem": "linux", "architecture": "amd64"}
    machine = {"os": "linux", "arch": "amd64"}
    default_labels = {f"{beta}kubernetes.io/{key}": value for key, value in machine.items() for beta in ("", "beta.")}
    default_labels["kubernetes.io/hostname"] = name
    return {
        "metadata": {"name": name, "labels": {**default_labels, **labels}},
        "status": {
            "capacity": resources,
            "allocatable": resources,
            "addresses": [{"type": "InternalIP", "address": address}, {"type": "Hostname", "address": name}],
            "conditions": healthy_node_conditions(timestamps.format(now)),
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
            "nodeInfo": info,
            "declaredFeatures": list(node_features.DECLARED),
        },
    }
