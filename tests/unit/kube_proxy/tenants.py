"""The Ingress and Gateway controllers with several namespaces, in front of a real HAProxy."""

from __future__ import annotations

import asyncio
import base64
import json
import ssl
from typing import Any

import httpx
from msgspec.structs import replace

from component_base.pki import CertificateAuthority, CertificateUsage
from contracts import ingress_settings, routes
from controller_manager.addons.gateway import controller as gateways
from controller_manager.addons.gateway.kinds import API_PATH
from controller_manager.addons.ingress.controller import IngressController
from controller_manager.addons.ingress.views import CLASSES, INGRESSES
from kube_proxy.views import EndpointSlice
from tests.support.waiting import SECONDS
from tests.unit.controller_manager.caches import VIEWS
from tests.unit.controller_manager.harness import ControllerHarness, merge
from tests.unit.kube_proxy.ingress_harness import SLICES, ProxyHarness, Server

SECRETS, SERVICES, NAMESPACES = "/api/v1/secrets", "/api/v1/services", "/api/v1/namespaces"
GATEWAYS, SETS, ROUTES = f"{API_PATH}/gateways", f"{API_PATH}/listenersets", f"{API_PATH}/httproutes"
CA = CertificateAuthority.create("tenants")
Annotations = dict[str, str] | None


def nginx(**values: str) -> dict[str, str]:
    return {f"nginx.ingress.kubernetes.io/{name.replace('_', '-')}": value for name, value in values.items()}


def listener(hostname: str = "", allowed: str = "Same", secret: str = "", **selector: str) -> dict[str, Any]:
    port: dict[str, Any] = {"port": 80, "protocol": "HTTP"}
    if secret:
        port = {"port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": [{"name": secret}]}}
    namespaces = {"from": allowed, "selector": {"matchLabels": selector}}
    return {"name": hostname + secret, "hostname": hostname, "allowedRoutes": {"namespaces": namespaces}, **port}


class Tenants(ControllerHarness):
    """Each namespace has a Service of its own name. Objects are given as `namespace/name`, with unique names."""

    def __init__(self, harness: ProxyHarness, is_shared: bool = True) -> None:
        super().__init__()
        self.harness, self._is_shared = harness, is_shared
        self._created: dict[str, int] = {}
        #: While true, changes are stored but not reconciled.
        self.is_down = False
        self.restart()
        self.put(CLASSES, {"metadata": {"name": "skiff"}, "spec": {"controller": routes.INGRESS_CONTROLLER}})
        spec = {"controllerName": routes.GATEWAY_CONTROLLER}
        self.put(f"{API_PATH}/gatewayclasses", {"metadata": {"name": "skiff"}, "spec": spec})

    def put(self, collection: str, body: dict[str, Any]) -> dict[str, Any]:
        """Drops null fields, as the apiserver does."""
        return super().put(collection, merge({}, body))

    def restart(self) -> None:
        """Replaces both controllers by new ones, which know only what is stored."""
        informers = self.caches.informers
        gateway = gateways.GatewayController(
            informers, self.caches.api.client(), self.caches.clock, is_shared=self._is_shared
        )
        paths = {name: f"{API_PATH}/{name}" for name in gateways.ALWAYS_WATCHED | gateways.WATCHED_ON_DEMAND}
        task: Any = None
        for name, path in (paths | {gateways.CONFIG_MAPS: gateways.CONFIG_MAPS}).items():
            gateway._dynamic_informers[name], gateway.watch_tasks[name] = (
                informers.informer_for(path, VIEWS[path]),
                task,
            )
            gateway._dynamic_informers[name].synced.set()
        gateway._watched = gateway.watch_tasks.keys()
        self._controllers = {"ingresses": IngressController(informers), "gateways": gateway}
        self._due = dict.fromkeys(self._controllers, self.now)
        for controller in self._controllers.values():
            controller.watch(lambda key: self._due.update({key: self.now}))
        for informer in gateway._dynamic_informers.values():
            gateway._add_handler(informer)
        self.is_down = False

    def reconcile(self) -> None:
        """Runs the controllers as their watches and timers request, for 20 virtual seconds."""
        for _ in range(0 if self.is_down else 20):
            self.now += 1
            for key in [key for key, due in self._due.items() if due <= self.now]:
                del self._due[key]
                self.controller = self._controllers[key]
                if (wait := self.step(key).requeue_after) is not None:
                    self._due.setdefault(key, self.now + wait)
        assert self.is_down or all(due > self.now + 1 for due in self._due.values()), "the controllers keep writing"

    def apply(self, collection: str, key: str, annotations: Annotations = None, **body: Any) -> None:
        namespace, name = key.split("/")
        if (NAMESPACES, namespace) not in self.objects:
            self.put(NAMESPACES, {"metadata": {"name": namespace, "labels": {"name": namespace}}})
            self.put(
                SERVICES, {"metadata": {"name": namespace, "namespace": namespace}, "spec": {"ports": [{"port": 80}]}}
            )
        created = f"{2000 + self._created.setdefault(key, len(self._created))}-01-01T00:00:00Z"
        metadata = {"name": name, "namespace": namespace, "creationTimestamp": created}
        self.put(collection, {"metadata": {**metadata, "annotations": annotations or {}}, **body})
        self.reconcile()

    def edit(self, collection: str, name: str, **metadata: Any) -> None:
        self.put(collection, merge(self.objects[collection, name], {"metadata": metadata}))
        self.reconcile()

    def settings(self, **data: str) -> None:
        metadata = {"name": ingress_settings.CONFIG_MAP, "namespace": "kube-system"}
        self.put(ingress_settings.CONFIG_MAPS, {"metadata": metadata, "data": data})
        self.reconcile()

    def secret(self, key: str, data: dict[str, bytes]) -> None:
        self.apply(SECRETS, key, data={name: base64.b64encode(value).decode() for name, value in data.items()})

    def certificate(self, key: str, *hosts: str) -> None:
        pair = CA.issue(key, dns=list(hosts), usages=CertificateUsage.SERVER)
        self.secret(key, {"tls.crt": pair.certificate, "tls.key": pair.key})

    def ingress(self, key: str, url: str, annotations: Annotations = None, **spec: Any) -> None:
        host, _, path = url.partition("/")
        backend = {"service": {"name": key.partition("/")[0], "port": {"number": 80}}}
        rules = [{"host": host, "http": {"paths": [{"path": f"/{path}", "backend": backend}]}}]
        self.apply(INGRESSES, key, annotations, spec={"ingressClassName": "skiff", "rules": rules, **spec})

    def gateway(self, key: str, *listeners: dict[str, Any], **spec: Any) -> None:
        self.apply(GATEWAYS, key, spec={"gatewayClassName": "skiff", "listeners": listeners, **spec})

    def route(self, key: str, parent: str, url: str, annotations: Annotations = None, **rule: Any) -> None:
        (host, _, path), (namespace, name) = url.partition("/"), parent.split("/")
        ref = {
            "kind": "ListenerSet" if (SETS, name) in self.objects else "Gateway",
            "namespace": namespace,
            "name": name,
        }
        rule.setdefault("matches", [{"path": {"type": "PathPrefix", "value": f"/{path}"}}])
        rule.setdefault("backendRefs", [{"kind": "Service", "name": key.partition("/")[0], "port": 80}])
        self.apply(ROUTES, key, annotations, spec={"parentRefs": [ref], "hostnames": host.split(), "rules": [rule]})

    @property
    def reasons(self) -> set[str]:
        return {reason for reason, _ in self.events}

    def published(self) -> dict[str, dict[str, Any]]:
        return {name: secret for name, secret in self.all(SECRETS).items() if secret.get("type") == routes.SECRET_TYPE}

    def downgrade(self, annotation: str) -> None:
        """Leaves what an earlier version stored: the same routes, without claims and without `annotation`."""
        self.is_down = True
        for (collection, name), body in list(self.objects.items()):
            if annotation in body["metadata"].get("annotations", ()):
                self.edit(collection, name, annotations={annotation: None})
        for secret in self.published().values():
            document = {"listeners": json.loads(base64.b64decode(secret["data"]["routes"]))["listeners"]}
            change: dict[str, Any] = {"data": {"routes": base64.b64encode(json.dumps(document).encode()).decode()}}
            if gateways.APPLIED_ANNOTATION in secret["metadata"]["annotations"]:
                change["metadata"] = {"annotations": {gateways.APPLIED_ANNOTATION: "earlier"}}
            self.put(SECRETS, merge(secret, change))

    async def sync(self) -> None:
        """Starts a HAProxy with what is published, so that no old worker can respond."""
        self.reconcile()
        harness = self.harness
        for key, _ in list(harness.secrets.items()):
            harness.listen(name=key.partition("/")[2], event="DELETED")
        await harness.proxy.sync()
        for name in self.all(NAMESPACES).keys() - harness.servers.keys():
            server = harness.servers[name] = Server(name)
            metadata = {"name": name, "namespace": name, "labels": {"kubernetes.io/service-name": name}}
            ports = [{"name": "", "port": server.port, "protocol": "TCP"}]
            body = {
                "metadata": metadata,
                "addressType": "IPv4",
                "endpoints": [{"addresses": ["127.0.0.1"]}],
                "ports": ports,
            }
            harness.apply(harness.informers.informer_for(SLICES, EndpointSlice), body)
        for number, secret in enumerate(self.published().values()):
            document = routes.decode_routes_secret(secret["data"])
            listeners = tuple(
                replace(
                    listener,
                    port=harness.https if listener.tls else harness.http,
                    tls_port=listener.tls_port and harness.https,
                )
                for listener in document.listeners
            )
            data = routes.encode_routes_secret(replace(document, listeners=listeners))
            metadata = {"name": f"{number:03}", "namespace": "n", "annotations": secret["metadata"]["annotations"]}
            harness.apply(harness.secrets, {"metadata": metadata, "data": data})
        await harness.proxy.sync()

    async def who(self, *urls: str) -> list[str]:
        """Returns for each `HOST/PATH` the namespace that responds, or the status."""
        await self.sync()
        return [await self.harness.who(host, f"/{path}") for host, _, path in (url.partition("/") for url in urls)]

    async def certificate_of(self, host: str) -> str:
        """Returns the key of the Secret whose certificate a client gets."""
        context = ssl.create_default_context(cadata=CA.certificate_pem.decode())
        _, writer = await asyncio.open_connection("127.0.0.1", self.harness.https, ssl=context, server_hostname=host)
        subject = dict(part[0] for part in writer.get_extra_info("peercert")["subject"])
        writer.close()
        return str(subject["commonName"])

    async def log_in(self, host: str, password: str, source: str = "127.0.0.1", user: str = "ann") -> int:
        transport = httpx.AsyncHTTPTransport(local_address=source, verify=False)
        async with httpx.AsyncClient(transport=transport, trust_env=False, timeout=SECONDS) as client:
            url = f"http://127.0.0.1:{self.harness.http}"
            return (await client.get(url, headers={"host": host}, auth=(user, password))).status_code
