"""Which node's pods have to go for a pod that fits nowhere."""

from collections.abc import Sequence

import msgspec
import pytest

from kubeclient.views import LabelSelector
from scheduler import preemption
from scheduler.cache import Cache
from scheduler.framework.profile import Profile, ProfileConfig
from scheduler.node_table import NodeTable
from scheduler.plugins import FilterResult
from scheduler.plugins.volume_binding import VolumeBinding
from scheduler.pod_info import PodInfo
from scheduler.views import PdbSpec, Pod, PodDisruptionBudget, PodStatus
from tests.unit.scheduler.builders import MemoryStorage, NoDevices, make_node, make_pod


def placed(name: str, priority: int, cpu: str = "1", started: int = 0, **labels: str) -> Pod:
    """`name` begins with the name of its node; the pod started `started` seconds after others."""
    pod = make_pod(name, cpu=cpu, node=name[0], priority=priority, labels=labels)
    start = f"2026-01-01T00:00:{started:02}Z"
    return msgspec.structs.replace(pod, status=msgspec.structs.replace(pod.status, startTime=start))


def victims(pods: Sequence[Pod], *budgets: PodDisruptionBudget, cpu: str = "1") -> set[str]:
    """The names of those that a pod of priority 10 pushes out; each node has one CPU."""
    cache, storage = Cache(), MemoryStorage()
    for node in sorted({pod.spec.nodeName for pod in pods}):
        cache.set_node(make_node(node, cpu="1"))
    for pod in pods:
        cache.set_pod(PodInfo(pod))
    profile = Profile(cache, lambda namespace: {}, VolumeBinding(storage), storage, NoDevices())
    new = PodInfo(make_pod("new", cpu=cpu, priority=10))
    found, _ = preemption.find_candidates(new, cache, profile, lambda namespace: budgets)
    chosen, _ = preemption.select_candidate(found)
    assert chosen is not None
    return {victim.pod.metadata.name for victim in chosen.victims}


def budget(app: str, allowed: int, *disrupted: str) -> PodDisruptionBudget:
    spec = {"selector": {"matchLabels": {"app": app}}} if app else {"selector": {}}
    status = {"disruptionsAllowed": allowed, "disruptedPods": dict.fromkeys(disrupted, "2026-01-01T00:00:00Z")}
    return msgspec.convert({"metadata": {"name": app or "all"}, "spec": spec, "status": status}, PodDisruptionBudget)


def test_victim_selection_order() -> None:
    assert victims([placed("a", 2), placed("b", 1)]) == {"b"}
    assert victims([placed("a1", -5, "500m"), placed("a2", -5, "500m"), placed("b", -5)]) == {"b"}
    assert victims([placed("a", 1, started=5), placed("b", 1, started=9)]) == {"b"}
    started = [placed("a1", 1, "500m", 5), placed("a2", 0, "500m", 8), placed("b1", 1, "500m", 9)]
    assert victims([*started, placed("b2", 0, "500m", 1)]) == {"b1", "b2"}, "only the most important ones' start counts"


@pytest.mark.parametrize(
    ("reason", "cordoned", "waits"),
    [
        ("PreemptionByScheduler", False, True),
        ("EvictionByEvictionAPI", False, False),
        ("PreemptionByScheduler", True, False),
    ],
)
def test_preemptor_waits_only_for_its_victims(reason: str, cordoned: bool, waits: bool) -> None:
    mark = {"type": "DisruptionTarget", "status": "True", "reason": reason}
    meta = {"name": "low", "uid": "low", "deletionTimestamp": "2026-01-01T00:00:00Z"}
    body = {"metadata": meta, "spec": {"nodeName": "a"}, "status": {"conditions": [mark]}}
    cache, storage = Cache(), MemoryStorage()
    cache.set_node(make_node("a", unschedulable=cordoned))
    cache.set_pod(PodInfo(msgspec.convert(body, Pod)))
    profile = Profile(cache, lambda namespace: {}, VolumeBinding(storage), storage, NoDevices())
    high = make_pod("high", priority=10)
    high = msgspec.structs.replace(high, status=PodStatus(nominatedNodeName="a"))
    assert bool(preemption.ineligibility_reason(PodInfo(high), cache, profile)) == waits


def test_victims_allowed_by_pdb_are_preferred() -> None:
    both = [placed("a", 1, app="db"), placed("b", 2)]
    assert victims(both, budget("db", 1)) == {"a"}
    assert victims(both, budget("db", 0)) == {"b"}
    assert victims(both, budget("", 0)) == {"a"}, "an empty selector protects nobody"
    assert victims(both, budget("db", 0, "a")) == {"a"}, "its eviction was accepted already"


def test_a_pod_uses_up_each_of_its_budgets() -> None:
    of_two = placed("a1", 2, "500m", app="db", tier="back")
    of_one = placed("a2", 1, "500m", tier="back")
    tier = msgspec.structs.replace(budget("tier", 1), spec=PdbSpec(LabelSelector({"tier": "back"})))
    budgets = budget("db", 0), tier, budget("web", 0)
    assert victims([of_two, of_one, placed("b", 3, app="web")], *budgets) == {"b"}, "one protected pod, not two"


def test_victim_independent_filters_run_once(monkeypatch: pytest.MonkeyPatch) -> None:
    requested: list[int] = []
    judge = VolumeBinding.filter

    def counted(plugin: VolumeBinding, pod: PodInfo, table: NodeTable) -> FilterResult:
        requested.append(len(table))
        return judge(plugin, pod, table)

    monkeypatch.setattr(VolumeBinding, "filter", counted)
    assert victims([placed("a", 2), placed("b", 1), placed("c", 3)]) == {"b"}
    assert requested == [3]


def test_on_one_node_the_protected_stay_first() -> None:
    both = [placed("a1", 1, "500m", app="db"), placed("a2", 2, "500m")]
    assert victims(both, cpu="500m") == {"a1"}
    assert victims(both, budget("db", 0), cpu="500m") == {"a2"}
    assert victims(both, budget("db", 0)) == {"a1", "a2"}, "protection is a wish"


def test_a_resource_that_is_left_to_an_extender_keeps_no_pod_from_preempting() -> None:
    cache, storage = Cache(), MemoryStorage()
    cache.set_node(make_node("a", cpu="1"))
    cache.set_pod(PodInfo(placed("a", 1)))
    choice = ProfileConfig(arguments={"NodeResourcesFit": {"ignoredResources": ["x.dev/licence"]}})
    profile = Profile(cache, lambda namespace: {}, VolumeBinding(storage), storage, NoDevices(), config=choice)
    requested = [{"name": "c", "resources": {"requests": {"cpu": "1", "x.dev/licence": "1"}}}]
    found, output = preemption.find_candidates(
        PodInfo(make_pod("new", priority=10, containers=requested)), cache, profile, lambda _: ()
    )
    assert [candidate.node for candidate in found] == ["a"], output
