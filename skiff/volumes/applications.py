"""Partitions what a node has into applications: the workloads, volumes and host directories that must move together.

Sockets, devices, system directories, a DaemonSet's directories and those that the owner has excluded from backups
belong to the node, and so to no application.
"""

import posixpath
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property

from apimachinery import Obj, timestamps
from apimachinery.conditions import find_condition
from contracts import volume_groups
from contracts.storage_operations import HostPath
from contracts.volumes import CLAIMS, VOLUMES
from diagnostics.why.objects import controller_of, field
from kubeclient.drain import is_finished
from skiff.backup import coverage, host_paths, schedule
from skiff.backup.agent_service import NodeBackups
from skiff.backup.host_paths import Directory
from skiff.errors import CommandError
from skiff.operations import inventory
from skiff.operations.cluster import Cluster, Volume, describe_claims, is_ready
from skiff.volumes import node_selection

#: By resource, the API prefix of what lies between a pod and one of `volume_groups.WORKLOADS`.
_INTERMEDIATE = {"replicasets": "/apis/apps/v1", "jobs": "/apis/batch/v1"}
#: The node's own certificate authorities, besides those that `coverage.is_system_path` knows.
_TRUST_STORE = re.compile(r"/(etc|usr/local/share|var/lib)/ca-certificates(/.*|\.conf)?")


@dataclass(frozen=True)
class Workload:
    """One of `volume_groups.WORKLOADS` with its pods, or a pod that has no such owner."""

    resource: str
    body: Obj
    pods: Sequence[Obj] = ()

    @property
    def namespace(self) -> str:
        return str(self.body["metadata"]["namespace"])

    @property
    def title(self) -> str:
        return f"{self.resource}/{self.body['metadata']['name']} in namespace {self.namespace}"

    @property
    def has_template(self) -> bool:
        return self.resource != "pods"

    @property
    def is_editable(self) -> bool:
        """Whether a change of its template lasts. An operator would undo that."""
        return self.has_template and not controller_of(self.body)

    @property
    def spec(self) -> Obj:
        """What its next pod would have."""
        return volume_groups.pod_spec(self.body) if self.has_template else self.body["spec"] | {"nodeName": ""}

    @property
    def active_pods(self) -> list[Obj]:
        return [pod for pod in self.pods if not is_finished(pod)]

    @property
    def placed_pods(self) -> list[Obj]:
        """Those that have a node and are not terminating, without the surplus of a rollout."""
        bound = (pod for pod in self.active_pods if pod["spec"].get("nodeName"))
        return [pod for pod in bound if not pod["metadata"].get("deletionTimestamp")][
            : self.body["spec"].get("replicas")
        ]

    @property
    def nodes(self) -> set[str]:
        """Where its pods are; if none is active, where the finished ones were."""
        return {pod["spec"].get("nodeName") or "" for pod in self.active_pods or self.pods} - {""}

    @property
    def belongs_to_node(self) -> bool:
        return controller_of(self.body).get("kind") in ("DaemonSet", "Node")

    def claims(self, existing: Collection[str]) -> set[str]:
        """Returns those of the `existing` PVCs that its pods use, or would use."""
        used = [inventory.pod_pvc_keys(pod) for pod in self.pods]
        used += volume_groups.template_claims(self.body, existing) if self.has_template else ()
        return {claim for claims in used for claim in claims if claim in existing}

    def mounts(self, static_volumes: Mapping[str, Obj]) -> list[coverage.Mount]:
        """Returns its host paths. `static_volumes` is from `coverage.by_claim`."""
        specs = self.spec, *(pod["spec"] for pod in self.active_pods)
        found = (mount for spec in specs for mount in coverage.mounts(self.namespace, spec, static_volumes))
        return [mount for mount in dict.fromkeys(found) if mount.host_path]

    def excluded_volumes(self) -> set[str]:
        template = self.body["spec"].get("jobTemplate", self.body)["spec"].get("template", self.body)
        return {name for body in (template, *self.pods) for name in coverage.excluded_volumes(body)}


@dataclass(frozen=True, kw_only=True)
class Application:
    node: str
    workloads: Sequence[Workload] = ()
    #: From `Cluster.groups_on`.
    groups: Sequence[Sequence[Volume]] = ()
    #: An inner one comes before its parent.
    directories: Sequence[Directory] = ()
    #: The `local` and hostPath PersistentVolumes in these, if they have a node affinity.
    static_volumes: Sequence[Obj] = ()
    #: The workloads that need a nodeSelector to follow: they name the node, or no volume on it ties them to the data.
    selecting: Sequence[Workload] = ()
    #: Where some of its pods or volumes are already, if anywhere.
    new_node: str = ""
    #: Whether one of its pods or volumes is still on the node, or a workload selects only that.
    is_present: bool = False
    #: Set for a migration. After a node's loss, room for one replica of a workload without a PVC is better than none.
    needs_all_replicas: bool = False

    @property
    def volumes(self) -> list[Volume]:
        return [volume for group in self.groups for volume in group]

    @property
    def title(self) -> str:
        if self.groups:
            return describe_claims(self.volumes)
        return ", ".join(str(found.location) for found in self.directories) or self.workloads[0].title


@dataclass(frozen=True, kw_only=True)
class NodeContents:
    """All that the applications of a node depend on."""

    node: str
    nodes: Mapping[str, Obj]
    workloads: Sequence[Workload]
    groups: Sequence[Sequence[Volume]]
    #: By PVC, the node of each `standard` or `sized` volume in the cluster.
    volume_nodes: Mapping[str, str]
    #: See `coverage.by_claim`.
    static_volumes: Mapping[str, Obj]
    excluded_claims: Collection[str] = ()
    #: The entries of all schedules, for all nodes.
    scheduled: Sequence[HostPath] = ()
    #: This node's directories in its last backup, which a schedule may have lost since.
    saved: Sequence[HostPath] = ()
    #: The network shares that do not connect their users; see `with_shares_of`.
    shares: Sequence[Directory] = ()

    @classmethod
    async def read(cls, cluster: Cluster, node: str) -> "NodeContents":
        """Raises StatusError or TransportError."""
        schedules, volumes = await schedule.read_all(cluster), await cluster.volumes()
        return cls(
            node=node,
            nodes=await cluster.nodes(),
            workloads=await read_workloads(cluster),
            groups=await cluster.groups_on(node),
            volume_nodes={str(volume.claim): volume.node for volume in volumes if volume.is_bound},
            static_volumes=coverage.by_claim(await cluster.items(VOLUMES)),
            excluded_claims=coverage.excluded_claims(await cluster.items(CLAIMS)),
            scheduled=[entry for found in schedules.values() for entry in found.spec.hostPaths],
        )

    def is_backed_up(self, location: HostPath) -> bool:
        return any(str(entry) == str(location) and not entry.exclude for entry in (*self.scheduled, *self.saved))

    async def is_on_share(self, cluster: Cluster, location: HostPath, node: str) -> bool:
        """Returns whether a directory has no backup, and is a network share on a node. Raises CommandError."""
        if self.is_backed_up(location):
            return False
        async with cluster.agent(node, self.nodes.get(node)) as agent:
            return await agent.call(NodeBackups.is_on_share, location)

    async def is_shared(self, cluster: Cluster, location: HostPath, destination: str) -> bool:
        """Returns whether a directory without a backup is a network share on `destination`, and here if Ready.

        Raises CommandError.
        """
        if not (destination and await self.is_on_share(cluster, location, destination)):
            return False
        return not is_ready(self.nodes.get(self.node)) or await self.is_on_share(cluster, location, self.node)

    async def with_shares_of(
        self, cluster: Cluster, application: Application, skipped: Collection[str]
    ) -> "NodeContents":
        """Finds an application's network shares on this running node, so that its workloads can move separately.

        A share with a PersistentVolume that names only this node still connects them. One whose label is in `skipped`
        need not respond. Raises CommandError.
        """

        async def is_share(location: HostPath) -> bool:
            if str(location) not in skipped or self.is_backed_up(location):
                return await self.is_on_share(cluster, location, self.node)
            async with cluster.agent(self.node, self.nodes.get(self.node)) as agent:
                return await agent.call(NodeBackups.leads_to_share, location)

        directories = application.directories if len(application.workloads) > 1 else ()
        free = (directory for directory in directories if not self._static_volumes_in([directory]))
        return replace(self, shares=[directory for directory in free if await is_share(directory.location)])

    def applications(self) -> list[Application]:
        """Returns one for each group of volumes and each directory, unless a workload connects several.

        Each of `shares` is in the applications of all its users, and does not connect them.
        """
        workloads = [workload for workload in self.workloads if not workload.belongs_to_node]
        needs = [self._directories_of(workload) for workload in workloads]
        group_of = {str(v.claim): index for index, group in enumerate(self.groups) for v in group if v.is_bound}
        uses = [{("group", group_of[claim]) for claim in workload.claims(group_of)} for workload in workloads]
        links = [{("group", index)} for index in range(len(self.groups))]
        for index, directory in enumerate(self.directories):
            inner = [i for i, other in enumerate(self.directories) if directory.location.contains(other.location.path)]
            if directory not in self.node_directories and directory not in self.shares:
                links.append({("directory", each) for each in (index, *inner)})
        for index, workload in enumerate(workloads):
            if needs[index] or (self._is_tied(workload) and workload.claims(self.volume_nodes)):
                own = (self.directories.index(directory) for directory in needs[index] if directory not in self.shares)
                uses[index] |= {("workload", index), *(("directory", each) for each in own)}
                links.append(uses[index])
        return [
            self._application(part, [workload for workload, used in zip(workloads, uses, strict=True) if used & part])
            for part in _connected(links)
        ]

    @cached_property
    def directories(self) -> list[Directory]:
        """Those that are backed up, and those that an application mounts without a backup. Inner ones first."""
        entries = {entry.path: entry for entry in self.saved}
        own = [entry for entry in self.scheduled if entry.node == self.node]
        entries |= {entry.path: entry for entry in sorted(own, key=lambda entry: not entry.exclude)}
        unsaved = {path for workload in self.workloads for path in self._data_paths(workload)}
        for path in sorted(unsaved):
            if not any(entry.contains(path) for entry in entries.values()):
                entries[path] = HostPath(node=self.node, path=path)
        found = [Directory(entry) for entry in entries.values() if not entry.exclude]
        with suppress(CommandError):  # one schedule's invalid exclusions must not prevent a move
            found = host_paths.included(list(entries.values()))
        return sorted(found, key=lambda directory: directory.location.real, reverse=True)

    @cached_property
    def node_directories(self) -> list[Directory]:
        """Those that only DaemonSets and static pods use, and of which each node has its own."""
        users = [(d, [w for w in self.workloads if self._mounts(w, d)]) for d in self.directories]
        return [directory for directory, found in users if found and all(user.belongs_to_node for user in found)]

    def _data_paths(self, workload: Workload) -> Iterable[str]:
        if workload.belongs_to_node or not self._is_here(workload):
            return
        for mount in workload.mounts(self.static_volumes):
            is_excluded = mount.claim in self.excluded_claims or mount.volume in workload.excluded_volumes()
            path = posixpath.dirname(mount.host_path) if mount.is_file else mount.host_path
            is_of_node = not mount.is_writable and (_TRUST_STORE.fullmatch(mount.host_path) or path in self._node_paths)
            if not (is_excluded or is_of_node):
                yield mount.host_path if coverage.is_system_path(path) else path

    @cached_property
    def _node_paths(self) -> set[str]:
        """Those that a DaemonSet fills on each node."""
        daemons = (workload for workload in self.workloads if workload.belongs_to_node)
        return {m.host_path for daemon in daemons for m in daemon.mounts(self.static_volumes) if m.is_writable}

    def _mounts(self, workload: Workload, directory: Directory) -> bool:
        """A DaemonSet that only reads a parent, as a monitor does, does not make a directory the node's."""
        uses = directory.is_needed_by if workload.belongs_to_node else directory.is_reached_by
        return any(map(uses, workload.mounts(self.static_volumes)))

    def _is_tied(self, workload: Workload) -> bool:
        return node_selection.is_tied(workload.spec, self.node, self.nodes)

    def _has_volume_here(self, workload: Workload) -> bool:
        return any(self.volume_nodes[claim] == self.node for claim in workload.claims(self.volume_nodes))

    def _is_spread(self, workload: Workload) -> bool:
        """Returns whether it has several replicas, of which some use the directories of other nodes."""
        return workload.body["spec"].get("replicas", 1) > 1 and bool(workload.nodes - {self.node})

    def _is_here(self, workload: Workload) -> bool:
        if self._is_tied(workload) or self._has_volume_here(workload):
            return True
        return self.node in workload.nodes and not self._is_spread(workload)

    def _directories_of(self, workload: Workload) -> list[Directory]:
        mounts = workload.mounts(self.static_volumes)
        mounted = [directory for directory in self.directories if any(map(directory.is_reached_by, mounts))]
        if not mounted or self._is_here(workload):
            return mounted
        return [directory for directory in mounted if self._has_left_behind(workload, directory)]

    def _has_left_behind(self, workload: Workload, directory: Directory) -> bool:
        """Returns whether a workload that has no pod here needs a directory, as after an eviction or for a CronJob."""
        others = self.nodes.keys() - {self.node}
        homes = {*workload.nodes, *(name for name in others if node_selection.is_tied(workload.spec, name, self.nodes))}
        has_own = any(entry.node in homes and entry.contains(directory.location.path) for entry in self.scheduled)
        if has_own or self._is_spread(workload) or not self.is_backed_up(directory.location):
            return False
        if homes - workload.nodes:
            return False
        node = self.nodes.get(self.node)
        lost = 0.0 if is_ready(node) else _time(find_condition(node or {}, "Ready"), "lastTransitionTime")
        if lost or not workload.nodes:
            return all(_time(pod["metadata"], "creationTimestamp") >= lost for pod in workload.active_pods)
        # When its pods have left is unknown, so only the lack of another user tells that the directory was theirs.
        present = (other for other in self.workloads if not other.belongs_to_node and self._is_here(other))
        return not any(self._mounts(other, directory) for other in present)

    def _static_volumes_in(self, directories: Sequence[Directory]) -> list[Obj]:
        return [
            volume
            for volume in self.static_volumes.values()
            if coverage.only_node(volume) == self.node
            if any(found.contains(coverage.host_path_of(volume)) for found in directories)
        ]

    def _application(self, part: set[tuple[str, int]], workloads: Sequence[Workload]) -> Application:
        groups = [group for index, group in enumerate(self.groups) if ("group", index) in part]
        shares = [found for found in self.shares if any(found in self._directories_of(w) for w in workloads)]
        directories = [d for index, d in enumerate(self.directories) if ("directory", index) in part or d in shares]
        selecting = [w for w in workloads if self._is_tied(w) or not self._has_volume_here(w)]
        elsewhere = [self.volume_nodes[claim] for w in selecting for claim in sorted(w.claims(self.volume_nodes))]
        elsewhere += [name for workload in selecting for name in sorted(workload.nodes)]
        if not workloads:  # an earlier run, or the owner, has told a schedule where these are now
            own = {entry.path for entry in self.scheduled if entry.node == self.node}
            paths = {directory.location.path for directory in directories} - own
            elsewhere = [entry.node for entry in self.scheduled if entry.path in paths and not entry.exclude]
        return Application(
            node=self.node,
            workloads=workloads,
            groups=groups,
            directories=directories,
            static_volumes=self._static_volumes_in(directories),
            selecting=selecting,
            new_node=next((name for name in elsewhere if name != self.node and is_ready(self.nodes.get(name))), ""),
            is_present=bool(groups) or any(map(self._is_here, workloads)),
        )


def _time(body: Obj, key: str) -> float:
    return timestamps.parse_or(body.get(key), 0.0)


def _connected(links: Iterable[set[tuple[str, int]]]) -> list[set[tuple[str, int]]]:
    """Merges the sets that overlap. Those that come first stay first."""
    parts: list[set[tuple[str, int]]] = []
    for link in links:
        related = [part for part in parts if part & link]
        if not related:
            parts.append(set(link))
            continue
        related[0].update(link, *related[1:])
        parts = [part for part in parts if not any(part is other for other in related[1:])]
    return parts


async def read_workloads(cluster: Cluster) -> list[Workload]:
    """Returns the workloads of all namespaces. Raises StatusError or TransportError."""
    owners, workloads = dict[str, Obj](), dict[str, Workload]()
    for resource, api in (_INTERMEDIATE | volume_groups.WORKLOADS).items():
        for body in await cluster.items(f"{api}/{resource}"):
            if resource in _INTERMEDIATE:
                owners[body["metadata"]["uid"]] = controller_of(body)
            else:
                workloads[body["metadata"]["uid"]] = Workload(resource, body)
    pods: dict[str, list[Obj]] = {uid: [] for uid in workloads}
    single = []
    for pod in await cluster.pods():
        uid = controller_of(pod).get("uid", "")
        if (uid := field(owners.get(uid), "uid", uid)) in pods:
            pods[uid].append(pod)
        elif not is_finished(pod):
            single.append(Workload("pods", pod, [pod]))
    return [*(replace(workload, pods=pods[uid]) for uid, workload in workloads.items()), *single]
