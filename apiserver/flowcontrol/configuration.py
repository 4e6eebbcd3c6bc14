"""The FlowSchemas and priority levels in force, from their objects as they change.

A request costs one dictionary lookup: the result for a user, a verb and a resource is cached until the configuration
changes.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from apimachinery import Obj
from apimachinery.resources import ResourceInfo
from apiserver.flowcontrol import allocation
from apiserver.flowcontrol.queues import PriorityLevel, hand_of
from apiserver.interfaces import Objects, User
from apiserver.request.request_info import RequestInfo
from component_base.distribution import Distribution
from component_base.free_memory import empty_at_rest
from kinds.flowcontrol.priorities import MANDATORY, built_in
from kinds.rbac.rules import is_listed
from kinds.resources import require

#: Clients choose names and paths, so the cache must be bounded.
MAX_CACHED_FLOWS = 20_000
SECONDS = (0, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30)


@dataclass(slots=True)
class FlowMetrics:
    """Counters of the requests of one FlowSchema on one level."""

    dispatched: int = 0
    rejected: dict[str, int] = field(default_factory=dict)
    #: For requests that had to wait.
    waits: Distribution = field(default_factory=lambda: Distribution(SECONDS))
    runs: Distribution = field(default_factory=lambda: Distribution(SECONDS))


@dataclass(slots=True)
class Flow:
    """An APF flow: its FlowSchema, priority level, shuffle-sharded queues and response headers."""

    schema: "FlowSchema"
    level: PriorityLevel
    hand: tuple[int, ...]
    counts: FlowMetrics
    most_seats: int
    marks: tuple[tuple[bytes, bytes], ...]


class Configuration:
    """Classifies requests into flows, and maintains the priority levels and their seat limits."""

    def __init__(self, objects: Objects, server_seats: int, now: Callable[[], float]) -> None:
        self._now = now
        self._server = server_seats
        self._objects = objects
        self._schemas: list[FlowSchema] = []
        self.settings: list[allocation.LevelSettings] = []
        self.seats: dict[str, allocation.SeatLimits] = {}
        self.levels: dict[str, PriorityLevel] = {}
        self._wishes: dict[str, allocation.SeatDemand] = {}
        self.counts: dict[tuple[str, str], FlowMetrics] = {}
        self._remembered: dict[tuple[object, ...], Flow] = {}
        #: The rules that name a user or its groups: most do not, and the requests of one user differ in many ways.
        self._of_users: dict[tuple[str, tuple[str, ...]], list[tuple[FlowSchema, Obj]]] = {}
        empty_at_rest(self._forget)
        self._stale = True
        self.listeners: list[Callable[[], None]] = []
        for plural in ("flowschemas", "prioritylevelconfigurations"):
            objects.on_change(info(plural), self._changed)

    def _present(self, plural: str) -> dict[str, Obj]:
        return {one["metadata"]["name"]: one for one in self._objects.list(info(plural))}

    def _changed(self, old: Obj | None, new: Obj | None) -> None:
        if old is None or new is None or old["spec"] != new["spec"]:
            self._stale = True
        for listener in self.listeners:
            listener()

    # -- Called for requests

    def flow(self, user: User, target: RequestInfo) -> Flow:
        if self._stale:
            self._digest()
        resource = target.resource
        key = (
            user.name,
            user.groups,
            target.verb,
            resource or target.path,
            target.group,
            target.subresource,
            target.namespace,
            not resource,
        )
        found = self._remembered.get(key)
        if found is None:
            if len(self._remembered) >= MAX_CACHED_FLOWS:
                self._forget()
            found = self._remembered[key] = self._classify(user, target)
        return found

    def _forget(self) -> None:
        self._remembered.clear()
        self._of_users.clear()

    def _classify(self, user: User, target: RequestInfo) -> Flow:
        who = user.name, user.groups
        if who not in self._of_users:
            self._of_users[who] = [(one, rule) for one in self._schemas for rule in one.rules_about(user)]
        schema = next((one for one, rule in self._of_users[who] if matches(rule, target)), self._schemas[-1])
        level = self.levels[schema.level]
        held = self.seats[schema.level]
        counts = self.counts[level.name, schema.name] = self.counts.get((level.name, schema.name)) or FlowMetrics()
        marks = (
            (b"x-kubernetes-pf-flowschema-uid", schema.uid.encode()),
            (b"x-kubernetes-pf-prioritylevel-uid", level.uid.encode()),
        )
        hand = hand_of(schema.name, schema.flow(user, target), level.shape)
        return Flow(schema, level, hand, counts, allocation.most_seats(held, level.shape), marks)

    # -- Following the objects

    def dangling(self) -> dict[str, bool]:
        """For each stored FlowSchema, whether its priority level is missing."""
        known = self._present("prioritylevelconfigurations").keys() | set(MANDATORY)
        schemas = self._present("flowschemas").items()
        return {name: obj["spec"]["priorityLevelConfiguration"]["name"] not in known for name, obj in schemas}

    def _digest(self) -> None:
        now = self._now()
        shipped_levels, shipped_schemas = built_in("PriorityLevelConfiguration"), built_in("FlowSchema")
        levels = {name: shipped_levels[name] for name in MANDATORY} | self._present("prioritylevelconfigurations")
        schemas = {name: shipped_schemas[name] for name in MANDATORY} | self._present("flowschemas")
        self.settings = [allocation.LevelSettings(obj) for _, obj in sorted(levels.items())]
        self.seats = allocation.nominal(self._server, self.settings)
        for gone in self.levels.keys() - levels.keys():
            del self.levels[gone], self._wishes[gone]
        for one in self.settings:
            level = self.levels.get(one.name)
            if level is None:
                limit = None if one.exempt else self.seats[one.name].nominal
                self.levels[one.name] = level = PriorityLevel(one.name, one.uid, limit, one.shape)
                self._wishes[one.name] = allocation.SeatDemand()
            level.uid = one.uid
        known = [FlowSchema(obj) for obj in schemas.values()]
        # The first one that matches decides.
        self._schemas = sorted(
            (one for one in known if one.level in self.levels), key=lambda one: (one.precedence, one.name)
        )
        self._forget()
        self._stale = False
        self._give_out(now)

    def rebalance(self) -> None:
        """Adjusts the seat limits of all levels to their use since the last call."""
        if self._stale:
            self._digest()
        now = self._now()
        for name, level in self.levels.items():
            self._wishes[name].update(*level.demand.take(now))
        self._give_out(now)

    def _give_out(self, now: float) -> None:
        limits = allocation.current(self._server, self.settings, self.seats, self._wishes)
        for one in self.settings:
            self.levels[one.name].reshape(limits.get(one.name), one.shape, now)


def info(plural: str) -> ResourceInfo:
    return require(f"{GROUP}/v1", plural)


ACCOUNT_PREFIX = "system:serviceaccount:"


class FlowSchema:
    def __init__(self, obj: Obj) -> None:
        metadata, spec = obj["metadata"], obj["spec"]
        self.name: str = metadata["name"]
        self.uid: str = metadata.get("uid") or ""
        self.level: str = spec["priorityLevelConfiguration"]["name"]
        self.precedence: int = spec.get("matchingPrecedence") or 0
        #: ByUser or ByNamespace; empty if all requests of the schema are one flow.
        self.distinguisher: str = (spec.get("distinguisherMethod") or {}).get("type") or ""
        self._rules: Sequence[Obj] = spec.get("rules") or ()

    def rules_about(self, user: User) -> list[Obj]:
        """The rules that name the user or one of its groups."""
        return [rule for rule in self._rules if any(_subject(one, user) for one in rule.get("subjects") or ())]

    def flow(self, user: User, target: RequestInfo) -> str:
        """Returns the request's flow distinguisher. Requests with the same one share queues."""
        if self.distinguisher == "ByUser":
            return user.name
        return target.namespace if self.distinguisher == "ByNamespace" else ""


def matches(rule: Mapping[str, Any], target: RequestInfo) -> bool:
    if target.resource:
        return any(_resource_rule(one, target) for one in rule.get("resourceRules") or ())
    return any(_path_rule(one, target) for one in rule.get("nonResourceRules") or ())


def _subject(subject: Mapping[str, Any], user: User) -> bool:
    match subject.get("kind"):
        case "User":
            name = (subject.get("user") or {}).get("name")
            return name in ("*", user.name)
        case "Group":
            name = (subject.get("group") or {}).get("name")
            return name == "*" or name in user.groups
        case "ServiceAccount":
            account = subject.get("serviceAccount") or {}
            prefix = f"{ACCOUNT_PREFIX}{account.get('namespace')}:"
            name = account.get("name")
            return user.name.startswith(prefix) if name == "*" else user.name == f"{prefix}{name}"
    return False


def _resource_rule(rule: Mapping[str, Any], target: RequestInfo) -> bool:
    resource = f"{target.resource}/{target.subresource}" if target.subresource else target.resource
    if not (
        is_listed(rule.get("verbs"), target.verb)
        and is_listed(rule.get("resources"), resource)
        and is_listed(rule.get("apiGroups"), target.group)
    ):
        return False
    if not target.namespace:
        return bool(rule.get("clusterScope"))
    return is_listed(rule.get("namespaces"), target.namespace)


def _path_rule(rule: Mapping[str, Any], target: RequestInfo) -> bool:
    if not is_listed(rule.get("verbs"), target.verb):
        return False
    for path in rule.get("nonResourceURLs") or ():
        prefix = path.removesuffix("*")
        prefix = prefix if prefix.endswith("/") else f"{prefix}/"
        if path in ("*", target.path) or target.path.startswith(prefix):
            return True
    return False


GROUP = "flowcontrol.apiserver.k8s.io"
AUTOUPDATE = "apf.kubernetes.io/autoupdate-spec"
