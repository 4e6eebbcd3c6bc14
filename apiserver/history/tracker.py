"""Assigns entries to namespaces and workloads, and follows those that have a start and an end. No I/O."""

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from apimachinery import Obj, timestamps
from apiserver.history import entries
from apiserver.history.batch import Batch, Diagnosis, Pending, Record, State, Tier, bounded, digest
from apiserver.interfaces import InternalObjectClient
from contracts.history import RETENTION_SECONDS, Entry
from contracts.problems import ProblemList
from kinds.resources import require

NAMESPACES, NODES, PODS = (require("v1", plural) for plural in ("namespaces", "nodes", "pods"))
#: The kinds that usually belong to a workload.
_OWNED = {"Pod": PODS, "ReplicaSet": require("apps/v1", "replicasets"), "Job": require("batch/v1", "jobs")}
#: `Tier.OLD_NAMESPACES` has this many, each of at least this age.
OLD_NAMESPACES, OLD_SECONDS = 50, 3600.0
#: A clock that is at most this far ahead still tells when something began.
SKEW_SECONDS = 60.0


class Tracker:
    def __init__(self, objects: InternalObjectClient, on_change: Callable[[Tier], None]) -> None:
        """`on_change` is called when there is a new entry to write."""
        self._objects = objects
        self._on_change = on_change
        self._old_namespaces: set[str] = set()
        self.pending = Pending()
        self.state = State()

    def rank_namespaces(self, now: float) -> None:
        _, namespaces = self._objects.list_lazily(NAMESPACES, "")
        by_age = sorted((_created(namespace), namespace["metadata"]["uid"]) for namespace in namespaces)
        self._old_namespaces = {uid for created, uid in by_age[:OLD_NAMESPACES] if now - created >= OLD_SECONDS}

    def tier(self, namespace_uid: str) -> Tier:
        if not namespace_uid:
            return Tier.CLUSTER
        return Tier.OLD_NAMESPACES if namespace_uid in self._old_namespaces else Tier.NEW_NAMESPACES

    def workload(self, namespace: str, object_: str) -> str:
        """Returns the Deployment, CronJob or other controller of KIND/NAME, or else the object itself."""
        for _level in range(2):
            kind, _, name = object_.partition("/")
            found = self._objects.get(_OWNED[kind], namespace, name) if kind in _OWNED else None
            for owner in found["metadata"].get("ownerReferences") or () if found else ():
                if owner.get("controller") and owner["kind"] != "Node":
                    object_ = f"{owner['kind']}/{owner['name']}"
        return object_

    def add(self, key: str, entry: Entry, now: float, is_urgent: bool = True) -> None:
        """Records something that is over. Times that cannot be right, as from a node's wrong clock, are replaced.

        An entry that is not urgent, such as a repetition, waits for the next regular write.
        """
        if placed := self.place(entry):
            end = entry.end if now - RETENTION_SECONDS < entry.end <= now else now
            is_plausible = abs(entry.end - end) <= SKEW_SECONDS and 0 < entry.start <= end
            self._append(key, replace(placed, start=entry.start if is_plausible else end, end=end), now, is_urgent)

    def add_diagnosis(self, entry_id: int, diagnosis: Diagnosis, tier: Tier, is_urgent: bool) -> None:
        self.pending.add_diagnosis(entry_id, diagnosis)
        if is_urgent:
            self._on_change(tier)

    def set_ongoing(self, group: str, current: Mapping[str, Entry], now: float) -> None:
        """Starts the new entries of a group, and ends those that it no longer has."""
        ongoing = self.state.ongoing.pop(group, {})
        for key in ongoing.keys() - current.keys():
            ended = ongoing.pop(key)
            self._append(f"{group}/{key}/{ended.start}", replace(ended, start=min(ended.start, now), end=now), now)
        for key in current.keys() - ongoing.keys():
            ongoing[key] = bounded(current[key])
            self._on_change(self.tier(current[key].namespaceUID))
        if ongoing:
            self.state.ongoing[group] = ongoing

    def observe_problems(self, listed: ProblemList, now: float) -> None:
        known = {key.partition(" ")[0] for key in self.state.ongoing.get("problems", ())}
        current = {}
        for problem in listed.problems:
            # The Node's condition has more exact times.
            if problem.severity == "note" or problem.id == f"node/{problem.node}/not-ready":
                continue
            # Checks also miss a round while nodes start, or while the host is busy.
            if problem.severity == "unknown" and not problem.firing:
                continue
            if entry := self.place(entries.from_problem(problem)):
                start = now if problem.id in known else min(entry.start, now)  # its reason may have changed
                current[f"{problem.id} {entry.namespaceUID} {entry.reason}"] = replace(entry, start=start)
        self.set_ongoing("problems", current, now)

    def observe_node(self, name: str, node: Obj | None, now: float) -> None:
        group = f"node/{name}"
        states = dict(entries.node_states(node, self.state.ongoing.get(group, {}), now)) if node else {}
        self.set_ongoing(group, states, now)
        old = self.state.nodes.pop(name, {})
        if node is None:
            self.add(f"{name}/removed/{now}", entries.node_entry(name, "Removed", "the Node was deleted", now), now)
            return
        info = (node.get("status") or {}).get("nodeInfo") or {}
        new = old | {field: info[field][:100] for field in entries.NODE_CHANGES if info.get(field)}
        self.state.nodes[name] = new
        for key, entry in entries.node_changes(name, old, new, now):
            self.add(key, entry, now)

    def starting_nodes(self) -> list[str]:
        return [name for name in self.state.nodes if "Starting" in self.state.ongoing.get(f"node/{name}", ())]

    def unwritten(self, now: float) -> Batch:
        """Returns what a query must see besides the database's rows."""
        batch = self.pending.snapshot()
        for group, ongoing in self.state.ongoing.items():
            for key, entry in ongoing.items():
                current = replace(entry, start=min(entry.start, now), end=now, ongoing=True)
                batch.records[digest(group, key)] = Record(self.tier(entry.namespaceUID), current)
        return batch

    def _append(self, key: str, entry: Entry, now: float, is_urgent: bool = True) -> None:
        tier = self.tier(entry.namespaceUID)
        self.pending.add(key, Record(tier, entry), now)
        if is_urgent:
            self._on_change(tier)

    def place(self, entry: Entry) -> Entry | None:
        """Adds the namespace's UID and the workload. Returns None if the entry's namespace no longer exists."""
        if not entry.namespace:
            return entry
        namespace = self._objects.get(NAMESPACES, "", entry.namespace)
        if namespace is None or entry.namespaceUID not in ("", namespace["metadata"]["uid"]):
            return None
        # These outlive their namespace. Without its UID, only the time tells it from a later one of the same name.
        if entry.category in ("problem", "operation") and not entry.namespaceUID and entry.start < _created(namespace):
            return None
        workload = self.workload(entry.namespace, entry.object)
        return replace(entry, namespaceUID=namespace["metadata"]["uid"], workload=workload)


def _created(namespace: Obj) -> float:
    return timestamps.parse_or(namespace["metadata"].get("creationTimestamp"), 0.0)
