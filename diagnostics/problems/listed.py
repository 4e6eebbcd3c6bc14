"""Reads the cluster's list of problems and the nodes' reports, with the caller's permissions."""

from apimachinery import timestamps
from contracts import problems
from contracts.pod_network import SETTINGS
from contracts.problems import NodeReport, Problem, ProblemList
from diagnostics.client import Reader, UnavailableError
from diagnostics.why.model import Diagnosis, Finding, Verdict
from diagnostics.why.objects import name_of
from diagnostics.why.text import printable


async def read_problems(reader: Reader, now: float) -> list[Problem]:
    """Returns the current problems, the worst first. Raises UnavailableError."""
    config_map = await reader.get("ConfigMap", problems.LIST_NAMESPACE, problems.LIST_NAME)
    if config_map is None and await reader.get("ConfigMap", "kube-system", SETTINGS) is None:
        message = "only clusters of `skiff up` check their nodes, backups and certificates"
        subject = "health checks"
        return [Problem(id="cluster/health-checks", check=subject, severity="note", subject=subject, message=message)]
    return problems.current_problems(problems.decode(config_map, ProblemList), now)


async def read_reports(reader: Reader) -> dict[str, NodeReport | None]:
    """Returns the reports by node, including stale ones; None for an invalid one. Raises UnavailableError."""
    return {
        name_of(config_map).removeprefix(problems.REPORT_PREFIX): problems.decode(config_map, NodeReport)
        for config_map in await reader.list("ConfigMap", problems.REPORT_NAMESPACE)
        if name_of(config_map).startswith(problems.REPORT_PREFIX)
    }


async def diagnose_cluster(reader: Reader, now: float) -> Diagnosis:
    """Returns the list in the form of `why`, without the workloads, which `why` diagnoses with more evidence."""
    gaps, notes, findings = [], [], []
    try:
        listed = await read_problems(reader, now)
    except UnavailableError as error:
        listed = []
        gaps.append(printable(f"nodes, backups and certificates: {error}"))
    for problem in listed:
        text = printable(f"{problem.title}: {problem.message}")
        if problem.severity == "unknown":
            gaps.append(text)
        elif problem.severity == "note":
            notes.append(text)
        elif problem.check != "workloads":
            fact = printable(f"{problem.id} is listed since {timestamps.format(problem.since)} ({problem.state})")
            cause = f"{problem.severity.title()}: {text}"
            findings.append(Finding(cause, printable(problem.fix), object=problem.id, observed=(fact,)))
    verdict: Verdict
    if findings:
        verdict, summary = "problem", findings[0].cause
    elif gaps:
        verdict, summary = "unknown", f"Could not determine whether the cluster works; not checked: {gaps[0]}"
    else:
        verdict, summary = "ok", "No problems are listed for the cluster"
    return Diagnosis("cluster", "", verdict, summary, findings, ["the list of `skiff alerts list`"], gaps, notes)


def format_problem(problem: Problem) -> str:
    """Returns an entry for a terminal, in the layout of `why`."""
    lines = [f"{problem.severity.title()}: {problem.title}: {problem.message}"]
    fields = {
        "ID:": f"{problem.id} ({problem.state})",
        "First seen:": timestamps.format(problem.since) if problem.since else "",
        "Caused by:": problem.causedBy,
        "What to do:": problem.fix,
    }
    lines += [f"  {label:13}{text}" for label, text in fields.items() if text]
    return "\n".join(printable(line, 1000) for line in lines)
