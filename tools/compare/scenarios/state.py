"""The normalized cluster state that is compared after each step: objects and Events, without nondeterministic values.

Generated names are compared by prefix, template hashes by order of creation. Nodes that the scenario has not named are
anonymous, since a scheduler may pick any of equal ones; which pods share a node is compared.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any, TypeAlias

import msgspec

from apimachinery import Obj
from tools.compare.differences import ABSENT, Difference, diff_values
from tools.compare.exchange import ComparedRequest
from tools.compare.normalize import GENERATED, VENDOR_CONFIG_MAP, Normalizer
from tools.compare.scenarios.stage import ObjectTracker

#: Kind and name -> the object, or a list if several have a generated name.
State: TypeAlias = dict[tuple[str, str], Any]
_NORMALIZER = Normalizer(ComparedRequest("GET", ""), datetime.now(UTC))
_GENERATED = re.compile(rf"-{GENERATED}\b")
#: In the name of a ReplicaSet that could not be made.
_TEMPLATE = re.compile(r"-[bcdfghjklmnpqrstvwxz2456789]{8,10}\b")
_ZONE = "topology.kubernetes.io/zone"
#: The pods of an Indexed Job are made at once: which of them is where is chance, in the pods and in their endpoints.
_INDEXED, _PLACEMENT_FIELDS = re.compile(r'"name":"[a-z]+-\d-GENERATED"'), {"hints", "nodeName", "zone", _ZONE}
_NUMBER = re.compile(r"-\d+(?=$|-GENERATED$)")
_ADDRESS = re.compile(r"\b10\.(?:1|244)\.\d+\.\d+\b")
#: The scheduler counts the nodes of all scenarios, also those that others have tainted. Of two budgets, any is chosen.
_UNSTABLE_MESSAGE_PARTS = re.compile(
    r"\b\d+(?=/\d+ nodes are|(?: nodes are available: )| node\(s\) didn't (?:match Pod's node aff|satisfy)"
    r'| Preemption is not)|(?<=Chose ")\w+(?=" arbitrarily)'
)
_TAINTED = r"\d+ node\(s\) (?:were unschedulable|had untolerated taint\(s\))"
_TAINTS = re.compile(rf", {_TAINTED}(?=\.)|{_TAINTED}(?:, )?")
_IGNORED_FIELDS = {
    "creationTimestamp", "lastHeartbeatTime", "lastProbeTime", "lastTransitionTime", "lastUpdateTime", "managedFields",
    "resourceVersion", "uid",
    "node.alpha.kubernetes.io/ttl",  # changes with the number of nodes, also of other scenarios
    "ca.crt",  # each cluster has its own
}  # fmt: skip
#: What every namespace has.
_IGNORED_NAME_PREFIXES = VENDOR_CONFIG_MAP, "kube-root-ca.crt", "default-token-"
#: Events that may arrive before or after a scenario ends. When a node changes, upstream's scheduler emits an Event for
#: every pending pod of every scenario, one by one.
_LATE_EVENT_REASONS = {"FailedResourceClaimCreation", "RegisteredNode", "RemovingNode", "Scheduled"}
#: Lists whose order means nothing.
_UNORDERED = {"addresses", "endpoints", "notReadyAddresses", "secrets", "taints", "volumesAttached", "volumesInUse"}
#: The two clusters write fields in different orders.
_encoded = msgspec.json.Encoder(order="sorted").encode


class StateNormalizer:
    """Normalizes a scenario's objects. `roles` maps real node names to their names in the scenario."""

    def __init__(self, tracker: ObjectTracker, namespace: str, roles: Mapping[str, str]) -> None:
        self._tracker = tracker
        self._names = {namespace: "PLACE"}
        templates = Counter[str]()
        for (kind, _), obj in tracker.seen.items():
            meta = obj["metadata"]
            if kind == "Node":
                role = roles.get(meta["name"])
                self._names[meta["name"]] = role or "NODE"
                if zone := (meta.get("labels") or {}).get(_ZONE):
                    self._names[zone] = f"ZONE-OF-{role}" if role else self._names.get(zone, "ZONE")
            elif kind in ("ControllerRevision", "ReplicaSet") and "-" in meta["name"]:
                suffix = meta["name"].rpartition("-")[2]
                owner = f"{kind} {meta['name'].removesuffix(suffix)}"
                templates[owner] += 1
                self._names.setdefault(suffix, f"TEMPLATE{templates[owner]}")
        longest = sorted(self._names, key=len, reverse=True)
        self._pattern = re.compile("|".join(re.escape(name) for name in longest))

    def normalize_text(self, text: str) -> str:
        text = _TEMPLATE.sub("-TEMPLATE", self._pattern.sub(lambda match: self._names[match[0]], text))
        return _UNSTABLE_MESSAGE_PARTS.sub(
            "N", _TAINTS.sub("", _ADDRESS.sub("ADDRESS", _GENERATED.sub("-GENERATED", text)))
        )

    def normalize_object(self, obj: Obj) -> Obj:
        result = {**_normalize_json(self.normalize_text(msgspec.json.encode(obj).decode()))}
        if "nodeInfo" in (result.get("status") or {}):
            result["status"] = {name: value for name, value in result["status"].items() if name != "nodeInfo"}
            name = obj["metadata"]["name"]
            zone = obj["metadata"]["labels"].get(_ZONE)
            nodes = (item["metadata"] for item in self._tracker.of_kind("Node"))
            same_zone = [item["name"] for item in nodes if zone == item["labels"].get(_ZONE)]
            result["pods"] = self._pods_on(name)
            result["pods in its zone"] = sorted(pod for node in same_zone for pod in self._pods_on(node))
        return result

    def _pods_on(self, node: str) -> list[str]:
        """Returns the names of a node's pods without ordinals: which pods of a StatefulSet share a node is random."""
        pods = (pod for pod in self._tracker.of_kind("Pod") if pod["spec"].get("nodeName") == node)
        return sorted(_NUMBER.sub("", self.normalize_text(pod["metadata"]["name"])) for pod in pods)

    def sort_key(self, obj: Obj) -> tuple[int, int, bytes, str]:
        """Sorts equal objects of two clusters alike: full nodes and their pods first, what is being deleted last."""
        node = (obj.get("spec") or {}).get("nodeName") or obj["metadata"]["name"]
        is_terminating = "deletionTimestamp" in obj["metadata"]
        return is_terminating, -len(self._pods_on(node)), _encoded(self.normalize_object(obj)), node

    def state(self) -> State:
        groups = defaultdict(list)
        events = defaultdict(list)
        waiting = {pod["metadata"]["name"] for pod in self._tracker.of_kind("Pod") if not pod["spec"].get("nodeName")}
        for (kind, _), obj in self._tracker.objects.items():
            if kind == "Event":
                involved = obj["involvedObject"]
                # A pod may have waited for a moment on one side only.
                if obj["reason"] in _LATE_EVENT_REASONS or (
                    obj["reason"] == "FailedScheduling" and involved["name"] not in waiting
                ):
                    continue
                events["Event", self.normalize_text(f"{involved['kind']} {involved['name']}: {obj['reason']}")].append(
                    obj
                )
            elif kind == "ControllerRevision" and self._has_terminating_owner(obj):
                continue
            elif not obj["metadata"]["name"].startswith(_IGNORED_NAME_PREFIXES):
                groups[kind, self.normalize_text(obj["metadata"]["name"])].append(self.normalize_object(obj))
        result: State = {
            key: items[0] if len(items) == 1 else sorted(items, key=_encoded) for key, items in groups.items()
        }
        for key, group in events.items():
            times = sum((item.get("series") or item).get("count") or 1 for item in group)
            reason = group[0]["reason"]
            result[key] = {
                "type": group[0]["type"],
                "from": sorted(
                    {(item.get("source") or {}).get("component") or item["reportingComponent"] for item in group}
                ),
                "messages": sorted(
                    {self._message(item.get("message", "")) for item in group if reason != "FailedScheduling"}
                ),
                # The scheduler looks again when nodes of other scenarios change.
                "times": times if reason != "FailedScheduling" else 0,
            }
        # How many pods of each name there have been.
        names = (
            self.normalize_text(obj["metadata"]["name"])
            for (kind, _), obj in self._tracker.seen.items()
            if kind == "Pod"
        )
        result["Pod", "history"] = dict(Counter(names))
        return result

    def _has_terminating_owner(self, revision: Obj) -> bool:
        """Upstream recreates the revision of a terminating StatefulSet, and deletes it later than we do."""
        sets = (item["metadata"] for item in self._tracker.of_kind("StatefulSet"))
        terminating = {item["uid"] for item in sets if "deletionTimestamp" in item}
        return any(owner["uid"] in terminating for owner in revision["metadata"].get("ownerReferences") or ())

    def _message(self, text: str) -> str:
        """Normalizes an Event's message. Whether Events are aggregated depends on how often a controller syncs."""
        return _NORMALIZER.normalize_value(self.normalize_text(text.removeprefix("(combined from similar events): ")))


@lru_cache(maxsize=5_000)
def _normalize_json(text: str) -> Obj:
    """Normalizes an object's JSON. The result is cached: do not mutate it."""
    ignored = _IGNORED_FIELDS | _PLACEMENT_FIELDS if _INDEXED.search(text) else _IGNORED_FIELDS
    result: Obj = _drop_ignored(_NORMALIZER.normalize_value(msgspec.json.decode(text)), ignored)
    return {name: value for name, value in result.items() if name not in ("apiVersion", "kind")}


def _drop_ignored(value: Any, ignored: set[str], name: str = "") -> Any:
    if isinstance(value, dict):
        parts = ((key, _drop_ignored(item, ignored, key)) for key, item in value.items() if key not in ignored)
        return {key: item for key, item in parts if item or key != "annotations"}
    if isinstance(value, list):
        items = [_drop_ignored(item, ignored) for item in value]
        return sorted(items, key=_encoded) if name in _UNORDERED else items
    return value


@dataclass(frozen=True)
class ObjectDifference(Difference):
    """A difference with the object's kind and name, and with the part of upstream's object in which it is."""

    about: str
    expected: Any


def diff_states(ours: State, upstream: State) -> Iterator[ObjectDifference]:
    """Yields the differences between two states; their field paths begin with the kind."""
    for key in sorted(ours.keys() | upstream.keys()):
        theirs = upstream.get(key)
        for diff in diff_values(ours.get(key, ABSENT), ABSENT if theirs is None else theirs, key[0]):
            # An Event's count depends on how often a controller retries.
            if diff.field == "Event.times" and diff.ours < 10 * diff.upstream:
                continue
            section = re.split(r"\W", f"{diff.field}.")[len(key[0].split(" "))]
            part = {section: theirs.get(section)} if isinstance(theirs, dict) and section else theirs
            yield ObjectDifference(diff.field, diff.ours, diff.upstream, " ".join(key).strip(), part)
