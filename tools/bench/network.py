"""TCP throughput between pods of two nodes, compared with a hand-made tunnel of the same kind between the same pods.

For the hand-made side the cluster switches to host-gw, which removes skiff's tunnel and its nftables table, and more
specific routes lead the two pods into the other tunnel. The sides alternate. Needs root and iperf3.
"""

import argparse
import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from statistics import median

from contracts.pod_network import BACKEND_KEY, HOST_GW, SETTINGS, VXLAN, WIREGUARD
from tests.e2e.cluster import eventually
from tests.networks.checks import Checks, Pod
from tests.networks.layouts import one_switch
from tests.networks.topology import Topology, pod_network_status

NODE_IPS = {"cp": "192.168.1.10", "w1": "192.168.1.11"}


def switch(net: Topology, pods: dict[str, Pod], backend: str) -> None:
    net.kubectl("patch", "-n=kube-system", "configmap", SETTINGS, "-p", json.dumps({"data": {BACKEND_KEY: backend}}))

    def has_switched(name: str) -> bool:
        status = pod_network_status(net.nodes[name])
        return status.backend == backend and {pods[name].mtu(), status.peers[0].mtu} == {status.mtu}

    eventually(lambda: all(map(has_switched, pods)), f"the switch to {backend}")


@contextmanager
def hand_made(net: Topology, pods: dict[str, Pod], kind: str) -> Iterator[None]:
    keys = {
        name: host.sh(f"wg genkey | tee {host.directory}.key | wg pubkey").strip() for name, host in net.nodes.items()
    }
    try:
        for own, other in (("cp", "w1"), ("w1", "cp")):
            host, device, target = net.nodes[own], f"{own}-{os.getpid()}", pods[other].ips[0]
            if kind == VXLAN:
                host.sh(f"""ip link add {device} up type vxlan id 1 dstport 4789 remote {NODE_IPS[other]} dev lan
                    ip address add {pod_network_status(net.nodes[other]).peers[0].tunnel_ips[0]}/32 dev {device}
                    sysctl -q net.ipv4.conf.{device}.rp_filter=2
                    ip route add {target} via {pod_network_status(host).peers[0].tunnel_ips[0]} dev {device} onlink""")
            else:
                # Like skiff's, it must not share a session with iperf3: the scheduler divides the CPU among sessions.
                host.sh(f"""ip link add {device} type wireguard || setsid -w wireguard-go {device}
                    wg set {device} private-key {host.directory}.key listen-port 51820
                    wg set {device} peer {keys[other]} endpoint {NODE_IPS[other]}:51820 allowed-ips {target}
                    ip link set {device} up; ip route add {target} dev {device}""")
        yield
    finally:
        for name, host in net.nodes.items():
            host.run("ip", "link", "delete", f"{name}-{os.getpid()}", check=False)


def busy_seconds() -> float:
    """Returns the CPU time of the whole machine, which includes the kernel's work on packets."""
    with open("/proc/stat") as stat:
        user, nice, system, _, _, irq, softirq = map(int, stat.readline().split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")


def measure(pods: dict[str, Pod], seconds: int) -> tuple[float, float]:
    """Returns Gbit/s, and CPU seconds per GB."""
    client, target = pods["cp"], pods["w1"].ips[0]
    eventually(lambda: client.fetch(target), "a connection")
    client.run("ip", "route", "flush", "cache")  # the path MTU of the previous tunnel
    before = busy_seconds()
    result = json.loads(client.run("iperf3", "-J", "-c", target, "-t", str(seconds)).stdout)["end"]["sum_received"]
    return result["bits_per_second"] / 1e9, (busy_seconds() - before) / (result["bytes"] / 1e9)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=3)
    arguments = parser.parse_args()
    if os.geteuid() != 0 or not shutil.which("iperf3"):
        raise SystemExit("bench network: needs root and iperf3 (apt-get install iperf3)")
    with Topology() as net:
        print("starting two nodes", flush=True)
        one_switch(net)
        pods = Checks(net.kubectl).pods
        command = ["nsenter", f"--net={pods['w1'].netns}", "iperf3", "-s"]
        net.callback(net.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL)).terminate)
        for kind in (VXLAN, WIREGUARD):
            rounds = []
            for _ in range(arguments.rounds):
                switch(net, pods, kind)
                ours = measure(pods, arguments.seconds)
                switch(net, pods, HOST_GW)
                with hand_made(net, pods, kind):
                    theirs = measure(pods, arguments.seconds)
                rounds.append((*ours, *theirs, ours[0] / theirs[0]))
                print(f"  {kind}: {ours[0]:.2f} and {theirs[0]:.2f} Gbit/s", flush=True)
            summary = "{}: skiff {:.2f} Gbit/s, {:.2f} CPU s/GB; hand-made {:.2f} Gbit/s, {:.2f} CPU s/GB; ratio {:.2f}"
            print(summary.format(kind, *map(median, zip(*rounds, strict=True))), flush=True)
