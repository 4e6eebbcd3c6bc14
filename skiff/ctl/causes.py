"""Diagnoses unhealthy objects for `skiffctl why`, without side effects.

`causes.txt` maps component messages to explanations. A function that detects a problem itself returns a message that
the table also covers, and otherwise nothing.
"""

import difflib
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

import msgspec

from apimachinery import Obj, timestamps
from apimachinery.jsonpath import find
from apimachinery.quantity import ZERO, Quantity
from kinds.podspec import resources
from kinds.podspec.node_matching import NodeSelectorTerm, Taint, Toleration, node_matches, tolerates
from skiff.ctl.owner_references import controller_of

_TABLE = Path(__file__).with_suffix(".txt").read_text().partition("\n\n")[2]
_EXPLANATIONS = re.findall(r"^(\S.*)\n((?:  .+\n)+)", _TABLE, re.MULTILINE)
#: A restarted container still counts as failing for this long after its last exit.
RECENT_EXIT_SECONDS = 600.0
NODE_LOST_HINT = "its node may be lost"  # kubelets say why a pod is not ready, the node lifecycle controller does not
#: Condition types that indicate a problem when True, and those that do when not True. Others are ambiguous.
_NEGATIVE_CONDITIONS = re.compile("Pressure|Unavailable|Fail|Remaining|Degraded|Stalled|Conflicted")
_POSITIVE_CONDITIONS = re.compile(
    "Ready|Available|Able|Active|Established|Healthy|Synced|Accepted|Programmed|Progressing|Resolved"
)
#: Container output could match any pattern, so it is stripped, except for the kernel's "exec format error".
_CONTAINER_OUTPUT = re.compile(r', after it wrote (?!"exec .*exec format error).*', re.DOTALL)
_SIDECARS = ".spec.initContainers[?(@.restartPolicy=='Always')]"
#: (kind, resource that it depends on, JSONPath of the reference).
_DEPENDENCIES = (
    ("Ingress", "ingressclasses", "[?(@.ingressClassName!='nginx')].ingressClassName"),
    ("Ingress", "services", ".spec..service.name"),
    ("Ingress", "secrets", ".spec.tls[*].secretName"),
    ("HTTPRoute", "gateways", ".spec.parentRefs[?(@.kind=='Gateway')]"),
    ("HTTPRoute", "services", ".spec.rules[*].backendRefs[?(@.kind=='Service')]"),
    ("PersistentVolumeClaim", "storageclasses", ".spec.storageClassName"),
    ("Pod", "persistentvolumeclaims", ".spec.volumes[*].persistentVolumeClaim.claimName"),
    ("RoleBinding", "roles", "[?(@.kind=='Role')].name"),
    ("RoleBinding", "clusterroles", "[?(@.kind=='ClusterRole')].name"),
    ("ClusterRoleBinding", "clusterroles", ".roleRef.name"),
)
#: Requested quantities by (node, resource name).
RequestsByNode = dict[tuple[str, str], Quantity]


def rank_error_message(message: str) -> int:
    """Returns the index of the first pattern in `causes.txt` that matches a message; lower is more informative."""
    matches = (index for index, (pattern, _) in enumerate(_EXPLANATIONS) if re.search(pattern, message, re.DOTALL))
    return next(matches, len(_EXPLANATIONS))


def explain(message: str, values: Mapping[str, str]) -> str:
    """Returns a plain-language explanation of an error message from a cluster component, in the form "cause; fix".

    `values` fills placeholders in the explanation, such as `owner`, the object that the user can edit.
    """
    message, values = (
        _CONTAINER_OUTPUT.sub("", message),
        {"last": "".join(_CONTAINER_OUTPUT.findall(message)), **values},
    )
    for pattern, text in _EXPLANATIONS:
        if found := re.search(pattern, message.rstrip(), re.DOTALL):  # probe output may end with a newline
            text = " ".join(text.split())
            kind = values.get("owner", "").partition("/")[0]
            if kind == "job":
                text = re.sub(": skiffctl set image .*", " in {owner}", text)
            if kind in ("job", "pod"):  # little of their spec can be changed
                text = text.replace("in {owner}", "in {owner} (delete and recreate it)")
            return text.format_map(defaultdict(str, found.groupdict() | values))
    return re.sub(r"^\w+: ", "", message)


def suggest_names(unknown: str, existing: Iterable[str]) -> str:
    """Returns text such as ", but there is web" to append to a not-found message.

    It suggests `existing` names in place of `unknown`, and is "" if there are none.
    """
    names = sorted(set(existing) - {""})
    suggestions = difflib.get_close_matches(unknown, names, 1) or names[:3]
    return f", but there is {', '.join(suggestions)}" if suggestions else ""


def dependencies(obj: Obj) -> list[tuple[str, str]]:
    """Returns the resource and name of each dependency of an object. A pod's PVCs count only if the scheduler mentions
    them.
    """
    if obj["kind"] == "Pod" and not re.search("persistentvolume|volume node", str(obj.get("status")).lower()):
        return []
    references = [
        (type_, ref) for kind, type_, path in _DEPENDENCIES if kind == obj["kind"] for ref in find(path, obj) if ref
    ]
    namespace = obj["metadata"].get("namespace")  # references may cross namespaces
    normalized = [(type_, ref if isinstance(ref, dict) else {"name": ref}) for type_, ref in references]
    return [(type_, ref["name"]) for type_, ref in normalized if ref.get("namespace") in (None, namespace)]


def status_problems(obj: Obj) -> list[str]:
    """Returns the problems evident from an object's own spec and status conditions."""
    spec = obj.get("spec") or {}
    status = obj.get("status") or {}
    problems = [f"spec.{field}" for field in ("suspend", "paused", "unschedulable") if spec.get(field)]
    problems += ["no replicas"] if spec.get("replicas") == 0 else []
    problems += ["no node"] if status.get("desiredNumberScheduled") == 0 else []
    parts = (status, *(status.get("parents") or ()), *(status.get("listeners") or ()))  # of routes and Gateways
    conditions = [cond for part in parts for cond in part.get("conditions") or ()]
    conditions.sort(key=lambda cond: not _NEGATIVE_CONDITIONS.search(cond["type"]))
    problems += ["no parent"] if obj["kind"].endswith("Route") and not status.get("parents") else []
    for cond in conditions:  # that something is not available is only a symptom
        if (
            _NEGATIVE_CONDITIONS.search(cond["type"])
            if cond["status"] == "True"
            else _POSITIVE_CONDITIONS.search(cond["type"])
        ):
            problems.append(f"{cond.get('reason')}: {cond.get('message') or cond['type']}")
    return problems


def diagnose_missing_volume_node(volume: Obj, nodes: Sequence[Obj]) -> str:
    """Returns a problem description if a PersistentVolume's node affinity names only hosts that are not nodes of the
    cluster, otherwise "".
    """
    required = find(".spec.nodeAffinity.required.nodeSelectorTerms", volume)
    hosts = find(".spec.nodeAffinity..[?(@.key=='kubernetes.io/hostname')].values[*]", volume)
    if not required or not hosts:
        return ""
    terms = msgspec.convert(required[0], list[NodeSelectorTerm])
    fits = any(node_matches({}, terms, node["metadata"]["name"], node["metadata"].get("labels", {})) for node in nodes)
    return "" if fits else f"the volume's node {hosts[0]} is gone"


def missing_service_port(ingress: Obj, service: Obj) -> str:
    """Returns a message if an Ingress refers to a port that the Service lacks, otherwise ""."""
    name = service["metadata"]["name"]
    existing = [
        str(entry[key]) for entry in service["spec"].get("ports") or () for key in ("name", "port") if key in entry
    ]
    referenced = [str(*entry["port"].values()) for entry in find(".spec..service", ingress) if entry["name"] == name]
    return next(
        (
            f"service {name} has no port {port}{suggest_names(port, existing)}"
            for port in referenced
            if port not in existing
        ),
        "",
    )


def selector_mismatch(service: Obj, pods: Sequence[Obj]) -> str:
    """Returns a message if no pod has a Service's selector label or named targetPort, otherwise ""."""
    for key, value in service["spec"]["selector"].items():
        existing = [(pod["metadata"].get("labels") or {}).get(key, "") for pod in pods]
        if value not in existing:
            return f"no pod has the label {key}={value}, which the Service selects{suggest_names(value, existing)}"
    parts = (".spec.containers[*]", _SIDECARS)
    names = [name for pod in pods for part in parts for name in find(f"{part}.ports[*].name", pod)]
    for port in service["spec"].get("ports") or ():
        if isinstance(target_port := port.get("targetPort"), str) and target_port not in names:
            return (
                f"no container behind the Service has a port with the name "
                f"{target_port}{suggest_names(target_port, names)}"
            )
    return ""


def pod_message_placeholders(pod: Obj, container: str = "") -> dict[str, str]:
    """Returns the values to fill into the message templates of `skiffctl why` for a pod.

    For example, `owner` is the object that the user should edit, such as `deployment/web`.
    """
    metadata = pod["metadata"]
    container_path = f"..[?(@.name=='{container}')]"
    kind, name = (ref["kind"].lower(), ref["name"]) if (ref := controller_of(pod)) else ("pod", metadata["name"])
    suffix = f"-{(metadata.get('labels') or {}).get('pod-template-hash')}"
    return {
        "it": f"pod/{metadata['name']}",
        "pod": metadata["name"],
        "owner": f"deployment/{name.removesuffix(suffix)}" if name.endswith(suffix) else f"{kind}/{name}",
        "node": pod["spec"].get("nodeName", ""),
        "container": container,
        "image": "".join(find(f".spec{container_path}.image", pod)[:1]),
        "memory": "".join(find(f".spec{container_path}.resources.limits.memory", pod)[:1]) or "the node has",
        "previous": " --previous" if find(f".status{container_path}.lastState.terminated", pod) else "",
    }


def pod_problems(pod: Obj, warnings: Sequence[Obj], now: float) -> list[tuple[str, str]]:
    """Returns (message, container) for each problem in a scheduled pod's status and events; empty if it is healthy."""
    status = pod.get("status") or {}
    problems = []
    has_run = False
    init_names = find(".spec.initContainers[*].name", pod)
    sidecars = find(f"{_SIDECARS}.name", pod)
    for container in (*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())):
        state = container.get("state") or {}
        last_terminated = (container.get("lastState") or {}).get("terminated") or {}
        terminated = state.get("terminated") or last_terminated
        waiting = state.get("waiting") or {}
        has_run = has_run or "running" in state or bool(terminated)
        is_lost = last_terminated.get("reason", "").endswith(
            "Unknown"
        )  # with its node, which is not the container's fault
        is_resolved = "running" in state and (
            is_lost or now - timestamps.parse_or(last_terminated.get("finishedAt"), 0) > RECENT_EXIT_SECONDS
        )
        is_resolved |= container["name"] in sidecars and status["phase"] in (
            "Succeeded",
            "Failed",
        )  # the kubelet has stopped it
        if waiting.get("message") and waiting.get("reason") != "CrashLoopBackOff":
            problems.append((f"{waiting.get('reason', 'Waiting')}: {waiting['message']}", container["name"]))
        elif terminated and not is_resolved and (terminated["exitCode"] or terminated is last_terminated):
            text = f"{terminated.get('reason')}: {terminated.get('message') or ''} exit code {terminated['exitCode']}"
            problems.append((text, container["name"]))
        elif "running" in state and container["name"] in init_names and container["name"] not in sidecars:
            problems.append(("init container runs", container["name"]))
    ready: Obj = next((cond for cond in status.get("conditions") or () if cond["type"] == "Ready"), {})
    if not problems and (ready.get("status") == "True" or status.get("phase") == "Succeeded"):
        return []
    # After a reboot or a restore, volumes are mounted again before the lost containers restart.
    is_waiting = any(re.match(r"\w*Unknown: ", message) for message, _ in problems)
    for event in warnings:
        # Events from before the containers started are outdated. fieldPath looks like `spec.containers{web}`.
        is_current = (" probe " in event["message"]) == has_run or (event["reason"] == "FailedMount" and is_waiting)
        if event["reason"] != "FailedScheduling" and is_current:
            container_name = event["involvedObject"].get("fieldPath", "")[:-1].partition("{")[2]
            problems.append((f"{event['reason']}: {event['message']}", container_name))
    if status.get("reason"):
        problems.append((f"{status['reason']}: {status.get('message')}", ""))
    fallback = (
        f"the pod is not ready, and no event says that anything is wrong ({ready.get('message') or NODE_LOST_HINT})"
    )
    return [*problems, (fallback if status.get("startTime") else "not taken up", "")]


def nodes_with_image(image: str, nodes: Sequence[Obj]) -> str:
    """Returns the names of the nodes whose status lists the image, comma-separated."""
    tag = "" if ":" in image.rpartition("/")[2] else ":latest"
    pattern = re.compile(rf"(docker\.io/)?(library/)?{re.escape(image + tag)}")
    images = {node["metadata"]["name"]: find(".status.images[*].names[*]", node) for node in nodes}
    return ", ".join(name for name, names in images.items() if any(map(pattern.fullmatch, names)))


def sum_requests(pods: Iterable[Obj]) -> RequestsByNode:
    totals: RequestsByNode = defaultdict(lambda: ZERO)
    for pod in pods:
        for name, amount in resources.requests(pod).items() if pod["status"]["phase"] in ("Pending", "Running") else ():
            totals[pod["spec"].get("nodeName"), name] += amount
    return totals


def unschedulable_reason(pod: Obj, message: str, nodes: Sequence[Obj], allocated: RequestsByNode) -> str:
    """Explains why a pod is unschedulable, given other pods' resource requests. Falls back to the
    scheduler's message.
    """
    selector = pod["spec"].get("nodeSelector") or {}
    for key, value in selector.items():
        existing = [(node["metadata"].get("labels") or {}).get(key, "") for node in nodes]
        if value not in existing:
            return f"no label {key}={value}{suggest_names(value, existing)}"
    required = find(".spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms", pod)
    terms = msgspec.convert(required[0], list[NodeSelectorTerm]) if required else None
    by_name = {candidate["metadata"]["name"]: candidate for candidate in nodes}
    eligible = {
        key: candidate
        for key, candidate in by_name.items()
        if node_matches(selector, terms, key, candidate["metadata"].get("labels", {}))
    }
    for name, request in resources.requests(pod).items() if eligible and "Insufficient" in message else ():
        free = {
            key: Quantity.parse(candidate["status"].get("allocatable", {}).get(name, 0))
            for key, candidate in eligible.items()
        }
        free = {key: allocatable - allocated.get((key, name), ZERO) for key, allocatable in free.items()}
        best = max(free, key=free.__getitem__)
        if "/" in name and not any(
            Quantity.parse(candidate["status"].get("capacity", {}).get(name, 0)) for candidate in nodes
        ):
            return f"nothing offers {name}"
        if free[best] < request:
            return f"too little {name}: {request} wanted, {free[best]} on {best}"
    tolerations = msgspec.convert(pod["spec"].get("tolerations") or [], list[Toleration])
    for name, node in eligible.items():
        for taint in msgspec.convert(node["spec"].get("taints") or [], list[Taint]):
            if taint.effect != "PreferNoSchedule" and not any(
                tolerates(toleration, taint) for toleration in tolerations
            ):
                text = f"{taint.key}={taint.value}:{taint.effect}".replace("=:", ":")
                return f"taint {text} on {name}"
    return message if eligible else "affinity/selector"
