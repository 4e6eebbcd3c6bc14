"""Serves `/apis/metrics.k8s.io`: lists nodes and pods from the apiserver and scrapes their usage from the kubelets.

An APIService makes the apiserver forward these requests to this port. Every controller manager can respond, leader or
not, since only the last samples are stored.
"""

from collections.abc import Awaitable, Callable, Mapping
from typing import TypeVar

import msgspec

from apimachinery import Obj, errors
from component_base.late_httpx import httpx
from controller_manager.resource_metrics import responses
from controller_manager.resource_metrics.responses import GROUP, KINDS, VERSIONS
from controller_manager.resource_metrics.scraper import NodeUsage
from controller_manager.views import ObjectList
from kubeclient.rest import RestClient
from kubeclient.views import BriefMeta, NodeWithKubelet
from serving.delegated_auth import PathAttributes, ResourceAttributes


class _PodSpec(msgspec.Struct, frozen=True):
    nodeName: str = ""


class _Pod(msgspec.Struct, frozen=True):
    metadata: BriefMeta
    spec: _PodSpec = _PodSpec()


T = TypeVar("T")
#: Up to this many Nodes are fetched individually. Each HPA queries every 15 s, and a large cluster's Node list is 40
#: MB.
FEW_NODES = 50
#: Takes kubelet URLs by node name, and returns the usage of these nodes and their pods (`KubeletScraper.get_usage`).
Uses = Callable[[Mapping[str, str]], Awaitable[dict[str, NodeUsage]]]


class ResourceMetricsApi:
    """The request handler for metrics.k8s.io, a `serving.health.AggregatedApi`."""

    #: Also covers paths that do not exist, so that frequent requests for them do not import the service's other pages.
    prefixes: tuple[str, ...] = ("/apis", "/openapi/")

    def __init__(self, client: RestClient, uses: Uses) -> None:
        """`client` needs permission to list nodes and pods."""
        self._client = client
        self._uses = uses

    def attributes(self, verb: str, path: str) -> ResourceAttributes | PathAttributes:
        version, namespace, plural, name = _target(path)
        if plural not in KINDS:
            return PathAttributes(verb, path)
        verb = "list" if verb == "get" and not name else verb
        return ResourceAttributes(verb, plural, "", name, GROUP, version, namespace)

    async def answer(self, method: str, path: str, query: Mapping[str, str], accept: str) -> Obj:
        """Returns the response body for a metrics, discovery or OpenAPI request. Raises StatusError."""
        for version in VERSIONS:
            if path.strip("/") == f"apis/{GROUP}/{version}":
                return responses.discovery(version)
        if path.startswith("/openapi/") and (described := responses.document(path)) is not None:
            return described
        version, namespace, plural, name = _target(path)
        if plural not in KINDS or (plural == "nodes" and namespace):
            raise errors.path_not_found()
        if method != "GET" or query.get("watch", "") in ("1", "true"):
            raise errors.method_not_allowed(plural, GROUP, "watch" if method == "GET" else method.lower())
        # The query for the apiserver's list, which also checks the selectors. Only running pods have usage.
        fields = [query.get("fieldSelector", ""), f"metadata.name={name}" if name else ""]
        fields.append("status.phase=Running" if plural == "pods" else "")
        found = {"labelSelector": query.get("labelSelector", ""), "fieldSelector": ",".join(filter(None, fields))}
        selection = {"resourceVersion": "0", **{key: value for key, value in found.items() if value}}
        try:
            items = await (self._pods(namespace, selection) if plural == "pods" else self._nodes(selection))
        except (httpx.HTTPError, OSError) as error:
            raise errors.internal(
                f"failed to list {plural}: {str(error) or type(error).__name__}"
            ) from error
        if name and not items:
            raise errors.not_found(KINDS[plural].lower(), GROUP, f"{namespace}/{name}" if namespace else name)
        if "as=Table" in accept:
            return responses.table(items)
        if name:
            return {"kind": KINDS[plural], "apiVersion": f"{GROUP}/{version}", **items[0]}
        return {"kind": f"{KINDS[plural]}List", "apiVersion": f"{GROUP}/{version}", "metadata": {}, "items": items}

    async def _nodes(self, selection: Mapping[str, str]) -> list[Obj]:
        nodes = await self._list("/api/v1/nodes", selection, ObjectList[NodeWithKubelet])
        uses = await self._uses({node.metadata.name: node.server for node in nodes if node.server})
        found = []
        for node in sorted(nodes, key=lambda one: one.metadata.name):
            use = uses.get(node.metadata.name)
            if use is not None and use.node is not None:
                found.append(responses.node_metrics(node.metadata.name, node.metadata.labels, use.node))
        return found

    async def _pods(self, namespace: str, selection: Mapping[str, str]) -> list[Obj]:
        """Returns the PodMetrics of the selected pods, scraping only their kubelets."""
        path = f"/api/v1/namespaces/{namespace}/pods" if namespace else "/api/v1/pods"
        pods = await self._list(path, selection, ObjectList[_Pod])
        wanted, nodes = {pod.spec.nodeName for pod in pods}, list[NodeWithKubelet]()
        for fields in [f"metadata.name={name}" for name in wanted] if len(wanted) <= FEW_NODES else [""]:
            query = {"resourceVersion": "0", "fieldSelector": fields}
            nodes += await self._list("/api/v1/nodes", query, ObjectList[NodeWithKubelet])
        servers = {one.metadata.name: one.server for one in nodes if one.metadata.name in wanted and one.server}
        uses = await self._uses(servers)
        found = []
        for pod in sorted(pods, key=lambda one: (one.metadata.namespace, one.metadata.name)):
            meta, use = pod.metadata, uses.get(pod.spec.nodeName)
            containers = use.pods.get((meta.namespace, meta.name)) if use is not None else None
            if containers:
                found.append(responses.pod_metrics(meta.namespace, meta.name, meta.labels, containers))
        return found

    async def _list(self, path: str, selection: Mapping[str, str], kind: type[ObjectList[T]]) -> list[T]:
        return msgspec.json.decode(await self._client.get_bytes(path, selection), type=kind).items or []


def _target(path: str) -> tuple[str, str, str, str]:
    """Version, namespace, resource and name; empty if the path has none or is unknown."""
    version, *parts = path.strip("/").split("/")[2:] or [""]
    if version not in VERSIONS or "" in parts:
        return "", "", "", ""
    namespace = parts[1] if len(parts) > 2 and parts[0] == "namespaces" else ""
    rest = parts[2:] if namespace else parts
    return (version, namespace, rest[0], "".join(rest[1:])) if 1 <= len(rest) <= 2 else ("", "", "", "")
