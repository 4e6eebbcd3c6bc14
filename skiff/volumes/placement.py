"""Checks that a volume's pods could run on another node, and chooses one."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

import msgspec

from apimachinery import Obj
from contracts import class_aliases, sized_volumes, volume_groups
from contracts.sized_volumes import PoolReport
from contracts.volume_records import REPORTS_ANNOTATION
from contracts.volumes import CLASSES, VOLUMES, PersistentVolume, StorageClass
from kinds.podspec.node_matching import NodeSelector, node_matches, spec_selects
from kubeclient.drain import is_finished
from kubeclient.paths import path_segment
from kubelet.volumes.local_path_store import ClaimRecord, is_local_path_volume
from scheduler.entry import rejection_on_node
from skiff.errors import CommandError
from skiff.operations import inventory
from skiff.operations.cluster import Cluster, Volume, describe_claims, is_ready, pods_using
from skiff.volumes import node_selection
from skiff.volumes.applications import Application

_WORKLOADS = {"ReplicaSet": "apps/v1", "StatefulSet": "apps/v1", "Job": "batch/v1"}


def controller_of(pod: Obj) -> Obj | None:
    return next((owner for owner in pod["metadata"].get("ownerReferences") or () if owner.get("controller")), None)


@dataclass(frozen=True)
class Placement:
    """What decides where a group of volumes can go."""

    group: Sequence[Volume]
    nodes: Mapping[str, Obj]
    #: The pods that would have to run there, and the cluster's other bound pods.
    moving: Sequence[Obj]
    others: Sequence[Obj]
    namespaces: Sequence[Obj]
    all_volumes: Sequence[Obj]
    #: The nodes that the pods' templates name.
    pinned: frozenset[str]
    #: If no pod uses the volumes: the pod specs of the workloads that would, by RESOURCE/NAME.
    idle_templates: Mapping[str, Obj]
    storage_classes: Sequence[Obj]
    #: False once the destination's pool has reserved the space, which its report then lacks.
    needs_pool_space: bool = True
    #: By node, the other volumes that are about to go there, and have reserved nothing yet.
    planned: Mapping[str, Sequence[Volume]] = field(default_factory=dict)
    #: Set if a command moves their whole application, and whether it changes the workloads that name the old node.
    application: Application | None = None
    follows: bool = False

    @classmethod
    async def read(
        cls,
        cluster: Cluster,
        group: Sequence[Volume],
        planned: Mapping[str, Sequence[Volume]] | None = None,
        application: Application | None = None,
        follows: bool = True,
    ) -> "Placement":
        pods = await cluster.pods()
        users = pods_using(group, pods)
        selecting = application.selecting if application else ()
        claimless = [workload for workload in selecting if not pods_using(group, workload.pods)]
        for workload in claimless:
            replicas = workload.placed_pods or workload.active_pods[:1]
            users += replicas if application and application.needs_all_replicas else replicas[:1]
        uids = {pod["metadata"]["uid"] for pod in users}
        others = [pod for pod in pods if pod["spec"].get("nodeName") and pod["metadata"]["uid"] not in uids]
        # A terminating pod may have a replacement already, and a finished one stands for its Job's next.
        moving = [pod for pod in users if not (is_finished(pod) or pod["metadata"].get("deletionTimestamp"))]
        # A pod that fits nowhere, as in a stuck rollout, must not keep the running ones from being protected.
        moving = [pod for pod in moving if pod["spec"].get("nodeName")] or moving or users[:1]
        idle = {workload.title: workload.spec for workload in claimless if not workload.active_pods}
        return cls(
            group=group,
            nodes=await cluster.nodes(),
            moving=moving,
            others=[pod for pod in others if not is_finished(pod)],
            namespaces=await cluster.items("/api/v1/namespaces"),
            all_volumes=await cluster.items(VOLUMES),
            pinned=frozenset([await _template_node(cluster, pod) for pod in moving]) - {""},
            idle_templates=idle | ({} if moving else await _templates_using(cluster, group)),
            storage_classes=await cluster.items(CLASSES),
            planned=planned or {},
            application=application,
            follows=follows and application is not None,
        )

    def with_arriving(self, pods: Sequence[Obj]) -> "Placement":
        """Returns it as it will be once other applications' `pods` are on the nodes that they name."""
        uids = {pod["metadata"]["uid"] for pod in pods}
        return replace(self, others=[*(pod for pod in self.others if pod["metadata"]["uid"] not in uids), *pods])

    def with_scheduled(self, pods: Sequence[Obj], name: str) -> "Placement":
        """Returns it as it will be once those of other applications' unbound `pods` that fit are on a node."""
        later = self
        for pod in pods if name in self.nodes else ():
            if not rejection_on_node([pod], name, list(self.nodes.values()), later.others, self.namespaces):
                later = later.with_arriving([pod | {"spec": pod["spec"] | {"nodeName": name}}])
        return later

    @property
    def _source(self) -> str:
        return self.application.node if self.application else self.group[0].node

    def _spec_on(self, name: str, spec: Obj) -> Obj:
        """Returns a pod spec as it will be if the application moves to this node."""
        return node_selection.following(spec, self._source, name, self.nodes) if self.follows else spec

    def _moving_to(self, name: str) -> list[Obj]:
        """Returns the pods as they will be created for this node. A nodeSelector changes how they must spread."""
        selecting = self.application.selecting if self.application else ()
        uids = {pod["metadata"]["uid"] for workload in selecting for pod in workload.pods}
        pods = []
        for pod in self.moving:
            spec = self._spec_on(name, pod["spec"] | {"nodeName": ""})
            if pod["metadata"]["uid"] in uids:
                spec = spec | {"nodeSelector": {inventory.HOSTNAME: name} | (spec.get("nodeSelector") or {})}
            pods.append(pod | {"spec": spec})
        return pods

    def unavailability(self, name: str) -> str:
        """Returns why a node cannot take any volume, or ""."""
        if (node := self.nodes.get(name)) is None:
            return "it is not a node of this cluster; see `kubectl get nodes`"
        if not is_ready(node):
            return "it is not Ready"
        if self.group and REPORTS_ANNOTATION not in (node["metadata"].get("annotations") or {}):
            return "its kubelet does not report volumes; if it is of an earlier version, run `skiff upgrade` there"
        if (node["metadata"].get("labels") or {}).get(inventory.HOSTNAME) != name:
            return f"it does not have its name in the label {inventory.HOSTNAME}"
        return ""

    def rejection(self, name: str) -> str:
        """Returns why the volumes and their pods cannot go to a node, or ""."""
        if reason := self.unavailability(name):
            return reason
        if reason := self._topology_rejection(name) or self._pool_rejection(name):
            return reason
        if pinned := self.pinned - {name, self._source if self.follows else name}:
            return f"the template of a pod has `nodeName: {min(pinned)}`"
        # What else the scheduler checks may differ once there is a pod.
        for workload, spec in self.idle_templates.items():
            labels = self.nodes[name]["metadata"]["labels"]
            if name != self._source and not spec_selects(self._spec_on(name, spec), name, labels):
                return f"the nodeName, nodeSelector or node affinity in the pod template of {workload} excludes it"
        claims = {claim for pod in self.moving for claim in inventory.pod_pvc_keys(pod)}
        claims -= {str(ClaimRecord.from_pv(v)) for v in (self.application.static_volumes if self.application else ())}
        for volume in self.all_volumes:
            required = (volume["spec"].get("nodeAffinity") or {}).get("required")
            if required and not is_local_path_volume(volume) and str(claim := ClaimRecord.from_pv(volume)) in claims:
                terms = msgspec.convert(required, NodeSelector).nodeSelectorTerms
                if not node_matches({}, terms, name, self.nodes[name]["metadata"]["labels"]):
                    return f"a pod also uses PVC {claim}, which is not available there and cannot move"
        return rejection_on_node(self._moving_to(name), name, list(self.nodes.values()), self.others, self.namespaces)

    def _topology_rejection(self, name: str) -> str:
        for volume in self.group:
            class_name = msgspec.convert(volume.body, PersistentVolume).class_name
            if volume.node != name and (found := class_aliases.resolve(class_name, self.storage_classes)):
                terms = msgspec.convert(found, StorageClass).topology_terms
                if not node_matches({}, terms, name, self.nodes[name]["metadata"]["labels"]):
                    return f"the allowedTopologies of StorageClass {found['metadata']['name']} exclude it"
        return ""

    def _pool_rejection(self, name: str) -> str:
        needed = _pool_bytes([volume for volume in self.group if volume.node != name])
        if not (needed and self.needs_pool_space):
            return ""
        if (pool := PoolReport.parse(self.nodes[name]["metadata"].get("annotations"))) is None:
            return "it has no working pool; run `skiff up --pool-size SIZE` there"
        if needed > (available := max(0, pool.available - _pool_bytes(self.planned.get(name, ())))):
            after = f" after {describe_claims(self.planned[name])}" if available < pool.available else ""
            sizes = f"{sized_volumes.format_size(available)} left{after}, not {sized_volumes.format_size(needed)}"
            return f"its pool has only {sizes}; {sized_volumes.HOW_TO_GET_ROOM}"
        return ""

    def candidates(self, requested: str = "") -> list[str]:
        """Returns the possible destinations, the best first. Raises CommandError if there is none."""
        names = [requested] if requested else sorted(self.nodes.keys() - {self._source}, key=self._rank)
        reasons = {name: self.rejection(name) for name in names}
        for name in () if requested or self.moving else names:
            if any(taint["effect"] != "PreferNoSchedule" for taint in self.nodes[name]["spec"].get("taints") or ()):
                reasons[name] = reasons[name] or "it has a taint"
        if possible := [name for name in names if not reasons[name]]:
            return possible
        details = "; nor to ".join(f"node {name}: {reasons[name]}" for name in names[:5])
        title = self.application.title if self.application and not self.group else describe_claims(self.group)
        raise CommandError(f"{title} cannot go to {details or 'another node: there is none'}")

    def _rank(self, name: str) -> tuple[bool, int, str]:
        def has_replica(volume: Volume) -> bool:
            return volume.record.replica is not None and volume.record.replica.node == name

        volumes = map(Volume, filter(is_local_path_volume, self.all_volumes))
        load = sum(volume.node == name or has_replica(volume) for volume in volumes)
        return not any(map(has_replica, self.group)), load, name


def _pool_bytes(volumes: Sequence[Volume]) -> int:
    return sum(volume.claim.capacity + sized_volumes.LOG_BYTES for volume in volumes if volume.claim.is_sized)


async def _template_node(cluster: Cluster, pod: Obj) -> str:
    owner = controller_of(pod)
    if owner is None or _WORKLOADS.get(owner["kind"]) != owner["apiVersion"]:
        return ""
    collection = f"/apis/{owner['apiVersion']}/namespaces/{pod['metadata']['namespace']}/{owner['kind'].lower()}s"
    workload = await cluster.find(f"{collection}/{path_segment(owner['name'])}")
    return workload["spec"]["template"]["spec"].get("nodeName", "") if workload else ""


async def _templates_using(cluster: Cluster, volumes: Sequence[Volume]) -> dict[str, Obj]:
    """Returns the pod specs of the volumes' workloads, by RESOURCE/NAME."""
    claims = {str(volume.claim) for volume in volumes if volume.is_bound}
    return {
        f"{resource}/{workload['metadata']['name']}": volume_groups.pod_spec(workload)
        for resource, workload in await cluster.workloads(volumes)
        if any(claims.intersection(used) for used in volume_groups.template_claims(workload, claims))
    }
