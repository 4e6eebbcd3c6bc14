"""Jobs: defaulting, warnings, table columns and the `Kind` declaration."""

from apimachinery import Obj, timestamps
from apimachinery.fields import Path, Warnings
from apimachinery.kind import Kind, ValidationRules
from apimachinery.selectable import SelectableFields, StatusView, field_value_text
from kinds.batch.job import status, strategy
from kinds.batch.job import validation as job_validation
from kinds.parts import ages
from kinds.parts.table_cells import AGE, NAME, TEMPLATE_COLUMNS, Cells, spec_and_status
from kinds.podspec import defaults
from kinds.podspec.api_warnings import generation_changed, name_warnings, pod_template_warnings


def set_defaults(obj: Obj) -> None:
    labels = (obj["spec"].get("template") or {}).get("metadata", {}).get("labels")
    metadata = obj.setdefault("metadata", {})
    if labels and not metadata.get("labels"):
        metadata["labels"] = labels  # the same dict: labels that the template gets later are the Job's, too
    defaults.set_template_defaults(obj["spec"])


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    if old is None:
        yield from name_warnings(obj)
    if generation_changed(obj, old):
        yield from spec_warnings(obj["spec"], Path("spec"))


def spec_warnings(spec: Obj, path: Path) -> Warnings:
    is_large = (spec.get("completions") or 0) > 100_000 and (spec.get("parallelism") or 0) > 10_000
    if is_large and spec.get("completionMode") == "Indexed":
        yield (
            f"{path}: In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than "
            "10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail"
        )
    yield from pod_template_warnings(spec.get("template"), path.child("template"))


def table_row(obj: Obj, now: float) -> Cells:
    spec, status = spec_and_status(obj)
    succeeded = status.get("succeeded") or 0
    desired = spec.get("completions")
    parallel = spec.get("parallelism") or 0
    if desired is not None:
        completions = f"{succeeded}/{desired}"
    else:
        completions = f"{succeeded}/1 of {parallel}" if parallel > 1 else f"{succeeded}/1"
    started = status.get("startTime")
    ended = status.get("completionTime")
    seconds = timestamps.parse_or(ended, now) - timestamps.parse_or(started, now)
    return [_job_state(obj), completions, ages.human_duration(seconds) if started else ""]


def _job_state(obj: Obj) -> str:
    """Returns the Job's Status cell: the true condition with the highest precedence, or "Running"."""
    conditions = (obj.get("status") or {}).get("conditions") or ()
    states = {condition.get("type"): condition.get("status") == "True" for condition in reversed(conditions)}
    states["Terminating"] = bool((obj.get("metadata") or {}).get("deletionTimestamp"))
    order = ("Complete", "Failed", "Terminating", "Suspended", "FailureTarget", "SuccessCriteriaMet")
    return next((state for state in order if states.get(state)), "Running")


JOB = Kind(
    "batch/v1 jobs Job n all cat=all status:status",
    defaults=set_defaults,
    rules=ValidationRules(
        create=job_validation.validate_job,
        update=job_validation.validate_job_update,
        create_on_update=False,
        meta_on_update=True,
        subresources={"status": status.validate_status_update},
    ),
    warnings=warnings,
    columns=(
        NAME,
        "Status|string||0|Status of the job.",
        "Completions|string||0|JobStatus.succeeded",
        "Duration|string||0|How long the job has been running, or ran.",
        AGE,
        *TEMPLATE_COLUMNS,
        "Selector|string||1|JobSpec.selector|?spec.selector=<none>",
    ),
    row=table_row,
    initial_status={},
    generation_fields=("spec",),
    orphans_by_default=True,
    prepare_for_create=strategy.prepare_for_create,
    canonicalize=strategy.set_default_labels,
    selectable=SelectableFields(
        StatusView,
        lambda view: {"status.successful": field_value_text((view.status or {}).get("succeeded", 0))},
        unsupported_message='field label "{name}" not supported for Job',
    ),
)
