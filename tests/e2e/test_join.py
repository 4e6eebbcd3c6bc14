"""A worker joins with a token, pods on both nodes reach each other, and the loss of the worker costs only time.

The tests run in this order: the worker joins once for the module, and the last test cuts its power.
"""

from __future__ import annotations

import json
import os
import platform
import signal
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml

from component_base.hosts import join_host_port
from component_base.pki import CertificateAuthority
from cri_shim.images.builtin_images import GO_ARCHITECTURES, toolbox_entries
from cri_shim.images.image_build import LayerFileEntry, build_image, oci_archive
from kubeclient import certificate_files
from tests.e2e.cluster import WITH_IPV6, Cluster, Kubectl, eventually, fetch_responses, is_ready, kubectls, need
from tests.e2e.worker import Worker, second_host
from tests.networks.checks import Checks
from tests.networks.topology import Topology
from tests.support.hosts.host import Host
from tests.support.hosts.processes import send_signal
from tests.support.manual_clock import ManualClock

IMAGE = "skiff.local/toolbox"
MIRROR = "registry.example=http://10.89.77.1:5000"


@pytest.fixture(scope="module")
def outsider(cluster: Cluster) -> Iterator[Worker]:
    """Another host in the cluster's network, which has not joined."""
    need(bool(kubectls()), "there is no kubectl on this machine")
    try:
        with second_host(cluster) as host:
            yield host
    finally:
        cluster.run(kubectls()[-1], "delete", "node", "worker", "--ignore-not-found", check=False)


@pytest.fixture(scope="module")
def token_flags(outsider: Worker) -> list[str]:
    return outsider.join_flags()


@pytest.fixture(scope="module")
def worker(outsider: Worker, token_flags: list[str]) -> Worker:
    node = (f"--node-name={outsider.name}", f"--node-ip={outsider.address}", f"--registry-mirror={MIRROR}")
    outsider.join(*token_flags, *node, outsider.cgroup_flag, "--extra-config=kubelet.max-pods=77")
    return outsider


def server(name: str, node: str | None = None, replicas: int = 1) -> str:
    """A Deployment whose pods respond to HTTP with their name, and its Service. Its pods leave a lost node after a
    second.
    """
    labels = {"app": name}
    script = "mkdir -p /www && hostname > /www/index.html && exec httpd -f -p 8080 -h /www"
    lost = [
        {"key": f"node.kubernetes.io/{what}", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 1}
        for what in ("not-ready", "unreachable")
    ]
    spec: dict[str, Any] = {
        "terminationGracePeriodSeconds": 1,
        "tolerations": lost,
        "containers": [
            {
                "name": "web",
                "image": IMAGE,
                "command": ["sh", "-c", script],
                "readinessProbe": {"httpGet": {"port": 8080}, "periodSeconds": 1},
                "resources": {"requests": {"cpu": "50m", "memory": "16Mi"}},
            }
        ],
    }
    if node:
        spec["nodeSelector"] = {"kubernetes.io/hostname": node}
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": spec},
        },
    }
    service = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {
            "ipFamilyPolicy": "PreferDualStack",
            "selector": labels,
            "ports": [{"port": 80, "targetPort": 8080}],
        },
    }
    return yaml.safe_dump_all([deployment, service])


def deploy(kubectl: Kubectl, namespace: str, text: str, name: str, replicas: int = 1) -> list[dict[str, Any]]:
    kubectl("apply", "-n", namespace, "-f", "-", input=text)

    def ready() -> list[dict[str, Any]]:
        pods = kubectl.pods(namespace, f"app={name}")
        return pods if len(pods) == replicas and all(map(is_ready, pods)) else []

    ready_items: list[dict[str, Any]] = eventually(ready, f"{replicas} ready pods of {name}")
    return ready_items


def _is_served_by(kubectl: Kubectl, namespace: str, pod: str, url: str, name: str) -> bool:
    return fetch_responses(kubectl, namespace, pod, url, 2) == {name}


def expire_certificate(worker: Worker) -> None:
    """As if the worker had been off for more than a year."""
    pki = worker.cluster.directory / "pki"
    long_ago = CertificateAuthority.load(pki / "ca.crt", pki / "ca.key", ManualClock(time.time() - 400 * 86_400))
    pair = long_ago.issue(f"system:node:{worker.name}", ("system:nodes",))
    certificate_files.write(worker.directory / "kubelet" / "pki" / certificate_files.CLIENT_CERT_FILE, pair)


def node_is_ready(kubectl: Kubectl, name: str) -> bool:
    return is_ready(kubectl.json("get", "node", name))


@pytest.mark.parametrize(
    ("flags", "sentence"),
    [
        ({"--ca-hash": "sha256:" + "0" * 64}, "this is another cluster"),
        ({"--token": "aaaaaa.0123456789abcdef"}, "it is wrong or has expired"),
        ({"--token": "short"}, "not of the form abcdef.0123456789abcdef"),
        ({"--server": "https://10.89.77.1:1"}, "no apiserver responds at https://10.89.77.1:1"),
        ({"--server": "ftp://10.89.77.1"}, "not of the form https://HOST:PORT"),
        ({"--node-name": "e2e"}, "a node e2e is in this cluster and Ready"),
        ({"--extra-config": "kubelet.max-podss=3"}, "unknown flag; did you mean --max-pods?"),
    ],
)
def test_invalid_join_token_is_rejected(
    outsider: Worker, token_flags: list[str], flags: dict[str, str], sentence: str
) -> None:
    join_flags = {**dict(zip(token_flags[::2], token_flags[1::2], strict=True)), "--node-name": "other", **flags}
    rejected = outsider.join(
        *(f"{flag}={value}" for flag, value in join_flags.items()), f"--node-ip={outsider.address}", check=False
    )
    assert rejected.returncode == 1
    assert sentence in rejected.stderr
    assert rejected.stderr.count("\n") == 1, rejected.stderr
    assert not outsider.directory.exists()


def test_anonymous_clients_can_read_only_the_ca(cluster: Cluster) -> None:
    base = "https://10.89.77.1:6443/api/v1/namespaces/kube-public/configmaps"
    fetch = ("curl", "-sk", "-o", "/dev/null", "-w", "%{http_code}")
    assert cluster.run(*fetch, f"{base}/cluster-info").stdout == "200"
    assert cluster.run(*fetch, base).stdout == "403"
    assert cluster.run(*fetch, f"{base}/kube-root-ca.crt").stdout == "403"


def test_tokens_are_listed_without_their_secrets_and_deleted(cluster: Cluster) -> None:
    line = cluster.skiff("token", "create", "--description=for the test").stdout
    identifier, _, secret = line.split()[5].partition(".")
    listed = cluster.skiff("token", "list").stdout
    assert identifier in listed
    assert "for the test" in listed
    assert secret not in listed
    cluster.skiff("token", "delete", identifier)
    assert identifier not in cluster.skiff("token", "list").stdout


def test_the_worker_is_ready_with_an_identity_of_its_own(newest: Kubectl, worker: Worker) -> None:
    assert node_is_ready(newest, "e2e")
    assert node_is_ready(newest, worker.name)
    assert not (worker.directory / "kubeconfig" / "bootstrap-kubelet.conf").exists()
    apiservers_file = worker.directory / "kubeconfig" / "apiservers"
    eventually(lambda: apiservers_file.read_text() == "https://10.89.77.1:6443\n", "the list of apiservers")
    cidrs = {node["spec"]["podCIDR"] for node in newest.json("get", "nodes")["items"]}
    assert len(cidrs) == 2
    rejected = worker.run("curl", "-sk", "-o", "/dev/null", "-w", "%{http_code}", "https://10.89.77.1:6443/api")
    assert rejected.stdout == "403"


def test_a_worker_has_the_settings_it_joined_with(newest: Kubectl, worker: Worker) -> None:
    runtime = worker.pids()["cri_shim"]
    assert f"--registry-mirrors={MIRROR}" in Path(f"/proc/{runtime}/cmdline").read_text().split("\0")
    assert newest.json("get", "node", worker.name)["status"]["capacity"]["pods"] == "77"


def test_the_control_planes_host_cannot_join_and_a_worker_makes_no_tokens(cluster: Cluster, worker: Worker) -> None:
    rejected = cluster.skiff("join", "--server=https://10.89.77.9:6443", check=False)
    assert rejected.returncode == 1
    assert "this host has a control plane of its own" in rejected.stderr
    rejected = worker.skiff("token", "create", check=False)
    assert rejected.returncode == 1
    assert "this host is a worker; run it on the control plane, https://10.89.77.1:6443" in rejected.stderr


def test_a_worker_renews_the_certificates_of_its_agents_as_itself(newest: Kubectl, worker: Worker) -> None:
    file = worker.directory / "kubeconfig" / "kube-proxy.conf"
    before = file.read_bytes()
    assert "kube-proxy.conf" in worker.skiff("certs", "renew").stdout
    assert file.read_bytes() != before
    assert "system:node-dns:" in newest(f"--kubeconfig={file.with_name('cluster-dns.conf')}", "auth", "whoami").stdout


def test_pods_of_both_nodes_reach_each_other_and_the_services(newest: Kubectl, worker: Worker, namespace: str) -> None:
    here = deploy(newest, namespace, server("here", "e2e"), "here")[0]
    there = deploy(newest, namespace, server("there", worker.name), "there")[0]
    for source, target in ((here, there), (there, here)):
        pod, name = source["metadata"]["name"], target["metadata"]["name"]
        service = target["metadata"]["labels"]["app"]
        pod_ips = [pod_ip["ip"] for pod_ip in target["status"]["podIPs"]]
        addresses = newest.json("get", "service", "-n", namespace, service)["spec"]["clusterIPs"]
        assert len(pod_ips) == len(addresses) == 1 + WITH_IPV6
        for address in pod_ips:
            assert fetch_responses(newest, namespace, pod, f"http://{join_host_port(address, 8080)}", 2) == {name}
        for address in addresses:
            url = f"http://{join_host_port(address, 80)}"
            eventually(partial(_is_served_by, newest, namespace, pod, url, name), f"an answer of {service} at {url}")
        full = f"http://{service}.{namespace}.svc.cluster.local"
        eventually(
            partial(_is_served_by, newest, namespace, pod, full, name), f"an answer of Service {service} by name"
        )
    a_load_balancer_has_the_addresses_of_both_nodes(newest, namespace, there["metadata"]["name"])
    policies_hold_from_the_first_packet(newest, namespace, here, there)


def a_load_balancer_has_the_addresses_of_both_nodes(kubectl: Kubectl, namespace: str, name: str) -> None:
    ports = ("--port=8123", "--target-port=8080")
    kubectl("expose", "-n", namespace, "deployment/there", "--name=outside", "--type=LoadBalancer", *ports)
    kubectl("patch", "-n", namespace, "service/outside", "-p", '{"spec": {"ipFamilyPolicy": "PreferDualStack"}}')

    def addresses() -> list[str]:
        balancer = kubectl.json("get", "service", "outside", "-n", namespace)["status"]["loadBalancer"]
        ingress_ips = [ingress["ip"] for ingress in balancer.get("ingress", ())]
        return ingress_ips if len(ingress_ips) == 2 * (1 + WITH_IPV6) else []

    def answer(address: str) -> bool:
        return (
            kubectl.cluster.run("curl", "-s", "-m", "10", f"http://{join_host_port(address, 8123)}").stdout.strip()
            == name
        )

    for address in eventually(addresses, "both nodes have said that the port is free"):
        eventually(partial(answer, address), f"an answer at {address}")


def policies_hold_from_the_first_packet(
    kubectl: Kubectl, namespace: str, here: dict[str, Any], there: dict[str, Any]
) -> None:
    """The pod `there` takes requests of `here` only, and what is labelled `lonely` may only query DNS servers."""
    friends: dict[str, Any] = {"podSelector": {"matchLabels": {"app": "here"}}}
    dns = {"ports": [{"port": 53, "protocol": "UDP"}]}
    specs = {
        "there": {"podSelector": {"matchLabels": {"app": "there"}}, "ingress": [{"from": [friends]}]},
        "lonely": {"podSelector": {"matchLabels": {"app": "lonely"}}, "policyTypes": ["Egress"], "egress": [dns]},
    }
    kind = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
    policies = [{**kind, "metadata": {"name": name}, "spec": spec} for name, spec in specs.items()]
    kubectl("apply", "-n", namespace, "-f", "-", input=yaml.safe_dump_all(policies))
    # The last address is that of IPv6 if there is one.
    last = {name: pod["status"]["podIPs"][-1]["ip"] for name, pod in (("here", here), ("there", there))}
    urls = {name: f"http://{join_host_port(address, 8080)}" for name, address in last.items()}
    own, other = here["metadata"]["name"], there["metadata"]["name"]
    # Its own node may always reach it, and a pod itself.
    eventually(lambda: fetch_responses(kubectl, namespace, other, urls["there"], 1) == {other}, "an answer to itself")
    assert fetch_responses(kubectl, namespace, own, urls["there"], 2) == {other}
    ask = (
        f"exec 2>/dev/null; for url in {urls['here']} {urls['there']}; do timeout 3 wget -qO- $url || echo nobody; done"
    )
    script = f"{ask}; nslookup there.{namespace}.svc.cluster.local; true"
    for name in ("stranger", "lonely"):
        labels, command = f"--labels=app={name}", ("--command", "--", "sh", "-c", script)
        kubectl("run", name, "-n", namespace, f"--image={IMAGE}", "--restart=Never", labels, *command)
    for name, response in (("stranger", own), ("lonely", "nobody")):
        kubectl("wait", "-n", namespace, f"pod/{name}", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=60s")
        output = kubectl("logs", "-n", namespace, name).stdout.splitlines()
        assert output[:2] == [response, "nobody"], output
        assert any(line.startswith("Name:") for line in output), output


def test_source_ip_is_preserved_across_nodes(newest: Kubectl, worker: Worker, namespace: str) -> None:
    here = deploy(newest, namespace, server("here", "e2e"), "here")[0]
    there = deploy(newest, namespace, server("there", worker.name), "there")[0]
    # nc starts the shell with the connection as standard input, so netstat shows the sender's address.
    listen = "nc -l -p 9000 -e netstat -tn"
    listener = newest.popen(
        "exec", "-n", namespace, there["metadata"]["name"], "--", "sh", "-c", listen, stdout=-1, stderr=-1
    )
    ask = f"for i in $(seq 100); do nc -w 2 {there['status']['podIP']} 9000 </dev/null && break; sleep 0.5; done"
    received = newest("exec", "-n", namespace, here["metadata"]["name"], "--", "sh", "-c", ask, check=False).stdout
    listener.communicate(timeout=90)
    assert here["status"]["podIP"] in received, received


def test_logs_and_exec_reach_the_worker_over_verified_tls(newest: Kubectl, worker: Worker, namespace: str) -> None:
    newest(
        "run", "speaker", "-n", namespace, f"--image={IMAGE}", "--restart=Never", "--overrides",
        f'{{"spec":{{"nodeName":"{worker.name}"}}}}', "--", "sh", "-c", "echo spoken; sleep 600",
    )  # fmt: skip
    eventually(lambda: newest("logs", "-n", namespace, "speaker").stdout == "spoken\n", "its log")
    assert newest("exec", "-n", namespace, "speaker", "--", "hostname").stdout == "speaker\n"
    newest("delete", "pod", "-n", namespace, "speaker", "--grace-period=1")


def test_an_image_that_no_registry_has_comes_from_the_node_that_has_it(
    newest: Kubectl, worker: Worker, namespace: str, tmp_path: Path
) -> None:
    """Also after it was rebuilt. A worker's images are for others when an administrator says so."""
    architecture = GO_ARCHITECTURES[platform.machine()]

    def load(node: Host, name: str, text: str) -> None:
        layers = [toolbox_entries(), [LayerFileEntry("/note", text.encode())]]
        image = build_image(name, layers, {"Cmd": ["/bin/busybox", "cat", "/note"]}, architecture)
        (tmp_path / "image.tar").write_bytes(oci_archive(image))
        node.skiff("image", "load", str(tmp_path / "image.tar"))

    def begin(name: str, image: str, node: str) -> None:
        place = json.dumps({"spec": {"nodeName": node}})
        newest("run", name, "-n", namespace, f"--image={image}", "--restart=Never", f"--overrides={place}")

    def field(name: str, path: str) -> str:
        return newest("get", "pod", name, "-n", namespace, f"-o=jsonpath={{.status{path}}}").stdout

    def says(name: str, text: str) -> None:
        eventually(lambda: field(name, ".phase") == "Succeeded", f"the end of pod {name}")
        assert newest("logs", "-n", namespace, name).stdout == text

    for text in ("first", "second"):
        load(newest.cluster, "own:latest", text)
        begin(text, "own", worker.name)
        says(text, text)
    load(worker, "workers:1", "third")
    begin("too-early", "workers:1", "e2e")
    waits = ".containerStatuses[0].state.waiting.reason"
    eventually(lambda: field("too-early", waits) in ("ErrImagePull", "ImagePullBackOff"), "no image")
    newest("label", "node", worker.name, "node-role.kubernetes.io/image-source=")
    begin("third", "workers:1", "e2e")
    says("third", "third")


@pytest.mark.long
def test_a_worker_does_not_silently_run_an_old_build(
    newest: Kubectl, worker: Worker, namespace: str, tmp_path: Path
) -> None:
    def load(text: str) -> None:
        config = {"Cmd": ["/bin/echo", text]}
        image = build_image("skiff.local/app:latest", [toolbox_entries()], config, GO_ARCHITECTURES[platform.machine()])
        (tmp_path / "image.tar").write_bytes(oci_archive(image))
        newest.cluster.skiff("image", "load", str(tmp_path / "image.tar"))

    def run(name: str, image: str = "skiff.local/app") -> None:
        place = json.dumps({"spec": {"nodeName": worker.name}})
        newest("run", name, "-n", namespace, f"--image={image}", "--restart=Never", f"--overrides={place}")

    def warnings(name: str) -> str:
        selector = f"--field-selector=involvedObject.name={name},type=Warning"
        return newest("get", "events", "-n", namespace, selector).stdout

    load("old")
    run("first")
    newest("wait", "-n", namespace, "pod/first", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=60s")
    run("absent", "skiff.local/absent")
    assert "not found" in eventually(lambda: warnings("absent"), "a failed pull")
    load("new")
    kubelet = newest.cluster.pids()["kubelet"]
    os.kill(kubelet, signal.SIGSTOP)
    try:
        run("second")
        eventually(lambda: "newest build from node e2e: timed out" in warnings("second"), "a failed pull")
        eventually(lambda: "ImageMayBeOutdated" in warnings("second"), "a start with a warning", 90)
    finally:
        send_signal(kubelet, signal.SIGCONT)
    eventually(lambda: node_is_ready(newest, "e2e"), "Ready")


@pytest.mark.skipif(WITH_IPV6, reason="the NAT has only IPv4")
def test_worker_behind_nat_needs_no_flags(newest: Kubectl, worker: Worker, namespace: str) -> None:
    """Runs the checks of the suite `networks` on two layouts: WireGuard through NAT, and VXLAN through a switch that
    drops foreign sources.
    """
    with Topology(newest.cluster) as net:
        net.callback(newest, "delete", "node", "home", "--ignore-not-found")
        net.nat("nat", uplink="10.89.77.3/24", inside="192.168.1.1/24")
        switch = worker.cluster.switch
        net.switch.ip(f"link add cable master uplink up type veth peer name nat netns {switch.namespace}")
        switch.ip("link set nat master lan up")
        net.join(net.host("home", "192.168.1.1", inside="192.168.1.10/24"))
        net.callback(newest, "delete", "pods", "--all", "-n", namespace, "--force")
        Checks(newest, namespace=namespace).all()


def test_pods_of_a_lost_worker_come_back_elsewhere_and_it_rejoins_even_after_a_year(
    newest: Kubectl, worker: Worker, namespace: str
) -> None:
    first = deploy(newest, namespace, server("web", replicas=4), "web", 4)
    assert {pod["spec"]["nodeName"] for pod in first} == {"e2e", worker.name}
    worker.lose_power()
    eventually(lambda: not node_is_ready(newest, worker.name), "NotReady")

    def healed() -> bool:
        pods = newest.pods(namespace, "app=web")
        return [p["spec"]["nodeName"] for p in pods if is_ready(p)] == ["e2e"] * 4

    eventually(healed, "four ready pods on the node that is left")
    client = newest.pods(namespace, "app=web")[0]["metadata"]["name"]
    names = {pod["metadata"]["name"] for pod in newest.pods(namespace, "app=web")}
    assert fetch_responses(newest, namespace, client, f"http://web.{namespace}", 20) <= names
    expire_certificate(worker)
    rejected = worker.join(check=False)
    assert "the certificate of this node has expired; run `skiff token create --node-name " in rejected.stderr
    assert f"node {worker.name} already exists" in worker.join(*worker.join_flags(), check=False).stderr
    worker.join(*worker.cluster.skiff("token", "create", f"--node-name={worker.name}").stdout.split()[2:])
    assert node_is_ready(newest, worker.name)

    def cleared() -> bool:
        pods = newest.json("get", "pods", "-n", namespace, "-l", "app=web")["items"]
        return len(pods) == 4

    eventually(cleared, "the end of the pods that the worker had")
