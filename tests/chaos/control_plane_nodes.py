"""Control-plane nodes lose components, power, network and quorum. Part of `make chaos-lab`."""

from __future__ import annotations

import os
import re
import signal
import time
from collections.abc import Sequence

from tests.chaos.write_load import Writing
from tests.support.hosts.host import Host

SERVICES = ("apiserver", "etcd", "controller_manager", "scheduler", "kube_proxy")


def leader(control_planes: Sequence[Host]) -> Host:
    """The leader of the embedded datastore; with an external one, of the controllers."""
    what = "etcd" if "etcd" in control_planes[0].pids() else "controller_manager"
    for host in control_planes if len(control_planes) > 1 else ():
        shown = host.skiff("status", check=False).stdout
        if found := re.search(rf"^{what} +(\S+) +(?:members|-)", shown, re.MULTILINE):
            return next(host for host in control_planes if host.name == found[1])
    return control_planes[0]


def break_all(writing: Writing) -> None:
    lab = writing.lab
    stacked = not lab.etcd_hosts
    writing.begin("on the control-plane node that leads " + ("the store" if stacked else "the controllers"))
    writing.measure("nothing happens for a while", leader(lab.control_planes), lambda: time.sleep(5))
    for service in SERVICES:
        struck = leader(lab.control_planes)
        if service in struck.pids():
            writing.measure(f"`{service}` is killed", struck, lambda: os.kill(struck.pids()[service], signal.SIGKILL))  # noqa: B023
            writing.settle()
    if len(lab.control_planes) > 1:
        lose_one(writing)
        if stacked:
            lose_quorum(writing)


def lose_one(writing: Writing) -> None:
    lab = writing.lab

    def parted() -> tuple[Host, list[Host]]:
        struck = leader(lab.control_planes)
        return struck, [host for host in lab.control_planes if host is not struck]

    struck, others = parted()
    writing.measure("a control-plane node stops at once", struck, struck.lose_power, others)
    struck.skiff("up", "--no-kubeconfig")
    writing.settle()

    struck, others = parted()
    writing.measure(
        "a control-plane node loses its network", struck, lambda: lab.lan.switch.set_port(struck, up=False), others
    )
    lab.lan.switch.set_port(struck, up=True)
    writing.settle()

    struck, others = parted()
    away = [*others, *lab.etcd_hosts]
    what = "a control-plane node is cut off from the others" + (" and the store" if lab.etcd_hosts else "")
    writing.measure(f"{what}, not from clients", struck, lambda: _partition(struck, away), others)
    struck.run("nft", "delete table inet chaos")
    writing.settle()


def lose_quorum(writing: Writing) -> None:
    left, *lost = writing.lab.control_planes

    def recover() -> None:
        for host in lost:
            host.lose_power()
        left.skiff("node", "reset-quorum", "--yes")

    writing.measure("two of three are lost; `skiff node reset-quorum`", lost[0], recover, [left], loses_quorum=True)


def _partition(host: Host, others: Sequence[Host]) -> None:
    addresses = ", ".join(other.address for other in others)
    chain = "{ type filter hook %s priority -300; ip %s { %s } drop; }"
    chains = f"chain in {chain % ('input', 'saddr', addresses)}; chain out {chain % ('output', 'daddr', addresses)}"
    host.run("nft", f"table inet chaos {{ {chains}; }}")
