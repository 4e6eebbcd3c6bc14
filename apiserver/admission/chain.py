"""The chain of admission plugins, and the base class of all plugins."""

from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable, Iterator, Mapping, Sequence
from typing import ClassVar, NamedTuple

from msgspec import Struct

from apimachinery import Obj, errors
from apimachinery.errors import StatusError
from apiserver.catalog import Catalog
from apiserver.interfaces import (
    AccessDecision,
    Admission,
    AdmissionRequest,
    AuthorizationAttributes,
    Authorizer,
    InternalObjectClient,
    Operation,
    authorize_or_deny,
)
from apiserver.webhooks.client import WebhookClient
from component_base.clock import Clock
from component_base.distribution import HistogramBuckets
from component_base.flags import FlagValues
from component_base.free_memory import clear_when_idle
from component_base.metrics_text import MetricFamily, format_labels, register_collector
from component_base.rng import Rng
from kinds.resources import require

CORE = ""
PODS = frozenset({(CORE, "pods")})
WRITE_OPERATIONS = frozenset({Operation.CREATE, Operation.UPDATE, Operation.DELETE})
#: Size limit of the cache that maps resource and operation to the plugins to call.
MAX_CACHED_SELECTIONS = 1000


class PluginDependencies(NamedTuple):
    """The dependencies passed to every admission plugin; `values` holds the parsed flags."""

    values: FlagValues
    objects: InternalObjectClient
    authorizer: Authorizer
    clock: Clock
    rng: Rng
    catalog: Catalog
    webhooks: WebhookClient


class Plugin:
    """Base class of admission plugins. Subclasses have upstream's names and override `mutate`, `validate` or both.

    The chain calls a plugin only for the resources in `handles` ((group, plural) pairs; None for all), its `operations`
    and its `subresources` ("" is the main resource). So a request pays only for relevant plugins, and `request.new` is
    always set in plugins that do not handle DELETE.

    `configured_by` is the plugin's config resource. While no such object exists, the chain skips the plugin,
    unless it is configured from files.
    """

    name: ClassVar[str]
    handles: ClassVar[frozenset[tuple[str, str]] | None] = None
    operations: ClassVar[frozenset[Operation]] = frozenset({Operation.CREATE, Operation.UPDATE})
    subresources: ClassVar[frozenset[str] | None] = frozenset({""})
    configured_by: ClassVar[tuple[str, str] | None] = None
    #: Whether the plugin is enabled by default.
    enabled_by_default: ClassVar[bool] = True
    #: The feature gate without which the plugin does nothing.
    feature_gate: ClassVar[str] = ""
    #: True until the plugin has received its required section of `--admission-control-config-file`.
    lacks_configuration = False
    #: Event handlers for objects loaded from static manifests, keyed by resource plural.
    listeners: Mapping[str, Callable[[Obj | None, Obj | None], None]] = {}

    def __init_subclass__(cls) -> None:
        cls.name = vars(cls).get("name", cls.__name__)

    def __init__(self, dependencies: PluginDependencies) -> None:
        self._objects = dependencies.objects
        self._authorizer = dependencies.authorizer
        self._clock = dependencies.clock
        self._catalog = dependencies.catalog

    def configure(self, data: bytes) -> None:
        """Loads the plugin's section of `--admission-control-config-file`. Raises ValueError or StatusError."""

    async def mutate(self, request: AdmissionRequest) -> None:
        """Mutates `request.obj` in place. Raises StatusError to deny the request."""

    async def validate(self, request: AdmissionRequest) -> None:
        """Validates the request without changing it. Raises StatusError to deny it."""

    async def _is_authorized(self, attributes: AuthorizationAttributes) -> bool:
        """Returns whether the authorizer grants an additional permission that the request needs."""
        decision, _ = await authorize_or_deny(self._authorizer, attributes)
        return decision is AccessDecision.ALLOW


Step = Callable[[AdmissionRequest], Awaitable[None]]


class _Phase(Struct, frozen=True):
    """The plugins that mutate, or those that validate, one kind of request, and the metric for their time together."""

    steps: "tuple[tuple[Step, AdmissionLatency], ...]"
    timing: "AdmissionLatency"


class AdmissionChain(Admission):
    """Runs admission plugins in order; the first denial fails the request.

    If a webhook changed the object, all mutating plugins are reinvoked: an earlier plugin may have to default or deny
    what the webhook added.
    """

    def __init__(self, plugins: Iterable[Plugin], clock: Clock, always: Iterable[Plugin] = ()) -> None:
        """Creates an admission chain of `plugins`. Those in `always` run first and cannot be disabled."""
        self.plugins = tuple(plugins)
        self._all_plugins = (*always, *self.plugins)
        self._monotonic = clock.monotonic
        self._phase_cache: dict[tuple[str, str, Operation, str], tuple[_Phase, _Phase]] = {}
        self._unconfigured: set[Plugin] = set()
        #: Background tasks that reload the plugins' static manifests.
        self.background: Sequence[Callable[[], Coroutine[None, None, None]]] = ()
        clear_when_idle(self._clear_cache)

    def _clear_cache(self) -> None:
        self._phase_cache.clear()

    def watch_plugin_configs(self, objects: InternalObjectClient, always_active: Collection[str] = ()) -> None:
        """Watches the resources that configure plugins, so that unconfigured plugins are skipped.

        Plugins named in `always_active` are never skipped.
        """
        for plugin in self.plugins:
            if plugin.configured_by is not None and plugin.name not in always_active:
                group, plural = plugin.configured_by
                self._unconfigured.add(plugin)
                objects.on_change(require(f"{group}/v1".strip("/"), plural), self._make_config_handler(plugin))
        self._phase_cache.clear()

    def _make_config_handler(self, plugin: Plugin) -> Callable[[Obj | None, Obj | None], None]:
        count = 0

        def on_change(old: Obj | None, new: Obj | None) -> None:
            nonlocal count
            count += (new is not None) - (old is not None)
            if (count == 0) is not (plugin in self._unconfigured):
                self._unconfigured ^= {plugin}
                self._phase_cache.clear()

        return on_change

    async def mutate(self, request: AdmissionRequest) -> None:
        phase, _ = self._select_phases(request)
        await self._run(phase, request)
        if request.changed:
            request.is_reinvocation = True
            await self._run(phase, request)
            request.is_reinvocation = False

    def validate(self, request: AdmissionRequest) -> Coroutine[None, None, None]:
        return self._run(self._select_phases(request)[1], request)

    async def _run(self, phase: _Phase, request: AdmissionRequest) -> None:
        monotonic = self._monotonic
        start = step_start = monotonic()
        timing = phase.timing
        try:
            for step, timing in phase.steps:
                await step(request)
                now = monotonic()
                timing.admitted.observe(now - step_start)
                step_start = now
        except StatusError:
            now = monotonic()
            timing.rejected.observe(now - step_start)
            phase.timing.rejected.observe(now - start)
            raise
        phase.timing.admitted.observe(step_start - start)

    def _select_phases(self, request: AdmissionRequest) -> tuple[_Phase, _Phase]:
        key = (request.info.group, request.info.plural, request.operation, request.subresource)
        phases = self._phase_cache.get(key)
        if phases is None:
            if len(self._phase_cache) >= MAX_CACHED_SELECTIONS:  # most of them belong to custom resources that are gone
                self._phase_cache.clear()
            applicable = [
                plugin
                for plugin in self._all_plugins
                if plugin not in self._unconfigured
                and key[2] in plugin.operations
                and (plugin.handles is None or key[:2] in plugin.handles)
                and (plugin.subresources is None or key[3] in plugin.subresources)
            ]
            mutating = [
                (plugin.mutate, plugin.name) for plugin in applicable if type(plugin).mutate is not Plugin.mutate
            ]
            validating = [
                (plugin.validate, plugin.name) for plugin in applicable if type(plugin).validate is not Plugin.validate
            ]
            phases = self._phase_cache[key] = (
                _build_phase(ADMIT, key[2], mutating),
                _build_phase(VALIDATE, key[2], validating),
            )
        return phases


def _build_phase(step: str, operation: Operation, plugins: Iterable[tuple[Step, str]]) -> _Phase:
    steps = tuple((plugin, get_latency_metric(name, step, operation.value)) for plugin, name in plugins)
    return _Phase(steps, get_latency_metric("", step, operation.value))


def admission_denied(request: AdmissionRequest, reason: object) -> StatusError:
    """Returns a 403 error naming the request's object. A `reason` that is already a 403 is returned as is."""
    if isinstance(reason, StatusError):
        if reason.code == 403:
            return reason
        reason = reason.message
    metadata = (request.obj or {}).get("metadata") or {}
    name = request.name or metadata.get("name") or metadata.get("generateName") or "Unknown"
    return errors.forbidden(request.info.plural, request.info.group, str(name), reason)


LATENCY_BUCKETS = (0.005, 0.025, 0.1, 0.5, 1.0, 2.5)
ADMIT, VALIDATE = "admit", "validate"


class AdmissionLatency(Struct, frozen=True):
    """Latency histograms of one plugin, or of a whole admission phase, for one operation."""

    admitted: HistogramBuckets
    rejected: HistogramBuckets


#: Keyed by (plugin name, phase, operation). An empty name stands for the whole phase.
_timings: dict[tuple[str, str, str], AdmissionLatency] = {}


def get_latency_metric(name: str, step: str, operation: str) -> AdmissionLatency:
    return _timings.setdefault(
        (name, step, operation), AdmissionLatency(HistogramBuckets(LATENCY_BUCKETS), HistogramBuckets(LATENCY_BUCKETS))
    )


@register_collector
def collect_metrics() -> Iterator[MetricFamily]:
    steps = MetricFamily("apiserver_admission_step_admission_duration_seconds", "histogram", "Admission phase latency")
    plugins = MetricFamily("apiserver_admission_controller_admission_duration_seconds", "histogram", "Plugin latency")
    for (name, *label_values), latency in list(_timings.items()):
        for rejected, distribution in (("false", latency.admitted), ("true", latency.rejected)):
            if not any(distribution.counts):
                continue
            labels = format_labels(("type", "operation", "rejected"), (*label_values, rejected))
            if name:
                plugins.add_distribution(f'name="{name}",{labels}', distribution)
            else:
                steps.add_distribution(labels, distribution)
    yield from (steps, plugins)
