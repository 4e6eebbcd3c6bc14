"""`cluster.trace` and `skiffctl trace` with a real apiserver and controllers. tests/e2e has the test connections."""

import asyncio
import json

import pytest

from apimachinery import Obj
from component_base.pki import CertificateAuthority
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.ctl.__main__ import run
from skiff.node.addons import gateway_api
from skiff.testing import Cluster, ClusterError

pytestmark = pytest.mark.slow
VERSIONS = dict.fromkeys(("Ingress", "NetworkPolicy"), "networking.k8s.io/v1")
VERSIONS |= dict.fromkeys(("Gateway", "HTTPRoute"), "gateway.networking.k8s.io/v1")
WEB = {"selector": {"app": "web"}, "ports": [{"name": "http", "port": 80, "targetPort": 8080}]}


def manifest(kind: str, name: str, /, **spec: object) -> Obj:
    metadata = {"name": name, "labels": {"app": name}}
    return {"apiVersion": VERSIONS.get(kind, "v1"), "kind": kind, "metadata": metadata, "spec": spec}


def pod(name: str, image: str = "skiff.local/toolbox", **spec: object) -> Obj:
    return manifest("Pod", name, containers=[{"name": "main", "image": image}], **spec)


def expect(cluster: Cluster, table: str) -> None:
    """Checks lines of source, destination, the blocking stage or else the verdict, and words of a message or fix."""
    cluster.wait_until_idle()
    for line in table.strip().splitlines():
        source, destination, outcome, *words = line.split()
        result = cluster.trace(source, destination)
        assert (result.blocked_at or result.verdict) == outcome, (line, result)
        assert " ".join(words) in f"{result.hops} {result.notes}", line


@pytest.fixture(autouse=True)
def application(cluster: Cluster) -> None:
    cluster.apply(pod("web", hostname="one", subdomain="peers"), pod("client"), manifest("Service", "web", **WEB))


def test_names_services_and_listeners(cluster: Cluster) -> None:
    cluster.apply(
        pod("nginx", "nginx"),
        pod("host", hostNetwork=True),
        manifest("Service", "peers", **WEB, clusterIP="None"),
        manifest("Service", "open", **WEB, type="LoadBalancer", loadBalancerSourceRanges=["192.0.2.0/24"]),
        manifest("Service", "typo", selector={"app": "wbe"}, ports=[{"port": 80}]),
        manifest("Service", "named", selector={"app": "web"}, ports=[{"port": 80, "targetPort": "http"}]),
        manifest("Service", "alias", type="ExternalName", externalName="web.default.svc.cluster.local"),
        manifest("Service", "loop", type="ExternalName", externalName="loop.default.svc.cluster.local"),
    )
    table = f"""
        client web reachable
        client svc/web:http reachable
        client {cluster.list("services", "app=web")[0]["spec"]["clusterIP"]}:80 reachable
        client alias:80 reachable
        client loop:80 dns loop
        client web:8080 service 8080 is its targetPort
        client webb:80 dns use the Service web
        kube-system/labels: web:80 dns use web.default
        kube-system/labels: web.default:80 reachable
        client web.default.svc.cluster.lokal:80 undetermined cluster domain
        host web:80 dns ClusterFirstWithHostNet
        client typo:80 endpoints app=wbe matches no pod
        client named:80 endpoints port named http
        client one.peers:8080 reachable
        client two.peers:8080 endpoints hostnames: one
        client peers:80 listener targetPort does not apply
        client localhost:5432 listener the pod itself
        client pod/nginx:80 undetermined simulate_pods
        client example.com:443 undetermined
        client 192.0.2.1:443 undetermined
        external svc/web service internal to the cluster
        192.0.2.9 svc/open reachable
        198.51.100.9 svc/open service loadBalancerSourceRanges
    """
    expect(cluster, table)
    expect(cluster, "client web.default.svc.:80 dns lacks the cluster domain")
    cluster.apply(manifest("Service", "dns", **WEB) | {"metadata": {"name": "kube-dns", "namespace": "kube-system"}})
    expect(cluster, "client web dns Service kube-dns has no ready endpoints")
    assert cluster.trace("client", "postgres://user:secret@web:80/db").destination == "postgres://web:80/db"
    with pytest.raises(ClusterError, match='Pod "nobody" not found'):
        cluster.trace("nobody", "web")


def test_policies_permissions_and_exit_codes(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    peers = [{"podSelector": {"matchLabels": {"app": "client"}}}, {"namespaceSelector": {"matchLabels": {"a": "b"}}}]
    rule = {"from": peers, "ports": [{"port": 8080}]}
    cluster.apply(
        manifest("NetworkPolicy", "clients", podSelector={}, ingress=[rule]),
        manifest("NetworkPolicy", "jail", podSelector={"matchLabels": {"jail": "yes"}}, policyTypes=["Egress"]),
    )
    assert run(["create", "rolebinding", "eve", "--clusterrole=view", "--user=eve"]) == 0
    table = """
        client web reachable NetworkPolicy clients allows
        labels:app=other web ingress-policy allows ingress from pods with app=client
        labels:app=client,jail=yes web egress-policy jail does not allow DNS queries
        kube-system/labels:app=client svc/web ingress-policy
        node/node-1 svc/web reachable its own node
        any svc/web reachable some clients
        any pod/web:81 ingress-policy all clients
    """
    expect(cluster, table)
    assert run(["trace", "client", "web"]) == 0
    assert run(["trace", "client", "web", "--no-probe"]) == 3
    assert run(["trace", "client", "web", "--protocol=udp"]) == 1
    assert run(["trace", "client", "web:99999"]) == 2
    assert run(["trace", "labels:", "web", "--as=eve"]) == 1
    capsys.readouterr()
    assert run(["trace", "kube-system/labels:", "svc/web", "--as=eve", "-o", "json"]) == 3
    unchecked = [hop["stage"] for hop in json.loads(capsys.readouterr().out)["hops"] if hop["basis"] == "not-checked"]
    assert unchecked == ["egress-policy", "ingress-policy", "listener"]


def test_ingresses_and_certificates(cluster: Cluster) -> None:
    def ingress(name: str, port: int = 80, **spec: object) -> Obj:
        path = {"path": "/api", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": port}}}}
        rules = [{"host": f"{name}.test", "http": {"paths": [path]}}]
        return manifest("Ingress", name, rules=rules, tls=[{"hosts": [f"{name}.test"], "secretName": "tls"}], **spec)

    pair = CertificateAuthority.create("ca").issue("shop", dns=["shop.test"], days=0.001)
    data = {"tls.crt": pair.certificate.decode(), "tls.key": pair.key.decode()}
    cluster.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "tls"}, "stringData": data})
    cluster.apply(ingress("shop"), ingress("port", 8080), ingress("class", ingressClassName="traefik"))
    table = """
        external https://shop.test/api/cart reachable
        any ingress/shop reachable
        external http://shop.test/apis route no rule matches
        external http://port.test/api service has no TCP port 8080
        external https://port.test/api certificate not valid for port.test
        external http://class.test/api route "traefik" does not exist
        external http://other.test/ undetermined
    """
    expect(cluster, table)
    cluster.add_nodes(1)
    cluster.apply(manifest("NetworkPolicy", "deny", podSelector={}))
    cluster.advance_clock(seconds=100)
    expect(cluster, "external ingress/shop certificate expired\nexternal http://shop.test/api ingress-policy node-2")


@pytest.mark.long
def test_http_routes(cluster: Cluster) -> None:
    async def install() -> None:
        async with RestClient(KubeConfig.load(cluster.kubeconfig)) as client:
            await gateway_api.install(client)

    def route(name: str, parent: Obj, **backend: str) -> Obj:
        rules = [{"backendRefs": [{"name": "web", "port": 80, **backend}]}]
        rules += [{"matches": [{"path": {"value": "/old"}}], "backendRefs": [{"name": "gone", "port": 80}]}]
        return manifest("HTTPRoute", name, parentRefs=[parent], hostnames=[f"{name}.test"], rules=rules)

    asyncio.run(install())
    cluster.apply(
        manifest(
            "Gateway", "front", gatewayClassName="skiff", listeners=[{"name": "a", "port": 80, "protocol": "HTTP"}]
        ),
        route("shop", {"name": "front"}),
        route("orphan", {"name": "back"}),
        route("section", {"name": "front", "sectionName": "b"}),
        route("foreign", {"name": "front"}, namespace="kube-system"),
    )
    cluster.wait("gateway/front", "Programmed")
    table = """
        external http://shop.test/ reachable
        external http://shop.test/old/x service Service gone
        external https://shop.test/ route no rule matches
        any httproute/shop service Service gone
        external http://orphan.test/ route Gateway back
        external http://section.test/ route NoMatchingParent
        external http://foreign.test/ route RefNotPermitted
    """
    expect(cluster, table)


def test_a_protected_nginx_path_is_found_through_the_alias_of_another_ingress(cluster: Cluster) -> None:
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    for name, path, annotations in (
        ("open", "/", {"use-regex": "true", "server-alias": "alias.example.com"}),
        ("admin", "/admin/.*", {"allowlist-source-range": "10.0.0.0/8"}),
    ):
        paths = [{"path": path, "pathType": "ImplementationSpecific", "backend": backend}]
        rules = [{"host": "example.com", "http": {"paths": paths}}]
        ingress = manifest("Ingress", name, ingressClassName="nginx", rules=rules)
        ingress["metadata"]["annotations"] = {f"nginx.ingress.kubernetes.io/{k}": v for k, v in annotations.items()}
        cluster.apply(ingress)
    cluster.wait_until_idle()
    for path, name in (("/Admin/users", "admin"), ("/other", "open")):
        assert f"Ingress {name} routes" in str(cluster.trace("client", f"http://alias.example.com{path}").hops)
