"""Serves `/apis/metrics.k8s.io`: lists nodes and pods from the apiserver and scrapes their usage from the kubelets.

An APIService makes the apiserver forward these requests to this port. Every controller manager can respond, leader or
not, since only the last samples are stored.
"""

from collections.abc import Awaitable, Callable, Mapping
from typing import TypeVar

import msgspec

from apimachinery import Obj, errors
from component_base.lazy_httpx import httpx
from controller_manager.addons.resource_metrics import responses
from controller_manager.addons.resource_metrics.responses import GROUP, KINDS, VERSIONS
from controller_manager.addons.resource_metrics.scraper import NodeUsage
from controller_manager.views import ObjectList
from kubeclient.rest import RestClient
from kubeclient.views import BriefMeta, NodeWithKubelet
from serving.delegated_auth import NonResourceAttributes, ResourceAttributes


class _PodSpec(msgspec.Struct, frozen=True):
    nodeName: str = ""


class _Pod(msgspec.Struct, frozen=True):
    metadata: BriefMeta
    spec: _PodSpec = _PodSpec()


T = TypeVar("T")
#: Up to this many Nodes are fetched individually. Each HPA queries every 15 s, and a large cluster's Node list is 40
#: MB.
MAX_INDIVIDUAL_NODE_READS = 50
#: Takes kubelet URLs by node name, and returns the usage of these nodes and their pods (`KubeletScraper.get_usage`).
UsageGetter = Callable[[Mapping[str, str]], Awaitable[dict[str, NodeUsage]]]


class ResourceMetricsApi:
    """The request handler for metrics.k8s.io, a `serving.health.AggregatedApi`."""

    #: Also covers paths that do not exist, so that frequent requests for them do not import the service's other pages.
    prefixes: tuple[str, ...] = ("/apis", "/openapi/")

    def __init__(self, client: RestClient, get_usage: UsageGetter) -> None:
        """`client` needs permission to list nodes and pods."""
        self._client = client
        self._get_usage = get_usage

    def attributes(self, verb: str, path: str) -> ResourceAttributes | NonResourceAttributes:
        version, namespace, plural, name = _parse_path(path)
        if plural not in KINDS:
            return NonResourceAttributes(verb, path)
        verb = "list" if verb == "get" and not name else verb
        return ResourceAttributes(verb, plural, "", name, GROUP, version, namespace)

    async def handle(self, method: str, path: str, query: Mapping[str, str], accept: str) -> Obj:
        """Returns the response body for a metrics, discovery or OpenAPI request. Raises StatusError."""
        for version in VERSIONS:
            if path.strip("/") == f"apis/{GROUP}/{version}":
                return responses.api_resource_list(version)
        if path.startswith("/openapi/") and (openapi := responses.openapi_document(path)) is not None:
            return openapi
        version, namespace, plural, name = _parse_path(path)
        if plural not in KINDS or (plural == "nodes" and namespace):
            raise errors.path_not_found()
        if method != "GET" or query.get("watch", "") in ("1", "true"):
            raise errors.method_not_allowed(plural, GROUP, "watch" if method == "GET" else method.lower())
        # The query for the apiserver's list, which also checks the selectors. Only running pods have usage.
        fields = [query.get("fieldSelector", ""), f"metadata.name={name}" if name else ""]
        fields.append("status.phase=Running" if plural == "pods" else "")
        selectors = {"labelSelector": query.get("labelSelector", ""), "fieldSelector": ",".join(filter(None, fields))}
        list_params = {"resourceVersion": "0", **{key: value for key, value in selectors.items() if value}}
        try:
            items = await (
                self._list_pod_metrics(namespace, list_params)
                if plural == "pods"
                else self._list_node_metrics(list_params)
            )
        except (httpx.HTTPError, OSError) as error:
            raise errors.internal(f"failed to list {plural}: {str(error) or type(error).__name__}") from error
        if name and not items:
            raise errors.not_found(KINDS[plural].lower(), GROUP, f"{namespace}/{name}" if namespace else name)
        if "as=Table" in accept:
            return responses.metrics_to_table(items)
        if name:
            return {"kind": KINDS[plural], "apiVersion": f"{GROUP}/{version}", **items[0]}
        return {"kind": f"{KINDS[plural]}List", "apiVersion": f"{GROUP}/{version}", "metadata": {}, "items": items}

    async def _list_node_metrics(self, list_params: Mapping[str, str]) -> list[Obj]:
        nodes = await self._list("/api/v1/nodes", list_params, ObjectList[NodeWithKubelet])
        usages = await self._get_usage({node.metadata.name: node.kubelet_url for node in nodes if node.kubelet_url})
        items = []
        for node in sorted(nodes, key=lambda obj: obj.metadata.name):
            usage = usages.get(node.metadata.name)
            if usage is not None and usage.node is not None:
                items.append(responses.node_metrics(node.metadata.name, node.metadata.labels, usage.node))
        return items

    async def _list_pod_metrics(self, namespace: str, list_params: Mapping[str, str]) -> list[Obj]:
        """Returns the PodMetrics of the selected pods, scraping only their kubelets."""
        path = f"/api/v1/namespaces/{namespace}/pods" if namespace else "/api/v1/pods"
        pods = await self._list(path, list_params, ObjectList[_Pod])
        node_names = {pod.spec.nodeName for pod in pods}
        nodes = list[NodeWithKubelet]()
        for fields in (
            [f"metadata.name={name}" for name in node_names] if len(node_names) <= MAX_INDIVIDUAL_NODE_READS else [""]
        ):
            query = {"resourceVersion": "0", "fieldSelector": fields}
            nodes += await self._list("/api/v1/nodes", query, ObjectList[NodeWithKubelet])
        servers = {
            obj.metadata.name: obj.kubelet_url for obj in nodes if obj.metadata.name in node_names and obj.kubelet_url
        }
        usages = await self._get_usage(servers)
        items = []
        for pod in sorted(pods, key=lambda obj: (obj.metadata.namespace, obj.metadata.name)):
            meta = pod.metadata
            usage = usages.get(pod.spec.nodeName)
            containers = usage.pods.get((meta.namespace, meta.name)) if usage is not None else None
            if containers:
                items.append(responses.pod_metrics(meta.namespace, meta.name, meta.labels, containers))
        return items

    async def _list(self, path: str, list_params: Mapping[str, str], list_type: type[ObjectList[T]]) -> list[T]:
        return msgspec.json.decode(await self._client.get_bytes(path, list_params), type=list_type).items or []


def _parse_path(path: str) -> tuple[str, str, str, str]:
    """Version, namespace, resource and name; empty if the path has none or is unknown."""
    version, *parts = path.strip("/").split("/")[2:] or [""]
    if version not in VERSIONS or "" in parts:
        return "", "", "", ""
    namespace = parts[1] if len(parts) > 2 and parts[0] == "namespaces" else ""
    rest = parts[2:] if namespace else parts
    return (version, namespace, rest[0], "".join(rest[1:])) if 1 <= len(rest) <= 2 else ("", "", "", "")
