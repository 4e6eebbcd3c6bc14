"""Reads metrics: those of resources, and custom and external ones if a server offers their APIs."""

from collections.abc import Sequence
from urllib.parse import quote

import msgspec

from apimachinery import Obj, selectors, timestamps
from apimachinery.errors import StatusError, qualify_with_group
from component_base import durations
from controller_manager.horizontalpodautoscaler.replica_calculator import MetricUnavailableError, PodMetric
from controller_manager.horizontalpodautoscaler.views import CrossVersionObjectReference, MetricIdentifier, milli_value
from kubeclient.discovery import DiscoveryCache
from kubeclient.request_errors import failures
from kubeclient.rest import RestClient

CUSTOM_METRICS_GROUP = "custom.metrics.k8s.io"
CUSTOM_VERSIONS = ("v1beta2", "v1beta1")
#: For custom metrics that do not give their window.
DEFAULT_WINDOW = 60.0
#: Metrics adapters are extension servers, whose responses the apiserver only passes on.
MAX_RESPONSE_BYTES = 16 << 20


class MetricsClient:
    """A client for the resource, custom and external metrics APIs. Raises `MetricUnavailableError` with upstream's
    messages.
    """

    def __init__(self, client: RestClient, discovery_cache: DiscoveryCache) -> None:
        self._client = client
        self._discovery = discovery_cache

    async def get_resource_metric(
        self, namespace: str, selector: str, name: str, container: str
    ) -> dict[str, PodMetric]:
        """Returns each pod's usage of a resource, summed over all containers or for the named container."""
        path = f"/apis/metrics.k8s.io/v1beta1/namespaces/{namespace}/pods"
        try:
            items = await self._list_metrics(path, {"labelSelector": selector}, "resource")
        except MetricUnavailableError as error:
            raise MetricUnavailableError(f"unable to get metrics for resource {name}: {error}") from None
        metrics = {}
        for item in items:
            usages = [c["usage"] for c in item["containers"] if container in ("", c["name"])]
            if usages and all(name in usage for usage in usages):
                value = sum(milli_value(usage[name]) for usage in usages)
                window = durations.parse_nanoseconds(item.get("window") or "0") / durations.SECOND
                metrics[item["metadata"]["name"]] = PodMetric(value, timestamps.parse(item["timestamp"]), window)
        return metrics

    async def get_pods_metric(self, namespace: str, selector: str, metric: MetricIdentifier) -> dict[str, PodMetric]:
        """Returns a custom metric's value for each selected pod."""
        try:
            path = f"{await self._custom_metrics_path()}/namespaces/{namespace}/pods/*/{quote(metric.name, safe='')}"
            query = {"labelSelector": selector, "metricLabelSelector": selector_query(metric)}
            items = await self._list_metrics(path, query, "custom")
        except MetricUnavailableError as error:
            raise MetricUnavailableError(f"unable to get metric {metric.name}: {error}") from None
        metrics = {}
        for item in items:
            window = item.get("windowSeconds", item.get("window"))
            window_seconds = DEFAULT_WINDOW if window is None else float(window)
            timestamp = timestamps.parse(item["timestamp"])
            metrics[item["describedObject"]["name"]] = PodMetric(milli_value(item["value"]), timestamp, window_seconds)
        return metrics

    async def get_object_metric(
        self, namespace: str, described: CrossVersionObjectReference, metric: MetricIdentifier
    ) -> int:
        """Returns a custom metric of one object, in milli-units."""
        try:
            base = f"{await self._custom_metrics_path()}/namespaces/{namespace}"
            group = described.apiVersion.rpartition("/")[0]
            if (group, described.kind) == ("", "Namespace"):
                path = f"{base}/metrics/{quote(metric.name, safe='')}"
            else:
                # As custom metrics name resources: `ingresses.networking.k8s.io`.
                try:
                    api_resource = (await self._discovery.find(group, described.kind))[0]
                except LookupError as error:
                    detail = f"unable to map kind {qualify_with_group(described.kind, group)} to resource: {error}"
                    raise MetricUnavailableError(
                        f"unable to fetch metrics from custom metrics API: {detail}"
                    ) from error
                name = quote(described.name, safe="")
                path = f"{base}/{api_resource.group_resource}/{name}/{quote(metric.name, safe='')}"
            items = await self._list_metrics(
                path, {"metricLabelSelector": selector_query(metric)}, "custom", single=True
            )
        except MetricUnavailableError as error:
            description = f"{described.kind} {namespace}/{described.name}"
            raise MetricUnavailableError(f"unable to get metric {metric.name} on {description}: {error}") from None
        return milli_value(items[0]["value"])

    async def get_external_metric(self, namespace: str, metric: MetricIdentifier) -> int:
        """Returns the sum of an external metric's values, in milli-units."""
        path = f"/apis/external.metrics.k8s.io/v1beta1/namespaces/{namespace}/{quote(metric.name, safe='')}"
        try:
            items = await self._list_metrics(path, {"labelSelector": selector_query(metric)}, "external")
        except MetricUnavailableError as error:
            name = f"{namespace}/{metric.name}/{selector_go_string(metric)}"
            raise MetricUnavailableError(f"unable to get external metric {name}: {error}") from None
        return sum(milli_value(item["value"]) for item in items)

    async def _list_metrics(self, path: str, query: dict[str, str], api: str, single: bool = False) -> Sequence[Obj]:
        try:
            params = {key: value for key, value in query.items() if value}
            response = await self._client.get(path, params, MAX_RESPONSE_BYTES)
        except failures(ValueError) as error:
            message = str(error) or type(error).__name__
            if message == "404 page not found":  # the API is not registered
                group, *_, resource = path.removeprefix("/apis/").split("/")
                message = f"the server could not find the requested resource (get {resource}.{group})"
            raise MetricUnavailableError(f"unable to fetch metrics from {api} metrics API: {message}") from error
        items: list[Obj] = response.get("items") or []
        if single and len(items) != 1:
            detail = f"the custom metrics API server returned {len(items)} results when we asked for exactly one"
            raise MetricUnavailableError(f"unable to fetch metrics from {api} metrics API: {detail}")
        if not items:
            raise MetricUnavailableError(f"no metrics returned from {api} metrics API")
        return items

    async def _custom_metrics_path(self) -> str:
        """Returns the path of the served custom metrics API version. Not cached, since adapters come and go."""
        prefix = "unable to fetch metrics from custom metrics API: "
        try:
            group = await self._client.get(f"/apis/{CUSTOM_METRICS_GROUP}", max_bytes=MAX_RESPONSE_BYTES)
        except failures(ValueError) as error:
            if isinstance(error, StatusError) and error.code == 404:
                raise MetricUnavailableError(
                    f"{prefix}no custom metrics API ({CUSTOM_METRICS_GROUP}) registered"
                ) from error
            raise MetricUnavailableError(f"{prefix}{str(error) or type(error).__name__}") from error
        preferred = (group.get("preferredVersion") or {}).get("version")
        for version in (preferred, *(entry["version"] for entry in group.get("versions") or ())):
            if version in CUSTOM_VERSIONS:
                return f"/apis/{CUSTOM_METRICS_GROUP}/{version}"
        raise MetricUnavailableError(f"{prefix}no known available metric versions found")


def selector_query(metric: MetricIdentifier) -> str:
    """Returns an HPA metric's label selector as a query parameter value, or "" if it has none."""
    return str(selectors.from_label_selector(msgspec.to_builtins(metric.selector))) if metric.selector else ""


def selector_go_string(metric: MetricIdentifier) -> str:
    """Formats an HPA metric's label selector as Go prints it in upstream's messages; "nil" if it has none."""
    if metric.selector is None:
        return "nil"
    labels = "".join(f"{key}: {value}," for key, value in sorted(metric.selector.matchLabels.items()))
    expressions = "".join(
        f"LabelSelectorRequirement{{Key:{req.key},Operator:{req.operator},Values:[{' '.join(req.values)}],}},"
        for req in metric.selector.matchExpressions
    )
    return (
        f"&LabelSelector{{MatchLabels:map[string]string{{{labels}}},"
        f"MatchExpressions:[]LabelSelectorRequirement{{{expressions}}},}}"
    )
