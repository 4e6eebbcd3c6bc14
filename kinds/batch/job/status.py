"""Validates Job status updates: mutually exclusive conditions, timestamps, indexes and monotonic counters."""

from apimachinery import Obj, timestamps
from apimachinery.fields import OMITTED, STATUS, Errors, Path, duplicate, invalid, required
from kinds.batch.indexes import count_indexes, first_shared
from kinds.parts.metadata import IMMUTABLE

CONDITIONS = STATUS.child("conditions")


class _State:
    """A Job's spec and status, with derived values that validation needs."""

    def __init__(self, job: Obj) -> None:
        self.spec: Obj = job.get("spec") or {}
        self.status: Obj = job.get("status") or {}
        self.true = {c.get("type") for c in self.status.get("conditions") or () if c.get("status") == "True"}
        self.false = {c.get("type") for c in self.status.get("conditions") or () if c.get("status") == "False"}
        self.finished = bool(self.true & {"Complete", "Failed"})
        pods = self.status.get("uncountedTerminatedPods") or {}
        self.uncounted = [*(pods.get("succeeded") or ()), *(pods.get("failed") or ())]


def update(new: Obj, old: Obj) -> Errors:
    now, was = _State(new), _State(old)
    yield from _uncounted(now)
    yield from _conditions(now, was)
    yield from _completion(now, was)
    yield from _indexes(now, was)
    yield from _finished(now, was)
    yield from _transitions(now, was)


def _changed(now: _State, was: _State, *fields: str) -> bool:
    return any((now.status.get(f) or None) != (was.status.get(f) or None) for f in fields)


def _flipped(now: _State, was: _State, *kinds: str) -> bool:
    return any((kind in now.true) != (kind in was.true) for kind in kinds)


def _uncounted(now: _State) -> Errors:
    seen: set[str] = set()
    pods = now.status.get("uncountedTerminatedPods") or {}
    for field in ("succeeded", "failed"):
        for place, uid in STATUS.child("uncountedTerminatedPods", field).items(pods.get(field)):
            if not uid:
                yield invalid(place, uid, "must not be empty")
            elif uid in seen:
                yield duplicate(place, uid)
            seen.add(uid)


def _conditions(now: _State, was: _State) -> Errors:
    for good, always_checked in (("Complete", False), ("SuccessCriteriaMet", True)):
        for bad in ("Failed", "FailureTarget"):
            if {good, bad} <= now.true and (always_checked or _flipped(now, was, good, bad)):
                yield invalid(CONDITIONS, OMITTED, f"cannot set {good}=True and {bad}=true conditions")
    unannounced = "Failed" in now.true and "FailureTarget" not in now.true
    if unannounced and (
        _flipped(now, was, "Failed") or now.status.get("failedIndexes") != was.status.get("failedIndexes")
    ):
        yield invalid(CONDITIONS, OMITTED, "cannot set Failed=True condition without the FailureTarget=true condition")
    unannounced = "Complete" in now.true and "SuccessCriteriaMet" not in now.true
    if unannounced and _flipped(now, was, "Complete", "SuccessCriteriaMet"):
        detail = "cannot set Complete=True condition without the SuccessCriteriaMet=true condition"
        yield invalid(CONDITIONS, OMITTED, detail)


def _completion(now: _State, was: _State) -> Errors:
    place, done, start = STATUS.child("completionTime"), now.status.get("completionTime"), now.status.get("startTime")
    if _flipped(now, was, "Complete") or _changed(now, was, "completionTime"):
        if done and "Complete" not in now.true:
            yield invalid(place, done, "cannot set completionTime when there is no Complete=True condition")
        if not done and "Complete" in now.true:
            yield required(place, "completionTime is required for Complete jobs")
    both = bool(start and done) and _changed(now, was, "startTime", "completionTime")
    if both and timestamps.parse_or(done, 0.0) < timestamps.parse_or(start, 0.0):
        yield invalid(place, done, "must be equal to or after `startTime`")
    before = was.status.get("completionTime")
    if done and before and done != before:
        yield invalid(place, done, IMMUTABLE)
    resuming = "Suspended" in was.true and "Suspended" in now.false
    begun = was.status.get("startTime")
    if begun and begun != start and not now.spec.get("suspend") and not resuming:
        yield invalid(STATUS.child("startTime"), start, "field is immutable for unsuspended job once set")


def _indexes(now: _State, was: _State) -> Errors:
    """An empty `completedIndexes` counts as absent, an empty `failedIndexes` does not."""
    completions, limit = now.spec.get("completions"), now.spec.get("backoffLimitPerIndex")
    done, failed = now.status.get("completedIndexes") or "", now.status.get("failedIndexes")
    is_done_new = done != (was.status.get("completedIndexes") or "")
    is_failed_new = failed != was.status.get("failedIndexes")
    if is_done_new:
        place = STATUS.child("completedIndexes")
        yield from _readable(done, completions, place, "completedIndexes")
        if done and now.spec.get("completionMode") != "Indexed":
            yield invalid(place, done, "cannot set non-empty completedIndexes when non-indexed completion mode")
    place = STATUS.child("failedIndexes")
    if is_failed_new and failed is not None:
        if limit is None:
            yield invalid(place, failed, "cannot set non-null failedIndexes when backoffLimitPerIndex is null")
        else:
            yield from _readable(failed, completions, place, "failedIndexes")
    if (is_done_new or is_failed_new) and completions is not None:
        shared = first_shared(done, failed or "", completions)
        if shared is not None:
            yield invalid(place, failed, f"failedIndexes and completedIndexes overlap at index: {shared}")


def _readable(text: str, completions: int | None, path: Path, field: str) -> Errors:
    try:
        if completions is not None:
            count_indexes(text, completions)
    except ValueError as wrong:
        yield invalid(path, text, f"error parsing {field}: {wrong}")


def _finished(now: _State, was: _State) -> Errors:
    status, turned = now.status, now.finished != was.finished
    active, ready, terminating = (status.get(field) or 0 for field in ("active", "ready", "terminating"))
    if now.finished:
        if active > 0 and (turned or _changed(now, was, "active")):
            yield invalid(STATUS.child("active"), active, "active>0 is invalid for finished job")
        idle = bool(now.spec.get("suspend")) and now.spec.get("completions") == 0
        if not status.get("startTime") and not idle and (turned or _changed(now, was, "startTime")):
            yield required(STATUS.child("startTime"), "startTime is required for finished job")
        if now.uncounted and (turned or _changed(now, was, "uncountedTerminatedPods")):
            pods = status.get("uncountedTerminatedPods")
            yield invalid(STATUS.child("uncountedTerminatedPods"), pods, "must be empty for finished job")
        if terminating > 0 and (turned or _changed(now, was, "terminating")):
            yield invalid(STATUS.child("terminating"), terminating, "terminating>0 is invalid for finished job")
    if status.get("ready") is not None and ready > active and _changed(now, was, "ready", "active"):
        yield invalid(STATUS.child("ready"), ready, "cannot set more ready pods than active")


def _transitions(now: _State, was: _State) -> Errors:
    for kind in ("Failed", "Complete", "FailureTarget"):
        if kind in was.true and kind not in now.true:
            yield invalid(CONDITIONS, OMITTED, f"cannot disable the terminal {kind}=True condition")
    succeeded = now.status.get("succeeded") or 0
    elastic = now.spec.get("completionMode") == "Indexed" and now.spec.get("completions") == now.spec.get("parallelism")
    if succeeded < (was.status.get("succeeded") or 0) and not elastic:
        yield invalid(STATUS.child("succeeded"), succeeded, "cannot decrease the succeeded counter")
    if "SuccessCriteriaMet" in was.true and "SuccessCriteriaMet" not in now.true:
        yield invalid(CONDITIONS, OMITTED, "cannot disable the SuccessCriteriaMet=True condition")
    if "Complete" in was.true and "SuccessCriteriaMet" in now.true - was.true:
        detail = "cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions"
        yield invalid(CONDITIONS, OMITTED, detail)
