"""What must work between any two nodes, whatever the network.

There is one pod per node. Clients and the TLS server run in its network namespace, which needs no further images.
"""

import base64
import json
import socket
import ssl
import subprocess
import tempfile
import threading
import uuid
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import permutations
from pathlib import Path
from typing import Any

from pyroute2 import netns

from apimachinery import Obj
from component_base.hosts import join_host_port
from tests.e2e.cluster import Kubectl, eventually
from tests.support.waiting import TIMEOUT_FACTOR

LARGE = 3_000_000
GROUP = "networks.skiff.test"


@dataclass(frozen=True)
class Pod:
    """A pod and its Service, both named after their node."""

    name: str
    ips: list[str]
    cluster_ips: list[str]
    netns: str

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(["nsenter", f"--net={self.netns}", *command], capture_output=True, text=True, check=False)

    def mtu(self) -> int:
        return int(json.loads(self.run("ip", "-json", "link", "show", "eth0").stdout)[0]["mtu"])

    def fetch(self, address: str, port: int = 8080, path: str = "", seconds: int = 3 * TIMEOUT_FACTOR) -> str:
        """Returns the response's body, or "" without one."""
        url = f"{'https' if port == 443 else 'http'}://{join_host_port(address, port)}/{path}"
        return self.run("curl", "-sk", "--noproxy", "*", "-m", str(seconds), url).stdout.strip()


class Checks:
    def __init__(self, kubectl: Kubectl, nodes: Sequence[str] = (), namespace: str = "default") -> None:
        """Starts a pod on each of the nodes, by default on all."""
        self._namespace = namespace
        self._kubectl = partial(kubectl, f"--namespace={namespace}")
        nodes = nodes or self._kubectl("get", "nodes", "-o=jsonpath={.items[*].metadata.name}").stdout.split()
        marker = uuid.uuid4().hex
        self._apply(*(manifest for node in nodes for manifest in _web_server(node, marker)))
        self._kubectl("wait", "--for=condition=Ready", "--timeout=90s", *(f"pod/{node}" for node in nodes))
        self.pods: dict[str, Pod] = {}
        for node in nodes:
            pod, service = json.loads(self._kubectl("get", "pod,service", node, "-o=json").stdout)["items"]
            pid = eventually(partial(_pid_of, f"^httpd .*/{marker}-{node}$"), f"the server on {node}")
            ips = [entry["ip"] for entry in pod["status"]["podIPs"]]
            self.pods[node] = Pod(node, ips, service["spec"]["clusterIPs"], f"/proc/{pid}/ns/net")
        assert len(self.pods) > 1

    def all(self) -> None:
        self.traffic()
        for pod in self.pods.values():
            self.kubelet(pod)
            self.extensions(pod)
        self.network_policy()
        for name in self.pods:
            eventually(partial(self._kubectl, "top", "node", name), f"metrics of node {name}", pause=1)

    def traffic(self) -> None:
        """Checks pod IPs, Services and 3 MB, from each pod to each other one."""
        for source, target in permutations(self.pods.values(), 2):
            for address, port in (*((ip, 8080) for ip in target.ips), *((ip, 80) for ip in target.cluster_ips)):
                what = f"a response to {source.name} from {target.name} at {address}"
                assert eventually(partial(source.fetch, address, port), what, 60) == target.name
                assert len(source.fetch(address, port, "large", 30 * TIMEOUT_FACTOR)) == LARGE, what

    def kubelet(self, pod: Pod) -> None:
        """Checks logs and exec, and DNS and the API from inside the pod."""
        assert eventually(lambda: self._kubectl("logs", pod.name).stdout, f"the log of {pod.name}", 30) == "started\n"
        lookups = (f"wget -qO- http://{name}.{self._namespace}.svc.cluster.local" for name in self.pods)
        script = "; ".join([*lookups, "echo $KUBERNETES_SERVICE_HOST"])
        *names, api = self._kubectl("exec", pod.name, "--", "sh", "-ec", script).stdout.split()
        assert names == list(self.pods)
        assert "gitVersion" in pod.fetch(api, 443, "version"), f"the API from {pod.name}"

    def network_policy(self) -> None:
        """Denies everything, then allows the pods by label, which only works if source addresses are preserved."""
        policy = _object("networking.k8s.io/v1", "NetworkPolicy", "test")
        pods = list(self.pods.values())
        pairs = [(pods[index - 1], ip) for index, pod in enumerate(pods) for ip in pod.ips]
        self._apply(policy | {"spec": {"podSelector": {}}})
        eventually(lambda: not any(source.fetch(ip, seconds=1) for source, ip in pairs), "isolation")
        self._apply(policy | {"spec": {"podSelector": {}, "ingress": [{"from": [{"podSelector": {}}]}]}})
        eventually(lambda: all(source.fetch(ip) for source, ip in pairs), "responses to allowed pods")
        self._kubectl("delete", "networkpolicy", "test")

    def extensions(self, pod: Pod) -> None:
        """Checks that the apiserver reaches an admission webhook and an aggregated API in the pod."""
        with _tls_server(pod, f"{pod.name}.{self._namespace}.svc") as ca:
            target = {"service": {"namespace": self._namespace, "name": pod.name}, "caBundle": ca}
            rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["resourcequotas"]}
            webhook: Obj = {"name": GROUP, "clientConfig": target, "rules": [rule], "sideEffects": "None"}
            webhook["admissionReviewVersions"] = ["v1"]
            api = {**target, "group": GROUP, "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1}
            self._apply(
                _object("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", GROUP, webhooks=[webhook]),
                _object("apiregistration.k8s.io/v1", "APIService", f"v1.{GROUP}", spec=api),
            )

            def call_both() -> bool:
                denial = self._kubectl("create", "quota", "test", "--dry-run=server", check=False).stderr
                assert f"served by {pod.name}" in denial, denial
                return f"served by {pod.name}" in self._kubectl("get", f"--raw=/apis/{GROUP}/v1/things").stdout

            try:
                eventually(call_both, f"calls of the webhook and the aggregated API on {pod.name}", 40)
            finally:
                self._kubectl("delete", f"validatingwebhookconfiguration/{GROUP}", f"apiservice/v1.{GROUP}")

    def _apply(self, *objects: Obj) -> None:
        self._kubectl("apply", "--server-side", "--validate=false", "-f-", input="\n".join(map(json.dumps, objects)))


def _object(version: str, kind: str, name: str, **fields: Any) -> Obj:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, "labels": {"app": name}}, **fields}


def _web_server(node: str, marker: str) -> list[Obj]:
    root = f"/{marker}-{node}"
    script = f"""mkdir {root}; hostname > {root}/index.html; head -c {LARGE} /dev/zero > {root}/large
        echo started; exec httpd -f -p 8080 -h {root}"""
    container = {"name": "web", "image": "skiff.local/toolbox", "command": ["sh", "-ec", script]}
    ports = [{"name": "http", "port": 80, "targetPort": 8080}, {"name": "https", "port": 443}]
    service = {"selector": {"app": node}, "ports": ports, "ipFamilyPolicy": "PreferDualStack"}
    pod = {"nodeName": node, "containers": [container], "terminationGracePeriodSeconds": 0}
    return [_object("v1", "Pod", node, spec=pod), _object("v1", "Service", node, spec=service)]


def _pid_of(pattern: str) -> str:
    return subprocess.run(["pgrep", "-of", pattern], capture_output=True, text=True, check=False).stdout.strip()


@contextmanager
def _tls_server(pod: Pod, name: str) -> Iterator[str]:
    """Serves a denying webhook and an empty API on the pod's port 443. Yields the CA bundle in base64."""
    signature = {"message": f"served by {pod.name}"}

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self._respond({"kind": "APIResourceList", "groupVersion": f"{GROUP}/v1", "resources": [], **signature})

        def do_POST(self) -> None:
            review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            self._respond(
                review | {"response": {"uid": review["request"]["uid"], "allowed": False, "status": signature}}
            )

        def _respond(self, body: Obj) -> None:
            data = json.dumps(body).encode()
            self.send_response_only(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with tempfile.TemporaryDirectory() as directory:
        request = (
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out crt -subj /CN=t"
        )
        arguments = [*request.split(), "-addext", f"subjectAltName=DNS:{name}"]
        subprocess.run(arguments, cwd=directory, check=True, capture_output=True)
        tls.load_cert_chain(f"{directory}/crt", f"{directory}/key")
        ca = base64.b64encode(Path(directory, "crt").read_bytes()).decode()
    family = socket.AF_INET6 if ":" in pod.ips[0] else socket.AF_INET
    with open(pod.netns) as namespace, ThreadPoolExecutor(1, "pod", netns.setns, (namespace.fileno(),)) as inside:
        listener = inside.submit(socket.create_server, (pod.ips[0], 443), family=family).result()
    with ThreadingHTTPServer(("", 0), Handler, bind_and_activate=False) as server:
        server.socket.close()
        server.socket = tls.wrap_socket(listener, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, args=(0.1,), daemon=True).start()
        try:
            yield ca
        finally:
            server.shutdown()
