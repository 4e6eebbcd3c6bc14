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
from controller_manager.cronjob.schedule import CronJob, CronJobStatus, DueRun, JobReference, due, zone_of
from controller_manager.job.views import COLLECTION as JOBS
from controller_manager.job.views import Job
from controller_manager.ownership import ControllerOwner, by_controller, controlled
from controller_manager.views import decoded
from kinds.batch import cron
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Action, Create, Delete, Event, OutcomeEvents, Plan, merge_status
from kubeclient.runner import Controller

COLLECTION = "/apis/batch/v1/cronjobs"
UNSUPPORTED = (
    'CRON_TZ or TZ used in schedule "{}" is not officially supported, see '
    "https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details"
)
SCHEDULED = "batch.kubernetes.io/cronjob-scheduled-timestamp"


class CronJobController(Controller):
    """Creates Jobs on each CronJob's schedule and prunes its history."""

    name = "cronjob"

    def __init__(self, informers: InformerFactory) -> None:
        self._crons = informers.of(COLLECTION, CronJob)
        self._jobs = informers.of(JOBS, Job)
        self._jobs.add_index("controller", by_controller)
        #: CronJobs whose schedule is the only change since their last sync.
        self._moved: set[str] = set()

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def on_cron(old: CronJob | None, new: CronJob | None) -> None:
            key = (new or old).metadata.key  # type: ignore[union-attr]
            if old is not None and new is not None and _times(old) != _times(new):
                self._moved.add(key)
            else:
                self._moved.discard(key)
            enqueue(key)

        def on_job(old: Job | None, new: Job | None) -> None:
            for job in (old, new):
                owner = job.metadata.controller if job is not None else None
                if job is not None and owner is not None and owner.kind == "CronJob":
                    key = f"{job.metadata.namespace}/{owner.name}"
                    self._moved.discard(key)
                    enqueue(key)

        self._crons.add_handler(on_cron)
        self._jobs.add_handler(on_job)

    def reconcile(self, key: str, now: float) -> Plan:
        cronjob = self._crons.get(key)
        if cronjob is None:
            return NOTHING
        reconciliation = _Reconciliation(cronjob, controlled(self._jobs, cronjob.metadata), now)
        if key in self._moved:
            self._moved.discard(key)
            return Plan(requeue_after=reconciliation.owed().again)
        return reconciliation.plan()


def _times(found: CronJob) -> tuple[str, str | None]:
    return found.spec.schedule, found.spec.timeZone


class _Reconciliation:
    """One reconciliation of one CronJob."""

    def __init__(self, found: CronJob, children: Sequence[Job], now: float) -> None:
        self.found = found
        self.children = children
        self.now = now
        self.owner = ControllerOwner("batch/v1", "CronJob", found.metadata)
        self.events: list[Action] = []
        self.removals = self._history()
        self.status = self._status()

    def plan(self) -> Plan:
        cronjob, again = self.found, None
        work: list[list[Action]] = []
        if cronjob.metadata.deletionTimestamp is None:
            owed = self.owed()
            again = owed.again
            # The Job is there already if the status could not be written after its creation.
            created = {job.metadata.name for job in self.children if job.metadata.deletionTimestamp is None}
            created -= {job.name for job in cronjob.status.active}
            if owed.at is not None and (self._name(owed.at) in created or self._may_start(owed.at)):
                work = [] if self._name(owed.at) in created else self._start(owed.at)
                self.status = msgspec.structs.replace(self.status, lastScheduleTime=timestamps.format(owed.at))
        if self.status != cronjob.status:
            body = msgspec.to_builtins(self.status)
            body["active"] = body["active"] or None
            work.append([merge_status(cronjob.metadata.path(COLLECTION), body, cronjob.metadata.resourceVersion)])
        # Old Jobs must be deleted even if a ResourceQuota denies the new one.
        return Plan(requeue_after=again, apart=[[*work, self.events], [self.removals]])

    def _note(self, type: str, reason: str, message: str) -> None:
        self.events.append(Event(self.owner.event_reference(), type, reason, message))

    def owed(self) -> DueRun:
        """Evaluates the schedule, and records warning Events for its errors."""
        spec = self.found.spec
        try:
            zone = zone_of(self.found)
        except ValueError as error:
            self._note("Warning", "UnknownTimeZone", f'invalid timeZone: "{spec.timeZone}": {error}')
            return DueRun()
        if spec.suspend:
            return DueRun()
        try:
            schedule = cron.parse(spec.schedule)
        except ValueError as error:
            self._note("Warning", "UnparseableSchedule", f'unparseable schedule: "{spec.schedule}" : {error}')
            return DueRun()
        owed = due(self.found, schedule, zone, self.now)
        if "TZ" in spec.schedule:  # rejected by validation, but older versions stored such schedules
            self._note("Warning", "UnsupportedSchedule", UNSUPPORTED.format(spec.schedule))
        if owed == DueRun():  # `0 0 31 2 *` is valid, but there is no such day
            reason = "time difference between two schedules is less than 1 second"
            self._note("Warning", "InvalidSchedule", f"invalid schedule: {spec.schedule} : {reason}")
        if owed.too_many:
            message = "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew"
            self._note("Warning", "TooManyMissedTimes", message)
        return owed

    def _may_start(self, at: float) -> bool:
        spec, status = self.found.spec, self.status
        if spec.startingDeadlineSeconds is not None and at + spec.startingDeadlineSeconds < self.now:
            time = datetime.fromtimestamp(at, UTC).strftime("%a, %d %b %Y %H:%M:%S +0000")
            self._note("Warning", "MissSchedule", f"Missed scheduled time to start a job: {time}")
            return False
        if any(job.name == self._name(at) for job in status.active) or timestamps.format(at) == status.lastScheduleTime:
            return False
        if spec.concurrencyPolicy == "Forbid" and status.active:
            message = "Not starting job because prior execution is running and concurrency policy is Forbid"
            self._note("Normal", "JobAlreadyActive", message)
            return False
        return True

    def _name(self, at: float) -> str:
        return f"{self.found.metadata.name}-{int(at) // 60}"

    def _start(self, at: float) -> list[list[Action]]:
        work: list[list[Action]] = []
        if self.found.spec.concurrencyPolicy == "Replace":
            uids = {reference.uid for reference in self.status.active}
            work.append([self._removal(job) for job in self.children if job.metadata.uid in uids])
            self.status = msgspec.structs.replace(self.status, active=[])
        done, failed = ("SuccessfulCreate", "Created job {name}"), ("FailedCreate", "Error creating job: {error}")
        announce = OutcomeEvents(self.owner.event_reference(), done, failed)
        template, namespace = decoded(self.found.spec.jobTemplate), self.found.metadata.namespace
        given = template.get("metadata") or {}
        stamp = datetime.fromtimestamp(at, zone_of(self.found)).isoformat().replace("+00:00", "Z")  # RFC 3339
        notes = {**(given.get("annotations") or {}), SCHEDULED: stamp}
        meta: Obj = {"name": self._name(at), "namespace": namespace, "ownerReferences": [self.owner.reference()]}
        meta |= {"labels": given.get("labels") or {}, "annotations": notes}
        body = {"apiVersion": "batch/v1", "kind": "Job", "metadata": meta, "spec": template.get("spec") or {}}
        path = f"/apis/batch/v1/namespaces/{namespace}/jobs"
        return [*work, [Create(path, body, exists_is_fine=True, announce=announce)]]

    def _status(self) -> CronJobStatus:
        """Computes the status and records events for changes.

        Manually created Jobs are not listed as active, and Jobs in `deletions` are dropped without an event.
        """
        old, removed = self.found.status, {action.uid for action in self.removals}
        known = {each.uid: each for each in old.active if each.uid not in removed}
        active: list[JobReference] = []
        success = old.lastSuccessfulTime
        for job in sorted(self.children, key=lambda job: (job.metadata.creationTimestamp or "", job.metadata.name)):
            meta, end = job.metadata, job.status.finished
            if end is None:
                if SCHEDULED in meta.annotations:
                    if meta.deletionTimestamp is None or meta.uid in known:  # skips replaced, terminating Jobs
                        version = meta.resourceVersion
                        new = JobReference("Job", meta.namespace, meta.name, meta.uid, "batch/v1", version)
                        active.append(known.get(meta.uid) or new)
                elif meta.deletionTimestamp is None:
                    message = f"Saw a job that the controller did not create or forgot: {meta.name}"
                    self._note("Warning", "UnexpectedJob", message)
                continue
            if meta.uid in known:
                self._note("Normal", "SawCompletedJob", f"Saw completed job: {meta.name}, condition: {end.type}")
            done = job.status.completionTime
            if end.type == "Complete" and done and timestamps.parse_or(done, 0) > timestamps.parse_or(success, 0):
                success = done
        present = {job.metadata.uid for job in self.children}
        for lost in (each for each in old.active if each.uid not in present):
            self._note("Normal", "MissingJob", f"Active job went missing: {lost.name}")
        return CronJobStatus(active, old.lastScheduleTime, success)

    def _history(self) -> list[Delete]:
        """Deletes finished Jobs beyond the limits, oldest first."""
        removals: list[Delete] = []
        spec = self.found.spec
        limits = {"Complete": spec.successfulJobsHistoryLimit, "Failed": spec.failedJobsHistoryLimit}
        for kind, limit in limits.items():
            if limit is None:
                continue
            ended = [job for job in self.children if (end := job.status.finished) is not None and end.type == kind]
            ended.sort(key=lambda job: (job.status.startTime or "~", job.metadata.name))
            surplus = ended[: max(len(ended) - limit, 0)]
            removals += [self._removal(job) for job in surplus if job.metadata.deletionTimestamp is None]
        return removals

    def _removal(self, job: Job) -> Delete:
        done, failed = ("SuccessfulDelete", "Deleted job {name}"), ("FailedDelete", "Deleted job: {error}")
        announce = OutcomeEvents(self.owner.event_reference(), done, failed)
        return Delete(job.metadata.path(JOBS), job.metadata.uid, announce=announce)
