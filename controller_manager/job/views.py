"""Typed views of Jobs for their controllers."""

import msgspec
from msgspec import Struct

from controller_manager.views import Condition
from kubeclient.views import LabelSelector, Meta

COLLECTION = "/apis/batch/v1/jobs"
TRACKING_FINALIZER = "batch.kubernetes.io/job-tracking"
COMPLETION_INDEX = "batch.kubernetes.io/job-completion-index"
INDEX_FAILURE_COUNT = "batch.kubernetes.io/job-index-failure-count"
INDEX_IGNORED_FAILURE_COUNT = "batch.kubernetes.io/job-index-ignored-failure-count"
JOB_CONTROLLER_NAME = "kubernetes.io/job-controller"


class ExitCodes(Struct, frozen=True):
    operator: str
    containerName: str | None = None
    values: list[int] = []


class PodConditionPattern(Struct, frozen=True):
    type: str
    status: str = "True"


class FailureRule(Struct, frozen=True):
    action: str
    onExitCodes: ExitCodes | None = None
    onPodConditions: list[PodConditionPattern] = []


class FailurePolicy(Struct, frozen=True):
    #: The API writes an empty list as null here.
    rules: list[FailureRule] | None = None


class SuccessRule(Struct, frozen=True):
    succeededIndexes: str | None = None
    succeededCount: int | None = None


class SuccessPolicy(Struct, frozen=True):
    rules: list[SuccessRule] = []


class JobSpec(Struct, frozen=True):
    parallelism: int = 1
    completions: int | None = None
    completionMode: str = "NonIndexed"
    backoffLimit: int = 6
    backoffLimitPerIndex: int | None = None
    maxFailedIndexes: int | None = None
    activeDeadlineSeconds: int | None = None
    ttlSecondsAfterFinished: int | None = None
    suspend: bool = False
    selector: LabelSelector = LabelSelector()
    podFailurePolicy: FailurePolicy | None = None
    successPolicy: SuccessPolicy | None = None
    podReplacementPolicy: str = "TerminatingOrFailed"
    managedBy: str = JOB_CONTROLLER_NAME
    template: msgspec.Raw = msgspec.Raw(b"{}")

    @property
    def indexed(self) -> bool:
        return self.completionMode == "Indexed"


class UncountedTerminatedPods(Struct, frozen=True, omit_defaults=True):
    """A Job's status.uncountedTerminatedPods: the UIDs of finished pods not yet added to status.succeeded or
    status.failed.

    A pod keeps its job-tracking finalizer until it is listed here.
    """

    succeeded: list[str] = []
    failed: list[str] = []


class JobStatus(Struct, frozen=True):
    active: int = 0
    ready: int | None = None
    terminating: int | None = None
    succeeded: int = 0
    failed: int = 0
    startTime: str | None = None
    completionTime: str | None = None
    completedIndexes: str = ""
    failedIndexes: str | None = None
    uncountedTerminatedPods: UncountedTerminatedPods | None = None
    conditions: list[Condition] = []

    def true_condition(self, condition_type: str) -> Condition | None:
        return next((c for c in self.conditions if c.type == condition_type and c.status == "True"), None)

    @property
    def finished(self) -> Condition | None:
        return self.true_condition("Complete") or self.true_condition("Failed")


class Job(Struct, frozen=True):
    metadata: Meta
    spec: JobSpec = JobSpec()
    status: JobStatus = JobStatus()
