"""Continues with one master after most of them are lost for good, so that the store has no majority.

Writes that this master had not received are lost. The other masters must not return with their old data, since they
would form a second cluster.
"""

import asyncio
from collections.abc import Callable
from urllib.parse import urlsplit

import msgspec

from component_base.clock import Clock
from component_base.rpc import RpcError
from skiff.cluster.config import plan, settings
from skiff.cluster.config.settings import ClusterSettings, Layout, SettingsError
from skiff.cluster.host import storage
from skiff.cluster.membership import etcd_members
from skiff.cluster.supervisor import launch, status

READY_SECONDS = 60.0
ANSWER_SECONDS = 5.0


async def go_on_alone(wanted: ClusterSettings, layout: Layout, clock: Clock, say: Callable[[str], None]) -> None:
    """Raises SettingsError."""
    if wanted.etcd_servers:
        raise SettingsError("the store is outside the cluster: start one of its members with --force-new-cluster")
    storage.check(layout)
    await _check_others(wanted, layout)
    alone = msgspec.structs.replace(wanted, store_peers={}, store_members=())
    settings.save(layout.settings, alone)
    etcd = next(each for each in plan.processes(alone, layout) if each.name == "etcd")
    status.note(layout.held_back, {"etcd": (*etcd.argv, "--force-new-cluster")})
    try:
        await launch.replace_supervisor(layout, clock)
        await _await_leader(alone, layout, clock)
    finally:  # With the flag, each later start of the store would throw out the masters that have joined since.
        status.note(layout.held_back, {})
        await launch.replace_supervisor(layout, clock)
    await _await_leader(alone, layout, clock)
    say("the store goes on with this master alone")


async def _check_others(wanted: ClusterSettings, layout: Layout) -> None:
    urls = [url for url in etcd_members.known_urls(wanted, layout) if urlsplit(url).hostname != wanted.node_ip]
    silent = await asyncio.gather(*(etcd_members.is_silent(layout, (url,), ANSWER_SECONDS) for url in urls))
    if there := [str(urlsplit(url).hostname) for url, is_silent in zip(urls, silent, strict=True) if not is_silent]:
        raise SettingsError(
            f"the master at {there[0]} answers. Start as many as make a majority again; if they are lost, run `skiff "
            "delete` on those that still answer, which deletes their data, and then this again"
        )


async def _await_leader(wanted: ClusterSettings, layout: Layout, clock: Clock) -> None:
    end = clock.monotonic() + READY_SECONDS
    async with etcd_members.client(layout, (etcd_members.client_url(wanted),)) as store:
        while True:
            try:
                if len(await store.members()) == 1:
                    return
            except RpcError as error:
                if clock.monotonic() >= end:
                    raise SettingsError(f"no leader ({error.message}); see `skiff logs etcd`") from error
            await clock.sleep(0.2)
