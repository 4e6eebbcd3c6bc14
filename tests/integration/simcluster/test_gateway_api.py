"""The Gateway API with a real apiserver: its kinds as an addon."""

from __future__ import annotations

import asyncio

import pytest

from contracts.routes import (
    NAMESPACE,
    RouteBackend,
    RouteRule,
    VirtualHost,
    WeightedBackend,
    decode_routes_secret,
)
from controller_manager.addons.gateway.addresses import gateway_resource_name
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.ctl.__main__ import run
from skiff.node.addons import gateway_api
from skiff.node.addons.class_addons import CLASS_ADDONS
from skiff.testing import Cluster, ClusterError

pytestmark = pytest.mark.slow
ROUTE = {"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": {"name": "web"}}


async def test_gateway_crds_are_removed_unless_in_use(cluster: Cluster) -> None:
    addon = CLASS_ADDONS["gateway"]
    async with RestClient(KubeConfig.load(cluster.kubeconfig), "test") as client:
        assert await gateway_api.install(client) == len(gateway_api.objects()) + 1
        assert await gateway_api.install(client) == 0
        assert await addon.classes(client) == ["skiff"]
        created = cluster.create({**ROUTE, "spec": {"parentRefs": [{"name": "front"}], "rules": [{}]}})
        assert created["spec"]["rules"] == [{"matches": [{"path": {"type": "PathPrefix", "value": "/"}}]}]
        with pytest.raises(ClusterError, match="urlRewrite"):
            cluster.create({**ROUTE, "spec": {"rules": [{"filters": [{"type": "URLRewrite"}]}]}})
        theirs = f"{gateway_api.CRDS_PATH}/tcproutes.gateway.networking.k8s.io"
        await client.patch(theirs, {"metadata": {"annotations": {gateway_api.BUNDLE_VERSION_ANNOTATION: "v1.9.0"}}})
        assert await gateway_api.install(client, gateway_api.bundled_release()) == 0
        assert (await client.get(theirs))["metadata"]["annotations"][gateway_api.BUNDLE_VERSION_ANNOTATION] == "v1.9.0"
        assert await addon.remove(client) == ["skiff"]
        left = [item["spec"]["names"]["kind"] for item in (await client.get(gateway_api.CRDS_PATH))["items"]
                if not item["metadata"].get("deletionTimestamp")]  # fmt: skip
        assert left == ["HTTPRoute", "TCPRoute"]


GATEWAY = {
    "apiVersion": "gateway.networking.k8s.io/v1",
    "kind": "Gateway",
    "metadata": {"name": "front"},
    "spec": {"gatewayClassName": "skiff", "listeners": [{"name": "http", "port": 80, "protocol": "HTTP"}]},
}


async def test_a_route_is_published_for_the_proxies_and_withdrawn(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def why(what: str) -> str:
        assert run(["why", what]) == 1
        return capsys.readouterr().out

    monkeypatch.setenv("KUBECONFIG", str(cluster.kubeconfig))
    async with RestClient(KubeConfig.load(cluster.kubeconfig), "test") as client:
        await gateway_api.install(client)
    cluster.create(
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": {"ports": [{"port": 80}]}}
    )
    metadata = {"name": "web", "labels": {"kubernetes.io/service-name": "web"}}
    endpoints = {"addressType": "IPv4", "endpoints": [{"addresses": ["192.0.2.1"]}], "ports": [{"port": 80}]}
    cluster.create({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, **endpoints})
    rules = [{"backendRefs": [{"name": "web", "port": 80}]}]
    cluster.create({**ROUTE, "spec": {"parentRefs": [{"name": "front"}], "hostnames": ["a.example"], "rules": rules}})
    assert (await asyncio.to_thread(why, "httproute/web")).startswith("Gateway front does not exist")
    cluster.create(GATEWAY)
    assert cluster.wait("gateway/front", "Accepted") is not None
    cluster.advance_clock(seconds=2)  # statuses come a second after what they tell of
    cluster.wait_until_idle()
    name = f"secret/{gateway_resource_name('default/front')}"
    service = f"service/{gateway_resource_name('default/front')}"  # with an address pool, each Gateway has its own
    published = cluster.get(name, NAMESPACE)
    assert published is not None
    (listener,) = decode_routes_secret(published["data"]).listeners
    rule = RouteRule(shares=(WeightedBackend(RouteBackend("default", "web")),), source="HTTPRoute/default/web")
    (port,) = (cluster.get(service, NAMESPACE) or {})["spec"]["ports"]
    assert (listener.port, listener.sites) == (port["targetPort"], (VirtualHost("a.example", (rule,)),))
    route = cluster.get("httproute/web")
    assert route is not None
    assert {cond["status"] for cond in route["status"]["parents"][0]["conditions"]} == {"True"}
    cluster.patch("httproute/web", {"spec": {"parentRefs": [{"name": "front", "port": 81}]}})
    cluster.wait_until_idle()
    cluster.advance_clock(seconds=2)
    cluster.wait_until_idle()
    output = "Gateway front has no listener with port 81 that is accepted"
    assert (await asyncio.to_thread(why, "httproute/web")).startswith(output)
    cluster.delete("gateway/front")
    cluster.wait_until_idle()
    cluster.advance_clock(seconds=2)
    cluster.wait_until_idle()
    assert (cluster.get(name, NAMESPACE), cluster.get(service, NAMESPACE)) == (None, None)
    assert (cluster.get("httproute/web") or {})["status"]["parents"] == []
