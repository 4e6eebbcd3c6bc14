"""A neighbour that routes the cluster's networks reaches only what is published, and failed filters are reported."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from component_base.hosts import join_host_port
from tests.e2e.cluster import POD_CIDRS, SERVICE_CIDRS, eventually
from tests.networks.checks import Checks
from tests.networks.layouts import DUAL_STACK, same_subnet
from tests.networks.test_firewalls import CP, WORKER, check_published, fetch, publish
from tests.networks.topology import Topology

pytestmark = pytest.mark.timeout(600)
EXTERNAL_IP = "198.51.100.7"


def test_only_published_addresses_are_reachable_with_every_backend(net: Topology) -> None:
    neighbour = net.router("router", lan="192.168.1.1/24 fd00:1::1/64")
    # The kernel prefers the other addresses to the node IPs.
    control_plane, worker = (
        net.host(
            name, "192.168.1.1 fd00:1::1", lan=f"192.168.1.1{n}/24 192.168.1.{n}/24 fd00:1::{n}/64 fd00:1::1{n}/64"
        )
        for name, n in (("cp", 10), ("w1", 11))
    )
    net.up(control_plane, *DUAL_STACK, "--network-backend=host-gw", f"--node-ip={CP},fd00:1::10")
    net.join(worker, f"--node-ip={WORKER},fd00:1::11")
    checks = Checks(net.kubectl)
    publish(net)
    flags = "--type=LoadBalancer", "--port=8099", "--target-port=8080", f"--external-ip={EXTERNAL_IP}"
    net.kubectl("expose", "pod/w1", "--name=outside", *flags)
    neighbour.ip(f"route add {EXTERNAL_IP} via {CP}")
    pod = checks.pods["w1"]
    private = [join_host_port(ip, 8080) for ip in pod.ips] + [join_host_port(ip, 80) for ip in pod.cluster_ips]

    def reachable(via: int = 11) -> list[str]:
        for version, gateway in ((4, f"192.168.1.{via}"), (6, f"fd00:1::{via}")):
            neighbour.ip(*(f"route replace {cidrs[version]} via {gateway}" for cidrs in (POD_CIDRS, SERVICE_CIDRS)))
        with ThreadPoolExecutor() as pool:
            bodies = pool.map(partial(fetch, neighbour), private)
            return [address for address, body in zip(private, bodies, strict=True) if body]

    for backend in ("host-gw", "wireguard", "vxlan"):
        control_plane.skiff("up", "--no-kubeconfig", f"--network-backend={backend}")
        checks.traffic()
        checks.extensions(pod)
        for address in private:
            eventually(partial(fetch, control_plane, address), f"a response to the other node from {address}")
        check_published(neighbour)
        for address in (f"{CP}:8099", f"{EXTERNAL_IP}:8099", "[fd00:1::10]:30080"):
            eventually(partial(fetch, neighbour, address), f"a response from {address}")
        assert reachable(via=10) == reachable(via=11) == [], backend
    control_plane.skiff("up", "--no-kubeconfig", "--pod-access-from=192.168.1.0/28")
    eventually(lambda: reachable() == [address for address in private if "[" not in address], "access by IPv4")
    control_plane.skiff("up", "--no-kubeconfig", "--pod-access-from=all")
    eventually(lambda: reachable() == private, "access by both families")
    control_plane.skiff("up", "--no-kubeconfig", "--pod-access-from=none")
    eventually(lambda: not reachable(), "no access")
    assert "whole cluster" in worker.skiff("up", "--pod-access-from=all", check=False).stderr
    worker.delete_node()
    assert "pod-access" not in worker.sh("nft list tables")


def test_rules_that_the_kernel_rejects_are_listed_problems(net: Topology) -> None:
    host, _ = same_subnet(net)
    net.up(host)
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "deny"}}
    net.kubectl("apply", "-f-", input=json.dumps(policy | {"spec": {"podSelector": {}}}))
    tables = {
        "anti-spoofing": "bridge pod-senders",
        "pod-access": "inet pod-access",
        "network-policies": "ip network-policies",
    }

    def named_by(*command: str) -> set[str]:
        output = host.skiff(*command, check=False).stdout
        return {name for name in tables if name in output}

    assert "safeguards" not in host.skiff("status").stdout
    # Only its owner can change such a table, which disappears when that process exits.
    with host.popen("nft", "-i", stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as owner:
        for table in tables.values():
            print(
                f"add table {table}; delete table {table}; add table {table} {{ flags owner; }}",
                file=owner.stdin,
                flush=True,
            )
        eventually(lambda: named_by("status") == tables.keys(), "problems in `skiff status`", 60)
        assert host.skiff("status", check=False).returncode == 1
        host.skiff("alerts", "check", check=False)
        assert named_by("alerts", "list") == tables.keys()
    eventually(lambda: not named_by("status"), "the recovery", 60)
