"""The application graph marks exactly the edge that is broken, and never calls an unread object fine or missing."""

from typing import Any

import msgspec
import pytest

from apimachinery import Obj
from apimachinery.errors import StatusError
from diagnostics.client import API_VERSIONS, Reader, resource_path
from diagnostics.graph import MAX_PODS_PER_WORKLOAD, Graph, application_graph
from kubeclient.rest import RestResponse

PVC, PV = "PersistentVolumeClaim", "PersistentVolume"


class Application:
    """A healthy application with one object of each kind, all named `web`; and a client that serves it."""

    def __init__(self) -> None:
        self.objects: dict[str, Obj] = {}
        self.forbidden = ""
        variable = {"name": "A", "valueFrom": {"secretKeyRef": {"name": "web", "key": "password"}}}
        container = {"name": "c", "image": "i", "ports": [{"name": "http", "containerPort": 8080}], "env": [variable]}
        volume = {"name": "v", "persistentVolumeClaim": {"claimName": "web"}}
        pod = {"nodeName": "n", "containers": [container], "volumes": [volume]}
        template = {"metadata": {"labels": {"app": "web"}}, "spec": pod}
        self._add("Deployment", spec={"template": template, "replicas": 1})
        self._add("ReplicaSet", "Deployment", spec={"template": template})
        running = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
        self._add("Pod", "ReplicaSet", spec=pod, status=running)
        self._add("Service", spec={"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": "http"}]})
        self._add("Ingress", spec={"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}})
        route = {"parentRefs": [{"name": "web"}], "rules": [{"backendRefs": [{"name": "web", "port": 80}]}]}
        parent = {"parentRef": {"name": "web"}, "conditions": [{"type": "Accepted", "status": "True"}]}
        self._add("HTTPRoute", spec=route, status={"parents": [parent]})
        self._add("Gateway", spec={})
        self._add("Secret", data={"password": "c2VzYW1l"})
        self._add(PVC, spec={"volumeName": "web"}, status={"phase": "Bound"})
        self._add(PV, spec={"claimRef": {"uid": PVC}})

    def _add(self, kind: str, owner: str = "", **fields: Any) -> None:
        owners = [{"kind": owner, "name": "web", "uid": owner, "controller": True}] if owner else []
        metadata = {"name": "web", "uid": kind, "labels": {"app": "web"}, "ownerReferences": owners}
        metadata |= {"namespace": "" if kind == PV else "shop", "creationTimestamp": "1970-01-01T00:00:00Z"}
        self.objects[kind] = {"apiVersion": API_VERSIONS[kind], "kind": kind, "metadata": metadata, **fields}

    async def request(self, method: str, path: str, **_: Any) -> RestResponse:
        if self.forbidden and self.forbidden in path:
            raise StatusError(403, "Forbidden", "forbidden")
        collection = path.removesuffix("/web")
        items = [
            obj
            for obj in self.objects.values()
            if resource_path(obj["kind"], obj["metadata"]["namespace"]) == collection
        ]
        if not items:
            raise StatusError(404, "NotFound", "not found")
        return RestResponse(200, msgspec.json.encode({"items": items} if path == collection else items[0]), [])

    async def graph(self, kind: str = "Deployment") -> Graph:
        return await application_graph(Reader(self), "shop", 1000.0, kind, "web")


def marked(graph: Graph) -> list[str]:
    kinds = {node.id: node.kind for node in graph.nodes}
    return [f"{kinds[edge.source]} {edge.status} {kinds[edge.target]}" for edge in graph.edges if edge.status != "ok"]


async def test_healthy_application_from_route_to_volume() -> None:
    application = Application()
    graph = await application.graph()
    assert {node.kind for node in graph.nodes} == set(application.objects) - {"ReplicaSet"}
    assert marked(graph) == []
    assert b"c2VzYW1l" not in msgspec.json.encode(graph)
    assert "Gateway" not in {node.kind for node in (await application.graph("Ingress")).nodes}


@pytest.mark.parametrize(
    ("field", "value", "expected"),
    [
        ("Gateway", None, "Gateway broken HTTPRoute"),
        ("HTTPRoute.status.parents.0.conditions.0.status", "False", "Gateway broken HTTPRoute"),
        ("HTTPRoute.status", None, "Gateway unknown HTTPRoute"),
        ("HTTPRoute.spec.rules.0.backendRefs.0.port", 8080, "HTTPRoute broken Service"),
        ("Ingress.spec.defaultBackend.service.port", {"name": "http"}, "Ingress broken Service"),
        ("Ingress.spec.tls", [{"secretName": "web"}], "Ingress broken Secret"),
        ("Service.spec.selector.app", "wbe", "Service broken Deployment"),
        ("Service.spec.ports.0.targetPort", "https", "Service broken Deployment"),
        ("Service.spec.ports.0.targetPort", 81, "Service unknown Deployment"),
        ("Pod", None, "Service broken Deployment"),
        ("Secret", None, "Pod broken Secret"),
        ("Secret.data.password", None, "Pod broken Secret"),
        (PVC, None, f"Pod broken {PVC}"),
        (f"{PVC}.status.phase", "Pending", f"Pod broken {PVC}"),
        (PV, None, f"{PVC} broken {PV}"),
    ],
)
async def test_one_fault_marks_one_edge(field: str, value: object, expected: str) -> None:
    application = Application()
    *parents, last = field.split(".")
    target: Any = application.objects
    for key in parents:
        target = target[int(key) if key.isdigit() else key]
    target[last] = value
    if value is None:
        del target[last]
    assert marked(await application.graph()) == [expected]


async def test_forbidden_objects_are_unknown() -> None:
    application = Application()
    application.forbidden = "secrets"
    assert marked(await application.graph()) == ["Pod unknown Secret"]
    application.forbidden = "ingresses"
    assert (await application.graph()).notChecked == ["Ingress: forbidden"]


async def test_unready_pod_is_shown_among_many() -> None:
    application = Application()
    pod = application.objects["Pod"]
    for name in "abcdefgh":
        application.objects[name] = pod | {"metadata": pod["metadata"] | {"name": name}}
    application.objects["h"]["status"] = {"phase": "Pending"}
    nodes = (await application.graph()).nodes
    assert [node.name for node in nodes if node.kind == "Pod"] == ["web", "a", "b", "h"]
    assert sum(node.hiddenPods for node in nodes) == 9 - MAX_PODS_PER_WORKLOAD
    assert PV in {node.kind for node in nodes}


async def test_workload_scaled_to_zero_is_no_fault_while_another_serves() -> None:
    application = Application()
    deployment = application.objects["Deployment"]
    application.objects["old"] = deployment | {"metadata": deployment["metadata"] | {"name": "old", "uid": "old"}}
    assert marked(await application.graph("Service")) == []
