"""The cluster at one moment: its workloads, their disruption budgets, and which pods can leave their node. Pure."""

import hashlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

import msgspec

from apimachinery import Obj
from apimachinery.conditions import find_condition, is_condition_true
from apimachinery.selectors import from_label_selector
from kinds.podspec.node_matching import NodeSelector, node_matches
from kubeclient.drain import drain_guards, is_finished, is_mirror_pod
from scheduler.entry import rejection_on_node
from skiff.operations.cluster import is_ready
from skiff.operations.inventory import pod_pvc_keys
from skiff.volumes.placement import controller_of


def uid_of(obj: Obj) -> str:
    return obj["metadata"]["uid"]


def key_of(obj: Obj) -> str:
    return f"{obj['metadata']['namespace']}/{obj['metadata']['name']}"


def is_terminating(pod: Obj) -> bool:
    return bool(pod["metadata"].get("deletionTimestamp"))


def is_serving(pod: Obj) -> bool:
    return is_condition_true(pod, "Ready") and not is_terminating(pod)


def is_lost(pod: Obj) -> bool:
    """Returns whether a taint of its node is deleting a pod that no controller replaces."""
    is_tainted = find_condition(pod, "DisruptionTarget").get("reason") == "DeletionByTaintManager"
    return is_tainted and is_terminating(pod) and controller_of(pod) is None


def container_ids(pod: Obj) -> set[str]:
    """Returns the IDs of a pod's containers, shortened."""
    statuses = pod["status"].get("containerStatuses") or ()
    return {status["containerID"][-16:] for status in statuses if status.get("containerID")}


@dataclass
class Workload:
    """The long-running pods of one top-level controller, or a pod without a controller."""

    title: str
    #: None if the controller is of an unknown kind.
    replicas: int | None
    pods: list[Obj] = field(default_factory=list)

    def ready(self, stale_containers: Collection[str] = ()) -> int:
        return sum(is_serving(pod) and container_ids(pod).isdisjoint(stale_containers) for pod in self.pods)

    def missing(self, ready_before: int, stale_containers: Collection[str] = (), *, is_drained: bool = False) -> int:
        """Returns how many Ready pods it has lost, other than by being scaled down.

        With an unknown controller, fewer pods mean that it was scaled down, unless a drain evicts some of them.
        """
        assumed = ready_before if is_drained else len(self.pods)
        desired = assumed if self.replicas is None else self.replicas
        return max(0, min(ready_before, desired) - self.ready(stale_containers))

    @property
    def unschedulable(self) -> int:
        return sum(find_condition(pod, "PodScheduled").get("status") == "False" for pod in self.pods)


@dataclass(frozen=True)
class Snapshot:
    nodes: Mapping[str, Obj]
    pods: Sequence[Obj] = ()
    #: Deployments, ReplicaSets, StatefulSets and DaemonSets, each with its `kind`.
    controllers: Sequence[Obj] = ()
    budgets: Sequence[Obj] = ()
    volumes: Sequence[Obj] = ()
    namespaces: Sequence[Obj] = ()
    #: What is wrong with the datastore's members or the apiservers, or "".
    control_plane_problem: str = ""

    @cached_property
    def _controllers(self) -> dict[str, Obj]:
        return {uid_of(controller): controller for controller in self.controllers}

    def workload_id(self, pod: Obj) -> str:
        """Returns the ID of a pod's workload, which stays the same through a Deployment's rollouts."""
        if (owner := controller_of(pod)) is None or is_mirror_pod(pod):
            return uid_of(pod)
        if controller := self._owner(pod):
            return uid_of(self._owner(controller) or controller)
        # A tenant chooses this text, of any length.
        return hashlib.sha256(f"{pod['metadata']['namespace']}/{owner['uid']}".encode()).hexdigest()[:32]

    def _owner(self, obj: Obj) -> Obj | None:
        """Returns an object's controller, if that is known and in its namespace."""
        owner = self._controllers.get((controller_of(obj) or {}).get("uid", ""))
        return owner if owner and owner["metadata"]["namespace"] == obj["metadata"]["namespace"] else None

    @cached_property
    def workloads(self) -> dict[str, Workload]:
        """The workloads by ID. Pods that run to completion belong to none."""
        found = {}
        for uid, controller in self._controllers.items():
            scheduled = controller.get("status", {}).get("desiredNumberScheduled", 0)
            replicas = controller["spec"].get("replicas", scheduled)
            found[uid] = Workload(f"{controller['kind']} {key_of(controller)}", replicas)
        for pod in self.pods:
            if pod["spec"].get("restartPolicy", "Always") == "Always":
                owner = None if is_mirror_pod(pod) else controller_of(pod)
                title = f"the workload of pod {key_of(pod)}" if owner else f"pod {key_of(pod)}"
                workload = found.setdefault(self.workload_id(pod), Workload(title, None))
                workload.pods.append(pod)
        return found

    def pods_on(self, node: str) -> list[Obj]:
        return [pod for pod in self.pods if pod["spec"].get("nodeName") == node and not is_finished(pod)]

    def drainable_pods(self, node: str) -> list[Obj]:
        """Returns a node's pods except for those that `kubectl drain` ignores: static pods and those of DaemonSets."""
        pods = self.pods_on(node)
        return [pod for pod in pods if not is_mirror_pod(pod) and "ignore_daemonsets" not in drain_guards(pod)]

    def budgets_of(self, pods: Sequence[Obj]) -> Iterator[tuple[Obj, list[Obj]]]:
        """Yields each PodDisruptionBudget that selects some of the pods, with these."""
        for budget in self.budgets:
            selector = from_label_selector(budget.get("spec", {}).get("selector"))
            neighbours = (pod for pod in pods if pod["metadata"]["namespace"] == budget["metadata"]["namespace"])
            if selected := [pod for pod in neighbours if selector.matches(pod["metadata"].get("labels") or {})]:
                yield budget, selected

    def reason_to_stay(self, pod: Obj) -> str:
        """Returns why a pod stops in place when its node reboots, or "" if it is evicted before."""
        if (owner := controller_of(pod)) is None:
            return "it has no controller"
        volumes = self._volume_specs(pod)
        if _writes_to_host(pod) or any("local" in spec or "hostPath" in spec for spec in volumes):
            return "it has a local volume"
        if len(list(self.budgets_of([pod]))) > 1:
            return "a pod with several PodDisruptionBudgets cannot be evicted"
        template = self._controllers.get(owner["uid"], {}).get("spec", {}).get("template", {})
        if template.get("spec", {}).get("nodeName"):
            return "its template names this node"
        others = [name for name, node in self.nodes.items() if name != pod["spec"]["nodeName"] and is_ready(node)]
        reachable = [name for name in others if all(_is_available(spec, self.nodes[name]) for spec in volumes)]
        if others and not reachable:
            return "it has a local volume"
        bound = [other for name in self.nodes for other in self.pods_on(name) if other is not pod]
        if all(rejection_on_node([pod], name, list(self.nodes.values()), bound, self.namespaces) for name in reachable):
            return "no other node can take it"
        return ""

    def _volume_specs(self, pod: Obj) -> list[Obj]:
        claims = pod_pvc_keys(pod)
        specs = [volume["spec"] for volume in self.volumes if volume["status"].get("phase") == "Bound"]
        return [spec for spec in specs if "claimRef" in spec and key_of({"metadata": spec["claimRef"]}) in claims]


def _is_available(volume_spec: Obj, node: Obj) -> bool:
    required = (volume_spec.get("nodeAffinity") or {}).get("required")
    terms = msgspec.convert(required, NodeSelector).nodeSelectorTerms if required else None
    return node_matches({}, terms, node["metadata"]["name"], node["metadata"].get("labels") or {})


def _writes_to_host(pod: Obj) -> bool:
    """Returns whether a pod may have data that survive a reboot, but that an eviction would delete or leave behind."""
    containers = [*pod["spec"]["containers"], *(pod["spec"].get("initContainers") or ())]
    mounts = [mount for container in containers for mount in container.get("volumeMounts") or ()]
    writable = {mount["name"] for mount in mounts if not mount.get("readOnly")}
    return any(
        "hostPath" in volume or ("emptyDir" in volume and not volume["emptyDir"].get("medium"))
        for volume in pod["spec"].get("volumes") or ()
        if volume["name"] in writable
    )
