"""The counts that are updated as pods appear and disappear must equal a complete new count, with numpy or without."""

from __future__ import annotations

import random
from typing import Any

import msgspec
import pytest

from component_base.rng import seeded
from contracts.volumes import CsiVolume
from scheduler import node_table, plain_arrays, pod_counts, preemption
from scheduler.cache import Cache, Nomination
from scheduler.framework.profile import Profile
from scheduler.framework.scheduling_cycle import EquivalenceCache, schedule_pod
from scheduler.node_table import NodeTable
from scheduler.plugins.volume_binding import VolumeBinding
from scheduler.pod_info import PodInfo
from scheduler.views import Node, Pod
from tests.unit.scheduler.builders import MemoryStorage, NoDevices, make_node, make_pod

ZONES = ("a", "b", "c")
APPS = ("web", "db", "job")
LABELS = {"default": {"team": "x"}, "other": {"team": "y"}}
DRIVER = "disk.example.com"
CLAIMS = ("single", "one", "two", "three")


def disks() -> MemoryStorage:
    """Claims with volumes; a third of the nodes can attach two of these. Only one pod may use `single`."""
    storage = MemoryStorage()
    for name in CLAIMS:
        storage.add_volume(name)
        volume = storage.volumes[name]
        spec = msgspec.structs.replace(volume.spec, csi=CsiVolume(DRIVER, name))
        storage.volumes[name] = msgspec.structs.replace(volume, spec=spec)
        storage.add_claim(name, volume=name)
    single = storage.claims["default/single"]
    spec_of_one = msgspec.structs.replace(single.spec, accessModes=["ReadWriteOncePod"])
    storage.claims["default/single"] = msgspec.structs.replace(single, spec=spec_of_one)
    storage.limits = {f"n{number}": {DRIVER: 2} for number in range(0, 90, 3)}
    return storage


def term(app: str, key: str, **more: Any) -> dict[str, Any]:
    return {"labelSelector": {"matchLabels": {"app": app}}, "topologyKey": key, **more}


def affinity(rng: random.Random) -> dict[str, Any]:
    one, other = rng.choice(APPS), rng.choice(APPS)
    key = rng.choice(("zone", "kubernetes.io/hostname", "nowhere"))
    hard, soft = "requiredDuringSchedulingIgnoredDuringExecution", "preferredDuringSchedulingIgnoredDuringExecution"
    return rng.choice(
        [
            {},
            {"podAntiAffinity": {hard: [term(one, key)]}},
            {"podAffinity": {hard: [term(one, key, namespaceSelector={"matchLabels": {"team": "x"}})]}},
            {"podAffinity": {soft: [{"weight": 5, "podAffinityTerm": term(one, "zone", matchLabelKeys=["hash"])}]}},
            {"podAntiAffinity": {soft: [{"weight": 9, "podAffinityTerm": term(other, key, namespaces=["other"])}]}},
        ]
    )


def random_pod(rng: random.Random, name: str, node: str = "") -> Pod:
    app = rng.choice(APPS)
    spread = {"maxSkew": 1, "topologyKey": "zone", "labelSelector": {"matchLabels": {"app": app}}}
    constraints = [{**spread, "whenUnsatisfiable": rng.choice(("DoNotSchedule", "ScheduleAnyway"))}]
    claims = rng.sample(CLAIMS, 2) if rng.random() < 0.3 else []
    created = make_pod(
        name,
        cpu=rng.choice(("", "100m", "1")),
        node=node,
        hostPorts=rng.choice(((), (), (80,), (80, 443))),
        volumes=[{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in claims],
        labels={"app": app, "hash": rng.choice("12")},
        affinity=affinity(rng),
        topologySpreadConstraints=constraints if rng.random() < 0.5 else [],
    )
    if rng.random() < 0.3:
        created = msgspec.structs.replace(
            created, metadata=msgspec.structs.replace(created.metadata, namespace="other")
        )
    return created


def changed(rng: random.Random, pod: Pod) -> Pod:
    """Resizes the pod, changes its labels, or starts its deletion."""
    if rng.random() < 0.3:
        return resized(pod, rng.choice(("200m", "2")))
    more: dict[str, Any] = {"labels": {**pod.metadata.labels, "app": rng.choice(APPS)}}
    if rng.random() < 0.3:
        more = {"deletionTimestamp": "2026-01-01T00:00:00Z"}
    return msgspec.structs.replace(pod, metadata=msgspec.structs.replace(pod.metadata, **more))


def resized(pod: Pod, cpu: str) -> Pod:
    (container,) = pod.spec.containers
    resources = msgspec.structs.replace(container.resources, requests={"cpu": cpu})
    changed = [msgspec.structs.replace(container, resources=resources)]
    return msgspec.structs.replace(pod, spec=msgspec.structs.replace(pod.spec, containers=changed))


def on(pod: Pod, node: str) -> Pod:
    return msgspec.structs.replace(pod, spec=msgspec.structs.replace(pod.spec, nodeName=node))


def verdicts(cache: Cache, pod: PodInfo) -> dict[str, object]:
    """By node, the result of each plugin of the default profile."""
    storage = disks()
    profile = Profile(cache, lambda namespace: LABELS[namespace], VolumeBinding(storage), storage, NoDevices())
    table = cache.table
    by_node: dict[str, list[object]] = {name: [] for name in table.rows}
    for plugin in profile.filters:
        reasons = plugin.filter(pod, table).reasons
        for name, row in table.rows.items():
            by_node[name].append(sorted(sentence for sentence, mask in reasons.items() if mask[row]))
    for scoring, _ in profile.scores:
        scores = scoring.score(pod, table, table.live)
        for name, row in table.rows.items():
            by_node[name].append(None if scores is None else round(float(scores[row]), 6))
    return dict(by_node)


def assert_single_node_results_match(table: NodeTable, profile: Profile, pod: PodInfo) -> None:
    """A node gets the same verdict in the whole table and in one of its own."""
    for plugin in profile.node_filters:
        passing = plugin.filter(pod, table).passing(table)
        for name, row in table.rows.items():
            alone = table.single_node_table(name)
            assert plugin.filter(pod, alone).passing(alone)[0] == passing[row], f"{plugin.name} about {name}"


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_incremental_counts_match_recount(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pod_counts, "MAX_CACHED_QUERIES", 6)
    monkeypatch.setattr(node_table, "MIN_GROWTH_ROWS", 8)
    monkeypatch.setattr(node_table, "MIN_COMPACTION_SIZE", 30)
    monkeypatch.setattr(plain_arrays, "SMALL", 8)
    rng = random.Random(seed)
    cache = Cache()
    nodes: dict[str, Node] = {}
    pods: dict[str, Pod] = {}
    asking = [PodInfo(random_pod(rng, f"new-{n}")) for n in range(6)]
    important = PodInfo(make_pod("important", cpu="4", priority=1000, hostPorts=(443,)))
    storage = disks()
    profile = Profile(cache, lambda namespace: LABELS[namespace], VolumeBinding(storage), storage, NoDevices())
    alike = EquivalenceCache(cache.table, profile)
    for step in range(150):
        name = f"n{rng.randrange(90)}"
        match rng.randrange(10):
            case 0 if name in nodes:
                cache.remove_node(name)
                del nodes[name]
            case 0 | 1 | 2:
                nodes[name] = make_node(name, labels={"zone": rng.choice(ZONES)} if rng.random() < 0.9 else {})
                cache.set_node(nodes[name])
            case 3 if pods:
                gone = rng.choice(sorted(pods))
                cache.remove_pod(gone)
                del pods[gone]
            case 4 if pods:
                uid = rng.choice(sorted(pods))
                pods[uid] = changed(rng, pods[uid])
                cache.set_pod(PodInfo(pods[uid]))
            case 5 if nodes:
                created, there = random_pod(rng, f"a{step}"), rng.choice(sorted(nodes))
                cache.assume(PodInfo(created), there)
                if rng.random() < 0.3:
                    cache.forget(created.metadata.uid)
                else:
                    pods[created.metadata.uid] = on(created, there)
            case 6 if nodes:
                created = random_pod(rng, f"w{step}")
                cache.nominated[created.metadata.uid] = Nomination(rng.choice(sorted(nodes)), PodInfo(created))
            case _:
                created = random_pod(rng, f"p{step}", node=rng.choice(sorted(nodes) or ["unseen"]))
                pods[created.metadata.uid] = created
                cache.set_pod(PodInfo(created))
        with cache.with_nominated_pods(asking[0]):
            pass
        if step % 10 == 0 and nodes:
            preemption.find_candidates(important, cache, profile, lambda namespace: [])
            assert_single_node_results_match(cache.table, profile, asking[step // 10 % len(asking)])
            with monkeypatch.context() as lists_alone:
                lists_alone.setattr(plain_arrays, "SMALL", 1000)
                anew = Cache()
                for node in nodes.values():
                    anew.set_node(node)
                for pod in pods.values():
                    anew.set_pod(PodInfo(pod))
                expected = [verdicts(anew, pod_info) for pod_info in asking]
            for pod_info, verdict in zip(asking, expected, strict=True):
                assert verdicts(cache, pod_info) == verdict, f"seed {seed}, step {step}"
                remembered = schedule_pod(pod_info, cache.table, profile, seeded(step), equivalence_cache=alike)
                assert remembered == schedule_pod(pod_info, cache.table, profile, seeded(step)), (
                    f"seed {seed}, step {step}"
                )
    assert cache.table.size > plain_arrays.SMALL, "numpy takes part"


def test_query_counts_matching_pods_per_node() -> None:
    cache = Cache()
    for name in ("n1", "n2"):
        cache.set_node(make_node(name))
    question = pod_counts.PodQuery(("web",), {"app": "web"}, lambda pod: pod.pod.metadata.labels.get("app") == "web")
    before = cache.pod_counts.get_counts(question)
    assert not before.any()
    for number, node in enumerate(("n1", "n1", "n2")):
        cache.assume(PodInfo(make_pod(f"w{number}", labels={"app": "web"})), node)
        cache.assume(PodInfo(make_pod(f"d{number}", labels={"app": "db"})), node)
    counts = cache.pod_counts.get_counts(question)
    assert {name: int(counts[row]) for name, row in cache.table.rows.items()} == {"n1": 2, "n2": 1}
    cache.forget("uid-w0")
    cache.remove_node("n2")
    assert int(sum(cache.pod_counts.get_counts(question))) == 1


def test_labels_and_taints_of_replaced_nodes_are_forgotten() -> None:
    table = Cache().table
    table.set_node(make_node("lasting", labels={"zone": "a"}))
    for number in range(2 * node_table.MIN_COMPACTION_SIZE):
        taint = {"key": "ending", "value": str(number), "effect": "NoSchedule"}
        table.set_node(make_node(f"n{number}", labels={f"only-{number}": "yes"}, taints=[taint]))
        table.remove_node(f"n{number}")
    assert (
        max(len(table.label_values.items), len(table.taints.items), len(table.labels)) <= node_table.MIN_COMPACTION_SIZE
    )
    assert int(table.label("zone")[table.rows["lasting"]]) == table.label_values.find("a")


def test_new_query_scans_rarest_label_only() -> None:
    cache, requested = Cache(), list[str]()
    cache.set_node(make_node("n"))
    for name, app in (*((f"p{n}", "other") for n in range(50)), ("p1", "web"), ("p2", "web"), ("p2", "db")):
        cache.set_pod(PodInfo(make_pod(name, node="n", labels={"team": "x", "app": app})))

    def matches(pod: PodInfo) -> bool:
        requested.append(pod.pod.metadata.name)
        return pod.pod.metadata.labels["app"] == "web"

    assert (
        cache.pod_counts.get_counts(pod_counts.PodQuery((), {"team": "x", "app": "web"}, matches))[
            cache.table.rows["n"]
        ]
        == 1
    )
    assert requested == ["p1"]
    for uid in list(cache.placed):
        cache.remove_pod(uid)
    assert not cache._uids_by_label
