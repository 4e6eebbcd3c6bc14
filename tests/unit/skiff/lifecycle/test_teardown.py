"""What `skiff down` removes, and what it must leave because it belongs to others."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from component_base.processes import start_ticks
from skiff.lifecycle import containers, teardown
from skiff.node.config.settings import Layout
from skiff.node.supervisor import launch
from tests.support.hosts.host import network_host


def test_only_own_pod_cgroups_are_removed(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path / "state")
    (layout.kubelet / "pods" / "ours").mkdir(parents=True)
    root = tmp_path / "cgroup"
    gone = [root / "kubepods/podours", root / "memory/kubepods/podours", root / "cpu/kubepods/burstable/podours"]
    gone.append(root / "cpu/chosen/kubepods/burstable/podours")
    retained = [root / "memory/kubepods/podother", root / "cpu/kubepods/burstable/podother"]
    for directory in (*gone, *retained):
        (directory / "container").mkdir(parents=True)
    busy = root / "pids/kubepods/podours/container/process"
    busy.parent.mkdir(parents=True)
    busy.write_text("1")
    containers.remove_cgroups(layout, root)
    assert not any(directory.exists() for directory in gone)
    assert all(directory.exists() for directory in retained)
    assert busy.exists()


def test_ingress_proxy_is_stopped_but_not_reused_pid(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path / "state")
    layout.http_proxy.mkdir(parents=True)
    for offset, code in ((0, -15), (1, None)):
        process = subprocess.Popen(["sleep", "60"])
        began = int(start_ticks(process.pid)) - offset
        (layout.http_proxy / "pid").write_text(f"{process.pid} {began}\n")
        teardown.stop_http_proxy(layout)
        assert process.poll() == code
        process.kill()
        process.wait()


@pytest.fixture
def network() -> Iterator[list[str]]:
    """Runs commands in a network namespace of its own."""
    with closing(network_host("teardown")) as host:
        yield host.prefix


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="networks need root")
def test_only_own_firewall_rules_are_removed(network: list[str], tmp_path: Path) -> None:
    def iptables(*words: str) -> str:
        return subprocess.run([*network, "iptables", "-w", *words], check=True, capture_output=True, text=True).stdout

    def python(program: str) -> None:
        subprocess.run([*network, sys.executable, "-c", program], check=True)

    iptables("-P", "FORWARD", "DROP")
    iptables("-A", "FORWARD", "-s", "10.9.0.0/16", "-j", "ACCEPT")
    iptables("-t", "nat", "-N", "CNI-HOSTPORT-DNAT")
    for owner, port in (("skiff", "8099"), ("podman", "8098")):  # as the CNI plugin `portmap` writes them
        iptables("-t", "nat", "-N", f"CNI-DN-{owner}")
        to = ("-p", "tcp", "--dport", port, "-j", "DNAT", "--to-destination", "10.244.0.2:80")
        iptables("-t", "nat", "-A", f"CNI-DN-{owner}", *to)
        mark = ("-m", "comment", "--comment", f'dnat name: "{owner}" id: "6f4a"')
        ports = ("-p", "tcp", *mark, "-m", "multiport", "--dports", port)
        iptables("-t", "nat", "-A", "CNI-HOSTPORT-DNAT", *ports, "-j", f"CNI-DN-{owner}")
    before = iptables("-S"), iptables("-t", "nat", "-S")
    python("import asyncio; from kubelet.node import network; asyncio.run(network.allow_forwarding(['10.244.0.0/16']))")
    assert iptables("-S", "FORWARD").count("skiff: traffic of pods") == 3
    begin = f"from skiff.node.host.network import *; from pathlib import Path; node = Layout.of(Path('{tmp_path}'))"
    listen = "import socket; kubelet = socket.create_server(('0.0.0.0', 10250))"
    undo = "release(node); remove(node)"
    python(
        f"{begin}; {undo}; record_network_resources(node); {listen}; {undo}"
    )  # not recorded; then taken over by another node
    assert iptables("-S", "FORWARD").count("skiff: traffic of pods") == 3
    assert iptables("-t", "nat", "-S") == before[1]
    python(f"{begin}; {undo}")
    assert iptables("-S") == before[0]
    assert iptables("-t", "nat", "-S") == "".join(
        line for line in before[1].splitlines(keepends=True) if "skiff" not in line
    )


@pytest.mark.root
def test_another_users_process_is_not_taken_for_ours(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path)
    argv = ["containerd-shim", "-c", "echo; read line", str(layout.containerd_socket)]
    for uid in (0, 54321):
        with subprocess.Popen(
            argv, executable="/bin/sh", stdin=subprocess.PIPE, stdout=subprocess.PIPE, user=uid
        ) as shim:
            assert shim.stdout
            shim.stdout.readline()
            assert launch.containerd_shim_pids(layout) == ([] if uid else [shim.pid])
