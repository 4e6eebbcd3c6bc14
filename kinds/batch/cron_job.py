"""CronJobs: defaulting, validation, warnings and table columns."""

import re

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, Path, Warnings, invalid, not_supported
from apimachinery.kind import Kind, Rules
from kinds.batch import cron
from kinds.batch.job import kind, validation
from kinds.batch.job.validation import NAME
from kinds.parts import table_cells
from kinds.parts.table_cells import AGE
from kinds.podspec import defaults
from kinds.podspec.api_warnings import is_changed, name

_ZONE_PART = re.compile(r"(?!-|\.\.?$)[A-Za-z._0-9+-]{1,14}", re.ASCII)


def validate(obj: Obj) -> Errors:
    name = (obj.get("metadata") or {}).get("name") or ""
    yield from validate_spec(obj, None)
    if len(name) > 52:
        yield invalid(NAME, name, "must be no more than 52 characters")


def validate_spec(obj: Obj, old: Obj | None) -> Errors:
    spec, before = obj["spec"], None if old is None else old["spec"]
    yield from _schedule(spec, before)
    if before is None or before.get("timeZone") != spec.get("timeZone"):
        yield from _time_zone(spec.get("timeZone"), SPEC.child("timeZone"))
    inner, place = (spec.get("jobTemplate") or {}).get("spec") or {}, SPEC.child("jobTemplate", "spec")
    yield from validation.job_spec(inner, place)
    if inner.get("selector") is not None:
        yield invalid(place.child("selector"), inner["selector"], "`selector` will be auto-generated")
    if inner.get("manualSelector"):
        yield not_supported(place.child("manualSelector"), True, ("nil", "false"))


def _schedule(spec: Obj, before: Obj | None) -> Errors:
    text, place = spec.get("schedule") or "", SPEC.child("schedule")
    if not text:
        return
    try:
        cron.parse(text)
    except ValueError as wrong:
        yield invalid(place, text, str(wrong))
    if "TZ" in text:
        if before is None or "TZ" not in (before.get("schedule") or ""):
            yield invalid(place, text, "cannot use TZ or CRON_TZ in schedule, use timeZone field instead")
        elif spec.get("timeZone") is not None:
            yield invalid(place, text, "cannot use both timeZone field and TZ or CRON_TZ in schedule")


def _time_zone(zone: str | None, path: Path) -> Errors:
    import zoneinfo

    try:
        if zone is not None and (not all(map(_ZONE_PART.fullmatch, zone.split("/"))) or zone.lower() == "local"):
            raise ValueError
        zoneinfo.ZoneInfo(zone or "UTC")
    except (zoneinfo.ZoneInfoNotFoundError, ValueError, OSError):
        yield invalid(path, zone, f"unknown time zone {zone}")


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    spec, path = obj["spec"], Path("spec", "jobTemplate", "spec")
    if old is None:
        yield from name(obj)
    if is_changed(obj, old):
        yield from kind.spec_warnings(spec["jobTemplate"].get("spec") or {}, path)
    if old is not None and "TZ" in spec["schedule"]:
        yield (
            "cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, see "
            "https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details"
        )


CRON_JOB = Kind(
    "batch/v1 cronjobs CronJob n all short=cj cat=all status:status",
    defaults=lambda obj: defaults.template(obj["spec"]["jobTemplate"]["spec"]),
    rules=Rules(create=validate, update=validate_spec, create_on_update=False, core_finalizers_in_status=False),
    advice=warnings,
    columns=(
        table_cells.NAME,
        "Schedule|string||0|CronJobSpec.schedule|spec.schedule",
        "Timezone|string||0|CronJobSpec.timeZone|spec.timeZone=<none>",
        "Suspend|boolean||0|CronJobSpec.suspend|'spec.suspend=<unset>",
        "Active|integer||0|CronJobStatus.active|#status.active",
        "Last Schedule|string||0|CronJobStatus.lastScheduleTime|~status.lastScheduleTime=<none>",
        AGE,
        *table_cells.template("spec.jobTemplate.spec.template"),
        "Selector|string||1|JobSpec.selector|?spec.jobTemplate.spec.selector=<none>",
    ),
    first_status={},
    generation=("spec",),
)
