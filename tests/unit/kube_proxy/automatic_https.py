"""The ACME controller next to the Ingress and Gateway controllers of `Tenants`."""

from typing import Any

from apimachinery import Obj
from contracts.ingress_settings import ACME_NAMESPACE
from controller_manager.addons.automatic_https import controller
from tests.unit.controller_manager.harness import merge
from tests.unit.kube_proxy.tenants import SECRETS, SERVICES, Tenants


class AcmeHarness:
    """Is the controller's API client, clock and event recorder. Like its role, it allows only one namespace."""

    def __init__(self, tenants: Tenants, **settings: str) -> None:
        self.tenants = tenants
        self.events: list[str] = []
        tenants.settings(acmeEmail="admin@example.com", **settings)

    async def run(self) -> None:
        """Starts a new controller, which knows only what is stored, and runs it until its queue is empty."""
        for service in self.tenants.all(SERVICES).values():
            self.tenants.put(SERVICES, {**service, "status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}})
        fake: Any = self
        acme = controller.AcmeController(self.tenants.caches.informers, fake, fake, fake)
        queue = {controller.ROUTES_KEY: None}
        acme.watch(queue.setdefault)
        while queue:
            await acme.sync(queue.popitem()[0], self.now())
        self.tenants.reconcile()

    def now(self) -> float:
        return self.tenants.now

    def event(self, reference: Obj, _type: str, reason: str, message: str) -> None:
        assert reference["uid"] == f"uid-{reference['name']}"
        self.events.append(f"{reference['kind']} {reference['name']} {reason} {message}")

    async def find(self, path: str) -> Obj | None:
        return self.tenants.objects.get((SECRETS, path.removeprefix(f"{controller.SECRETS}/")))

    async def create(self, path: str, body: Obj) -> Obj:
        assert path == controller.SECRETS
        return self.tenants.put(SECRETS, merge(body, {"metadata": {"namespace": ACME_NAMESPACE}}))

    async def patch(self, path: str, body: Obj, _content_type: str) -> None:
        secret = await self.find(path)
        assert secret
        self.tenants.put(SECRETS, merge(secret, body))

    async def delete(self, path: str, _options: Obj) -> None:
        self.tenants.drop(SECRETS, path.removeprefix(f"{controller.SECRETS}/"))
