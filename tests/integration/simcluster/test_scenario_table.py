"""Scenarios that once ended differently here than upstream, with a part of their ends there: see `scenario_table.yaml`.

`python -m tools.compare --only scenarios` finds them, and prints them as such rows.
"""

from __future__ import annotations

import asyncio
import json
from itertools import takewhile, zip_longest
from pathlib import Path
from typing import Any

import pytest
import yaml

from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.testing.cluster import Cluster
from tests.support.waiting import eventually
from tools.compare.scenarios import generate
from tools.compare.scenarios.stage import ScenarioCluster, resource_of
from tools.compare.scenarios.steps import StepExecutor

pytestmark = pytest.mark.slow
ROWS = yaml.safe_load(Path(__file__).with_name("scenario_table.yaml").read_text())
#: By the cluster's clock.
TIMEOUT_SECONDS = 15


class Virtual(ScenarioCluster):
    """The fixture's cluster, whose clock a scenario advances."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(RestClient(KubeConfig.load(cluster.kubeconfig)))
        self._cluster = cluster

    async def wait(self, seconds: float) -> None:
        await asyncio.to_thread(self._cluster.advance_clock, seconds=seconds)
        await self.rest()

    async def rest(self) -> None:
        """Also until all changes have been heard."""
        # On another thread, since the cluster also waits for watches, which are read here.
        await asyncio.to_thread(self._cluster.wait_until_idle)
        last_seen = -1
        while last_seen != (now := sum(scene.event_count for scene in self.trackers.values())):
            last_seen = now
            await asyncio.sleep(0.02)  # for what is still on its way through the connections

    async def add_nodes(self, names: list[str], capacity: dict[str, str], labels: dict[str, str]) -> None:
        await asyncio.to_thread(self._cluster._call, "add_nodes", names=names, capacity=capacity, labels=labels)

    async def set_power(self, node: str, is_on: bool) -> None:
        (self._cluster.start_node if is_on else self._cluster.stop_node)(node)


def fits(found: Any, expected: Any) -> bool:
    """Whether `found` has everything that `expected` names, lists in any order."""
    if isinstance(expected, dict) and isinstance(found, dict):
        return all(fits(found.get(name), value) for name, value in expected.items())
    if isinstance(expected, list) and isinstance(found, list):
        left = list(found)
        for item in expected:
            place = next((place for place, one in enumerate(left) if fits(one, item)), None)
            if place is None:
                return False
            del left[place]
        return not left
    return bool(found == expected)


async def run_scenarios(cluster: Cluster) -> list[tuple[str, Any]]:
    """Runs all rows at once, step by step. Returns those that do not end as expected, with their ends."""
    stage = Virtual(cluster)
    await stage.watch()
    actors = [StepExecutor(stage, f"scenario-{number:05}") for number in range(len(ROWS))]
    await asyncio.gather(*(actor.set_up() for actor in actors))
    rejections: dict[str, list[str]] = {}
    for steps in zip_longest(*(row["scenario"] for row in ROWS)):
        for actor, step in zip(actors, steps, strict=True):
            if step is not None:
                rejections[actor.namespace] = await actor.execute(step)
        await stage.rest()
    for _ in range(TIMEOUT_SECONDS):
        failed = []
        for actor, row in zip(actors, ROWS, strict=True):
            state = {" ".join(key): value for key, value in actor.normalizer().state().items()}
            state["Answer "] = rejections[actor.namespace]
            if not fits(state, row["ends"]):
                failed.append((row["shows"], {name: state.get(name) for name in row["ends"]}))
        if not failed:
            break
        await stage.wait(1)
    await stage.client.close()
    return failed


def test_scenario_results_match_upstream(cluster: Cluster) -> None:
    assert asyncio.run(run_scenarios(cluster)) == []


async def test_drawn_scenarios_begin_with_valid_objects(cluster: Cluster) -> None:
    client = Virtual(cluster).client
    for number in range(150):
        for step in takewhile(lambda step: "create" in step, generate.random_scenario(1, number)):
            obj = json.loads(json.dumps(step["create"]).replace("PLACE", "default"))
            obj["metadata"].pop("ownerReferences", None)
            if obj["kind"] != "Thing":
                await client.create(resource_of(obj).path("default"), obj, {"dryRun": "All"})
    await client.close()


async def test_each_scenario_sees_its_custom_objects_which_can_be_owners(cluster: Cluster) -> None:
    stage, kind = Virtual(cluster), {"apiVersion": "PLACE.example.com/v1", "kind": "Thing"}
    steps = (step for number in range(999) for step in generate.random_scenario(1, number))
    definition = next(step for step in steps if step.get("create", {}).get("kind") == "CustomResourceDefinition")
    await stage.watch()

    async def play(actor: StepExecutor) -> StepExecutor:
        await actor.set_up()
        await actor.execute(definition)
        await stage.rest()
        await actor.execute({"create": {**kind, "metadata": {"name": "a"}}})
        await actor.execute({"create": {**kind, "metadata": {"name": "b"}}})
        await asyncio.to_thread(eventually, lambda: actor.tracker.of_kind("Thing"))
        await actor.execute({"patch": {**kind, "metadata": {"name": "b", "ownerReferences": [{**kind, "name": "a"}]}}})
        await asyncio.to_thread(eventually, lambda: "ownerReferences" in str(actor.tracker.of_kind("Thing")))
        return actor

    for actor in [await play(StepExecutor(stage, place)) for place in ("scenario-00001", "scenario-00002")]:
        owner, owned = (item["metadata"] for item in actor.tracker.of_kind("Thing"))
        assert owned["ownerReferences"][0]["uid"] == owner["uid"]
    await stage.client.close()
