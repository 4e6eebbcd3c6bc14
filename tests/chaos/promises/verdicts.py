"""Finds broken promises in watch events and in the Jobs' ledger. It uses no code of the controllers, and no status
that they write.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from apimachinery import Obj
from tests.chaos.promises.outside_watch import revision_of

#: How many changes before a violation are shown.
STORY_LINES = 15


def is_serving(pod: Obj) -> bool:
    conditions = {condition["type"]: condition["status"] for condition in pod["status"].get("conditions", ())}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]


def lower_bound(deployment: Obj) -> int:
    """Returns `replicas - maxUnavailable`. A percentage is rounded down."""
    replicas = deployment["spec"]["replicas"]
    unavailable = deployment["spec"]["strategy"]["rollingUpdate"]["maxUnavailable"]
    if isinstance(unavailable, str):
        unavailable = replicas * int(unavailable.removesuffix("%")) // 100
    return replicas - unavailable


@dataclass
class _Availability:
    """One Deployment's ready pods, and how many of them must stay.

    A lower bound applies at once. A higher one applies when a pod that was created after the change is ready, since
    until then a deletion may be in flight that was right when it was decided. That pod must have the current version,
    since an old one that is still starting may already have been given up as unavailable. After a pod of
    an old version, the higher bound applies to the ready pods together with the old ones that are not ready.
    """

    bound: int = 0
    bound_in_force: int = 0
    bound_with_old_pods: int = 0
    #: The pods that were created since `bound` last changed.
    newer_pods: set[str] = field(default_factory=set)
    serving: set[str] = field(default_factory=set)
    #: By name, the version of each pod whose deletion has not begun.
    versions: dict[str, str] = field(default_factory=dict)
    generation: int = 0
    version: str = ""
    story: list[str] = field(default_factory=list)

    def on_deployment(self, deployment: Obj) -> None:
        if deployment["metadata"]["generation"] == self.generation:
            return
        self.generation = deployment["metadata"]["generation"]
        if lower_bound(deployment) != self.bound:
            self.bound = lower_bound(deployment)
            self.newer_pods.clear()
        self.bound_in_force = min(self.bound_in_force, self.bound)
        self.bound_with_old_pods = min(self.bound_with_old_pods, self.bound)
        spec = deployment["spec"]
        self.version = version = spec["template"]["metadata"]["labels"]["version"]
        self.story.append(f"{revision_of(deployment)}: {spec['replicas']} replicas of {version}, bound {self.bound}")

    def on_pod(self, event_type: str, pod: Obj) -> int:
        """Returns the bound that this event breaks, or 0."""
        name, version = pod["metadata"]["name"], pod["metadata"]["labels"]["version"]
        if event_type == "ADDED":
            self.newer_pods.add(name)
        self.versions[name] = version
        if event_type == "DELETED" or "deletionTimestamp" in pod["metadata"]:
            del self.versions[name]
        serves = event_type != "DELETED" and is_serving(pod)
        if serves == (name in self.serving):
            return 0
        self.serving ^= {name}
        if serves and name in self.newer_pods:
            self.bound_with_old_pods = self.bound
            if version == self.version:
                self.bound_in_force = self.bound
        change = "is ready" if serves else "is deleted" if "deletionTimestamp" in pod["metadata"] else "is not ready"
        self.story.append(f"{revision_of(pod)}: {name} of {version} {change}, {len(self.serving)} ready")
        return 0 if serves else self._broken_bound()

    def _broken_bound(self) -> int:
        if len(self.serving) < self.bound_in_force:
            return self.bound_in_force
        old = {name for name, version in self.versions.items() if version != self.version}
        return self.bound_with_old_pods if len(self.serving | old) < self.bound_with_old_pods else 0


def rollout_violations(events: Iterable[Obj]) -> Iterator[str]:
    """Yields a report for each ready pod whose loss left its Deployment below the bound.

    `events` are those of Deployments and of their pods, which have the labels `app` and `version`. All come from one
    datastore, so their revisions give the order.
    """
    deployments: dict[str, _Availability] = defaultdict(_Availability)
    for event in sorted(events, key=lambda event: revision_of(event["object"])):
        obj = event["object"]
        name = obj["metadata"]["labels"]["app"]
        state = deployments[name]
        if obj["kind"] == "Deployment":
            state.on_deployment(obj)
        elif bound := state.on_pod(event["type"], obj):
            headline = f"{name} has {len(state.serving)} ready pods, and needs {bound}"
            yield "\n    ".join([headline, *state.story[-STORY_LINES:]])


def job_violations(specs: Mapping[str, Obj], events: Iterable[Obj], ledger: Sequence[str]) -> Iterator[str]:
    """Yields a report for each Job that had other than one pod and one run per completion, or too many pods at once.

    `specs` are those of Jobs whose containers always succeed, by name. `events` are those of their pods, which have
    the label `app`. Each run of a container has added the line "JOB POD" to `ledger`.
    """
    pods: dict[str, dict[str, str]] = defaultdict(dict)
    most_at_once: Counter[str] = Counter()
    for event in events:
        pod = event["object"]
        job = pod["metadata"]["labels"]["app"]
        pods[job][pod["metadata"]["name"]] = pod["status"]["phase"]
        unfinished = sum(phase not in ("Succeeded", "Failed") for phase in pods[job].values())
        most_at_once[job] = max(most_at_once[job], unfinished)
    for job, spec in specs.items():
        runs = sorted(pod_name for name, pod_name in map(str.split, ledger) if name == job)
        if len(pods[job]) != spec["completions"] or runs != sorted(pods[job]):
            yield f"{job} needs {spec['completions']} completions; its pods: {pods[job]}; in the ledger: {runs}"
        if most_at_once[job] > spec["parallelism"]:
            yield f"{job} had {most_at_once[job]} pods at once, and allows {spec['parallelism']}"
