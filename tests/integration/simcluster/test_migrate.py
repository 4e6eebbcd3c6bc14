"""`skiffctl migrate ingress` with a real apiserver, which accepts what it prints."""

from __future__ import annotations

import asyncio

import pytest

from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.ctl.__main__ import run
from skiff.node.addons import gateway_api
from skiff.testing import Cluster

pytestmark = pytest.mark.slow
MANIFEST = """
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {ports: [{name: http, port: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop
  annotations:
    nginx.ingress.kubernetes.io/rewrite-target: /$2
    nginx.ingress.kubernetes.io/ssl-redirect: "true"
    nginx.ingress.kubernetes.io/enable-cors: "true"
    nginx.ingress.kubernetes.io/app-root: /start
    nginx.ingress.kubernetes.io/proxy-read-timeout: "60"
spec:
  tls: [{hosts: [shop.example.com, "*.example.com"], secretName: shop-tls}]
  defaultBackend: {service: {name: web, port: {name: http}}}
  rules:
  - host: shop.example.com
    http:
      paths:
      - {path: /api(/|$)(.*), pathType: ImplementationSpecific, backend: {service: {name: web, port: {name: http}}}}
      - {path: "/v[12]", pathType: ImplementationSpecific, backend: {service: {name: web, port: {number: 8080}}}}
  - host: "*.example.com"
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 8080}}}}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: next
  annotations:
    nginx.ingress.kubernetes.io/canary: "true"
    nginx.ingress.kubernetes.io/canary-by-header: X-Next
    nginx.ingress.kubernetes.io/canary-weight: "10"
spec:
  rules:
  - host: "*.example.com"
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 8080}}}}]}
"""


async def test_api_accepts_migrate_output(
    cluster: Cluster, tmp_path_factory: pytest.TempPathFactory, capsys: pytest.CaptureFixture[str]
) -> None:
    async with RestClient(KubeConfig.load(cluster.kubeconfig), "test") as client:
        await gateway_api.install(client)
    old, new = (tmp_path_factory.mktemp("manifests") / name for name in ("old.yaml", "new.yaml"))
    old.write_text(MANIFEST)

    async def skiffctl(*words: str) -> str:
        assert await asyncio.to_thread(run, [*words]) == 0
        return capsys.readouterr().out

    await skiffctl("apply", "-f", str(old))
    cluster.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "front"}})
    new.write_text(await skiffctl("migrate", "ingress", "-A", "-n", "front"))  # with a grant for the certificate
    printed = await skiffctl("apply", "-f", str(new))
    assert printed.count("httproute") == 5
    assert "referencegrant.gateway.networking.k8s.io/shop-tls created" in printed
    # From files it is the same, since these have the Service.
    assert await skiffctl("migrate", "ingress", "-f", str(old), "-n", "default") == await skiffctl("migrate", "ingress")
