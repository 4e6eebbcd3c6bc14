"""The CronJob controller (upstream's pkg/controller/cronjob).

- Each sync creates a Job for the latest scheduled time since the last one, if that is not too long ago and the
  concurrency policy allows it. A Job's name contains its scheduled minute, so the apiserver rejects a duplicate, even
  if this controller has lost its state.
- A new schedule or time zone alone starts nothing: the next sync is at its next time. Any other change of the CronJob
  or its Jobs brings a sync at once.
- Running Jobs are listed in `status.active`; finished ones beyond the history limits are deleted.
"""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime

import msgspec

from apimachinery import Obj, timestamps
from controller_manager.cronjob.schedule import (
    CronJob,
    CronJobStatus,
    DueRun,
    JobReference,
    compute_due_run,
    get_time_zone,
)
from controller_manager.job.views import COLLECTION as JOBS
from controller_manager.job.views import Job
from controller_manager.ownership import ControllerOwner, controlled_by, index_by_controller
from controller_manager.views import decode_raw
from kinds.batch import cron
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Action, Create, Delete, Event, OutcomeEvents, Plan, merge_status

COLLECTION = "/apis/batch/v1/cronjobs"
UNSUPPORTED_SCHEDULE_MESSAGE = (
    'CRON_TZ or TZ used in schedule "{}" is not officially supported, see '
    "https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details"
)
SCHEDULED_TIMESTAMP_ANNOTATION = "batch.kubernetes.io/cronjob-scheduled-timestamp"


class CronJobController(Controller):
    """Creates Jobs on each CronJob's schedule and prunes its history."""

    name = "cronjob"

    def __init__(self, informers: InformerFactory) -> None:
        self._cronjobs = informers.informer_for(COLLECTION, CronJob)
        self._jobs = informers.informer_for(JOBS, Job)
        self._jobs.add_index("controller", index_by_controller)
        #: CronJobs whose schedule is the only change since their last sync.
        self._rescheduled: set[str] = set()

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def on_cronjob(old: CronJob | None, new: CronJob | None) -> None:
            key = (new or old).metadata.key  # type: ignore[union-attr]
            if old is not None and new is not None and _schedule_and_zone(old) != _schedule_and_zone(new):
                self._rescheduled.add(key)
            else:
                self._rescheduled.discard(key)
            enqueue(key)

        def on_job(old: Job | None, new: Job | None) -> None:
            for job in (old, new):
                owner = job.metadata.controller if job is not None else None
                if job is not None and owner is not None and owner.kind == "CronJob":
                    key = f"{job.metadata.namespace}/{owner.name}"
                    self._rescheduled.discard(key)
                    enqueue(key)

        self._cronjobs.add_handler(on_cronjob)
        self._jobs.add_handler(on_job)

    def reconcile(self, key: str, now: float) -> Plan:
        cronjob = self._cronjobs.get(key)
        if cronjob is None:
            return EMPTY_PLAN
        reconciliation = _Reconciliation(cronjob, controlled_by(self._jobs, cronjob.metadata), now)
        if key in self._rescheduled:
            self._rescheduled.discard(key)
            return Plan(requeue_after=reconciliation.evaluate_schedule().requeue_after)
        return reconciliation.plan()


def _schedule_and_zone(cronjob: CronJob) -> tuple[str, str | None]:
    return cronjob.spec.schedule, cronjob.spec.timeZone


class _Reconciliation:
    """One reconciliation of one CronJob."""

    def __init__(self, cronjob: CronJob, jobs: Sequence[Job], now: float) -> None:
        self.cronjob = cronjob
        self.jobs = jobs
        self.now = now
        self.owner = ControllerOwner("batch/v1", "CronJob", cronjob.metadata)
        self.events: list[Action] = []
        self.deletions = self._cleanup_finished_jobs()
        self.status = self._compute_status()

    def plan(self) -> Plan:
        cronjob = self.cronjob
        requeue_after = None
        batches: list[list[Action]] = []
        if cronjob.metadata.deletionTimestamp is None:
            due_run = self.evaluate_schedule()
            requeue_after = due_run.requeue_after
            # The Job is there already if the status could not be written after its creation.
            created = {job.metadata.name for job in self.jobs if job.metadata.deletionTimestamp is None}
            created -= {job.name for job in cronjob.status.active}
            if due_run.scheduled_time is not None and (
                self._job_name(due_run.scheduled_time) in created or self._may_start(due_run.scheduled_time)
            ):
                batches = (
                    []
                    if self._job_name(due_run.scheduled_time) in created
                    else self._plan_job_creation(due_run.scheduled_time)
                )
                self.status = msgspec.structs.replace(
                    self.status, lastScheduleTime=timestamps.format(due_run.scheduled_time)
                )
        if self.status != cronjob.status:
            body = msgspec.to_builtins(self.status)
            body["active"] = body["active"] or None
            batches.append([merge_status(cronjob.metadata.path(COLLECTION), body, cronjob.metadata.resourceVersion)])
        # Old Jobs must be deleted even if a ResourceQuota denies the new one.
        return Plan(requeue_after=requeue_after, independent=[[*batches, self.events], [self.deletions]])

    def _record_event(self, type: str, reason: str, message: str) -> None:
        self.events.append(Event(self.owner.event_reference(), type, reason, message))

    def evaluate_schedule(self) -> DueRun:
        """Evaluates the schedule, and records warning Events for its errors."""
        spec = self.cronjob.spec
        try:
            zone = get_time_zone(self.cronjob)
        except ValueError as error:
            self._record_event("Warning", "UnknownTimeZone", f'invalid timeZone: "{spec.timeZone}": {error}')
            return DueRun()
        if spec.suspend:
            return DueRun()
        try:
            schedule = cron.parse(spec.schedule)
        except ValueError as error:
            self._record_event("Warning", "UnparseableSchedule", f'unparseable schedule: "{spec.schedule}" : {error}')
            return DueRun()
        due_run = compute_due_run(self.cronjob, schedule, zone, self.now)
        if "TZ" in spec.schedule:  # rejected by validation, but older versions stored such schedules
            self._record_event("Warning", "UnsupportedSchedule", UNSUPPORTED_SCHEDULE_MESSAGE.format(spec.schedule))
        if due_run == DueRun():  # `0 0 31 2 *` is valid, but there is no such day
            reason = "time difference between two schedules is less than 1 second"
            self._record_event("Warning", "InvalidSchedule", f"invalid schedule: {spec.schedule} : {reason}")
        if due_run.too_many_missed:
            message = "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew"
            self._record_event("Warning", "TooManyMissedTimes", message)
        return due_run

    def _may_start(self, scheduled_time: float) -> bool:
        spec = self.cronjob.spec
        status = self.status
        if spec.startingDeadlineSeconds is not None and scheduled_time + spec.startingDeadlineSeconds < self.now:
            time = datetime.fromtimestamp(scheduled_time, UTC).strftime("%a, %d %b %Y %H:%M:%S +0000")
            self._record_event("Warning", "MissSchedule", f"Missed scheduled time to start a job: {time}")
            return False
        if (
            any(job.name == self._job_name(scheduled_time) for job in status.active)
            or timestamps.format(scheduled_time) == status.lastScheduleTime
        ):
            return False
        if spec.concurrencyPolicy == "Forbid" and status.active:
            message = "Not starting job because prior execution is running and concurrency policy is Forbid"
            self._record_event("Normal", "JobAlreadyActive", message)
            return False
        return True

    def _job_name(self, scheduled_time: float) -> str:
        return f"{self.cronjob.metadata.name}-{int(scheduled_time) // 60}"

    def _plan_job_creation(self, scheduled_time: float) -> list[list[Action]]:
        batches: list[list[Action]] = []
        if self.cronjob.spec.concurrencyPolicy == "Replace":
            uids = {reference.uid for reference in self.status.active}
            batches.append([self._delete_job(job) for job in self.jobs if job.metadata.uid in uids])
            self.status = msgspec.structs.replace(self.status, active=[])
        on_success = ("SuccessfulCreate", "Created job {name}")
        on_failure = ("FailedCreate", "Error creating job: {error}")
        events = OutcomeEvents(self.owner.event_reference(), on_success, on_failure)
        template = decode_raw(self.cronjob.spec.jobTemplate)
        namespace = self.cronjob.metadata.namespace
        template_meta = template.get("metadata") or {}
        timestamp = (
            datetime.fromtimestamp(scheduled_time, get_time_zone(self.cronjob)).isoformat().replace("+00:00", "Z")
        )  # RFC 3339
        annotations = {**(template_meta.get("annotations") or {}), SCHEDULED_TIMESTAMP_ANNOTATION: timestamp}
        meta: Obj = {
            "name": self._job_name(scheduled_time),
            "namespace": namespace,
            "ownerReferences": [self.owner.controller_ref()],
        }
        meta |= {"labels": template_meta.get("labels") or {}, "annotations": annotations}
        body = {"apiVersion": "batch/v1", "kind": "Job", "metadata": meta, "spec": template.get("spec") or {}}
        path = f"/apis/batch/v1/namespaces/{namespace}/jobs"
        return [*batches, [Create(path, body, ignore_exists=True, events=events)]]

    def _compute_status(self) -> CronJobStatus:
        """Computes the status and records events for changes.

        Manually created Jobs are not listed as active, and Jobs in `deletions` are dropped without an event.
        """
        old = self.cronjob.status
        removed = {action.uid for action in self.deletions}
        active_by_uid = {ref.uid: ref for ref in old.active if ref.uid not in removed}
        active: list[JobReference] = []
        last_success = old.lastSuccessfulTime
        for job in sorted(self.jobs, key=lambda job: (job.metadata.creationTimestamp or "", job.metadata.name)):
            meta = job.metadata
            finished = job.status.finished
            if finished is None:
                if SCHEDULED_TIMESTAMP_ANNOTATION in meta.annotations:
                    if meta.deletionTimestamp is None or meta.uid in active_by_uid:  # skips replaced, terminating Jobs
                        version = meta.resourceVersion
                        new = JobReference("Job", meta.namespace, meta.name, meta.uid, "batch/v1", version)
                        active.append(active_by_uid.get(meta.uid) or new)
                elif meta.deletionTimestamp is None:
                    message = f"Saw a job that the controller did not create or forgot: {meta.name}"
                    self._record_event("Warning", "UnexpectedJob", message)
                continue
            if meta.uid in active_by_uid:
                self._record_event(
                    "Normal", "SawCompletedJob", f"Saw completed job: {meta.name}, condition: {finished.type}"
                )
            completed_at = job.status.completionTime
            if (
                finished.type == "Complete"
                and completed_at
                and timestamps.parse_or(completed_at, 0) > timestamps.parse_or(last_success, 0)
            ):
                last_success = completed_at
        existing_uids = {job.metadata.uid for job in self.jobs}
        for missing in (ref for ref in old.active if ref.uid not in existing_uids):
            self._record_event("Normal", "MissingJob", f"Active job went missing: {missing.name}")
        return CronJobStatus(active, old.lastScheduleTime, last_success)

    def _cleanup_finished_jobs(self) -> list[Delete]:
        """Deletes finished Jobs beyond the limits, oldest first."""
        deletions: list[Delete] = []
        spec = self.cronjob.spec
        limits = {"Complete": spec.successfulJobsHistoryLimit, "Failed": spec.failedJobsHistoryLimit}
        for condition_type, limit in limits.items():
            if limit is None:
                continue
            finished_jobs = [
                job
                for job in self.jobs
                if (condition := job.status.finished) is not None and condition.type == condition_type
            ]
            finished_jobs.sort(key=lambda job: (job.status.startTime or "~", job.metadata.name))
            excess = finished_jobs[: max(len(finished_jobs) - limit, 0)]
            deletions += [self._delete_job(job) for job in excess if job.metadata.deletionTimestamp is None]
        return deletions

    def _delete_job(self, job: Job) -> Delete:
        on_success = ("SuccessfulDelete", "Deleted job {name}")
        on_failure = ("FailedDelete", "Deleted job: {error}")
        events = OutcomeEvents(self.owner.event_reference(), on_success, on_failure)
        return Delete(job.metadata.path(JOBS), job.metadata.uid, events=events)
