"""Jobs: defaulting, warnings, table columns and the `Kind` declaration."""

from apimachinery import Obj, timestamps
from apimachinery.fields import Path, Warnings
from apimachinery.kind import Kind, Rules
from apimachinery.selectable import Selectable, StatusView, text
from kinds.batch.job import status, strategy
from kinds.batch.job import validation as job_validation
from kinds.parts import ages
from kinds.parts.table_cells import AGE, NAME, TEMPLATE, Cells, parts
from kinds.podspec import defaults
from kinds.podspec.api_warnings import is_changed, name, template_of


def default(obj: Obj) -> None:
    labels = (obj["spec"].get("template") or {}).get("metadata", {}).get("labels")
    metadata = obj.setdefault("metadata", {})
    if labels and not metadata.get("labels"):
        metadata["labels"] = labels  # the same dict: labels that the template gets later are the Job's, too
    defaults.template(obj["spec"])


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    if old is None:
        yield from name(obj)
    if is_changed(obj, old):
        yield from spec_warnings(obj["spec"], Path("spec"))


def spec_warnings(spec: Obj, path: Path) -> Warnings:
    many = (spec.get("completions") or 0) > 100_000 and (spec.get("parallelism") or 0) > 10_000
    if many and spec.get("completionMode") == "Indexed":
        yield (
            f"{path}: In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than "
            "10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail"
        )
    yield from template_of(spec.get("template"), path.child("template"))


def row(obj: Obj, now: float) -> Cells:
    spec, status = parts(obj)
    done, wanted, parallel = status.get("succeeded") or 0, spec.get("completions"), spec.get("parallelism") or 0
    if wanted is not None:
        completions = f"{done}/{wanted}"
    else:
        completions = f"{done}/1 of {parallel}" if parallel > 1 else f"{done}/1"
    started, ended = status.get("startTime"), status.get("completionTime")
    seconds = timestamps.parse_or(ended, now) - timestamps.parse_or(started, now)
    return [_job_state(obj), completions, ages.human(seconds) if started else ""]


def _job_state(obj: Obj) -> str:
    """Returns the Job's Status cell: the true condition with the highest precedence, or "Running"."""
    listed = (obj.get("status") or {}).get("conditions") or ()
    states = {one.get("type"): one.get("status") == "True" for one in reversed(listed)}
    states["Terminating"] = bool((obj.get("metadata") or {}).get("deletionTimestamp"))
    order = ("Complete", "Failed", "Terminating", "Suspended", "FailureTarget", "SuccessCriteriaMet")
    return next((one for one in order if states.get(one)), "Running")


JOB = Kind(
    "batch/v1 jobs Job n all cat=all status:status",
    defaults=default,
    rules=Rules(
        create=job_validation.job,
        update=job_validation.job_update,
        create_on_update=False,
        meta_on_update=True,
        subresources={"status": status.update},
    ),
    advice=warnings,
    columns=(
        NAME,
        "Status|string||0|Status of the job.",
        "Completions|string||0|JobStatus.succeeded",
        "Duration|string||0|How long the job has been running, or ran.",
        AGE,
        *TEMPLATE,
        "Selector|string||1|JobSpec.selector|?spec.selector=<none>",
    ),
    row=row,
    first_status={},
    generation=("spec",),
    orphans_by_default=True,
    prepare_for_create=strategy.create,
    finish=strategy.label,
    selectable=Selectable(
        StatusView,
        lambda view: {"status.successful": text((view.status or {}).get("succeeded", 0))},
        complaint='field label "{name}" not supported for Job',
    ),
)
