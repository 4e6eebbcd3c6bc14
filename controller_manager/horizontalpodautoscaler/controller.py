"""The HorizontalPodAutoscaler controller: processes each autoscaler every 15 seconds, and a changed one at once.

Its conditions and events are upstream's, because people and tools read them.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import msgspec

from apimachinery import Obj, selectors, timestamps
from apimachinery.errors import StatusError
from controller_manager import conditions
from controller_manager.horizontalpodautoscaler.metric_evaluation import (
    MetricError,
    ReplicaProposal,
    ScaleTargetState,
    measure,
)
from controller_manager.horizontalpodautoscaler.metrics_client import MetricsClient
from controller_manager.horizontalpodautoscaler.replica_calculator import StartupDelays, Tolerance
from controller_manager.horizontalpodautoscaler.scaling_behavior import ReplicaBounds, ScalingHistory, next_step
from controller_manager.horizontalpodautoscaler.views import Autoscaler, Pod, milli
from controller_manager.views import Condition, ObjectList, is_true
from kubeclient.discovery import DiscoveryCache
from kubeclient.events import EventRecorder, reference_to
from kubeclient.failures import failures
from kubeclient.informer import InformerFactory
from kubeclient.rest import MERGE, RestClient
from kubeclient.runner import ImperativeController
from kubeclient.selector_index import SelectorIndex

log = logging.getLogger(__name__)

COLLECTION = "/apis/autoscaling/v2/horizontalpodautoscalers"
DEFAULT_STARTUP_DELAYS = StartupDelays()
#: Attempts to update a Scale on conflicts.
TRIES = 5


@dataclass(frozen=True, slots=True)
class AutoscalerSettings:
    """The values of the --horizontal-pod-autoscaler-* flags. Durations are in seconds."""

    period: float = 15.0
    stabilization: float = 300.0
    tolerance: float = 0.1
    patience: StartupDelays = DEFAULT_STARTUP_DELAYS


class ScalingError(Exception):
    """The HPA cannot scale its target now; conditions and Events give the reason."""


@dataclass(slots=True)
class _Reconciliation:
    """The state of one reconciliation of one HPA, from which its status is written."""

    found: Autoscaler
    now: float
    recorder: EventRecorder
    conditions: list[Condition]
    metrics: list[dict[str, Any]]
    current: int = 0
    desired: int = 0
    scaled: str | None = None
    generation: int | None = None

    def mark(self, kind: str, status: bool, reason: str, message: str) -> None:
        new = Condition(kind, "True" if status else "False", reason, message)
        self.conditions = conditions.set_condition(self.conditions, new, self.now)

    def tell(self, reason: str, message: str, type: str = "Warning") -> None:
        reference = reference_to("autoscaling/v2", "HorizontalPodAutoscaler", self.found.metadata)
        self.recorder.event(reference, type, reason, message)

    def status(self) -> Obj:
        return {
            "currentReplicas": self.current,
            "desiredReplicas": self.desired,
            "lastScaleTime": self.scaled,
            "currentMetrics": self.metrics or None,
            "conditions": conditions.to_json(self.conditions),
            "observedGeneration": self.generation,
        }


class HorizontalPodAutoscalerController(ImperativeController):
    name = "horizontalpodautoscaler"

    def __init__(
        self, informers: InformerFactory, client: RestClient, recorder: EventRecorder, settings: AutoscalerSettings
    ) -> None:
        self._autoscalers = informers.of(COLLECTION, Autoscaler)
        self._client = client
        self._recorder = recorder
        self._settings = settings
        self.max_delay = settings.period
        self._kinds = DiscoveryCache(client)
        self._sources = MetricsClient(client, self._kinds)
        self._uids: dict[str, str] = {}
        self._histories: dict[str, ScalingHistory] = {}
        self._selectors = SelectorIndex[str]()
        #: The resourceVersion of each HPA's last status write.
        self._wrote: dict[str, int] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._autoscalers.add_key_handler(enqueue, shown=lambda one: one.spec)

    async def sync(self, key: str, now: float) -> float | None:
        hpa = self._autoscalers.get(key)
        if hpa is None or hpa.metadata.uid != self._uids.get(key):  # deleted, or recreated with the same name
            for kept in (self._histories, self._wrote, self._uids):
                kept.pop(key, None)
            self._selectors.remove(key.partition("/")[0], key)
        if hpa is None:
            return None
        self._uids[key] = hpa.metadata.uid
        if self._autoscalers.revision < self._wrote.get(key, 0):
            return 1.0  # the cached status is stale, and may hide that the target was scaled to zero
        status = hpa.status
        this = _Reconciliation(
            hpa, now, self._recorder, list(status.conditions or ()), list(status.currentMetrics or ())
        )
        this.current, this.desired, this.scaled = status.currentReplicas, status.desiredReplicas, status.lastScaleTime
        this.generation = status.observedGeneration
        shown = this.status()
        try:
            await self._look(this)
        except ScalingError as reason:
            log.debug("%s: %s", key, reason)
        if this.status() != shown:
            path = f"{hpa.metadata.path(COLLECTION)}/status"
            try:
                response = await self._client.patch(path, {"status": this.status()}, MERGE)
                self._wrote[key] = int(response["metadata"]["resourceVersion"])
            except StatusError as error:
                if error.reason != "NotFound":
                    this.tell("FailedUpdateStatus", str(error))
                    raise
        return self._settings.period

    async def _look(self, this: _Reconciliation) -> None:
        """Computes the desired replicas and rescales the target. Raises `ScalingError`."""
        spec, key = this.found.spec, this.found.metadata.key
        path, scale = await self._scale(this)
        message = "the HPA controller was able to get the target's current scale"
        this.mark("AbleToScale", True, "SucceededGetScale", message)
        current = this.current = int(scale["spec"].get("replicas") or 0)
        this.metrics, this.generation = [], this.found.metadata.generation or None
        history = self._histories.setdefault(key, ScalingHistory([(this.now, current)]))
        least = 1 if spec.minReplicas is None else spec.minReplicas
        # These metrics have a value without pods (KEP-2021). A target that was manually scaled to zero stays there.
        has_value = any(metric.type in ("Object", "External") for metric in spec.metrics)
        is_waiting = is_true(this.conditions, "ScaledToZero") and (has_value or least > 0)
        if current == 0 and not is_waiting:
            message = "scaling is disabled since the replica count of the target is zero"
            this.mark("ScalingActive", False, "ScalingDisabled", message)
            desired, reason = 0, ""
        elif current > spec.maxReplicas:
            desired, reason = spec.maxReplicas, "Current number of replicas above Spec.MaxReplicas"
        elif 0 < current < least:
            desired, reason = least, "Current number of replicas below Spec.MinReplicas"
        else:
            try:
                proposal = await self._ask(this, scale)
            except ScalingError as error:
                this.tell("FailedComputeMetricsReplicas", str(error))
                raise
            reason = "All metrics below target" if proposal.replicas < current else ""
            if proposal.replicas > current:
                reason = f"{proposal.name} above target"
            allowed = ReplicaBounds(least, spec.maxReplicas)
            window = self._settings.stabilization
            step = next_step(current, proposal.replicas, allowed, spec.behavior, window, history, this.now)
            this.mark("AbleToScale", True, *step.able)
            this.mark("ScalingLimited", step.is_limited, *step.limit)
            desired = step.replicas
            if current == 0 and desired < least:
                desired, reason = least, reason or "Current number of replicas below Spec.MinReplicas"
        if desired != current:
            await self._rescale(this, path, scale, desired, reason)
            if desired == least == 0 and has_value:
                this.mark("ScaledToZero", True, "ScaledToZero", "the HPA controller scaled the workload to zero")
            else:
                message = "the HPA controller did not scale the workload to zero"
                this.mark("ScaledToZero", False, "NotScaledToZero", message)
            if spec.behavior is not None:
                history.scaled(current, desired, this.now)
        this.desired = desired

    async def _scale(self, this: _Reconciliation) -> tuple[str, Obj]:
        """Returns the path and object of the target's scale subresource. Raises `ScalingError`."""
        target, namespace = this.found.spec.scaleTargetRef, this.found.metadata.namespace
        problem: Exception | None = None
        try:
            if target.apiVersion.count("/") > 1:
                raise LookupError(f"unexpected GroupVersion string: {target.apiVersion}")
            anew = any(one.reason == "FailedGetScale" for one in this.conditions)  # the known version may be gone
            for resource in await self._kinds.find(target.apiVersion.rpartition("/")[0], target.kind, anew):
                path = f"{resource.path(namespace, target.name)}/scale"
                try:
                    return path, await self._client.get(path)
                except StatusError as error:
                    problem = problem or error
        except failures(ValueError, LookupError) as error:
            problem = error
        text = str(problem) or type(problem).__name__
        this.tell("FailedGetScale", text)
        message = f"the HPA controller was unable to get the target's current scale: {text}"
        this.mark("AbleToScale", False, "FailedGetScale", message)
        raise ScalingError(text)

    async def _ask(self, this: _Reconciliation, scale: Obj) -> ReplicaProposal:
        """Returns the proposal of the metric that needs the most replicas. Raises `ScalingError`."""
        spec = this.found.spec
        situation = await self._situation(this, scale)
        proposals: list[ReplicaProposal] = []
        failures: list[MetricError] = []
        for one in spec.metrics:
            try:
                proposal = await measure(one, situation, self._sources)
            except MetricError as error:
                this.tell(error.reason, error.problem)
                failures.append(error)
                this.metrics.append({"type": ""})
                continue
            proposals.append(proposal)
            this.metrics.append(proposal.status)
        best = max(proposals, key=lambda one: one.replicas, default=None)
        if best is None or (failures and best.replicas < this.current):
            # A metric without a result might have needed more replicas.
            first = failures[0]
            message = f"the HPA was unable to compute the replica count: {first.problem}"
            this.mark("ScalingActive", False, first.reason, message)
            count = f"{len(failures)} invalid out of {len(spec.metrics)}"
            raise ScalingError(f"invalid metrics ({count}), first error is: {first}")
        message = f"the HPA was able to successfully calculate a replica count from {best.name}"
        this.mark("ScalingActive", True, "ValidMetricFound", message)
        return best

    async def _situation(self, this: _Reconciliation, scale: Obj) -> ScaleTargetState:
        """Lists the target's pods.

        Raises `ScalingError` if its selector is invalid, or another HPA selects them too.
        """
        text = str((scale.get("status") or {}).get("selector") or "")
        if not text:
            this.mark("ScalingActive", False, "InvalidSelector", "the HPA target's scale is missing a selector")
            this.tell("SelectorRequired", "selector is required")
            raise ScalingError("selector is required")
        try:
            selector = selectors.parse_labels(text)
        except ValueError as error:
            problem = f"couldn't convert selector into a corresponding internal selector object: {error}"
            self._refuse(this, "InvalidSelector", problem)
        meta, settings = this.found.metadata, self._settings
        demanded = [(one.key, *one.values) for one in selector.requirements if one.operator == "="]
        self._selectors.put(meta.namespace, meta.key, demanded, selector.matches)
        path, query = f"/api/v1/namespaces/{meta.namespace}/pods", {"labelSelector": text, "resourceVersion": "0"}
        pods = msgspec.json.decode(await self._client.get_bytes(path, query), type=ObjectList[Pod]).items or []
        rivals = sorted({key for pod in pods for key in self._selectors.matching(meta.namespace, pod.metadata.labels)})
        if len(rivals) > 1:
            problem = f"pods by selector {text} are controlled by multiple HPAs: [{' '.join(rivals)}]"
            self._refuse(this, "AmbiguousSelector", problem)
        behavior, tolerance = this.found.spec.behavior, settings.tolerance
        own = (behavior.scaleDown.tolerance, behavior.scaleUp.tolerance) if behavior is not None else (None, None)
        down, up = (tolerance if one is None else milli(one) / 1000 for one in own)
        present, limits = int((scale.get("status") or {}).get("replicas") or 0), Tolerance(down, up)
        return ScaleTargetState(meta.namespace, text, pods, this.current, present, limits, settings.patience, this.now)

    def _refuse(self, this: _Reconciliation, reason: str, problem: str) -> None:
        this.tell(reason, problem)
        this.mark("ScalingActive", False, reason, problem)
        raise ScalingError(problem)

    async def _rescale(self, this: _Reconciliation, path: str, scale: Obj, desired: int, reason: str) -> None:
        try:
            await self._put(path, scale, desired)
        except failures(ValueError) as error:
            text = str(error) or type(error).__name__
            this.tell("FailedRescale", f"New size: {desired}; reason: {reason}; error: {text}")
            message = f"the HPA controller was unable to update the target scale: {text}"
            this.mark("AbleToScale", False, "FailedUpdateScale", message)
            raise ScalingError(text) from error
        message = f"the HPA controller was able to update the target scale to {desired}"
        this.mark("AbleToScale", True, "SucceededRescale", message)
        this.tell("SuccessfulRescale", f"New size: {desired}; reason: {reason}", "Normal")
        this.scaled = timestamps.format(this.now)

    async def _put(self, path: str, scale: Obj, desired: int) -> None:
        for left in reversed(range(TRIES)):
            try:
                await self._client.replace(path, {**scale, "spec": {**scale["spec"], "replicas": desired}})
                return
            except StatusError as error:
                if error.reason != "Conflict" or not left:
                    raise
            scale = await self._client.get(path)
