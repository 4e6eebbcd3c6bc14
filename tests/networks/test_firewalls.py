"""Clusters behind real firewalls work after the commands that `skiff doctor` prints, and failures are named."""

import json
import os
import re
from functools import partial
from pathlib import Path

import pytest

from tests.e2e.cluster import eventually
from tests.networks import firewall_programs
from tests.networks.checks import Checks
from tests.networks.layouts import DUAL_STACK, same_subnet, subnets
from tests.networks.topology import Topology
from tests.support.hosts.host import SKIFF, Host

pytestmark = pytest.mark.timeout(600)
CP, WORKER = "192.168.1.10", "192.168.1.11"


def fetch(host: Host, address: str) -> str:
    return host.run("curl", "-s", "--noproxy", "*", "-m", "2", f"http://{address}", check=False).stdout.strip()


def follow_doctor(host: Host) -> str:
    """Runs the firewall commands that doctor prints, and returns its output."""
    output = host.skiff("doctor", check=False).stdout
    commands = re.findall(r"run as root:\n((?: {6}.*\n)+)", output)
    assert commands, output
    print(output[output.index("node to API") - 6 :])
    host.sh("".join(commands))
    return output


def publish(net: Topology) -> None:
    """Exposes the pod w1 by node port 30080 and an Ingress, and starts another pod with host port 8088."""
    script = "echo host-port > /index.html; exec httpd -f -p 80 -h /"
    ports = [{"containerPort": 80, "hostPort": 8088}]
    container = {"name": "web", "image": "skiff.local/toolbox", "command": ["sh", "-c", script], "ports": ports}
    overrides = json.dumps({"spec": {"nodeName": "w1", "containers": [container]}})
    net.kubectl("run", "host-port", "--image=skiff.local/toolbox", f"--overrides={overrides}")
    node_port = {"spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]}}
    net.kubectl("patch", "service/w1", "-p", json.dumps(node_port))
    net.kubectl("create", "ingress", "w1", "--rule=/*=w1:80")


def check_published(client: Host) -> None:
    for address, body in {f"{CP}:30080": "w1", f"{WORKER}:30080": "w1", f"{WORKER}:8088": "host-port"}.items():
        assert eventually(partial(fetch, client, address), f"a response from {address}", 20) == body
    eventually(lambda: fetch(client, CP) == fetch(client, WORKER) == "w1", "the Ingress on both nodes", 20)


@pytest.mark.parametrize(
    ("firewall", "backend"),
    [("ufw", "vxlan"), ("ufw", "host-gw"), ("firewalld", "vxlan"), ("nftables", "vxlan"), ("iptables", "wireguard")],
)
def test_firewall(net: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, firewall: str, backend: str) -> None:
    firewall_programs.write_wrappers(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    control_plane, worker = same_subnet(net)
    for host in (control_plane, worker):
        firewall_programs.enable(firewall, net, host, tmp_path)
    flags = f"--network-backend={backend}", "--pod-access-from=all"  # so that only the firewall decides
    assert f"{firewall} is active" in net.up(control_plane, *flags).stdout
    assert ("FAIL  pod to DNS" in follow_doctor(control_plane)) == (firewall != "firewalld")
    joined = net.join(worker, check=False)
    assert joined.returncode == 1
    assert f"FAIL  API to kubelet: https://{CP}:6443 to w1 ({WORKER}:10250, TCP)" in joined.stdout, joined
    for host in (worker, control_plane):
        follow_doctor(host)
    checks = Checks(net.kubectl)
    checks.all()
    for host in (worker, control_plane):
        assert f"ok    firewall: {firewall}" in host.skiff("doctor").stdout
    publish(net)
    neighbour, pod = net.hosts["router"], checks.pods["w1"]
    check_published(neighbour)
    for gateway in (CP, WORKER):
        neighbour.sh(f"ip route replace 10.0.0.0/8 via {gateway}")
        assert not fetch(neighbour, f"{pod.ips[0]}:8080")
        # firewalld itself accepts every connection whose destination was translated.
        assert firewall == "firewalld" or not fetch(neighbour, pod.cluster_ips[0])
    if firewall == "ufw":
        worker.sh("ufw route allow from 192.168.1.1; ufw reload")
        assert fetch(neighbour, f"{pod.ips[0]}:8080") == "w1", "the owner decides"
        check_published(neighbour)
        worker.sh("ufw disable")
        assert "firewall:" not in worker.skiff("doctor").stdout


def test_rules_return_after_a_flush(net: Topology) -> None:
    control_plane, worker = same_subnet(net)
    net.up(control_plane)
    net.join(worker)
    client, server = Checks(net.kubectl).pods.values()
    publish(net)
    check_published(net.hosts["router"])
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "deny"}}
    net.kubectl("apply", "-f-", input=json.dumps(policy | {"spec": {"podSelector": {"matchLabels": {"app": "w1"}}}}))
    eventually(lambda: not client.fetch(server.ips[0], seconds=1), "isolation")
    tables = (
        "ip network-policies",
        "ip kube-proxy",
        "bridge pod-senders",
        "inet pod-network",
        "inet pod-access",
        "ip nat",
    )
    # In succession, so that the periodic resync cannot explain it.
    for flush in ("flush ruleset", "flush ruleset", "; ".join(f"flush table {table}" for table in tables)):
        worker.nft(flush)
        for table in tables:
            eventually(partial(worker.sh, f"nft list table {table} | grep -E 'drop|jump'"), f"rules in {table}", 3)
        assert not client.fetch(server.ips[0], seconds=1)
        eventually(partial(fetch, net.hosts["router"], f"{WORKER}:8088"), "the host port", 3)
    net.kubectl("delete", "pod", "host-port", "--grace-period=1")
    assert "8088" not in worker.sh("iptables -t nat -S")


def test_failures_are_named(net: Topology) -> None:
    control_plane, worker = subnets(net, "cp", "w1")
    net.up(control_plane, *DUAL_STACK)
    assert net.join(worker).stdout.count("by vxlan, 1450 bytes") == 2
    Checks(net.kubectl)

    def doctor_with(rule: str) -> str:
        net.switch.nft("flush ruleset")
        net.switch.filter(rule)
        result = worker.skiff("doctor", check=False)
        assert result.returncode == 1, result.stdout
        return result.stdout

    assert "those of 1450 bytes do not" in doctor_with("udp dport 8472 ip length > 1400 drop")
    assert "UDP port 8472 between 192.168.2.10 and 192.168.1.10" in doctor_with("udp dport 8472 drop")

    def why() -> str:
        kubeconfig = f"--kubeconfig={control_plane.directory}/kubeconfig/admin.conf"
        command = SKIFF.with_name("skiffctl"), kubeconfig, "why", "svc/w1", "--request=/"
        return control_plane.run(*command, check=False).stdout

    # Nothing listens on its second port, which would be the first finding.
    net.kubectl("patch", "service/w1", "--type=json", '--patch=[{"op": "remove", "path": "/spec/ports/1"}]')
    assert re.match(r"The control plane cannot reach .*:8080: i/o timeout", why())
    control_plane.sh("ip route add unreachable 10.244.1.0/25")
    assert "no route to host" in why()
    assert f"FAIL  node to API: w1 (192.168.2.10) to https://{CP}:6443" in doctor_with("tcp dport 6443 drop")
    assert worker.skiff("status", check=False).returncode == 1
