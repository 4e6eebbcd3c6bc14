"""`skiffctl trace` with real containers on two nodes. The last test breaks the pod network."""

import json
import platform
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from component_base.pki import CertificateAuthority, CertificateUsage
from cri_shim.images.builtin_images import GO_ARCHITECTURES, find_busybox
from cri_shim.images.image_build import LayerFileEntry, build_image, oci_archive
from tests.e2e.cluster import Cluster, Kubectl, eventually, kubectls
from tests.e2e.worker import Worker, second_host

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]
TOOLBOX, NO_SHELL = "skiff.local/toolbox", "skiff.local/httpd:1"


@pytest.fixture(scope="module")
def worker(cluster: Cluster) -> Iterator[Worker]:
    try:
        with second_host(cluster) as host:
            host.join(*host.join_flags(), f"--node-name={host.name}", f"--node-ip={host.address}", host.cgroup_flag)
            yield host
    finally:
        cluster.run(kubectls()[-1], "delete", "node", "worker", "--ignore-not-found", check=False)


class Application:
    def __init__(self, kubectl: Kubectl, namespace: str) -> None:
        self._kubectl = kubectl
        self._namespace = f"--namespace={namespace}"

    def kubectl(self, command: str, manifest: object = None) -> None:
        self._kubectl(self._namespace, *command.split(), input=json.dumps(manifest))

    def serve(self, name: str, listen: str = "8080", image: str = TOOLBOX, node: str = "e2e") -> None:
        spec = json.dumps({"spec": {"nodeName": node, "terminationGracePeriodSeconds": 0}}).replace(" ", "")
        self.kubectl(f"run {name} --image={image} --overrides={spec} --command -- /bin/httpd -f -h /www -p {listen}")
        self.kubectl(f"expose pod {name} --port=80 --target-port=8080 --type=NodePort")

    def admit(self, peer: object) -> None:
        policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "only"}}
        self.kubectl("apply -f -", {**policy, "spec": {"podSelector": {}, "ingress": [{"from": [peer]}]}})

    def expect(self, arguments: str, code: int, summary: str, detail: str = "") -> None:
        def matches() -> bool:
            command = (sys.executable, "-m", "skiff.ctl", "trace", self._namespace, *arguments.split())
            result = self._kubectl.cluster.run(*command, check=False)
            print(f"$ skiffctl trace {arguments}\n{result.stdout}{result.stderr}")
            return result.returncode == code and summary in result.stdout.split("\n")[0] and detail in result.stdout

        eventually(matches, f"trace {arguments} reports {summary}", pause=2)


@pytest.fixture
def app(newest: Kubectl, namespace: str) -> Application:
    return Application(newest, namespace)


def test_listening_addresses(cluster: Cluster, app: Application, tmp_path: Path) -> None:
    files = [LayerFileEntry("/bin/httpd", Path(find_busybox()).read_bytes(), 0o755), LayerFileEntry("/www/a", b"a")]
    image = build_image(NO_SHELL, [files], {}, GO_ARCHITECTURES[platform.machine()])
    (tmp_path / "image.tar").write_bytes(oci_archive(image))
    cluster.skiff("image", "load", str(tmp_path / "image.tar"))
    app.serve("web")
    app.serve("local", "127.0.0.1:8080")
    app.serve("bare", image=NO_SHELL)
    app.serve("bare-local", "127.0.0.1:8080", NO_SHELL)
    app.kubectl("create rolebinding eve --clusterrole=edit --user=eve")
    app.kubectl("wait pods --all --for=condition=Ready --timeout=90s")
    app.expect("web bare --as=eve", 0, "connected", "accepted a connection from the apiserver")
    app.expect("web local --as=eve", 1, "listens only on 127.0.0.1:8080", "was refused")
    app.expect("web bare-local --as=eve", 1, "listens only on localhost:8080")
    app.expect("web pod/bare:81", 1, "nothing in pod bare listens on TCP port 81")
    app.expect("bare web", 0, "by inference", "no container has a shell")
    app.expect("web kubernetes.default:443 --as=eve", 0, "connected")
    app.expect("external svc/web", 0, "this machine connected")


def test_policies_ingress_and_lost_packets(cluster: Cluster, newest: Kubectl, worker: Worker, app: Application) -> None:
    app.serve("client")
    app.serve("web", node=worker.name)
    pair = CertificateAuthority.create("ca").issue("web", dns=["trace.test"], usages=CertificateUsage.SERVER)
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "tls"}, "type": "kubernetes.io/tls"}
    data = {"tls.crt": pair.certificate.decode(), "tls.key": pair.key.decode()}
    app.kubectl("apply -f -", {**secret, "stringData": data})
    app.kubectl("create ingress web --rule=trace.test/*=web:80,tls=tls")
    app.kubectl("wait pods --all --for=condition=Ready --timeout=90s")
    app.expect("client web", 0, "connected")
    app.expect("client web --no-probe", 3, "was not tested")
    node_cidr = newest.json("get", "node", "e2e")["spec"]["podCIDR"]
    app.admit({"ipBlock": {"cidr": node_cidr.replace(".0/24", ".1/32")}})
    app.expect("client web", 1, "NetworkPolicy only", "timed out")
    app.expect("external ingress/web", 0, "connected", "only allows ingress from node e2e")
    app.kubectl("delete networkpolicy only")
    rule = "chain output { type filter hook output priority 0; udp dport 8472 drop; }"
    cluster.run("nft", "-f", "-", input=f"table inet trace-test {{\n{rule}\n}}\n")
    try:
        app.expect("client web", 1, f"packets are lost between nodes e2e and {worker.name}")
    finally:
        cluster.run("nft", "delete", "table", "inet", "trace-test")
