"""Disaster recovery after losing etcd quorum: continues with a single control-plane node.

Writes that this node had not received are lost. The other control-plane nodes must not return with their old data,
since they would form a second cluster.
"""

import asyncio
from collections.abc import Callable
from urllib.parse import urlsplit

import msgspec

from component_base.clock import Clock
from component_base.polling import poll
from component_base.rpc import RpcError
from skiff.errors import CommandError
from skiff.node.config import component_processes, settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import storage_checks
from skiff.node.membership import etcd_members
from skiff.node.supervisor import launch, status

READY_SECONDS = 60.0


async def force_new_cluster(node: ClusterSettings, layout: Layout, clock: Clock, report: Callable[[str], None]) -> None:
    """Restarts etcd once with --force-new-cluster, making this node its only member. Raises CommandError."""
    if node.etcd_servers:
        raise CommandError("the datastore is external: start one of its members with --force-new-cluster")
    launch.require_this_version(layout)
    storage_checks.check(layout)
    await _check_peers_unreachable(node, layout)
    if not launch.supervisor_pid(layout):
        launch.switch_unit(layout, report)  # this version is about to write to the datastore
    single_member = msgspec.structs.replace(node, store_peers={}, store_members=())
    settings.save(layout.settings, single_member)
    etcd = next(process for process in component_processes.processes(single_member, layout) if process.name == "etcd")
    status.write_json(layout.held_back, {"etcd": (*etcd.argv, "--force-new-cluster")})
    try:
        await launch.replace_supervisor(layout, clock)
        await _await_leader(single_member, layout, clock)
    finally:  # With the flag, each later start of etcd would remove the members that have joined since.
        status.write_json(layout.held_back, {})
        await launch.replace_supervisor(layout, clock)
    await _await_leader(single_member, layout, clock)
    report("the datastore continues with this control-plane node alone")


async def _check_peers_unreachable(node: ClusterSettings, layout: Layout) -> None:
    urls = [url for url in etcd_members.known_urls(node, layout) if urlsplit(url).hostname != node.node_ip]
    ids = await asyncio.gather(*(etcd_members.responding_id(layout, url) for url in urls))
    own_id = etcd_members.own_id(layout)
    reachable = [url for url, member_id in zip(urls, ids, strict=True) if member_id not in (0, own_id)]
    if reachable:
        raise CommandError(
            f"the control-plane node at {urlsplit(reachable[0]).hostname} responds. Start enough nodes for a quorum; "
            "if they are lost, run `skiff delete` on those that still respond, which deletes their data, then retry"
        )


async def _await_leader(node: ClusterSettings, layout: Layout, clock: Clock) -> None:
    deadline = clock.monotonic() + READY_SECONDS
    async with etcd_members.client(layout, (etcd_members.client_url(node),)) as etcd:
        async for _ in poll(clock, 0.2):
            try:
                if len(await etcd.members()) == 1:
                    return
            except RpcError as error:
                if clock.monotonic() >= deadline:
                    raise CommandError(f"no leader ({error.message}); see `skiff logs etcd`") from error
