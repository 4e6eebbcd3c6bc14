"""Finds the backups of host directories, and has their nodes restore them. Functions raise CommandError or OSError."""

import asyncio
import threading
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from contracts.backup_manifests import Manifest, ManifestVolume
from contracts.storage_operations import HostPath
from skiff.backup import coverage, exclusions, host_paths
from skiff.backup.node_parts import serve_part
from skiff.backup.schedule_status import backup_lock
from skiff.errors import CommandError
from skiff.node.config import settings
from skiff.node.config.settings import Layout
from skiff.node.workflow import Reporter
from skiff.operations import cluster
from skiff.operations.cluster import Cluster, is_ready
from skiff.repository import manifests, saved_volumes
from skiff.repository.disk_reserve import DiskReserve
from skiff.repository.repository import Backups, prune_lock
from skiff.repository.restic import Restic
from skiff.restore.files import host_path_restore
from skiff.restore.files.agent_service import NodeRestores
from skiff.restore.files.host_path_restore import Content, Request
from skiff.restore.namespace import pinned_workloads
from skiff.restore.request import RestoreRequest


@dataclass(frozen=True)
class Options:
    backup_id: str = ""
    #: Another [NODE:]DIRECTORY, and another node for the same directories.
    target: str = ""
    node: str = ""
    accept_other_disk: bool = False


def request_for(
    manifest: Manifest, entry: ManifestVolume, target: HostPath | None = None, accept_other_disk: bool = False
) -> Request:
    """Returns the request that restores a directory, by default to where it was."""
    source = entry.hostPath
    assert source is not None
    target = target or source
    if is_same_path := target.path == source.path:
        target = replace(source, node=target.node)
    mounts = tuple(point for point in source.mounts if coverage.contains(point, target.real) and not accept_other_disk)
    is_untrusted = manifest.node(source.node).worker and target.node != source.node
    saved, target = manifests.saved_data(entry), replace(target, mounts=mounts)
    return Request(entry.name, saved, target, is_same_path, is_untrusted, source_node=source.node)


async def check(request: Request, api: Cluster) -> Content:
    """Runs `host_path_restore.check` on the target's node."""
    name, nodes = request.target.node, await api.nodes()
    if name not in nodes and name != api.node_name:
        raise CommandError(f"{name} is not a node of this cluster; choose one of `kubectl get nodes` with --to")
    async with api.agent(name, nodes.get(name)) as agent:
        return await agent.call(NodeRestores.check_host_path, request)


def has_files(restore: RestoreRequest, manifest: Manifest, entry: ManifestVolume) -> bool:
    """Returns whether a directory is known to have files; see `inspect`."""
    return inspect(restore, manifest, entry) in (Content.FILES, Content.SHRUNK)


def inspect(restore: RestoreRequest, manifest: Manifest, entry: ManifestVolume) -> Content:
    """Returns what a directory is known to have: on its node, or here if the cluster lacks that node."""
    request = replace(request_for(manifest, entry, accept_other_disk=True), compares_size=True)

    async def query(api: Cluster) -> Content:
        is_member = entry.node in await api.nodes()
        return await check(request, api) if is_member else host_path_restore.check(restore.layout, request)

    try:
        if entry.node == settings.require(restore.layout).node_name:
            return host_path_restore.check(restore.layout, request)
        return cluster.run(restore.layout, restore.report, query)
    except CommandError as error:
        restore.report(f"warning: {entry.label}: {error}")
        return Content.MISSING


async def restore(backups: Backups, manifest: Manifest, source: str, requests: list[Request], api: Cluster) -> None:
    """Restores directories from the part of node `source`. Their targets are on one node."""
    node = requests[0].target.node
    if node == api.node_name:
        has_ended = threading.Event()

        def check_wanted() -> None:
            if has_ended.is_set():  # a thread outlives the cancellation of its task
                raise CommandError("it was cancelled")

        try:
            await asyncio.to_thread(
                _restore_here, api.layout, backups, manifest, source, requests, api.report, check_wanted
            )
        finally:
            has_ended.set()
        return
    with ExitStack() as locks:
        await asyncio.to_thread(locks.enter_context, prune_lock(api.layout, api.report, is_reader=True))
        async with serve_part(api, backups, manifest, source, node) as (agent, access):
            await agent.call(NodeRestores.restore_host_paths, access, requests)


def _restore_here(
    layout: Layout,
    backups: Backups,
    manifest: Manifest,
    source: str,
    requests: list[Request],
    report: Reporter,
    check_wanted: Callable[[], None] = lambda: None,
) -> None:
    reserve = DiskReserve() if requests[0].is_untrusted else None
    restic = Restic(backups.access(manifest, source), None, report, reserve=reserve)
    with backup_lock(layout, report), prune_lock(layout, report, is_reader=True):
        host_path_restore.restore(layout, restic, requests, report, check_wanted)


@dataclass(frozen=True)
class DirectoryRestore:
    """`skiff restore directory`. For this host's directories, the node need not be running."""

    layout: Layout
    backups: Backups
    manifest: Manifest
    source: str
    requests: list[Request]
    report: Reporter

    @classmethod
    def plan(
        cls, layout: Layout, backups: Backups, paths: Sequence[str], options: Options, report: Reporter
    ) -> "DirectoryRestore":
        own = settings.require(layout).node_name
        locations = list(dict.fromkeys(host_paths.parse(path, own) for path in paths))
        if len({location.node for location in locations}) > 1 or (options.target and len(locations) > 1):
            raise CommandError("pass the directories of one node, and only one with --as")
        manifest, entries = saved_volumes.find(layout, backups, list(map(str, locations)), options.backup_id, report)
        node = options.node or locations[0].node
        targets = [host_paths.parse(options.target or location.path, node) for location in locations]
        pairs = zip(entries, targets, strict=True)
        requests = [request_for(manifest, entry, target, options.accept_other_disk) for entry, target in pairs]
        requests.sort(key=lambda request: request.target.real, reverse=True)  # an inner directory before its parent
        return cls(layout, backups, manifest, locations[0].node, requests, report)

    @property
    def _is_local(self) -> bool:
        return self.requests[0].target.node == settings.require(self.layout).node_name

    def describe(self) -> list[str]:
        """Checks the targets, and returns what the administrator has to confirm."""
        lines = []
        for request in (replace(request, checks_space=True) for request in self.requests):
            if self._is_local:
                content = host_path_restore.check(self.layout, request)
            else:
                content = cluster.run(self.layout, self.report, partial(check, request))
            lines.append(describe(request, content))
        return lines

    def run_without_api(self) -> list[str]:
        """Restores this host's directories. Returns the flaws of what was restored."""
        if not self._is_local:
            raise CommandError("another node's directories need the API of a running control-plane node")
        _restore_here(self.layout, self.backups, self.manifest, self.source, self.requests, self.report)
        if self.requests[0].target.node != self.source:
            self.report(
                f"warning: without the API, it was not checked whether its pods still select node {self.source}"
            )
        return host_path_restore.describe_flaws(self.requests)


async def describe_pinned_workloads(source: str, requests: Sequence[Request], api: Cluster) -> list[str]:
    """Names the users of the directories that cannot follow them from the lost node."""
    nodes, target = await api.nodes(), requests[0].target.node
    if target == source or is_ready(nodes.get(source)):
        return []
    directories = [host_paths.Directory(request.target, request.saved.excluded) for request in requests]
    problems = []
    for workload in await pinned_workloads.selecting_none_of([nodes[target]] if target in nodes else [], api.client):
        if not workload.may_have_run_on(source, nodes):
            continue
        mounts = coverage.mounts(workload.namespace, workload.pod_spec, {})
        if any(directory.is_needed_by(mount) for mount in mounts for directory in directories):
            problems.append(workload.describe(target))
    return problems


def describe(request: Request, content: Content) -> str:
    saved, has_files = request.saved, content == Content.FILES
    text = f"{request.target} ({saved.allocated_bytes / 1e6:.1f} MB, {saved})"
    text += "; its present files are moved aside" if has_files else ""
    text += "; devices and set-user-ID bits from a worker are dropped" if request.is_untrusted else ""
    return text + exclusions.describe_restore(saved.excluded, has_files)
