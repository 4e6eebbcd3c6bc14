"""Combines the nodes' reports and the cluster-wide findings into one bounded list. Pure."""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from apimachinery import Obj
from apimachinery.conditions import find_condition
from apimachinery.jsonpath import find
from contracts.pod_network import is_unicast
from contracts.problems import SEVERITIES, NodeReport, Problem, Severity, is_fresh
from diagnostics.why.text import printable
from skiff.node.health.registry import NODE_SUBJECTS
from skiff.node.host.preflight import Finding

#: The check behind "this node has not reported".
REPORT_CHECK = "report"
OVERFLOW_CHECK = "overflow"
#: They name nodes, but a node's return does not resolve them.
_INDEPENDENT_CHECKS = ("version skew", "orphaned volumes", "notifications", "maintenance")
#: These limits keep the list well below the size limit of a ConfigMap.
MAX_PROBLEMS = 100
MAX_PER_SOURCE = 20
MAX_TEXT_BYTES = 500
MAX_SUBJECT_BYTES = 120
MAX_ID_LENGTH = 400
MAX_ADDRESSES = 8


def rank(severity: Severity) -> int:
    """Returns a sort key that puts the worst first."""
    return SEVERITIES.index(severity)


def new_problem(check: str, severity: Severity, subject: str, message: str, fix: str, node: str, now: float) -> Problem:
    """Returns a problem of a node, or of the cluster if `node` is ""."""
    subject = _clip(subject, MAX_SUBJECT_BYTES)
    slug = "-".join(re.findall(r"[a-z0-9_.]+", subject.lower()))
    return Problem(
        id=f"node/{node}/{slug}" if node else f"cluster/{slug}",
        check=_clip(check, MAX_SUBJECT_BYTES),
        severity=severity,
        subject=subject,
        message=message,
        fix=fix,
        node=node,
        observedAt=now,
    )


def from_findings(findings: Iterable[Finding], node: str, now: float) -> list[Problem]:
    """Converts the findings of `skiff status` that are not fine. The result needs `merge`."""
    return [
        new_problem(item.check, _severity(item), item.subject, _public_text(item), item.hint, node, now)
        for item in findings
        if not item.ok
    ]


def _public_text(finding: Finding) -> str:
    # What follows an exit code is the output of a command, such as a backup hook.
    return re.sub(r"(?s)(exit code -?\d+): .*", r"\1", finding.public_detail or finding.detail)


def _severity(finding: Finding) -> Severity:
    if not finding.checked:
        return "unknown"
    if finding.fatal:
        return "problem"
    return "note" if finding.is_note else "warning"


def _clip(text: str, limit: int = MAX_TEXT_BYTES) -> str:
    encoded = printable(text, limit).encode()
    return encoded.decode() if len(encoded) <= limit else encoded[: limit - 3].decode(errors="ignore") + "…"


def _quote(text: str) -> str:
    """Returns a worker's text in quotation marks that it cannot close."""
    return '"' + re.sub('["“”]', "'", _clip(text, MAX_TEXT_BYTES - 50)) + '"'


def merge(problems: Iterable[Problem]) -> list[Problem]:
    """Makes one problem of those with the same ID, and makes its text safe to print.

    The worst come first. A lost node explains the result only if it explains each part.
    """
    groups = defaultdict[str, list[Problem]](list)
    for problem in sorted(
        problems, key=lambda item: (item.severity == "note", bool(item.causedBy), rank(item.severity))
    ):
        # The owner pastes the ID into a shell, and some references in a tenant's objects can have any text.
        groups[re.sub(r"[^A-Za-z0-9_.*/-]", "-", problem.id)[:MAX_ID_LENGTH]].append(problem)
    merged = []
    for problem_id, group in groups.items():
        message = "; ".join(dict.fromkeys(problem.message for problem in group))
        subject = _clip(group[0].subject, MAX_SUBJECT_BYTES)
        merged.append(
            replace(group[0], id=problem_id, subject=subject, message=_clip(message), fix=_clip(group[0].fix))
        )
    return merged


def lost_nodes(nodes: Sequence[Obj], now: float) -> list[Problem]:
    """Returns a problem for each Node that is not Ready. A cordoned one is under maintenance, and gets a warning."""
    lost = []
    for node in nodes:
        name = node["metadata"]["name"]
        if (ready := find_condition(node, "Ready")).get("status") != "True":
            severity: Severity = "warning" if (node.get("spec") or {}).get("unschedulable") else "problem"
            message = f"NotReady; its status says {_quote(ready['message'])}" if ready.get("message") else "NotReady"
            fix = "check its power and network, and run `skiff doctor` there; if it is gone, see docs/nodes.md"
            problem = new_problem("nodes", severity, f"node {name}", message, fix, name, now)
            lost.append(replace(problem, id=f"node/{name}/not-ready"))
    return lost


def own_addresses(nodes: Sequence[Obj]) -> dict[str, list[str]]:
    """Returns the IPs that only one Node has, by its name. A worker could list another's to hide problems there."""
    listed = {node["metadata"]["name"]: dict.fromkeys(find(".status.addresses[*].address", node)) for node in nodes}
    counts = Counter(address for addresses in listed.values() for address in addresses)
    return {
        name: [address for address in list(addresses)[:MAX_ADDRESSES] if counts[address] == 1 and is_unicast(address)]
        for name, addresses in listed.items()
    }


def from_report(node: str, report: NodeReport | None, now: float, is_trusted: bool = False) -> list[Problem]:
    """Returns a node's problems. Only their text and severity are taken from it, so it cannot speak for others."""
    if report is None or not is_fresh(report.checkedAt, now):
        message = "it has not reported recently, or its clock is wrong" if report else "it has not reported yet"
        fix = "run `skiff status` there; with an earlier version, run `skiff upgrade`"
        return [new_problem(REPORT_CHECK, "unknown", "health checks", message, fix, node, now)]
    problems = [
        new_problem(item.check, item.severity, item.subject, item.message, item.fix, node, report.checkedAt)
        for item in report.problems[:MAX_PROBLEMS]
    ]
    return problems if is_trusted else list(map(_as_quotation, problems))


def _as_quotation(problem: Problem) -> Problem:
    """Gives a worker's problem a fixed title and remedy. The owner would follow its own as root on another node."""
    check = problem.check if problem.check in NODE_SUBJECTS else "other checks"
    message = f"the worker reports {_quote(f'{problem.subject}: {problem.message}')}"
    fix = f"`skiff status` on node {problem.node} shows the remedy"
    return replace(problem, check=check, subject=check, message=message, fix=fix)


def attribute(problems: Iterable[Problem], lost: Mapping[str, Sequence[str]]) -> Iterator[Problem]:
    """Marks the consequences of lost nodes. `lost` has each node's name, then its addresses, by its problem's ID."""
    for problem in problems:
        is_cluster_wide = not problem.node and not problem.namespace and problem.check not in _INDEPENDENT_CHECKS
        is_cluster_wide &= problem.subject != "split cluster"  # it names all members, and one side looks lost
        # Without commands, since a node may be named "backup" or "skiff".
        text = " ".join(re.sub(r"`[^`]*`", "", part) for part in (problem.subject, problem.message, problem.fix))
        for cause, names in lost.items():
            mention = rf"(?<![\w./-])(?:https://\[?)?({'|'.join(map(re.escape, names))})(?![\w/-]|\.\w)"
            is_mentioned = is_cluster_wide and re.search(mention, text)
            if problem.id != cause and (problem.node == names[0] or is_mentioned):
                problem = replace(problem, causedBy=cause)
        yield problem


def attribute_backups(problems: Sequence[Problem]) -> Iterator[Problem]:
    """Lets a failed backup of the cluster stand for its nodes' own reports of it."""
    firing = {item.id for item in problems if item.severity == "problem" and not item.causedBy}
    cause = min(firing & {"cluster/cluster-backups", "cluster/incomplete-backups"}, default="")
    for item in problems:
        is_part = cause and item.id.endswith("/volume-backups") and not item.namespace and not item.causedBy
        yield replace(item, causedBy=cause) if is_part else item


def keep_unchecked(previous: Iterable[Problem], observed: Sequence[Problem]) -> list[Problem]:
    """Returns the earlier problems whose check has not completed, since nothing shows that they are over."""
    unknown = {(item.node, item.namespace, item.check) for item in observed if item.severity == "unknown"}
    ids = {item.id for item in observed}
    return [
        item
        for item in previous
        if item.id not in ids and item.severity != "unknown"
        if (item.node, "", item.check) in unknown
        or (item.node, item.namespace, item.check) in unknown
        or ((item.node, "", REPORT_CHECK) in unknown and item.check != "nodes")
    ]


def limit(problems: Iterable[Problem], known: Collection[str], now: float) -> list[Problem]:
    """Bounds the list. No node or namespace can fill it, or displace the cluster's own problems.

    Otherwise the IDs in `known` stay, since a dropped problem is no longer followed.
    """

    def priority(item: Problem) -> tuple[object, ...]:
        is_reported = bool(item.node) and item.check != "nodes"
        return item.severity == "note", bool(item.namespace), is_reported, item.id not in known, rank(item.severity)

    ordered = sorted(problems, key=priority)
    # A tenant with several namespaces must leave room for at least one problem of each other namespace.
    firsts = {item.namespace: item for item in reversed(ordered)}
    ordered.sort(
        key=lambda item: (item.severity == "note", bool(item.namespace) and item is not firsts[item.namespace])
    )
    kept: list[Problem] = []
    counts = Counter[tuple[str, str]]()
    dropped = 0
    for problem in ordered:
        source = (problem.node, problem.namespace) if problem.node or problem.namespace else ("/", problem.check)
        counts[source] += 1
        if len(kept) < MAX_PROBLEMS and (counts[source] <= MAX_PER_SOURCE or problem.check == "nodes"):
            kept.append(problem)
        elif problem.severity != "note" and not problem.causedBy:
            dropped += 1
    if dropped:
        fix = "run `skiffctl why -A`, and `skiff status` on the nodes"
        kept.append(new_problem(OVERFLOW_CHECK, "warning", "more problems", f"{dropped} are not listed", fix, "", now))
    return sorted(kept, key=lambda item: (bool(item.causedBy), rank(item.severity), item.id))
