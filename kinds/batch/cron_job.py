"""CronJobs: defaulting, validation, warnings and table columns."""

import re

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, Path, Warnings, invalid, not_supported
from apimachinery.kind import Kind, ValidationRules
from kinds.batch import cron
from kinds.batch.job import kind, validation
from kinds.batch.job.validation import NAME
from kinds.parts import table_cells
from kinds.parts.table_cells import AGE
from kinds.podspec import defaults
from kinds.podspec.api_warnings import generation_changed, name_warnings

_ZONE_PART = re.compile(r"(?!-|\.\.?$)[A-Za-z._0-9+-]{1,14}", re.ASCII)


def validate(obj: Obj) -> Errors:
    name = (obj.get("metadata") or {}).get("name") or ""
    yield from validate_spec(obj, None)
    if len(name) > 52:
        yield invalid(NAME, name, "must be no more than 52 characters")


def validate_spec(obj: Obj, old: Obj | None) -> Errors:
    spec, old_spec = obj["spec"], None if old is None else old["spec"]
    yield from _validate_schedule(spec, old_spec)
    if old_spec is None or old_spec.get("timeZone") != spec.get("timeZone"):
        yield from _validate_time_zone(spec.get("timeZone"), SPEC.child("timeZone"))
    job_spec = (spec.get("jobTemplate") or {}).get("spec") or {}
    field_path = SPEC.child("jobTemplate", "spec")
    yield from validation.validate_job_spec(job_spec, field_path)
    if job_spec.get("selector") is not None:
        yield invalid(field_path.child("selector"), job_spec["selector"], "`selector` will be auto-generated")
    if job_spec.get("manualSelector"):
        yield not_supported(field_path.child("manualSelector"), True, ("nil", "false"))


def _validate_schedule(spec: Obj, old_spec: Obj | None) -> Errors:
    text = spec.get("schedule") or ""
    field_path = SPEC.child("schedule")
    if not text:
        return
    try:
        cron.parse(text)
    except ValueError as error:
        yield invalid(field_path, text, str(error))
    if "TZ" in text:
        if old_spec is None or "TZ" not in (old_spec.get("schedule") or ""):
            yield invalid(field_path, text, "cannot use TZ or CRON_TZ in schedule, use timeZone field instead")
        elif spec.get("timeZone") is not None:
            yield invalid(field_path, text, "cannot use both timeZone field and TZ or CRON_TZ in schedule")


def _validate_time_zone(zone: str | None, path: Path) -> Errors:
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
        yield from name_warnings(obj)
    if generation_changed(obj, old):
        yield from kind.spec_warnings(spec["jobTemplate"].get("spec") or {}, path)
    if old is not None and "TZ" in spec["schedule"]:
        yield (
            "cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, see "
            "https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details"
        )


CRON_JOB = Kind(
    "batch/v1 cronjobs CronJob n all short=cj cat=all status:status",
    defaults=lambda obj: defaults.set_template_defaults(obj["spec"]["jobTemplate"]["spec"]),
    rules=ValidationRules(
        create=validate, update=validate_spec, create_on_update=False, core_finalizers_in_status=False
    ),
    warnings=warnings,
    columns=(
        table_cells.NAME,
        "Schedule|string||0|CronJobSpec.schedule|spec.schedule",
        "Timezone|string||0|CronJobSpec.timeZone|spec.timeZone=<none>",
        "Suspend|boolean||0|CronJobSpec.suspend|'spec.suspend=<unset>",
        "Active|integer||0|CronJobStatus.active|#status.active",
        "Last Schedule|string||0|CronJobStatus.lastScheduleTime|~status.lastScheduleTime=<none>",
        AGE,
        *table_cells.template_columns("spec.jobTemplate.spec.template"),
        "Selector|string||1|JobSpec.selector|?spec.jobTemplate.spec.selector=<none>",
    ),
    initial_status={},
    generation_fields=("spec",),
)
