"""The kernel's notifications report removed rules, also after they have overflowed the socket."""

import asyncio
from contextlib import closing

import pytest

from component_base.nft_monitor import watch_chain
from component_base.tasks import new_loop, wait_for_first
from kube_proxy.nft import NftablesClient
from tests.support.hosts.host import network_host

pytestmark = pytest.mark.root
TABLE = "add table ip ours; add chain ip ours fixed; add rule ip ours fixed accept"


async def change_rules(notified: asyncio.Event) -> None:
    nft = NftablesClient()
    await nft.apply("add table ip other; add set ip other many { type ipv4_addr; }")
    assert not notified.is_set()
    addresses = ", ".join(f"10.0.{number >> 8}.{number & 255}" for number in range(20_000))
    await nft.apply(f"add element ip other many {{ {addresses} }}")
    for removal in ("flush ruleset", "flush table ip ours", "delete table ip ours"):
        await nft.apply(TABLE)
        await nft.apply("add table ip unrelated")  # meanwhile, the earlier notifications are read
        assert await nft.has_table("ip", "ours")
        notified.clear()
        await nft.apply(removal)
        await asyncio.wait_for(notified.wait(), 30)
        assert not await nft.has_table("ip", "ours")


def test_each_way_of_removing_rules_is_reported() -> None:
    def run() -> None:
        notified = asyncio.Event()
        with asyncio.Runner(loop_factory=new_loop) as runner:
            runner.run(wait_for_first(watch_chain("ours", "fixed", notified.set), change_rules(notified)))

    with closing(network_host("nft-monitor")) as host:
        host.do(run)
