"""Explains one exit of a container from a snapshot, for the history. Pure."""

from itertools import filterfalse

from msgspec.structs import replace

from apimachinery import timestamps
from diagnostics.client import UnavailableError
from diagnostics.why import log_errors, pods
from diagnostics.why.collector import may_quote_output
from diagnostics.why.container import Container
from diagnostics.why.evidence import Collected, Evidence, GetQuery, ListQuery
from diagnostics.why.exit_snapshot import ExitSnapshot, secret_names
from diagnostics.why.objects import container_specs, name_of, namespace_of, time_at
from diagnostics.why.report import headline
from diagnostics.why.text import printable

#: `finishedAt` is rounded down, and the runtime stamps a line when it has copied it.
_LATE_LINE_SECONDS = 3.0


def public_cause(snapshot: ExitSnapshot) -> str:
    """Returns the cause as far as the pod and its Events show it, or "". It uses no log and no Secret."""
    pod = snapshot.pod
    collected = Collected()
    for name in secret_names(pod):
        collected.results[GetQuery("Secret", namespace_of(pod), name)] = UnavailableError("it is not public", 403)
    events = ListQuery("Event", namespace_of(pod), f"involvedObject.uid={pod['metadata']['uid']}")
    collected.results[events] = list(filterfalse(may_quote_output, snapshot.events))
    # Depending on the terminationMessagePolicy, the message may be the end of the log.
    without_message = replace(snapshot, termination=snapshot.termination | {"message": ""})
    finding = pods.explain_failure(_container(without_message, collected))
    if finding.confidence == "symptom" and not finding.consequences:  # it only repeats the exit code
        return ""
    return printable("; ".join((headline(finding), *finding.consequences)))


def log_excerpt(snapshot: ExitSnapshot) -> list[str] | None:
    """Returns the errors and last lines of the run's log and termination message, with the pod's Secrets masked.

    Returns None if there is neither a message nor a log of this run.
    """
    collected = Collected()
    secrets = {name_of(secret): secret | {"kind": "Secret"} for secret in snapshot.secrets}
    for name in secret_names(snapshot.pod):
        collected.results[GetQuery("Secret", namespace_of(snapshot.pod), name)] = secrets.get(name)
    log = _log_of_run(snapshot)
    message = snapshot.termination.get("message") or ""
    if log is None and not message:
        return None
    text = "\n".join([*(line.partition(" ")[2] for line in log or ()), message])
    return log_errors.excerpt(log_errors.split_lines(_container(snapshot, collected).redact(text)))


def _container(snapshot: ExitSnapshot, collected: Collected) -> Container:
    pod = snapshot.pod | {"kind": "Pod"}
    spec = next(spec for spec in container_specs(pod) if spec["name"] == snapshot.container)
    evidence = Evidence(pod, pods.check_pod, collected, snapshot.now)
    return Container(pod, spec, {"state": {"terminated": snapshot.termination}}, evidence)


def _log_of_run(snapshot: ExitSnapshot) -> list[str] | None:
    """Returns the lines of the run that has ended, or None.

    The kubelet finds logs by name, so they may be of another run, or of another pod. Their timestamps tell.
    """
    started, finished = (time_at(snapshot.termination, field) for field in ("startedAt", "finishedAt"))

    def lines_if_of_run(log: str | None) -> list[str]:
        lines = log.removesuffix("\n").split("\n") if log else []
        return lines if lines and started <= _time(lines[-1]) < finished + _LATE_LINE_SECONDS else []

    logs = snapshot.logs or (None, None)
    current, previous = map(lines_if_of_run, logs)
    if current and _time(current[0]) < finished:  # so it is not the next run
        return current
    if previous or current:
        return previous or current
    return [] if logs[0] == "" and not logs[1] else None


def _time(line: str) -> float:
    return timestamps.parse_or(line.partition(" ")[0], -1.0)
