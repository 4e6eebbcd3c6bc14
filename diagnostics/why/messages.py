"""Explains messages by two tables: `component_messages.txt` and, for application logs, `log_messages.txt`."""

import re
from collections import defaultdict
from collections.abc import Mapping
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from apimachinery import Obj
from component_base.suggested_commands import shell_command
from contracts import class_aliases, rollbacks, runtime_handlers
from diagnostics.client import API_VERSIONS
from diagnostics.why import runtimes
from diagnostics.why.evidence import Evidence
from diagnostics.why.model import Confidence, Finding, as_list, causes_first, symptom
from diagnostics.why.objects import field, name_of, namespace_of, owner_of, reference
from diagnostics.why.text import alternatives, closest, join

MAX_MESSAGE_LENGTH = 2000
_ENTRY = re.compile(r"^(\S.*)\n  (confirmed|likely|symptom): (.+)\n  fix: (.+)(?:\n  reason: (\w+))?$", re.MULTILINE)
_KINDS = {kind.lower() + plural: kind for kind in API_VERSIONS for plural in ("", "s", "es")}
_NOT_FOUND = re.compile(r'\b(\w+)(?:\.[\w.]+)? (?:"|with name )([^"\s]+)"? (?:(?:is )?not|was) found')


class Entry(NamedTuple):
    pattern: str
    confidence: Confidence
    cause: str
    fix: str
    reason: str


@cache
def table(name: str) -> list[Entry]:
    return [Entry(*entry) for entry in _ENTRY.findall(Path(__file__).with_name(f"{name}_messages.txt").read_text())]


def look_up(table_name: str, message: str, obj: Obj, **values: str) -> Finding | None:
    """Returns the finding of the first entry that matches a message about `obj`. `values` fill placeholders."""
    values = {
        "name": name_of(obj),
        "owner": owner_of(obj),
        "node": field(obj, "spec.nodeName", ""),
        **values,
    }
    for entry in table(table_name):
        if match := re.search(entry.pattern, message[:MAX_MESSAGE_LENGTH].rstrip(), re.DOTALL):
            filled = defaultdict(str, values | match.groupdict(""))
            return Finding(
                entry.cause.format_map(filled), _fill_fix(entry.fix, filled), entry.confidence, reason=entry.reason
            )
    return None


def _fill_fix(template: str, values: Mapping[str, str]) -> str:
    """Fills the placeholders of a fix. A skiffctl command is at its end."""
    text, program, arguments = template.partition("skiffctl ")
    return text.format_map(values) + shell_command(program, *(word.format_map(values) for word in arguments.split()))


def explain(message: str, obj: Obj, evidence: Evidence, **values: str) -> Finding:
    """Explains a component's "Reason: message" about `obj`. An unknown message is returned as a symptom."""
    message = message[:MAX_MESSAGE_LENGTH]
    finding = None
    if hook := re.search(r'failed calling webhook "([^"]+)"', message):
        finding = _webhook_backend(hook[1], evidence)
    elif f"exceeded quota: {rollbacks.ROLLBACK_QUOTA}," in message:
        finding = _stopped_by_rollback(namespace_of(obj), evidence)
    elif (absent := _NOT_FOUND.search(message)) and absent[1].lower() in _KINDS and "denied" not in message:
        finding = _reported_missing(_KINDS[absent[1].lower()], absent[2], obj, evidence)
    elif handler := re.search(r'no runtime for "([\w-]+)" is configured', message):  # also containerd's wording
        finding = runtimes.missing_handler(handler[1], f"node {field(obj, 'spec.nodeName')} lacks", owner_of(obj))
    elif key := re.search(r"find key (\S+) in (ConfigMap|Secret) (?:\S+/)?(\S+)", message):
        keys = field(evidence.get(key[2], namespace_of(obj), key[3]), "data", {})
        values["near"] = alternatives(key[1], keys)
        finding = _outdated(f"the key {key[1]} of {key[2]} {key[3]}") if key[1] in keys else None
    finding = finding or look_up("component", message, obj, **values)
    command = shell_command("skiffctl describe", reference(obj))
    finding = finding or symptom(re.sub(r"^\w+: ", "", message), f"see: {command}")
    return finding.observing(f"{reference(obj)}: {message}")


def unfinished_rollback(namespace: str, quota: Obj | None) -> Finding:
    """Explains a rollback's quota, which must not be raised: pods would start on data that do not match them."""
    return Finding(*rollbacks.describe_unfinished(namespace, rollbacks.read(quota) if quota else None))


def _stopped_by_rollback(namespace: str, evidence: Evidence) -> Finding:
    location = "ResourceQuota", namespace, rollbacks.ROLLBACK_QUOTA
    if evidence.is_missing(*location):
        return symptom(
            "a rollback kept the pods stopped at the last attempt, and has ended", "wait for the next attempt"
        )
    return unfinished_rollback(namespace, evidence.get(*location))


def _outdated(subject: str) -> Finding:
    return symptom(f"{subject} was missing at the last attempt, and exists now", "wait for the next attempt")


def _reported_missing(kind: str, name: str, obj: Obj, evidence: Evidence) -> Finding:
    """Verifies a "not found" message, which remains after the object was created."""
    namespace = "" if _is_cluster_scoped(kind) else namespace_of(obj)
    if name in evidence.names(kind, namespace):
        return _outdated(f"{kind} {name}")
    return missing(kind, namespace, name, obj, evidence)


def _is_cluster_scoped(kind: str) -> bool:
    return kind.endswith("Class") or kind in ("Node", "Namespace", "PersistentVolume", "ClusterRole")


def missing(kind: str, namespace: str, name: str, referrer: Obj, evidence: Evidence) -> Finding:
    """Reports a reference to an object that does not exist, with the object that may have been meant."""
    if kind == "RuntimeClass" and name in runtime_handlers.BINARIES:
        return runtimes.missing_class(name, evidence.objects("Node", optional=True), owner_of(referrer))
    is_class = kind.endswith("Class")
    if _is_cluster_scoped(kind):
        namespace = ""
    names = evidence.names(kind, namespace)
    fix = f"create it, or correct the name in {owner_of(referrer)}"
    near = closest(name, names)
    if kind in ("StorageClass", "IngressClass") and not near:
        own_classes = filter(class_aliases.supports_aliases, evidence.objects(kind) or ())
        fix += class_aliases.hint(kind, name, (item["metadata"]["name"] for item in own_classes))
    if near or is_class:
        return Finding(f"{kind} {name} does not exist{alternatives(name, names)}", fix)
    twin = {"Secret": "ConfigMap", "ConfigMap": "Secret"}.get(kind)
    if twin and name in evidence.names(twin, namespace):
        return Finding(f"{kind} {name} does not exist, but there is a {twin} of that name", fix)
    if namespace and (others := [other for other in evidence.namespaces_with(kind, name) if other != namespace]):
        cause = f"{kind} {name} does not exist in namespace {namespace}, only in {join(others)}"
        return Finding(cause, f"create it in {namespace}, or move {owner_of(referrer)} to its namespace")
    return Finding(f"{kind} {name} does not exist", fix)


def check_reference(kind: str, namespace: str, name: str, referrer: Obj, evidence: Evidence) -> Finding | None:
    """Returns a finding if the object is known not to exist."""
    if not evidence.is_missing(kind, namespace, name):
        return None
    return missing(kind, namespace, name, referrer, evidence).observing(
        f"{reference(referrer)} refers to {kind} {name}"
    )


def _webhook_backend(name: str, evidence: Evidence) -> Finding | None:
    for kind in ("ValidatingWebhookConfiguration", "MutatingWebhookConfiguration"):
        for configuration in evidence.objects(kind) or ():
            for hook in field(configuration, "webhooks", ()):
                if hook["name"] == name:
                    return next(iter(evidence.apply(partial(check_webhook, hook), configuration)), None)
    return None


def check_webhook(hook: Obj, configuration: Obj, evidence: Evidence) -> list[Finding]:
    """Returns the first problem of the Service behind one webhook of a configuration."""
    evidence.not_checked(f"whether the apiserver can call webhook {hook['name']} and trusts its certificate")
    if not (backend := field(hook, "clientConfig.service")):
        return []
    location = ("Service", backend["namespace"], backend["name"])
    problems = as_list(check_reference(*location, configuration, evidence))
    if service := evidence.get(*location):
        problems = evidence.follow(service)
    for problem in causes_first(problems)[:1]:
        cause = f"admission webhook {hook['name']} cannot be called: {problem.cause}"
        return [replace(problem, cause=cause, fix=f"{problem.fix}; or delete {reference(configuration)}")]
    return []
