"""Reads metrics: those of resources, and custom and external ones if a server offers their APIs."""

from collections.abc import Sequence
from urllib.parse import quote

import msgspec

from apimachinery import Obj, selectors, timestamps
from apimachinery.errors import StatusError, qualified
from component_base import durations
from controller_manager.horizontalpodautoscaler.replica_calculator import MetricUnavailableError, PodMetric
from controller_manager.horizontalpodautoscaler.views import MetricName, Reference, milli
from kubeclient.discovery import DiscoveryCache
from kubeclient.failures import failures
from kubeclient.rest import RestClient

CUSTOM = "custom.metrics.k8s.io"
CUSTOM_VERSIONS = ("v1beta2", "v1beta1")
#: For custom metrics that do not give their window.
DEFAULT_WINDOW = 60.0
#: Metrics adapters are extension servers, whose responses the apiserver only passes on.
MAX_RESPONSE_BYTES = 16 << 20


class MetricsClient:
    """A client for the resource, custom and external metrics APIs. Raises `MetricUnavailableError` with upstream's
    messages.
    """

    def __init__(self, client: RestClient, kinds: DiscoveryCache) -> None:
        self._client = client
        self._kinds = kinds

    async def resource(self, namespace: str, selector: str, name: str, container: str) -> dict[str, PodMetric]:
        """Returns each pod's usage of a resource, summed over all containers or for the named container."""
        path = f"/apis/metrics.k8s.io/v1beta1/namespaces/{namespace}/pods"
        try:
            items = await self._items(path, {"labelSelector": selector}, "resource")
        except MetricUnavailableError as error:
            raise MetricUnavailableError(f"unable to get metrics for resource {name}: {error}") from None
        found = {}
        for item in items:
            usages = [one["usage"] for one in item["containers"] if container in ("", one["name"])]
            if usages and all(name in usage for usage in usages):
                value = sum(milli(usage[name]) for usage in usages)
                window = durations.nanoseconds(item.get("window") or "0") / durations.SECOND
                found[item["metadata"]["name"]] = PodMetric(value, timestamps.parse(item["timestamp"]), window)
        return found

    async def pods(self, namespace: str, selector: str, metric: MetricName) -> dict[str, PodMetric]:
        """Returns a custom metric's value for each selected pod."""
        try:
            path = f"{await self._custom()}/namespaces/{namespace}/pods/*/{quote(metric.name, safe='')}"
            query = {"labelSelector": selector, "metricLabelSelector": text_of(metric)}
            items = await self._items(path, query, "custom")
        except MetricUnavailableError as error:
            raise MetricUnavailableError(f"unable to get metric {metric.name}: {error}") from None
        found = {}
        for item in items:
            window = item.get("windowSeconds", item.get("window"))
            seconds = DEFAULT_WINDOW if window is None else float(window)
            at = timestamps.parse(item["timestamp"])
            found[item["describedObject"]["name"]] = PodMetric(milli(item["value"]), at, seconds)
        return found

    async def object(self, namespace: str, described: Reference, metric: MetricName) -> int:
        """Returns a custom metric of one object, in milli-units."""
        try:
            base = f"{await self._custom()}/namespaces/{namespace}"
            group = described.apiVersion.rpartition("/")[0]
            if (group, described.kind) == ("", "Namespace"):
                path = f"{base}/metrics/{quote(metric.name, safe='')}"
            else:
                # As custom metrics name resources: `ingresses.networking.k8s.io`.
                try:
                    found = (await self._kinds.find(group, described.kind))[0]
                except LookupError as error:
                    problem = f"unable to map kind {qualified(described.kind, group)} to resource: {error}"
                    raise MetricUnavailableError(
                        f"unable to fetch metrics from custom metrics API: {problem}"
                    ) from error
                path = f"{base}/{found.group_resource}/{quote(described.name, safe='')}/{quote(metric.name, safe='')}"
            items = await self._items(path, {"metricLabelSelector": text_of(metric)}, "custom", single=True)
        except MetricUnavailableError as error:
            place = f"{described.kind} {namespace}/{described.name}"
            raise MetricUnavailableError(f"unable to get metric {metric.name} on {place}: {error}") from None
        return milli(items[0]["value"])

    async def external(self, namespace: str, metric: MetricName) -> int:
        """Returns the sum of an external metric's values, in milli-units."""
        path = f"/apis/external.metrics.k8s.io/v1beta1/namespaces/{namespace}/{quote(metric.name, safe='')}"
        try:
            items = await self._items(path, {"labelSelector": text_of(metric)}, "external")
        except MetricUnavailableError as error:
            name = f"{namespace}/{metric.name}/{go_text(metric)}"
            raise MetricUnavailableError(f"unable to get external metric {name}: {error}") from None
        return sum(milli(item["value"]) for item in items)

    async def _items(self, path: str, query: dict[str, str], api: str, single: bool = False) -> Sequence[Obj]:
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
            problem = f"the custom metrics API server returned {len(items)} results when we asked for exactly one"
            raise MetricUnavailableError(f"unable to fetch metrics from {api} metrics API: {problem}")
        if not items:
            raise MetricUnavailableError(f"no metrics returned from {api} metrics API")
        return items

    async def _custom(self) -> str:
        """Returns the path of the served custom metrics API version. Not cached, since adapters come and go."""
        start = "unable to fetch metrics from custom metrics API: "
        try:
            group = await self._client.get(f"/apis/{CUSTOM}", max_bytes=MAX_RESPONSE_BYTES)
        except failures(ValueError) as error:
            if isinstance(error, StatusError) and error.code == 404:
                raise MetricUnavailableError(f"{start}no custom metrics API ({CUSTOM}) registered") from error
            raise MetricUnavailableError(f"{start}{str(error) or type(error).__name__}") from error
        preferred = (group.get("preferredVersion") or {}).get("version")
        for version in (preferred, *(one["version"] for one in group.get("versions") or ())):
            if version in CUSTOM_VERSIONS:
                return f"/apis/{CUSTOM}/{version}"
        raise MetricUnavailableError(f"{start}no known available metric versions found")


def text_of(metric: MetricName) -> str:
    """The metric's selector for a query."""
    return str(selectors.from_label_selector(msgspec.to_builtins(metric.selector))) if metric.selector else ""


def go_text(metric: MetricName) -> str:
    """The metric's selector in the format of upstream's messages."""
    if metric.selector is None:
        return "nil"
    labels = "".join(f"{key}: {value}," for key, value in sorted(metric.selector.matchLabels.items()))
    expressions = "".join(
        f"LabelSelectorRequirement{{Key:{one.key},Operator:{one.operator},Values:[{' '.join(one.values)}],}},"
        for one in metric.selector.matchExpressions
    )
    return (
        f"&LabelSelector{{MatchLabels:map[string]string{{{labels}}},"
        f"MatchExpressions:[]LabelSelectorRequirement{{{expressions}}},}}"
    )
