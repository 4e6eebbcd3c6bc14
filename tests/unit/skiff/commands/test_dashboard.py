"""`skiff dashboard` removes the accounts that it has made itself, and no others."""

from __future__ import annotations

import json
from typing import Any

import httpx

from apimachinery import timestamps
from component_base.clock import SystemClock
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.commands import dashboard


class Api:
    """Objects by path. Understands a selector for one label that has to exist."""

    def __init__(self) -> None:
        self.objects: dict[str, dict[str, Any]] = {}

    def add(self, name: str, **metadata: Any) -> None:
        for collection in (dashboard.BINDINGS, dashboard.ACCOUNTS.format(dashboard.NAMESPACE)):
            self.objects[f"{collection}/{name}"] = {"metadata": {"name": name, **metadata}}

    @property
    def names(self) -> list[str]:
        return sorted(path.rpartition("/")[2] for path in self.objects)

    def answer(self, request: httpx.Request) -> httpx.Response:
        path = request.url.path
        if request.method == "POST" and path.endswith("/token"):
            return httpx.Response(201, json={"status": {"token": "secret"}})
        if request.method == "POST":
            body = json.loads(request.content)
            self.objects[f"{path}/{body['metadata']['name']}"] = body
            return httpx.Response(201, json=body)
        if request.method == "DELETE":
            removed = self.objects.pop(path, None)
            return httpx.Response(200 if removed else 404, json=removed or {"kind": "Status", "code": 404})
        if "labelSelector" not in request.url.params:
            if path not in self.objects:
                return httpx.Response(404, json={"kind": "Status", "code": 404})
            return httpx.Response(200, json={"metadata": {**self.objects[path]["metadata"], "uid": path}})
        label = request.url.params["labelSelector"]
        inside = [one for at, one in self.objects.items() if at.rpartition("/")[0] == path]
        return httpx.Response(
            200, json={"items": [obj for obj in inside if label in obj["metadata"].get("labels", {})]}
        )


async def test_login_removes_only_own_leftovers() -> None:
    now = SystemClock().now()
    api = Api()
    api.add("dashboard-admin")  # introductions to Kubernetes let their readers create this one
    for name, expires in (("dashboard-admin-old", now - 60), ("dashboard-admin-other", now + 600)):
        api.add(name, labels={dashboard.LABEL: ""}, annotations={dashboard.EXPIRES: timestamps.format(expires)})
    client = RestClient(KubeConfig("https://10.0.0.1:6443"), transport=httpx.MockTransport(api.answer))
    assert await dashboard.create_temporary_admin(client, "dashboard-admin-new", 600) == "secret"
    retained = ["dashboard-admin", "dashboard-admin-new", "dashboard-admin-other"]
    assert api.names == sorted(retained * 2)
    await dashboard.delete_temporary_admin(client, "dashboard-admin-new")
    assert "dashboard-admin-new" not in api.names
