"""Node IPs and CIDRs on hosts with two interfaces, with a LAN inside the default CIDRs, or without a network."""

import json
from functools import partial
from typing import Any

import pytest

from tests.e2e.cluster import eventually
from tests.networks.checks import Checks
from tests.networks.layouts import DUAL_STACK, one_switch, two_interfaces
from tests.networks.topology import Topology
from tests.support.hosts.host import Host

pytestmark = pytest.mark.timeout(600)


def setting(host: Host, name: str) -> Any:
    return json.loads((host.directory / "cluster.json").read_text())[name]


def test_node_ips_survive_an_outage_of_the_second_interface(net: Topology) -> None:
    two_interfaces(net)
    control_plane, worker = net.nodes.values()
    addresses = {"cp": "192.168.56.10", "w1": "192.168.56.11"}
    for host in net.nodes.values():
        host.sh("ip address flush dev lan")
    for host in net.nodes.values():
        eventually(partial(host.sh, "ip address show lo | grep kept"), "the loss is noticed")
    control_plane.skiff("up", "--no-kubeconfig")
    assert "FAIL  node IP" in worker.skiff("doctor", check=False).stdout
    for name, host in net.nodes.items():
        assert setting(host, "node_ip") == addresses[name]
        host.sh(f"ip address add {addresses[name]}/24 dev lan")
    eventually(partial(worker.skiff, "doctor"), "the worker is back", 60)
    worker.sh("ip address add 192.168.56.12/24 dev lan")
    worker.skiff("join", "--node-ip=192.168.56.12")
    assert setting(worker, "node_ip") == "192.168.56.12"
    Checks(net.kubectl).all()


def test_the_control_plane_follows_a_new_dhcp_lease(net: Topology) -> None:
    one_switch(net)
    control_plane, worker = net.nodes.values()
    control_plane.sh("ip address flush dev lan; ip address add 192.168.1.20/24 dev lan")
    control_plane.sh("ip route add default via 192.168.1.1")
    worker.sh("ip neighbour flush all")
    eventually(lambda: setting(control_plane, "node_ip") == "192.168.1.20", "the new node IP")
    eventually(partial(worker.skiff, "doctor"), "the worker has found the control plane", 90, pause=5)


def test_lans_inside_the_default_cidrs(net: Topology) -> None:
    net.router("router", lan="10.96.5.1/24")
    control_plane = net.host("cp", "10.96.5.1", lan="10.96.5.10/24", office="10.244.0.10/24")
    rejected = net.up(control_plane, "--pod-cidr=10.244.0.0/16", check=False)
    assert "--pod-cidr: 10.244.0.0/16 overlaps this host's address 10.244.0.10/24 on office" in rejected.stderr
    assert not control_plane.directory.exists()
    assert "using --service-cidr=10.97.0.0/16" in net.up(control_plane).stdout
    worker = net.host("w1", "10.96.5.1", lan="10.96.5.11/24")
    worker.sh("ip link add cni0 type bridge; ip address add 10.245.3.1/24 dev cni0")
    assert "10.245.3.1/24 on cni0" in net.join(worker, check=False).stderr
    assert not worker.directory.exists()
    worker.sh("ip link delete cni0")
    net.join(worker)
    Checks(net.kubectl).all()
    control_plane.sh("busybox ping -c1 10.96.5.1")


def test_no_default_route(net: Topology) -> None:
    net.up(net.host("cp", lan="192.168.1.10/24 fd00:1::10/64"), *DUAL_STACK)
    net.join(worker := net.host("w1", lan="192.168.1.11/24 fd00:1::11/64"))
    checks = Checks(net.kubectl)
    checks.all()
    for name, pod in checks.pods.items():
        ipv4, ipv6 = pod.cluster_ips
        assert worker.sh(f"curl -sS --noproxy '*' -m 9 http://{ipv4} http://[{ipv6}]").split() == [name, name]
    worker.skiff("down", "--grace-period=0")
    assert "proto 158" not in worker.sh("ip route show table all")


def test_only_loopback(net: Topology) -> None:
    laptop = net.host("cp")
    assert "omit the flag" in net.up(laptop, "--node-ip=127.0.0.1", check=False).stderr
    net.up(laptop)
    eventually(partial(laptop.sh, "curl -ksS --noproxy '*' -m 3 https://10.96.0.1/version"), "the API's Service", 5)
    assert "ok    pod to DNS" in laptop.skiff("doctor").stdout
    net.connect(laptop, "wifi", "192.168.1.10/24")
    net.up(laptop)
    assert setting(laptop, "node_ip") == "192.168.1.10"
    eventually(partial(laptop.skiff, "doctor"), "the cluster at its new address")
