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
from compare.differences import ABSENT, Difference, compare
from compare.exchange import ComparedRequest
from compare.normal import GENERATED, VENDORS, Normal
from compare.stories.stage import Scene

#: Kind and name -> the object, or a list if several have a generated name.
State: TypeAlias = dict[tuple[str, str], Any]
_NORMAL = Normal(ComparedRequest("GET", ""), datetime.now(UTC))
_GENERATED = re.compile(rf"-{GENERATED}\b")
#: In the name of a ReplicaSet that could not be made.
_TEMPLATE = re.compile(r"-[bcdfghjklmnpqrstvwxz2456789]{8,10}\b")
_ZONE = "topology.kubernetes.io/zone"
#: The pods of an Indexed Job are made at once: which of them is where is chance, in the pods and in their endpoints.
_INDEXED, _WHERE = re.compile(r'"name":"[a-z]+-\d-GENERATED"'), {"hints", "nodeName", "zone", _ZONE}
_NUMBER = re.compile(r"-\d+(?=$|-GENERATED$)")
_ADDRESS = re.compile(r"\b10\.(?:1|244)\.\d+\.\d+\b")
#: The scheduler counts the nodes of all stories, also those that others have tainted. Of two budgets, any is chosen.
_OTHERS = re.compile(
    r"\b\d+(?=/\d+ nodes are|(?: nodes are available: )| node\(s\) didn't (?:match Pod's node aff|satisfy)"
    r'| Preemption is not)|(?<=Chose ")\w+(?=" arbitrarily)'
)
_TAINTED = r"\d+ node\(s\) (?:were unschedulable|had untolerated taint\(s\))"
_TAINTS = re.compile(rf", {_TAINTED}(?=\.)|{_TAINTED}(?:, )?")
_LEFT_OUT = {
    "creationTimestamp", "lastHeartbeatTime", "lastProbeTime", "lastTransitionTime", "lastUpdateTime", "managedFields",
    "resourceVersion", "uid",
    "node.alpha.kubernetes.io/ttl",  # changes with the number of nodes, also of other stories
    "ca.crt",  # each cluster has its own
}  # fmt: skip
#: What every namespace has.
_SAME = VENDORS, "kube-root-ca.crt", "default-token-"
#: Events that may arrive before or after a scenario ends. When a node changes, upstream's scheduler emits an Event for
#: every pending pod of every scenario, one by one.
_LATE = {"FailedResourceClaimCreation", "RegisteredNode", "RemovingNode", "Scheduled"}
#: Lists whose order means nothing.
_UNORDERED = {"addresses", "endpoints", "notReadyAddresses", "secrets", "taints", "volumesAttached", "volumesInUse"}
#: The two clusters write fields in different orders.
_encoded = msgspec.json.Encoder(order="sorted").encode


class StoryNames:
    """Normalizes a scenario's objects. `roles` maps real node names to their names in the scenario."""

    def __init__(self, scene: Scene, place: str, roles: Mapping[str, str]) -> None:
        self._scene = scene
        self._names = {place: "PLACE"}
        templates = Counter[str]()
        for (kind, _), obj in scene.seen.items():
            meta = obj["metadata"]
            if kind == "Node":
                role = roles.get(meta["name"])
                self._names[meta["name"]] = role or "NODE"
                if zone := (meta.get("labels") or {}).get(_ZONE):
                    self._names[zone] = f"ZONE-OF-{role}" if role else self._names.get(zone, "ZONE")
            elif kind in ("ControllerRevision", "ReplicaSet") and "-" in meta["name"]:
                found = meta["name"].rpartition("-")[2]
                owner = f"{kind} {meta['name'].removesuffix(found)}"
                templates[owner] += 1
                self._names.setdefault(found, f"TEMPLATE{templates[owner]}")
        longest = sorted(self._names, key=len, reverse=True)
        self._pattern = re.compile("|".join(re.escape(name) for name in longest))

    def text(self, text: str) -> str:
        text = _TEMPLATE.sub("-TEMPLATE", self._pattern.sub(lambda found: self._names[found[0]], text))
        return _OTHERS.sub("N", _TAINTS.sub("", _ADDRESS.sub("ADDRESS", _GENERATED.sub("-GENERATED", text))))

    def normal(self, obj: Obj) -> Obj:
        found = {**_plain(self.text(msgspec.json.encode(obj).decode()))}
        if "nodeInfo" in (found.get("status") or {}):
            found["status"] = {name: value for name, value in found["status"].items() if name != "nodeInfo"}
            name, zone = obj["metadata"]["name"], obj["metadata"]["labels"].get(_ZONE)
            nodes = (one["metadata"] for one in self._scene.of_kind("Node"))
            near = [one["name"] for one in nodes if zone == one["labels"].get(_ZONE)]
            found["pods"] = self._on(name)
            found["pods in its zone"] = sorted(pod for node in near for pod in self._on(node))
        return found

    def _on(self, node: str) -> list[str]:
        """Returns the names of a node's pods without ordinals: which pods of a StatefulSet share a node is random."""
        pods = (pod for pod in self._scene.of_kind("Pod") if pod["spec"].get("nodeName") == node)
        return sorted(_NUMBER.sub("", self.text(pod["metadata"]["name"])) for pod in pods)

    def order(self, obj: Obj) -> tuple[int, int, bytes, str]:
        """Sorts equal objects of two clusters alike: full nodes and their pods first, what is being deleted last."""
        node = (obj.get("spec") or {}).get("nodeName") or obj["metadata"]["name"]
        ending = "deletionTimestamp" in obj["metadata"]
        return ending, -len(self._on(node)), _encoded(self.normal(obj)), node

    def state(self) -> State:
        groups = defaultdict(list)
        events = defaultdict(list)
        waiting = {pod["metadata"]["name"] for pod in self._scene.of_kind("Pod") if not pod["spec"].get("nodeName")}
        for (kind, _), obj in self._scene.objects.items():
            if kind == "Event":
                about = obj["involvedObject"]
                # A pod may have waited for a moment on one side only.
                if obj["reason"] in _LATE or (obj["reason"] == "FailedScheduling" and about["name"] not in waiting):
                    continue
                events["Event", self.text(f"{about['kind']} {about['name']}: {obj['reason']}")].append(obj)
            elif kind == "ControllerRevision" and self._is_leaving(obj):
                continue
            elif not obj["metadata"]["name"].startswith(_SAME):
                groups[kind, self.text(obj["metadata"]["name"])].append(self.normal(obj))
        found: State = {
            key: items[0] if len(items) == 1 else sorted(items, key=_encoded) for key, items in groups.items()
        }
        for key, several in events.items():
            times = sum((one.get("series") or one).get("count") or 1 for one in several)
            reason = several[0]["reason"]
            found[key] = {
                "type": several[0]["type"],
                "from": sorted(
                    {(one.get("source") or {}).get("component") or one["reportingComponent"] for one in several}
                ),
                "messages": sorted(
                    {self._message(one.get("message", "")) for one in several if reason != "FailedScheduling"}
                ),
                # The scheduler looks again when nodes of other stories change.
                "times": times if reason != "FailedScheduling" else 0,
            }
        # How many pods of each name there have been.
        names = (self.text(obj["metadata"]["name"]) for (kind, _), obj in self._scene.seen.items() if kind == "Pod")
        found["Pod", "history"] = dict(Counter(names))
        return found

    def _is_leaving(self, revision: Obj) -> bool:
        """Upstream recreates the revision of a terminating StatefulSet, and deletes it later than we do."""
        sets = (one["metadata"] for one in self._scene.of_kind("StatefulSet"))
        leaving = {one["uid"] for one in sets if "deletionTimestamp" in one}
        return any(owner["uid"] in leaving for owner in revision["metadata"].get("ownerReferences") or ())

    def _message(self, text: str) -> str:
        """Normalizes an Event's message. Whether Events are aggregated depends on how often a controller syncs."""
        return _NORMAL.value(self.text(text.removeprefix("(combined from similar events): ")))


@lru_cache(maxsize=5_000)
def _plain(text: str) -> Obj:
    """Normalizes an object's JSON. The result is cached: do not mutate it."""
    left_out = _LEFT_OUT | _WHERE if _INDEXED.search(text) else _LEFT_OUT
    found: Obj = _essential(_NORMAL.value(msgspec.json.decode(text)), left_out)
    return {name: value for name, value in found.items() if name not in ("apiVersion", "kind")}


def _essential(value: Any, left_out: set[str], name: str = "") -> Any:
    if isinstance(value, dict):
        parts = ((key, _essential(item, left_out, key)) for key, item in value.items() if key not in left_out)
        return {key: item for key, item in parts if item or key != "annotations"}
    if isinstance(value, list):
        items = [_essential(item, left_out) for item in value]
        return sorted(items, key=_encoded) if name in _UNORDERED else items
    return value


@dataclass(frozen=True)
class Parted(Difference):
    """A difference with the object's kind and name, and with the part of upstream's object in which it is."""

    about: str
    expected: Any


def differences(ours: State, upstream: State) -> Iterator[Parted]:
    """Yields the differences between two states; their field paths begin with the kind."""
    for key in sorted(ours.keys() | upstream.keys()):
        theirs = upstream.get(key)
        for one in compare(ours.get(key, ABSENT), ABSENT if theirs is None else theirs, key[0]):
            # An Event's count depends on how often a controller retries.
            if one.field == "Event.times" and one.ours < 10 * one.upstream:
                continue
            section = re.split(r"\W", f"{one.field}.")[len(key[0].split(" "))]
            part = {section: theirs.get(section)} if isinstance(theirs, dict) and section else theirs
            yield Parted(one.field, one.ours, one.upstream, " ".join(key).strip(), part)
