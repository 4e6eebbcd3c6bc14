"""Ingress on several nodes: automatic HTTPS, an ExternalName backend, a second address, and contested ports."""

import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from skiff.lifecycle.teardown import stop_http_proxy
from skiff.node.config.settings import Layout
from tests.e2e.cluster import eventually, need
from tests.networks.topology import Topology
from tests.support.pebble import Pebble

pytestmark = pytest.mark.timeout(600)

OBJECTS = """
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: front}
spec:
  gatewayClassName: skiff
  listeners: [{name: https, port: 443, protocol: HTTPS, hostname: front.test, tls: {certificateRefs: [{name: none}]}}]
"""


def test_home_server(net: Topology, tmp_path: Path) -> None:
    need(shutil.which("pebble") is not None, "pebble is missing; `make setup` installs it")
    nas = net.host("nas", lan="192.168.1.1/24", vpn="100.64.0.1/24 11.0.0.1/24")
    first = net.host("cp1", "192.168.1.1", lan="192.168.1.10/24", vpn="100.64.0.10/24 11.0.0.10/24")
    second = net.host("cp2", "192.168.1.1", lan="192.168.1.11/24")
    ca = net.enter_context(Pebble(tmp_path / "ca", "192.168.1.1", "192.168.1.11", nas.prefix, lifetime=120))
    (tmp_path / "index.html").write_text("files")
    net.callback(net.enter_context(nas.popen("busybox", "httpd", "-f", "-p", "5000", "-h", tmp_path)).kill)
    net.up(first)
    net.join(second, "--control-plane")
    kubectl = net.kubectl
    assert "automatic HTTPS uses" in first.skiff("up", "--no-kubeconfig", *ca.flags).stdout

    def get(host: str, address: str, *flags: str) -> str:
        target = f"--resolve {host}:443:{address} https://{host}"
        return nas.run("curl", "-sS", "-m5", "--noproxy", "*", "--cacert", ca.root_file, *flags, *target.split()).stdout

    kubectl("apply", "-f", "-", input=OBJECTS)
    eventually(lambda: "404" in get("front.test", "192.168.1.10"), "a Gateway's certificate, without an HTTP listener")
    kubectl("create", "service", "externalname", "nas", "--external-name=192.168.1.1")
    kubectl("create", "ingress", "nas", "--rule=nas.test/*=nas:5000")
    addresses = "192.168.1.10", "192.168.1.11", "100.64.0.10"
    eventually(lambda: {get("nas.test", address) for address in addresses} == {"files"}, "HTTPS on all addresses")
    with pytest.raises(AssertionError, match="connect"):
        get("nas.test", "11.0.0.10")
    assert "CertificateIssued" in kubectl("describe", "ingress", "nas").stdout
    for question in (
        "patch secrets -n default --as=system:serviceaccount:kube-system:acme-controller",
        "patch secrets -n skiff-ingress --as=system:serviceaccount:kube-system:acme-controller",
        "list secrets -n skiff-acme --as=node --as-group=system:node-agents",
    ):
        assert kubectl("auth", "can-i", *question.split(), check=False).stdout.startswith("no")

    def certificate() -> str:
        return get("nas.test", "192.168.1.10", "-w", "%{certs}")

    def leader() -> str:
        return kubectl.json("get", "lease", "-n", "kube-system", "kube-controller-manager")["spec"]["holderIdentity"]

    # The second node was never given the flags.
    if leader() != "cp2":
        os.kill(pid := first.pids()["controller_manager"], signal.SIGSTOP)
        eventually(lambda: leader() == "cp2", "the failover", pause=1)
        os.kill(pid, signal.SIGKILL)
    before = certificate()
    eventually(lambda: certificate() != before, "the renewal", 120, pause=1)
    assert "CertificateFailed" not in kubectl("get", "events").stdout
    assert "automatic HTTPS is off" in second.skiff("up", "--no-kubeconfig", "--acme-email=").stdout
    assert "automatic HTTPS" not in first.skiff("up", "--no-kubeconfig").stdout
    assert "automatic HTTPS uses" in first.skiff("up", "--no-kubeconfig", ca.flags[0]).stdout


def test_neither_a_local_user_nor_external_ips_receive_ingress_traffic(net: Topology, tmp_path: Path) -> None:
    client = net.host("nas", lan="192.168.1.1/24", vpn="100.64.0.1/24")
    first = net.host("cp1", "192.168.1.1", lan="192.168.1.10/24", vpn="100.64.0.10/24")
    worker = net.host("w1", "192.168.1.1", lan="192.168.1.11/24")
    (tmp_path / "index.html").write_text("files")
    net.callback(net.enter_context(client.popen("busybox", "httpd", "-f", "-p", "5000", "-h", tmp_path)).kill)

    def get(address: str = "192.168.1.10") -> str:
        return client.run("curl", "-s", "-m2", "--noproxy", "*", f"http://{address}", check=False).stdout

    @contextmanager
    def occupied() -> Iterator[None]:
        """Runs a local user's server on HAProxy's port. It responds with 404, to its own clients only."""
        user = "setpriv", "--reuid=4711", "--regid=4711", "--clear-groups"
        with first.popen(*user, "busybox", "httpd", "-f", "-p", "10280", "-h", "/usr") as server:
            try:
                eventually(lambda: "404" in get("192.168.1.10:10280"), "the local user's server")
                yield
            finally:
                server.kill()

    def is_reported() -> bool:
        assert get() == ""
        result = first.skiff("status", check=False)
        return result.returncode != 0 and "cannot bind port 10280" in result.stdout + result.stderr

    net.up(first)
    net.kubectl("create", "service", "clusterip", "tenant", "--tcp=80")
    net.kubectl("patch", "service", "tenant", "-p", '{"spec": {"externalIPs": ["192.168.1.11", "100.64.0.10"]}}')
    with occupied():
        net.kubectl("create", "service", "externalname", "nas", "--external-name=192.168.1.1")
        net.kubectl("create", "ingress", "nas", "--rule=/*=nas:5000")
        eventually(lambda: "192.168.1.10" in net.kubectl("get", "ingress").stdout, "the redirection")
        eventually(is_reported, "a failing status")
        assert get() == ""
    eventually(lambda: get() == "files", "the recovery")

    os.kill(kube_proxy := first.pids()["kube_proxy"], signal.SIGSTOP)
    assert get() == "files"
    stop_http_proxy(Layout.of(first.directory))
    with occupied():
        assert get() == ""
        os.kill(kube_proxy, signal.SIGKILL)
        eventually(is_reported, "a failing status after both have restarted")
    net.join(worker)
    eventually(lambda: {get(), get("192.168.1.11"), get("100.64.0.10")} == {"files"}, "Ingress on all addresses")
    first.skiff("status")
    first.skiff("down")
    with occupied():
        assert get() == ""
