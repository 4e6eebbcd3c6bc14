"""Rules for objects of any kind: status conditions, warning events and finalizers."""

import re

from apimachinery import Obj
from component_base.suggested_commands import shell_command
from diagnostics.why import messages
from diagnostics.why.evidence import Evidence
from diagnostics.why.model import Finding, causes_first, symptom
from diagnostics.why.objects import (
    claim_names,
    container_specs,
    field,
    is_true,
    name_of,
    namespace_of,
    reference,
    time_at,
)
from diagnostics.why.text import join

#: Condition types that indicate a problem when True, and those that do when not True. Others are ambiguous.
_NEGATIVE = re.compile("Pressure|Unavailable|Fail|Remaining|Degraded|Stalled|Conflicted")
_POSITIVE = re.compile(
    "Ready|Available|Able|Active|Established|Healthy|Synced|Accepted|Programmed|Progressing|Resolved"
)
#: A deletion that takes no longer than this is not stuck.
_NORMAL_DELETION_SECONDS = 30


def check_conditions(obj: Obj, evidence: Evidence, **values: str) -> list[Finding]:
    """Returns the most informative problem among the conditions, including those of route parents and listeners."""
    parts = (field(obj, "status", {}), *field(obj, "status.parents", ()), *field(obj, "status.listeners", ()))
    conditions = [item for part in parts for item in field(part, "conditions", ())]
    failing = [item for item in conditions if item.get("status") == "True" and _NEGATIVE.search(item.get("type", ""))]
    failing += [item for item in conditions if item.get("status") != "True" and _POSITIVE.search(item.get("type", ""))]
    texts = [f"{item.get('reason') or item['type']}: {item.get('message') or item['type']}" for item in failing]
    return causes_first(messages.explain(text, obj, evidence, **values) for text in texts)[:1]


def check_warnings(obj: Obj, evidence: Evidence) -> list[Finding]:
    texts = [f"{event['reason']}: {event['message']}" for event in evidence.warnings(obj)[:5]]
    return causes_first(messages.explain(text, obj, evidence) for text in texts)[:1]


def check_other(obj: Obj, evidence: Evidence) -> list[Finding]:
    """Checks a kind that has no rules of its own."""
    if field(obj, "status.conditions") or field(obj, "status.parents"):
        return check_conditions(obj, evidence)
    group = obj.get("apiVersion", "").rpartition("/")[0]
    if "." in group and not group.endswith(".k8s.io"):
        evidence.not_checked(f"{reference(obj)} has no status conditions; see whether its operator runs")
    return check_warnings(obj, evidence)


def check_deletion(obj: Obj, evidence: Evidence) -> list[Finding]:
    """Explains why an object with a deletionTimestamp still exists."""
    title = reference(obj)
    finalizers = field(obj, "metadata.finalizers", ())
    grace = field(obj, "metadata.deletionGracePeriodSeconds", 0)
    remaining = time_at(obj, "metadata.deletionTimestamp") - evidence.now
    node_name = field(obj, "spec.nodeName") if obj["kind"] == "Pod" else None
    if node_name and remaining > 0 and grace <= _NORMAL_DELETION_SECONDS and not evidence.is_target(obj):
        return []
    if node_name and (node := evidence.get("Node", "", node_name)) and not is_true(node, "Ready"):
        return [finding.causing(f"{title} stays Terminating") for finding in evidence.follow(node)]
    if node_name and (failure := _failure_to_stop(obj, evidence)):
        finding = failure.causing(f"{title} stays Terminating")
    elif node_name and remaining > 0:
        has_hook = any(field(spec, "lifecycle.preStop") for spec in container_specs(obj))
        reason = (
            "its preStop hook or its process has not ended" if has_hook else "its process has not exited on SIGTERM"
        )
        cause = f"{title} is Terminating: {reason}, and terminationGracePeriodSeconds allows {grace} s"
        command = shell_command("skiffctl delete", title, "--grace-period=1")
        finding = Finding(cause, f"wait {remaining:.0f} s, or: {command}")
    elif "kubernetes.io/pvc-protection" in finalizers:
        pods = evidence.objects("Pod", namespace_of(obj)) or ()
        users = join(reference(pod) for pod in pods if name_of(obj) in claim_names(pod)) or "a pod"
        finding = Finding(f"{title} stays Terminating, because {users} still uses it", "delete the pods that use it")
    elif "kubernetes.io/pv-protection" in finalizers:
        claim = field(obj, "spec.claimRef.name")
        finding = Finding(f"{title} stays Terminating, because PVC {claim} is bound to it", "delete that PVC")
    elif "foregroundDeletion" in finalizers:
        command = shell_command("skiffctl tree", title)
        finding = Finding(f"{title} is deleted after all its dependents", f"see which are left: {command}")
    elif finalizers:
        command = shell_command("skiffctl patch", title, "--type=merge", "-p", '{"metadata":{"finalizers":null}}')
        cause = f"{title} stays Terminating, because nobody has removed its finalizer {join(finalizers)}"
        finding = Finding(cause, f"if the finalizer's controller is gone: {command}")
    elif not node_name and (findings := check_conditions(obj, evidence)):
        finding = findings[0]
    else:
        command = shell_command("skiffctl why", f"node/{node_name}")
        fix = f"if it is stuck, check its node: {command}" if node_name else "wait"
        finding = symptom(f"{title} is being deleted", fix)
    return [finding.observing(f"{title} has the deletionTimestamp {obj['metadata']['deletionTimestamp']}")]


def _failure_to_stop(pod: Obj, evidence: Evidence) -> Finding | None:
    """Explains the latest error with which the runtime failed to stop a pod that is being deleted."""
    deleted_at = time_at(pod, "metadata.deletionTimestamp") - field(pod, "metadata.deletionGracePeriodSeconds", 0)
    for event in evidence.warnings(pod, since=deleted_at):
        if event["reason"] == "FailedKillPod":
            return messages.explain(f"FailedKillPod: {event['message']}", pod, evidence)
    return None
