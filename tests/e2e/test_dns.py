"""Cluster DNS in its sandbox and with its own permissions, queried from a pod."""

import json
import sys
from collections.abc import Iterator

import pytest

from tests.e2e.cluster import NODE_IP, ROOT, Cluster, Kubectl, eventually

LINK_LOCAL = "fe80::53%lo"
CUSTOM = f"""
hosts {{
    192.0.2.20 nas.lan
    fallthrough
}}
rewrite name api.lan kubernetes.default.svc.cluster.local
forward node.test {NODE_IP}
forward link.test {LINK_LOCAL}
forward tcp.test {LINK_LOCAL} {{
    force_tcp
}}
"""


@pytest.fixture
def local_resolvers(cluster: Cluster, newest: Kubectl) -> Iterator[None]:
    cluster.run("ip", "address", "add", "fe80::53/64", "dev", "lo", "nodad")
    with cluster.popen(sys.executable, "-m", "tests.support.fake_resolver", NODE_IP, LINK_LOCAL, cwd=ROOT) as resolver:
        yield
        resolver.terminate()
    cluster.run("ip", "address", "delete", "fe80::53/64", "dev", "lo")
    newest("delete", "configmap", "coredns-custom", "-n", "kube-system", "--ignore-not-found")


@pytest.mark.usefixtures("local_resolvers")
def test_custom_names_resolve_and_survive_an_invalid_edit(newest: Kubectl, namespace: str) -> None:
    apiserver_ip = newest.json("get", "service", "kubernetes")["spec"]["clusterIP"]
    expected = {"e2e": NODE_IP, "nas.lan": "192.0.2.20", "api.lan": apiserver_ip}
    expected |= dict.fromkeys(("node.test", "link.test", "tcp.test"), "192.0.2.1")

    def unresolved() -> list[str]:
        script = f"for name in {' '.join(expected)}; do nslookup $name.; done; true"
        output = newest("exec", "-n", namespace, "client", "--", "sh", "-c", script).stdout
        return [name for name, ip in expected.items() if f"Name:\t{name}\nAddress: {ip}\n" not in output]

    config_map = ("configmap", "coredns-custom", "-n", "kube-system")
    newest("run", "-n", namespace, "client", "--image=skiff.local/toolbox:latest", "--", "sleep", "600")
    newest("create", *config_map, f"--from-literal=a.override={CUSTOM}")
    eventually(lambda: not unresolved(), "all custom names resolve")
    newest("patch", *config_map, "-p", json.dumps({"data": {"a.override": "whoami"}}))
    eventually(lambda: "a.override, line 1" in newest("describe", *config_map).stdout, "an event names the error")
    assert not unresolved()


def test_dns_cannot_read_ingress_keys(cluster: Cluster, newest: Kubectl) -> None:
    proxy, dns = (f"--kubeconfig={cluster.directory}/kubeconfig/{name}.conf" for name in ("kube-proxy", "cluster-dns"))
    request = ("get", "secrets", "-n", "skiff-ingress")
    newest(proxy, *request)
    assert '"system:node-dns:e2e" cannot list' in newest(dns, *request, check=False).stderr
