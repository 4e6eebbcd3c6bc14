"""`--config FILE`: profiles with plugins, weights and arguments decide as upstream's scheduler with the same file."""

from pathlib import Path
from typing import Any

import pytest

from component_base.flags import FlagError
from component_base.rng import seeded
from kubeclient.views import LabelSelector
from scheduler.__main__ import flags
from scheduler.cache import Cache
from scheduler.framework.profile import Profile, ProfileConfig
from scheduler.framework.scheduling_cycle import EquivalenceCache, schedule_pod
from scheduler.plugins.volume_binding import VolumeBinding
from scheduler.pod_info import PodInfo
from tests.unit.scheduler.builders import MemoryStorage, NoDevices, make_node, make_pod

HEAD = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n"
ZONE = "topology.kubernetes.io/zone"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "scheduler.yaml"


def choices(file: Path, text: str) -> dict[str, ProfileConfig]:
    file.write_text(HEAD + text)
    by_name: dict[str, ProfileConfig] = flags().parse_or_raise([f"--config={file}"])["config"].content[0]
    return by_name


def only(file: Path, plugins: str = "{}", arguments: str = "[]") -> ProfileConfig:
    return choices(file, f"profiles: [{{plugins: {plugins}, pluginConfig: {arguments}}}]")["default-scheduler"]


def profile(cache: Cache, choice: ProfileConfig) -> Profile:
    storage = MemoryStorage()
    others = VolumeBinding(storage), storage, NoDevices(), lambda pod: LabelSelector({"app": "web"})
    return Profile(cache, lambda namespace: {}, *others, choice)


def placed(choice: ProfileConfig, cache: Cache, *pods: Any) -> list[str | None]:
    chosen, alike, rng = profile(cache, choice), None, seeded(3)
    collected = []
    for pod in map(PodInfo, pods):
        alike = alike or EquivalenceCache(cache.table, chosen)
        decision = schedule_pod(pod, cache.table, chosen, rng, equivalence_cache=alike)
        collected.append(decision.node)
        if decision.node:
            cache.assume(pod, decision.node)
    return collected


def nodes(*found: Any) -> Cache:
    cache = Cache()
    for node in found:
        cache.set_node(node)
    return cache


def fit(arguments: str) -> str:
    return f"[{{name: NodeResourcesFit, args: {{{arguments}}}}}]"


@pytest.mark.parametrize("text", ["", "profiles: []"])
def test_a_file_without_profiles_changes_nothing(file: Path, text: str) -> None:
    output, usual = (profile(nodes(), choice) for choice in (choices(file, text)["default-scheduler"], ProfileConfig()))
    assert [plugin.name for plugin in output.filters] == [plugin.name for plugin in usual.filters]
    assert [(one.name, weight) for one, weight in output.scores] == [(one.name, weight) for one, weight in usual.scores]


def test_each_profile_places_its_own_pods(file: Path) -> None:
    packing = fit("scoringStrategy: {type: MostAllocated}")
    chosen = choices(file, f"profiles: [{{schedulerName: a}}, {{schedulerName: packer, pluginConfig: {packing}}}]")
    packed, spread = (
        placed(chosen[name], nodes(*map(make_node, "abc")), *(make_pod(f"p{n}", cpu="500m") for n in range(3)))
        for name in ("packer", "a")
    )
    assert len(set(packed)) == 1
    assert sorted(map(str, spread)) == ["a", "b", "c"]


@pytest.mark.parametrize(
    ("plugins", "order"),
    [
        ("{}", "TaintToleration:3 NodeAffinity:2 NodeResourcesFit:1"),
        ("{score: {disabled: [{name: TaintToleration}]}}", "NodeAffinity:2 NodeResourcesFit:1 VolumeBinding:1"),
        (
            "{score: {enabled: [{name: NodeResourcesFit, weight: 9}]}}",
            "NodeResourcesFit:9 TaintToleration:3 NodeAffinity:2",
        ),
        (
            "{multiPoint: {enabled: [{name: NodeAffinity, weight: 9}]}}",
            "TaintToleration:3 NodeAffinity:9 NodeResourcesFit:1",
        ),
        (
            "{multiPoint: {disabled: [{name: NodeAffinity}], enabled: [{name: NodeAffinity}]}}",
            "TaintToleration:3 NodeResourcesFit:1 VolumeBinding:1",
        ),
        ("{score: {disabled: [{name: '*'}], enabled: [{name: ImageLocality}]}}", "ImageLocality:1"),
        (
            "{multiPoint: {disabled: [{name: '*'}], enabled: [{name: PrioritySort}, {name: DefaultBinder}, "
            "{name: NodeResourcesFit, weight: 4}]}, score: {enabled: [{name: ImageLocality}]}}",
            "NodeResourcesFit:4 ImageLocality:1",
        ),
    ],
)
def test_plugins_come_in_upstreams_order(file: Path, plugins: str, order: str) -> None:
    weights = [f"{name}:{weight}" for name, weight in only(file, plugins).scores.items()]
    assert " ".join(weights[:3]) == order


def test_disabled_plugin_filters_no_node(file: Path) -> None:
    world, large = nodes(make_node("a")), make_pod("p", cpu="9")
    assert placed(only(file), world, large) == [None]
    assert placed(only(file, "{filter: {disabled: [{name: NodeResourcesFit}]}}"), world, large) == ["a"]
    assert not only(file, "{postFilter: {disabled: [{name: DefaultPreemption}]}}").preempts


def test_all_pods_have_the_added_affinity(file: Path) -> None:
    term = "{matchExpressions: [{key: disk, operator: In, values: [ssd]}]}"
    added = f"requiredDuringSchedulingIgnoredDuringExecution: {{nodeSelectorTerms: [{term}]}}"
    choice = only(file, arguments=f"[{{name: NodeAffinity, args: {{addedAffinity: {{{added}}}}}}}]")
    world = nodes(make_node("a", cpu="9"), make_node("b", labels={"disk": "ssd"}))
    assert placed(choice, world, make_pod("p")) == ["b"]
    decision = schedule_pod(
        PodInfo(make_pod("q", nodeSelector={"x": "y"})), world.table, profile(world, choice), seeded(3)
    )
    assert decision.message == (
        "0/2 nodes are available: 1 node(s) didn't match Pod's node affinity/selector, "
        "1 node(s) didn't match scheduler-enforced node affinity."
    )


def test_ignored_resources_need_not_be_there(file: Path) -> None:
    choice = only(file, arguments=fit("ignoredResources: [a.com/x, cpu], ignoredResourceGroups: [b.com]"))
    pods = [make_pod(name, **{}) for name in ("p", "q", "r")]
    for pod, resource in zip(pods, ("a.com/x", "b.com/y", "c.com/z"), strict=True):
        pod.spec.containers[0].resources.requests[resource] = "1"
    assert placed(choice, nodes(make_node("a")), *pods, make_pod("large", cpu="9")) == ["a", "a", None, None]


@pytest.mark.parametrize(("resources", "score"), [("[{name: cpu}, {name: ephemeral-storage}]", 50), ("[]", 74)])
def test_only_resources_that_a_node_has_count(file: Path, resources: str, score: int) -> None:
    """Without any, they are CPU and memory, as in upstream."""
    falling = "type: RequestedToCapacityRatio, requestedToCapacityRatio: {shape: [{score: 10}, {utilization: 100}]}"
    choice = only(file, arguments=fit(f"scoringStrategy: {{{falling}, resources: {resources}}}"))
    cache, pod = nodes(make_node("a", cpu="4")), PodInfo(make_pod("p", cpu="2"))
    scoring = next(one for one, _ in profile(cache, choice).scores if one.name == "NodeResourcesFit")
    scores = scoring.score(pod, cache.table, cache.table.live)
    assert scores is not None
    assert scores[cache.table.rows["a"]] == score


def test_devices_that_a_pod_does_not_want_need_no_balance(file: Path) -> None:
    expected = "[{name: NodeResourcesBalancedAllocation, args: {resources: [{name: cpu}, {name: a.com/gpu}]}}]"
    cache = nodes(make_node("a", extended={"a.com/gpu": "4"}))
    there = make_pod("there", node="a")
    there.spec.containers[0].resources.requests["a.com/gpu"] = "1"
    cache.set_pod(PodInfo(there))
    chosen = profile(cache, only(file, arguments=expected))
    scoring = next(one for one, _ in chosen.scores if one.name == "NodeResourcesBalancedAllocation")
    scores = scoring.score(PodInfo(make_pod("p", cpu="1")), cache.table, cache.table.live)
    assert scores is not None
    assert scores[cache.table.rows["a"]] == 75


def strategy(text: str) -> str:
    resources = "resources: [{name: cpu, weight: 3}, {name: memory}, {name: a.com/gpu, weight: 5}]"
    return fit(f"scoringStrategy: {{{text}, {resources}}}")


RATIO = "{shape: [{utilization: 0}, {utilization: 20, score: 10}, {utilization: 100, score: 3}]}"
THREE = "[{name: cpu}, {name: memory}, {name: a.com/gpu}]"
ZONES = f"[{{maxSkew: 2, topologyKey: {ZONE}, whenUnsatisfiable: ScheduleAnyway}}]"
OWN = {
    "maxSkew": 1,
    "topologyKey": ZONE,
    "whenUnsatisfiable": "ScheduleAnyway",
    "labelSelector": {"matchLabels": {"app": "web"}},
}


@pytest.mark.parametrize(
    ("plugin", "arguments", "pod", "scores"),
    [
        ("NodeResourcesFit", strategy("type: LeastAllocated"), "gpu", [56, 64]),
        ("NodeResourcesFit", strategy("type: MostAllocated"), "gpu", [42, 35]),
        (
            "NodeResourcesFit",
            strategy(f"type: RequestedToCapacityRatio, requestedToCapacityRatio: {RATIO}"),
            "gpu",
            [80, 87],
        ),
        ("NodeResourcesFit", "[]", "plain", [68, 59, 84]),
        ("NodeResourcesBalancedAllocation", "[]", "plain", [75, 76, 70]),
        (
            "NodeResourcesBalancedAllocation",
            f"[{{name: NodeResourcesBalancedAllocation, args: {{resources: {THREE}}}}}]",
            "gpu",
            [72, 76],
        ),
        ("InterPodAffinity", "[{name: InterPodAffinity, args: {hardPodAffinityWeight: 7}}]", "plain", [100, 0, 0]),
        ("PodTopologySpread", "[]", "plain", [41, 16, 100]),
        (
            "PodTopologySpread",
            f"[{{name: PodTopologySpread, args: {{defaultingType: List, defaultConstraints: {ZONES}}}}}]",
            "plain",
            [100, 50, 0],
        ),
        ("PodTopologySpread", "[]", "own", [100, 33, 0]),
    ],
)
def test_scores_are_those_that_upstreams_scheduler_logs(
    file: Path, plugin: str, arguments: str, pod: str, scores: list[int]
) -> None:
    """Upstream's 1.36 got the same nodes, pods and file."""
    gpus = ({"a.com/gpu": "4"}, {"a.com/gpu": "8"})
    cache = nodes(
        make_node("a", labels={ZONE: "x"}, extended=gpus[0]),
        make_node("b", cpu="8", labels={ZONE: "y"}, extended=gpus[1]),
        make_node("c", cpu="2", memory="16Gi"),
    )
    term = {"topologyKey": ZONE, "labelSelector": {"matchLabels": {"app": "web"}}}
    near = {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    web: dict[str, Any] = {"labels": {"app": "web"}}
    others = [
        make_pod("p0", cpu="1", memory="1Gi", node="a", affinity=near, **web),
        *(make_pod(name, cpu="2", memory="512Mi", node="b", **web) for name in ("p1", "p2")),
    ]
    new = make_pod("new", cpu="500m", memory="1Gi", **web, topologySpreadConstraints=[OWN] if pod == "own" else [])
    for other in [*others[:2], *([new] if pod == "gpu" else [])]:
        other.spec.containers[0].resources.requests["a.com/gpu"] = "1"
    for other in others:
        cache.set_pod(PodInfo(other))
    scoring = next(one for one, _ in profile(cache, only(file, arguments=arguments)).scores if one.name == plugin)
    table = cache.table
    feasible = table.live.copy()
    feasible[table.rows["c"]] = pod != "gpu"
    found = scoring.score(PodInfo(new), table, feasible)
    assert found is not None
    assert [float(found[table.rows[name]]) for name in "abc"[: len(scores)]] == scores


def test_the_node_with_the_fewest_wanted_pods_scores_0(file: Path) -> None:
    cache = nodes(*(make_node(name, labels={ZONE: name}) for name in "abc"))
    for number, node in enumerate("aaaabbbc"):
        cache.set_pod(PodInfo(make_pod(f"p{number}", node=node, labels={"app": "web"})))
    term = {"topologyKey": ZONE, "labelSelector": {"matchLabels": {"app": "web"}}}
    preference = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 5, "podAffinityTerm": term}]}
    scores = profile(cache, only(file)).scores
    scoring = next(one for one, _ in scores if one.name == "InterPodAffinity")
    found = scoring.score(PodInfo(make_pod("new", affinity={"podAffinity": preference})), cache.table, cache.table.live)
    assert found is not None
    assert [float(found[cache.table.rows[name]]) for name in "abc"] == [100, 66, 0]


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("foo: 1", 'unknown field "foo"'),
        ("profiles: [{schedulerName: a}, {schedulerName: a}]", r"profiles\[1\]: Duplicate value"),
        ("profiles: [{schedulerName: a}, {}]", r"profiles\[1\].schedulerName: Required value"),
        ("profiles: [{plugins: {score: {enabled: [{name: Foo}]}}}]", "plugins.score: plugin Foo does not exist"),
        ("profiles: [{plugins: {score: {enabled: [{name: NodeName}]}}}]", "plugin NodeName does not exist"),
        (
            "profiles: [{plugins: {score: {enabled: [{name: ImageLocality, weight: -1}]}}}]",
            r"enabled\[0\].weight: Invalid",
        ),
        ("profiles: [{plugins: {bind: {disabled: [{name: '*'}]}}}]", "plugins.bind: DefaultBinder must be enabled"),
        ("profiles: [{pluginConfig: [{name: NodeAffinity, args: {kind: Foo}}]}]", "kind: must be NodeAffinityArgs"),
        (
            "profiles: [{pluginConfig: [{name: NodeResourcesFit, args: {foo: 1}}]}]",
            'NodeResourcesFit: unknown field "foo"',
        ),
        ("podInitialBackoffSeconds: 20", "podMaxBackoffSeconds must not be less than podInitialBackoffSeconds"),
        ("extenders: [{}]", r"extenders\[0\].urlPrefix: Required value"),
        ("extenders: [{urlPrefix: 'http://a', prioritizeVerb: p}]", "must have a positive weight applied to it"),
        (
            "extenders: [{urlPrefix: 'http://a', bindVerb: b}, {urlPrefix: 'http://b', bindVerb: b}]",
            "only one extender",
        ),
        ("extenders: [{urlPrefix: 'http://a', managedResources: [{name: cpu}]}]", r"managedResources\[0\].name"),
        ("extenders: [&a {urlPrefix: 'http://a', managedResources: [{name: a/b}]}, *a]", "duplicate extender managed"),
        ("extenders: [{urlPrefix: 'https://a', tlsConfig: {caFile: /no}}]", "extenders: caFile: /no: No such file"),
    ],
)
def test_invalid_configuration_is_rejected(file: Path, text: str, complaint: str) -> None:
    with pytest.raises(FlagError, match=f"^--config: {file}: .*{complaint}"):
        choices(file, text)
