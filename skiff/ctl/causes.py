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
from skiff.ctl.owners import controller_of

_TABLE = Path(__file__).with_suffix(".txt").read_text().partition("\n\n")[2]
_MEANINGS = re.findall(r"^(\S.*)\n((?:  .+\n)+)", _TABLE, re.MULTILINE)
#: A restarted container still counts as failing for this long after its last exit.
RECENT = 600.0
LOST = "its node may be lost"  # kubelets say why a pod is not ready, the node lifecycle controller does not
#: Condition types that indicate a problem when True, and those that do when not True. Others are ambiguous.
_BAD = re.compile("Pressure|Unavailable|Fail|Remaining|Degraded|Stalled|Conflicted")
_GOOD = re.compile("Ready|Available|Able|Active|Established|Healthy|Synced|Accepted|Programmed|Progressing|Resolved")
#: Container output could match any pattern, so it is stripped, except for the kernel's "exec format error".
_WRITTEN = re.compile(r', after it wrote (?!"exec .*exec format error).*', re.DOTALL)
_SIDECARS = ".spec.initContainers[?(@.restartPolicy=='Always')]"
#: (kind, resource that it depends on, JSONPath of the reference).
_NEEDS = (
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
Amounts = dict[tuple[str, str], Quantity]


def rank(words: str) -> int:
    """Returns the index of the first pattern in `causes.txt` that matches a message; lower is more informative."""
    fits = (place for place, (pattern, _) in enumerate(_MEANINGS) if re.search(pattern, words, re.DOTALL))
    return next(fits, len(_MEANINGS))


def sentence(words: str, about: Mapping[str, str]) -> str:
    """Explains a message as "cause; fix".

    `values` fills placeholders such as `owner`, the object that the user can edit.
    """
    words, about = _WRITTEN.sub("", words), {"last": "".join(_WRITTEN.findall(words)), **about}
    for pattern, text in _MEANINGS:
        if found := re.search(pattern, words.rstrip(), re.DOTALL):  # probe output may end with a newline
            text, kind = " ".join(text.split()), about.get("owner", "").partition("/")[0]
            if kind == "job":
                text = re.sub(": skiffctl set image .*", " in {owner}", text)
            if kind in ("job", "pod"):  # little of their spec can be changed
                text = text.replace("in {owner}", "in {owner} (delete and recreate it)")
            return text.format_map(defaultdict(str, found.groupdict() | about))
    return re.sub(r"^\w+: ", "", words)


def suggest_names(word: str, known: Iterable[str]) -> str:
    """Returns a clause that suggests existing names for an unknown name, or ""."""
    names = sorted(set(known) - {""})
    found = difflib.get_close_matches(word, names, 1) or names[:3]
    return f", but there is {', '.join(found)}" if found else ""


def needs(obj: Obj) -> list[tuple[str, str]]:
    """Returns the resource and name of each dependency of an object. A pod's PVCs count only if the scheduler mentions
    them.
    """
    if obj["kind"] == "Pod" and not re.search("persistentvolume|volume node", str(obj.get("status")).lower()):
        return []
    found = [(type_, one) for kind, type_, path in _NEEDS if kind == obj["kind"] for one in find(path, obj) if one]
    place = obj["metadata"].get("namespace")  # references may cross namespaces
    whole = [(type_, one if isinstance(one, dict) else {"name": one}) for type_, one in found]
    return [(type_, one["name"]) for type_, one in whole if one.get("namespace") in (None, place)]


def status_problems(obj: Obj) -> list[str]:
    """Returns the problems evident from an object's own spec and status conditions."""
    spec, status = obj.get("spec") or {}, obj.get("status") or {}
    found = [f"spec.{field}" for field in ("suspend", "paused", "unschedulable") if spec.get(field)]
    found += ["no replicas"] if spec.get("replicas") == 0 else []
    found += ["no node"] if status.get("desiredNumberScheduled") == 0 else []
    parts = (status, *(status.get("parents") or ()), *(status.get("listeners") or ()))  # of routes and Gateways
    told = [one for part in parts for one in part.get("conditions") or ()]
    told.sort(key=lambda one: not _BAD.search(one["type"]))
    found += ["no parent"] if obj["kind"].endswith("Route") and not status.get("parents") else []
    for one in told:  # that something is not available is only a symptom
        if _BAD.search(one["type"]) if one["status"] == "True" else _GOOD.search(one["type"]):
            found.append(f"{one.get('reason')}: {one.get('message') or one['type']}")
    return found


def lost_node(volume: Obj, nodes: Sequence[Obj]) -> str:
    """Returns a finding if a PersistentVolume is tied to hosts of which none is a node, otherwise ""."""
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
    known = [str(one[key]) for one in service["spec"].get("ports") or () for key in ("name", "port") if key in one]
    wanted = [str(*one["port"].values()) for one in find(".spec..service", ingress) if one["name"] == name]
    return next(
        (f"service {name} has no port {port}{suggest_names(port, known)}" for port in wanted if port not in known), ""
    )


def selector_mismatch(service: Obj, pods: Sequence[Obj]) -> str:
    """Returns a message if no pod has a Service's selector label or named targetPort, otherwise ""."""
    for key, value in service["spec"]["selector"].items():
        known = [(pod["metadata"].get("labels") or {}).get(key, "") for pod in pods]
        if value not in known:
            return f"no pod has the label {key}={value}, which the Service selects{suggest_names(value, known)}"
    parts = (".spec.containers[*]", _SIDECARS)
    names = [name for pod in pods for part in parts for name in find(f"{part}.ports[*].name", pod)]
    for port in service["spec"].get("ports") or ():
        if isinstance(wanted := port.get("targetPort"), str) and wanted not in names:
            return f"no container behind the Service has a port with the name {wanted}{suggest_names(wanted, names)}"
    return ""


def about(pod: Obj, container: str = "") -> dict[str, str]:
    """Returns the placeholder values for messages about a pod. `owner` is the object to edit, such as
    `deployment/web`.
    """
    metadata, here = pod["metadata"], f"..[?(@.name=='{container}')]"
    kind, name = (ref["kind"].lower(), ref["name"]) if (ref := controller_of(pod)) else ("pod", metadata["name"])
    suffix = f"-{(metadata.get('labels') or {}).get('pod-template-hash')}"
    return {
        "it": f"pod/{metadata['name']}",
        "pod": metadata["name"],
        "owner": f"deployment/{name.removesuffix(suffix)}" if name.endswith(suffix) else f"{kind}/{name}",
        "node": pod["spec"].get("nodeName", ""),
        "container": container,
        "image": "".join(find(f".spec{here}.image", pod)[:1]),
        "memory": "".join(find(f".spec{here}.resources.limits.memory", pod)[:1]) or "the node has",
        "previous": " --previous" if find(f".status{here}.lastState.terminated", pod) else "",
    }


def pod_problems(pod: Obj, warnings: Sequence[Obj], now: float) -> list[tuple[str, str]]:
    """Returns (message, container) for each problem in a scheduled pod's status and events; empty if it is healthy."""
    status, found, has_run = pod.get("status") or {}, [], False
    first, sidecars = find(".spec.initContainers[*].name", pod), find(f"{_SIDECARS}.name", pod)
    for one in (*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())):
        state, before = one.get("state") or {}, (one.get("lastState") or {}).get("terminated") or {}
        ended, waiting = state.get("terminated") or before, state.get("waiting") or {}
        has_run = has_run or "running" in state or bool(ended)
        is_lost = before.get("reason", "").endswith("Unknown")  # with its node, which is not the container's fault
        is_over = "running" in state and (is_lost or now - timestamps.parse_or(before.get("finishedAt"), 0) > RECENT)
        is_over |= one["name"] in sidecars and status["phase"] in ("Succeeded", "Failed")  # the kubelet has stopped it
        if waiting.get("message") and waiting.get("reason") != "CrashLoopBackOff":
            found.append((f"{waiting.get('reason', 'Waiting')}: {waiting['message']}", one["name"]))
        elif ended and not is_over and (ended["exitCode"] or ended is before):
            text = f"{ended.get('reason')}: {ended.get('message') or ''} exit code {ended['exitCode']}"
            found.append((text, one["name"]))
        elif "running" in state and one["name"] in first and one["name"] not in sidecars:
            found.append(("init container runs", one["name"]))
    ready: Obj = next((one for one in status.get("conditions") or () if one["type"] == "Ready"), {})
    if not found and (ready.get("status") == "True" or status.get("phase") == "Succeeded"):
        return []
    # After a reboot or a restore, volumes are mounted again before the lost containers restart.
    is_waiting = any(re.match(r"\w*Unknown: ", words) for words, _ in found)
    for event in warnings:
        # Events from before the containers started are outdated. fieldPath looks like `spec.containers{web}`.
        is_current = (" probe " in event["message"]) == has_run or (event["reason"] == "FailedMount" and is_waiting)
        if event["reason"] != "FailedScheduling" and is_current:
            place = event["involvedObject"].get("fieldPath", "")[:-1].partition("{")[2]
            found.append((f"{event['reason']}: {event['message']}", place))
    if status.get("reason"):
        found.append((f"{status['reason']}: {status.get('message')}", ""))
    waits = f"the pod is not ready, and no event says that anything is wrong ({ready.get('message') or LOST})"
    return [*found, (waits if status.get("startTime") else "not taken up", "")]


def nodes_with(image: str, nodes: Sequence[Obj]) -> str:
    """Returns the names of the nodes whose status lists the image, comma-separated."""
    tag = "" if ":" in image.rpartition("/")[2] else ":latest"
    whole = re.compile(rf"(docker\.io/)?(library/)?{re.escape(image + tag)}")
    images = {node["metadata"]["name"]: find(".status.images[*].names[*]", node) for node in nodes}
    return ", ".join(name for name, names in images.items() if any(map(whole.fullmatch, names)))


def requested(pods: Iterable[Obj]) -> Amounts:
    found: Amounts = defaultdict(lambda: ZERO)
    for one in pods:
        for name, amount in resources.requests(one).items() if one["status"]["phase"] in ("Pending", "Running") else ():
            found[one["spec"].get("nodeName"), name] += amount
    return found


def unschedulable_reason(pod: Obj, words: str, nodes: Sequence[Obj], taken: Amounts) -> str:
    """Explains why a pod is unschedulable, given other pods' resource requests. Falls back to the
    scheduler's message.
    """
    selector = pod["spec"].get("nodeSelector") or {}
    for key, value in selector.items():
        known = [(node["metadata"].get("labels") or {}).get(key, "") for node in nodes]
        if value not in known:
            return f"no label {key}={value}{suggest_names(value, known)}"
    required = find(".spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms", pod)
    terms = msgspec.convert(required[0], list[NodeSelectorTerm]) if required else None
    named = {one["metadata"]["name"]: one for one in nodes}
    fit = {
        key: one for key, one in named.items() if node_matches(selector, terms, key, one["metadata"].get("labels", {}))
    }
    for name, wanted in resources.requests(pod).items() if fit and "Insufficient" in words else ():
        free = {key: Quantity.parse(one["status"].get("allocatable", {}).get(name, 0)) for key, one in fit.items()}
        free = {key: room - taken.get((key, name), ZERO) for key, room in free.items()}
        best = max(free, key=free.__getitem__)
        if "/" in name and not any(Quantity.parse(one["status"].get("capacity", {}).get(name, 0)) for one in nodes):
            return f"nothing offers {name}"
        if free[best] < wanted:
            return f"too little {name}: {wanted} wanted, {free[best]} on {best}"
    tolerations = msgspec.convert(pod["spec"].get("tolerations") or [], list[Toleration])
    for name, node in fit.items():
        for taint in msgspec.convert(node["spec"].get("taints") or [], list[Taint]):
            if taint.effect != "PreferNoSchedule" and not any(tolerates(one, taint) for one in tolerations):
                text = f"{taint.key}={taint.value}:{taint.effect}".replace("=:", ":")
                return f"taint {text} on {name}"
    return words if fit else "affinity/selector"
