"""The FlowSchemas and priority levels in force, from their objects as they change.

A request costs one dictionary lookup: the result for a user, a verb and a resource is cached until the configuration
changes.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from apimachinery import Obj
from apimachinery.resources import ResourceInfo
from apiserver.flowcontrol import seat_allocation
from apiserver.flowcontrol.queues import PriorityLevel, shuffle_shard_queues
from apiserver.interfaces import InternalObjectClient, User
from apiserver.request.request_info import RequestInfo
from component_base.distribution import HistogramBuckets
from component_base.free_memory import clear_when_idle
from kinds.flowcontrol.priorities import MANDATORY, built_in_flowcontrol_objects
from kinds.rbac.rules import contains_or_wildcard
from kinds.resources import require

#: Clients choose names and paths, so the cache must be bounded.
MAX_CACHED_FLOWS = 20_000
LATENCY_BUCKETS = (0, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30)


@dataclass(slots=True)
class FlowMetrics:
    """Counters of the requests of one FlowSchema on one level."""

    dispatched: int = 0
    rejected: dict[str, int] = field(default_factory=dict)
    #: For requests that had to wait.
    wait_seconds: HistogramBuckets = field(default_factory=lambda: HistogramBuckets(LATENCY_BUCKETS))
    execution_seconds: HistogramBuckets = field(default_factory=lambda: HistogramBuckets(LATENCY_BUCKETS))


@dataclass(slots=True)
class Flow:
    """An APF flow: its FlowSchema, priority level, shuffle-sharded queues and response headers."""

    schema: "FlowSchema"
    level: PriorityLevel
    hand: tuple[int, ...]
    counts: FlowMetrics
    max_seats: int
    response_headers: tuple[tuple[bytes, bytes], ...]


class ApfConfiguration:
    """Classifies requests into flows, and maintains the priority levels and their seat limits."""

    def __init__(self, objects: InternalObjectClient, server_seats: int, now: Callable[[], float]) -> None:
        self._now = now
        self._server_seats = server_seats
        self._objects = objects
        self._schemas: list[FlowSchema] = []
        self.settings: list[seat_allocation.PriorityLevelSettings] = []
        self.seats: dict[str, seat_allocation.SeatLimits] = {}
        self.levels: dict[str, PriorityLevel] = {}
        self._demands: dict[str, seat_allocation.SeatDemand] = {}
        self.counts: dict[tuple[str, str], FlowMetrics] = {}
        self._flow_cache: dict[tuple[object, ...], Flow] = {}
        #: The rules that name a user or its groups: most do not, and the requests of one user differ in many ways.
        self._rules_by_user: dict[tuple[str, tuple[str, ...]], list[tuple[FlowSchema, Obj]]] = {}
        clear_when_idle(self._clear_caches)
        self._stale = True
        self.listeners: list[Callable[[], None]] = []
        for plural in ("flowschemas", "prioritylevelconfigurations"):
            objects.on_change(flowcontrol_resource(plural), self._on_change)

    def _objects_by_name(self, plural: str) -> dict[str, Obj]:
        return {obj["metadata"]["name"]: obj for obj in self._objects.list(flowcontrol_resource(plural))}

    def _on_change(self, old: Obj | None, new: Obj | None) -> None:
        if old is None or new is None or old["spec"] != new["spec"]:
            self._stale = True
        for listener in self.listeners:
            listener()

    # -- Called for requests

    def flow(self, user: User, target: RequestInfo) -> Flow:
        if self._stale:
            self._rebuild()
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
        flow = self._flow_cache.get(key)
        if flow is None:
            if len(self._flow_cache) >= MAX_CACHED_FLOWS:
                self._clear_caches()
            flow = self._flow_cache[key] = self._classify(user, target)
        return flow

    def _clear_caches(self) -> None:
        self._flow_cache.clear()
        self._rules_by_user.clear()

    def _classify(self, user: User, target: RequestInfo) -> Flow:
        user_key = user.name, user.groups
        if user_key not in self._rules_by_user:
            self._rules_by_user[user_key] = [
                (candidate, rule) for candidate in self._schemas for rule in candidate.rules_for_user(user)
            ]
        schema = next(
            (candidate for candidate, rule in self._rules_by_user[user_key] if rule_matches_request(rule, target)),
            self._schemas[-1],
        )
        level = self.levels[schema.level]
        limits = self.seats[schema.level]
        counts = self.counts[level.name, schema.name] = self.counts.get((level.name, schema.name)) or FlowMetrics()
        headers = (
            (b"x-kubernetes-pf-flowschema-uid", schema.uid.encode()),
            (b"x-kubernetes-pf-prioritylevel-uid", level.uid.encode()),
        )
        hand = shuffle_shard_queues(schema.name, schema.distinguisher_for(user, target), level.queuing)
        return Flow(schema, level, hand, counts, seat_allocation.max_seats_per_request(limits, level.queuing), headers)

    # -- Following the objects

    def dangling(self) -> dict[str, bool]:
        """For each stored FlowSchema, whether its priority level is missing."""
        known = self._objects_by_name("prioritylevelconfigurations").keys() | set(MANDATORY)
        schemas = self._objects_by_name("flowschemas").items()
        return {name: obj["spec"]["priorityLevelConfiguration"]["name"] not in known for name, obj in schemas}

    def _rebuild(self) -> None:
        now = self._now()
        builtin_levels = built_in_flowcontrol_objects("PriorityLevelConfiguration")
        builtin_schemas = built_in_flowcontrol_objects("FlowSchema")
        levels = {name: builtin_levels[name] for name in MANDATORY} | self._objects_by_name(
            "prioritylevelconfigurations"
        )
        schemas = {name: builtin_schemas[name] for name in MANDATORY} | self._objects_by_name("flowschemas")
        self.settings = [seat_allocation.PriorityLevelSettings(obj) for _, obj in sorted(levels.items())]
        self.seats = seat_allocation.compute_nominal_limits(self._server_seats, self.settings)
        for removed in self.levels.keys() - levels.keys():
            del self.levels[removed], self._demands[removed]
        for entry in self.settings:
            level = self.levels.get(entry.name)
            if level is None:
                limit = None if entry.exempt else self.seats[entry.name].nominal
                self.levels[entry.name] = level = PriorityLevel(entry.name, entry.uid, limit, entry.queuing)
                self._demands[entry.name] = seat_allocation.SeatDemand()
            level.uid = entry.uid
        parsed = [FlowSchema(obj) for obj in schemas.values()]
        # The first one that matches decides.
        self._schemas = sorted(
            (entry for entry in parsed if entry.level in self.levels), key=lambda entry: (entry.precedence, entry.name)
        )
        self._clear_caches()
        self._stale = False
        self._apply_limits(now)

    def rebalance(self) -> None:
        """Recomputes the concurrency limits of all priority levels from their seat demand since the previous call."""
        if self._stale:
            self._rebuild()
        now = self._now()
        for name, level in self.levels.items():
            self._demands[name].update(*level.demand.read_and_reset(now))
        self._apply_limits(now)

    def _apply_limits(self, now: float) -> None:
        limits = seat_allocation.compute_current_limits(self._server_seats, self.settings, self.seats, self._demands)
        for settings in self.settings:
            self.levels[settings.name].reconfigure(limits.get(settings.name), settings.queuing, now)


def flowcontrol_resource(plural: str) -> ResourceInfo:
    return require(f"{GROUP}/v1", plural)


ACCOUNT_PREFIX = "system:serviceaccount:"


class FlowSchema:
    def __init__(self, obj: Obj) -> None:
        metadata = obj["metadata"]
        spec = obj["spec"]
        self.name: str = metadata["name"]
        self.uid: str = metadata.get("uid") or ""
        self.level: str = spec["priorityLevelConfiguration"]["name"]
        self.precedence: int = spec.get("matchingPrecedence") or 0
        #: ByUser or ByNamespace; empty if all requests of the schema are one flow.
        self.distinguisher: str = (spec.get("distinguisherMethod") or {}).get("type") or ""
        self._rules: Sequence[Obj] = spec.get("rules") or ()

    def rules_for_user(self, user: User) -> list[Obj]:
        """Returns the FlowSchema's rules whose subjects match the user or one of the user's groups."""
        return [
            rule
            for rule in self._rules
            if any(_matches_subject(subject, user) for subject in rule.get("subjects") or ())
        ]

    def distinguisher_for(self, user: User, target: RequestInfo) -> str:
        """Returns the request's flow distinguisher. Requests with the same one share queues."""
        if self.distinguisher == "ByUser":
            return user.name
        return target.namespace if self.distinguisher == "ByNamespace" else ""


def rule_matches_request(rule: Mapping[str, Any], target: RequestInfo) -> bool:
    if target.resource:
        return any(_matches_resource_rule(subrule, target) for subrule in rule.get("resourceRules") or ())
    return any(_matches_non_resource_rule(subrule, target) for subrule in rule.get("nonResourceRules") or ())


def _matches_subject(subject: Mapping[str, Any], user: User) -> bool:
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


def _matches_resource_rule(rule: Mapping[str, Any], target: RequestInfo) -> bool:
    resource = f"{target.resource}/{target.subresource}" if target.subresource else target.resource
    if not (
        contains_or_wildcard(rule.get("verbs"), target.verb)
        and contains_or_wildcard(rule.get("resources"), resource)
        and contains_or_wildcard(rule.get("apiGroups"), target.group)
    ):
        return False
    if not target.namespace:
        return bool(rule.get("clusterScope"))
    return contains_or_wildcard(rule.get("namespaces"), target.namespace)


def _matches_non_resource_rule(rule: Mapping[str, Any], target: RequestInfo) -> bool:
    if not contains_or_wildcard(rule.get("verbs"), target.verb):
        return False
    for path in rule.get("nonResourceURLs") or ():
        prefix = path.removesuffix("*")
        prefix = prefix if prefix.endswith("/") else f"{prefix}/"
        if path in ("*", target.path) or target.path.startswith(prefix):
            return True
    return False


GROUP = "flowcontrol.apiserver.k8s.io"
AUTOUPDATE = "apf.kubernetes.io/autoupdate-spec"
