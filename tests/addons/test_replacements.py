"""Follows docs/addons.md with the real programs."""

import json
import sys
from functools import partial
from itertools import product

import pytest

from apimachinery import Obj
from tests.addons import replacements
from tests.addons.hosts import AddonNetwork
from tests.e2e.cluster import eventually
from tests.support.hosts.host import Host

MISSING = [name for name in replacements.BINARIES if not (replacements.DIRECTORY / name).exists()]
pytestmark = [
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(MISSING), reason=f"BINARIES lacks {', '.join(MISSING)}"),
]
SERVER = "https://192.168.1.10:6443"
DENY_ALL = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "deny"},
    "spec": {"podSelector": {}},
}


def send(lan: AddonNetwork, verb: str, objects: list[Obj], namespace: str = "kube-system") -> None:
    lan.kubectl(verb, f"--namespace={namespace}", "-f-", input="\n".join(map(json.dumps, objects)))


def start_web_servers(lan: AddonNetwork) -> None:
    script = "mkdir -p /www; hostname > /www/index.html; exec httpd -f -h /www"
    for name in lan.nodes:
        overrides = json.dumps({"spec": {"nodeName": name, "terminationGracePeriodSeconds": 0}})
        lan.kubectl(
            "run",
            name,
            "--image=skiff.local/toolbox",
            "--image-pull-policy=Never",
            f"--overrides={overrides}",
            "--command",
            "--",
            "sh",
            "-c",
            script,
        )
        lan.kubectl("expose", "pod", name, "--port=80")


def fetch(lan: AddonNetwork, pod: str, target: str) -> str:
    return lan.kubectl("exec", pod, "--", "sh", "-c", f"timeout 5 wget -qO- http://{target}; true").stdout.strip()


def check_traffic(lan: AddonNetwork, bridge: str) -> None:
    """Checks DNS, Services and the pod network from each pod to each pod."""

    def is_attached(host: Host) -> bool:
        return [line.split()[0] for line in host.sh("ip -br link show type bridge").splitlines()] == [bridge]

    for host in lan.nodes.values():
        eventually(partial(is_attached, host), f"only the bridge {bridge} on {host.name}", pause=1)
    for pod, target in product(lan.nodes, repeat=2):
        assert eventually(partial(fetch, lan, pod, target), f"a response from {target} to {pod}", pause=1) == target


def check_coredns(host: Host) -> None:
    for protocol in ("udp", "tcp"):
        query = f"print(dns.query.{protocol}(dns.message.make_query('coredns.test', 'A'), '10.96.0.10', 3))"
        command = partial(host.run, sys.executable, "-c", f"import dns.query; {query}")
        assert "192.0.2.7" in eventually(command, f"CoreDNS by {protocol}", pause=1).stdout


def check_upstream_proxy(host: Host) -> None:
    eventually(lambda: host.sh("ss -Hltnp 'sport = :10256' | grep '\"kube-proxy\"'"), "upstream's kube-proxy", pause=1)


def check_metrics(lan: AddonNetwork, service: str) -> None:
    assert lan.kubectl.json("get", "apiservice", "v1beta1.metrics.k8s.io")["spec"]["service"]["name"] == service
    for name in lan.nodes:
        eventually(partial(lan.kubectl, "top", "node", name), f"metrics of {name}", pause=2)


def test_all_replacements_survive_down_and_up(lan: AddonNetwork) -> None:
    first, worker = lan.machine("first", "192.168.1.10"), lan.machine("worker", "192.168.1.11")
    assert "install a CNI provider" in lan.up(first, "--disable=cni,kube-proxy,dns,network-policy,metrics-api").stdout
    lan.join(worker)
    # `create` fails on any object that skiff has left, as Helm would.
    send(lan, "create", replacements.kube_proxy(SERVER, "iptables") + replacements.flannel())
    send(lan, "create", replacements.coredns() + replacements.metrics_server())
    send(lan, "create", [DENY_ALL], "default")  # nobody enforces it
    start_web_servers(lan)
    lan.kubectl("create", "ingress", "web", "--rule=/*=worker:80")

    def check() -> None:
        check_traffic(lan, "cni0")
        check_coredns(worker)
        check_metrics(lan, "metrics-server")
        eventually(lambda: worker.sh("curl -sf -m 5 --noproxy '*' http://192.168.1.10") == "worker\n", "the Ingress")
        for host in (first, worker):
            check_upstream_proxy(host)
            assert not host.sh("ss -Hlnu 'sport = :10053'")

    check()
    for host in (worker, first):
        host.skiff("down")
    for host in (first, worker):
        host.skiff("up", "--no-kubeconfig")
    check()
    first.skiff("upgrade")
    check()
    worker.skiff("doctor")
    worker.sh("test -d /var/lib/kubelet/pods")
    worker.skiff("delete", "--yes")
    worker.sh(
        "test -f /etc/cni/net.d/10-flannel.conflist; test -x /opt/cni/bin/flannel; iptables -t nat -S KUBE-SERVICES"
    )


def test_running_nodes_switch_to_flannel_and_back(lan: AddonNetwork) -> None:
    first, worker = lan.machine("first", "192.168.1.10"), lan.machine("worker", "192.168.1.11")
    lan.up(first, "--container-runtime=containerd")  # the worker has the shim
    lan.join(worker)
    start_web_servers(lan)
    check_traffic(lan, "cbr0")

    first.skiff("addons", "disable", "cni")
    send(lan, "create", replacements.flannel())
    check_traffic(lan, "cni0")
    send(lan, "create", [DENY_ALL], "default")
    eventually(lambda: not fetch(lan, "first", "worker"), "skiff's NetworkPolicies on flannel")
    first.skiff("addons", "disable", "network-policy")
    check_traffic(lan, "cni0")

    assert "10-flannel.conflist" in first.skiff("addons", "enable", "cni", check=False).stderr
    lan.kubectl("delete", "--namespace=kube-system", "daemonset/flannel", "--cascade=foreground")
    worker.skiff("down")  # it misses the change
    for host in (first, worker):
        host.sh("rm /etc/cni/net.d/10-flannel.conflist; ip link delete cni0; ip link delete flannel.1")
    first.skiff("addons", "enable", "cni")
    worker.skiff("up")
    check_traffic(lan, "cbr0")


def test_kube_proxy_dns_and_metrics_are_replaced_and_restored(lan: AddonNetwork) -> None:
    first = lan.machine("first", "192.168.1.10")
    outside = lan.host("outside", lan="192.168.1.20/24")
    server = lan.enter_context(outside.popen(sys.executable, "-m", "http.server", "80", cwd=replacements.DIRECTORY))
    lan.callback(server.kill)
    lan.up(first)
    start_web_servers(lan)
    send(lan, "apply", replacements.coredns())  # over skiff's Service, without disabling it
    first.skiff("up", "--no-kubeconfig")
    check_coredns(first)

    first.skiff("addons", "disable", "kube-proxy", "dns", "metrics-api")
    assert "kube-proxy" not in first.sh("nft list tables")
    assert "metrics.k8s.io" not in lan.kubectl("get", "apiservices").stdout
    send(lan, "create", replacements.kube_proxy(SERVER, "nftables"))
    check_upstream_proxy(first)
    check_traffic(lan, "cbr0")
    first.skiff("addons", "disable", "network-policy")  # restarts skiff's kube_proxy, which must keep upstream's table
    first.sh("nft list table ip kube-proxy")
    assert fetch(lan, "first", "192.168.1.20"), "pods are still masqueraded"
    for name in ("kube-proxy", "dns"):
        assert "uninstall that first" in first.skiff("addons", "enable", name, check=False).stderr

    send(lan, "delete", replacements.coredns())
    lan.kubectl("delete", "--namespace=kube-system", "daemonset/kube-proxy", "--cascade=foreground")
    first.skiff("up", "--no-kubeconfig", "--disable=")
    check_traffic(lan, "cbr0")
    check_metrics(lan, "resource-metrics")
    assert "skiff-node" not in first.sh("nft list tables")
