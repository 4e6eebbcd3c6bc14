"""Computes which scheduled run of a CronJob is due, and when to requeue it."""

from dataclasses import dataclass
from datetime import UTC, tzinfo

import msgspec
from msgspec import Struct

from apimachinery import timestamps
from controller_manager.views import ObjectReference
from kinds.batch import cron
from kubeclient.views import Meta


class JobReference(ObjectReference, frozen=True, omit_defaults=True):
    apiVersion: str = ""
    resourceVersion: str = ""


class CronJobSpec(Struct, frozen=True):
    schedule: str
    timeZone: str | None = None
    startingDeadlineSeconds: int | None = None
    concurrencyPolicy: str = "Allow"
    suspend: bool = False
    successfulJobsHistoryLimit: int | None = 3
    failedJobsHistoryLimit: int | None = 1
    jobTemplate: msgspec.Raw = msgspec.Raw(b"{}")


class CronJobStatus(Struct, frozen=True):
    active: list[JobReference] = []
    lastScheduleTime: str | None = None
    lastSuccessfulTime: str | None = None


class CronJob(Struct, frozen=True):
    metadata: Meta
    spec: CronJobSpec
    status: CronJobStatus = CronJobStatus()


#: Seconds added to the requeue delay to allow for clock skew: slightly late is better than too early.
NEXT_SCHEDULE_DELTA = 0.1
MAX_MISSED_RUNS = 100


@dataclass(frozen=True, slots=True)
class DueRun:
    """The result of evaluating a CronJob's schedule.

    `scheduled_time` is the latest scheduled time without a Job, `requeue_after` the seconds until the next.
    `too_many_missed` means that enough runs were missed for a warning.
    """

    scheduled_time: float | None = None
    requeue_after: float | None = None
    too_many_missed: bool = False


def get_time_zone(cronjob: CronJob) -> tzinfo:
    """Returns the CronJob's time zone, UTC by default. Raises ValueError if the host does not know it."""
    schedule = cronjob.spec.schedule
    name = cronjob.spec.timeZone
    if name is None and schedule.startswith(("TZ=", "CRON_TZ=")):
        name = schedule.partition("=")[2].partition(" ")[0]
    if not name or name == "UTC":
        return UTC
    import zoneinfo

    try:
        return zoneinfo.ZoneInfo(name)
    except (zoneinfo.ZoneInfoNotFoundError, ValueError, OSError):
        raise ValueError(f"unknown time zone {name}") from None


def compute_due_run(cronjob: CronJob, schedule: cron.CronSchedule, zone: tzinfo, now: float) -> DueRun:
    """Returns the run that is due at `now`, if any, and the delay until the next one."""
    created = timestamps.parse_or(cronjob.metadata.creationTimestamp, now)
    since = timestamps.parse_or(cronjob.status.lastScheduleTime, created)
    if since > now + 86400:  # the clock was wrong by days or years, and upstream would wait for so long
        since = now - 86400
    earliest = since
    if cronjob.spec.startingDeadlineSeconds is not None:
        earliest = max(earliest, now - cronjob.spec.startingDeadlineSeconds)
    scheduled_time, missed = most_recent_schedule_time(schedule, zone, earliest, now)
    last, total_missed = most_recent_schedule_time(schedule, zone, since, now)
    if last is None:
        last = since if total_missed == 0 else now
    next_time = schedule.next(last, zone)  # `@every` counts from its last start
    requeue_after = max(next_time + NEXT_SCHEDULE_DELTA - now, NEXT_SCHEDULE_DELTA) if next_time is not None else None
    return DueRun(scheduled_time, requeue_after, scheduled_time is not None and missed > MAX_MISSED_RUNS)


def most_recent_schedule_time(
    schedule: cron.CronSchedule, zone: tzinfo, since: float, now: float
) -> tuple[float | None, int]:
    """Returns a cron schedule's latest time in (`since`, `now`], or None, and the approximate number of its times in
    that interval.
    """
    first = schedule.next(since, zone)
    if first is None or first > now:
        return None, 0
    second = schedule.next(first, zone)
    if second is None or second > now:
        return first, 1
    interval = max(round(second - first), 1)
    missed = int(now - first) // interval + 1
    # Intervals vary, so start one interval early and step forward.
    candidate = schedule.next(first + (missed - 2) * interval, zone)
    most_recent = None
    while candidate is not None and candidate <= now:
        most_recent = candidate
        candidate = schedule.next(candidate, zone)
    return most_recent, missed
