"""Validates Job status updates: mutually exclusive conditions, timestamps, indexes and monotonic counters."""

from apimachinery import Obj, timestamps
from apimachinery.fields import OMITTED, STATUS, Errors, Path, duplicate, invalid, required
from kinds.batch.completion_indexes import count_indexes, first_common_index
from kinds.parts.metadata import IMMUTABLE

CONDITIONS = STATUS.child("conditions")


class _JobState:
    """A Job's spec and status, with derived values that validation needs."""

    def __init__(self, job: Obj) -> None:
        self.spec: Obj = job.get("spec") or {}
        self.status: Obj = job.get("status") or {}
        self.true_conditions = {c.get("type") for c in self.status.get("conditions") or () if c.get("status") == "True"}
        self.false_conditions = {
            c.get("type") for c in self.status.get("conditions") or () if c.get("status") == "False"
        }
        self.finished = bool(self.true_conditions & {"Complete", "Failed"})
        pods = self.status.get("uncountedTerminatedPods") or {}
        self.uncounted = [*(pods.get("succeeded") or ()), *(pods.get("failed") or ())]


def validate_status_update(new: Obj, old: Obj) -> Errors:
    new_state = _JobState(new)
    old_state = _JobState(old)
    yield from _validate_uncounted_pods(new_state)
    yield from _validate_conditions(new_state, old_state)
    yield from _validate_times(new_state, old_state)
    yield from _validate_indexes(new_state, old_state)
    yield from _validate_finished(new_state, old_state)
    yield from _validate_transitions(new_state, old_state)


def _fields_changed(new_state: _JobState, old_state: _JobState, *fields: str) -> bool:
    return any((new_state.status.get(f) or None) != (old_state.status.get(f) or None) for f in fields)


def _conditions_changed(new_state: _JobState, old_state: _JobState, *kinds: str) -> bool:
    return any((kind in new_state.true_conditions) != (kind in old_state.true_conditions) for kind in kinds)


def _validate_uncounted_pods(new_state: _JobState) -> Errors:
    seen: set[str] = set()
    pods = new_state.status.get("uncountedTerminatedPods") or {}
    for field in ("succeeded", "failed"):
        for field_path, uid in STATUS.child("uncountedTerminatedPods", field).items(pods.get(field)):
            if not uid:
                yield invalid(field_path, uid, "must not be empty")
            elif uid in seen:
                yield duplicate(field_path, uid)
            seen.add(uid)


def _validate_conditions(new_state: _JobState, old_state: _JobState) -> Errors:
    for success, always_checked in (("Complete", False), ("SuccessCriteriaMet", True)):
        for failure in ("Failed", "FailureTarget"):
            if {success, failure} <= new_state.true_conditions and (
                always_checked or _conditions_changed(new_state, old_state, success, failure)
            ):
                yield invalid(CONDITIONS, OMITTED, f"cannot set {success}=True and {failure}=true conditions")
    lacks_interim_condition = "Failed" in new_state.true_conditions and "FailureTarget" not in new_state.true_conditions
    if lacks_interim_condition and (
        _conditions_changed(new_state, old_state, "Failed")
        or new_state.status.get("failedIndexes") != old_state.status.get("failedIndexes")
    ):
        yield invalid(CONDITIONS, OMITTED, "cannot set Failed=True condition without the FailureTarget=true condition")
    lacks_interim_condition = (
        "Complete" in new_state.true_conditions and "SuccessCriteriaMet" not in new_state.true_conditions
    )
    if lacks_interim_condition and _conditions_changed(new_state, old_state, "Complete", "SuccessCriteriaMet"):
        detail = "cannot set Complete=True condition without the SuccessCriteriaMet=true condition"
        yield invalid(CONDITIONS, OMITTED, detail)


def _validate_times(new_state: _JobState, old_state: _JobState) -> Errors:
    field_path = STATUS.child("completionTime")
    completion_time = new_state.status.get("completionTime")
    start = new_state.status.get("startTime")
    if _conditions_changed(new_state, old_state, "Complete") or _fields_changed(new_state, old_state, "completionTime"):
        if completion_time and "Complete" not in new_state.true_conditions:
            yield invalid(
                field_path, completion_time, "cannot set completionTime when there is no Complete=True condition"
            )
        if not completion_time and "Complete" in new_state.true_conditions:
            yield required(field_path, "completionTime is required for Complete jobs")
    check_order = bool(start and completion_time) and _fields_changed(
        new_state, old_state, "startTime", "completionTime"
    )
    if check_order and timestamps.parse_or(completion_time, 0.0) < timestamps.parse_or(start, 0.0):
        yield invalid(field_path, completion_time, "must be equal to or after `startTime`")
    old_completion_time = old_state.status.get("completionTime")
    if completion_time and old_completion_time and completion_time != old_completion_time:
        yield invalid(field_path, completion_time, IMMUTABLE)
    resuming = "Suspended" in old_state.true_conditions and "Suspended" in new_state.false_conditions
    old_start = old_state.status.get("startTime")
    if old_start and old_start != start and not new_state.spec.get("suspend") and not resuming:
        yield invalid(STATUS.child("startTime"), start, "field is immutable for unsuspended job once set")


def _validate_indexes(new_state: _JobState, old_state: _JobState) -> Errors:
    """An empty `completedIndexes` counts as absent, an empty `failedIndexes` does not."""
    completions = new_state.spec.get("completions")
    limit = new_state.spec.get("backoffLimitPerIndex")
    completed = new_state.status.get("completedIndexes") or ""
    failed = new_state.status.get("failedIndexes")
    completed_changed = completed != (old_state.status.get("completedIndexes") or "")
    failed_changed = failed != old_state.status.get("failedIndexes")
    if completed_changed:
        field_path = STATUS.child("completedIndexes")
        yield from _validate_index_format(completed, completions, field_path, "completedIndexes")
        if completed and new_state.spec.get("completionMode") != "Indexed":
            yield invalid(
                field_path, completed, "cannot set non-empty completedIndexes when non-indexed completion mode"
            )
    field_path = STATUS.child("failedIndexes")
    if failed_changed and failed is not None:
        if limit is None:
            yield invalid(field_path, failed, "cannot set non-null failedIndexes when backoffLimitPerIndex is null")
        else:
            yield from _validate_index_format(failed, completions, field_path, "failedIndexes")
    if (completed_changed or failed_changed) and completions is not None:
        shared = first_common_index(completed, failed or "", completions)
        if shared is not None:
            yield invalid(field_path, failed, f"failedIndexes and completedIndexes overlap at index: {shared}")


def _validate_index_format(text: str, completions: int | None, path: Path, field: str) -> Errors:
    try:
        if completions is not None:
            count_indexes(text, completions)
    except ValueError as error:
        yield invalid(path, text, f"error parsing {field}: {error}")


def _validate_finished(new_state: _JobState, old_state: _JobState) -> Errors:
    status = new_state.status
    finished_changed = new_state.finished != old_state.finished
    active, ready, terminating = (status.get(field) or 0 for field in ("active", "ready", "terminating"))
    if new_state.finished:
        if active > 0 and (finished_changed or _fields_changed(new_state, old_state, "active")):
            yield invalid(STATUS.child("active"), active, "active>0 is invalid for finished job")
        idle = bool(new_state.spec.get("suspend")) and new_state.spec.get("completions") == 0
        if (
            not status.get("startTime")
            and not idle
            and (finished_changed or _fields_changed(new_state, old_state, "startTime"))
        ):
            yield required(STATUS.child("startTime"), "startTime is required for finished job")
        if new_state.uncounted and (
            finished_changed or _fields_changed(new_state, old_state, "uncountedTerminatedPods")
        ):
            pods = status.get("uncountedTerminatedPods")
            yield invalid(STATUS.child("uncountedTerminatedPods"), pods, "must be empty for finished job")
        if terminating > 0 and (finished_changed or _fields_changed(new_state, old_state, "terminating")):
            yield invalid(STATUS.child("terminating"), terminating, "terminating>0 is invalid for finished job")
    if status.get("ready") is not None and ready > active and _fields_changed(new_state, old_state, "ready", "active"):
        yield invalid(STATUS.child("ready"), ready, "cannot set more ready pods than active")


def _validate_transitions(new_state: _JobState, old_state: _JobState) -> Errors:
    for kind in ("Failed", "Complete", "FailureTarget"):
        if kind in old_state.true_conditions and kind not in new_state.true_conditions:
            yield invalid(CONDITIONS, OMITTED, f"cannot disable the terminal {kind}=True condition")
    succeeded = new_state.status.get("succeeded") or 0
    elastic = new_state.spec.get("completionMode") == "Indexed" and new_state.spec.get(
        "completions"
    ) == new_state.spec.get("parallelism")
    if succeeded < (old_state.status.get("succeeded") or 0) and not elastic:
        yield invalid(STATUS.child("succeeded"), succeeded, "cannot decrease the succeeded counter")
    if "SuccessCriteriaMet" in old_state.true_conditions and "SuccessCriteriaMet" not in new_state.true_conditions:
        yield invalid(CONDITIONS, OMITTED, "cannot disable the SuccessCriteriaMet=True condition")
    if (
        "Complete" in old_state.true_conditions
        and "SuccessCriteriaMet" in new_state.true_conditions - old_state.true_conditions
    ):
        detail = "cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions"
        yield invalid(CONDITIONS, OMITTED, detail)
