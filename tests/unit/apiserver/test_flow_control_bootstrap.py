"""The built-in FlowSchemas and levels are repaired as upstream documents it; rejected clients are told how long to
wait.
"""

from __future__ import annotations

import asyncio
import copy

import pytest

from apimachinery import Obj
from apiserver.flowcontrol.configuration import AUTOUPDATE, GROUP, ApfConfiguration
from apiserver.flowcontrol.controller import (
    RESYNC_SECONDS,
    ApfController,
    bootstrap_objects,
    is_obsolete_bootstrap_object,
    reconcile_bootstrap_objects,
    with_restored_spec,
)
from apiserver.flowcontrol.queues import DroppedRequestsTracker
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import MemoryObjects, info

SCHEMAS = info("flowschemas", GROUP)
LEVELS = info("prioritylevelconfigurations", GROUP)


def stored(name: str, annotation: str | None = "true", generation: int = 1) -> tuple[Obj, Obj]:
    """The object as it is stored, and as it should be."""
    expected = next(obj for _, obj in bootstrap_objects() if obj["metadata"]["name"] == name)
    present = copy.deepcopy(expected)
    present["metadata"]["generation"] = generation
    present["metadata"]["annotations"] = {} if annotation is None else {AUTOUPDATE: annotation}
    return present, expected


def test_correct_objects_are_unchanged() -> None:
    assert with_restored_spec(*stored("global-default")) is None


@pytest.mark.parametrize(
    ("annotation", "generation", "is_reset", "says"),
    [
        ("true", 2, True, "true"),
        ("1", 2, True, "1"),
        ("false", 2, False, "false"),
        (None, 1, True, "true"),
        (None, 2, False, "false"),
        ("perhaps", 2, False, "false"),
    ],
)
def test_a_suggested_spec_is_reset_unless_its_owner_keeps_it(
    annotation: str | None, generation: int, is_reset: bool, says: str
) -> None:
    present, expected = stored("workload-low", annotation, generation)
    present["spec"]["limited"]["nominalConcurrencyShares"] = 7
    after = with_restored_spec(present, expected) or present
    assert after["spec"] == (expected if is_reset else present)["spec"]
    assert after["metadata"]["annotations"][AUTOUPDATE] == says


def test_mandatory_spec_is_reset_despite_annotation() -> None:
    present, expected = stored("catch-all", "false", 9)
    present["spec"] = {**present["spec"], "type": "Exempt"}
    after = with_restored_spec(present, expected)
    assert after is not None
    assert (after["spec"], after["metadata"]["annotations"][AUTOUPDATE]) == (expected["spec"], "true")


def test_the_exempt_levels_shares_are_the_administrators() -> None:
    present, expected = stored("exempt", "true", 2)
    assert expected["spec"]["type"] == "Exempt"
    present["spec"]["exempt"] = {"nominalConcurrencyShares": 50, "lendablePercent": 10}
    assert with_restored_spec(present, expected) is None


def test_only_objects_of_other_versions_are_dangling() -> None:
    old, _ = stored("service-accounts")
    assert not is_obsolete_bootstrap_object(old, {"service-accounts"})
    assert is_obsolete_bootstrap_object(old, {"exempt"})
    own, _ = stored("service-accounts", None)
    assert not is_obsolete_bootstrap_object(own, {"exempt"})


async def test_a_deleted_suggestion_comes_back_within_a_minute() -> None:
    clock = ManualClock()
    objects = MemoryObjects(clock)
    await reconcile_bootstrap_objects(objects)
    writes = objects.writes
    await reconcile_bootstrap_objects(objects)
    assert objects.writes == writes
    keeper = ApfController(objects, ApfConfiguration(objects, 100, clock.monotonic), clock)
    await objects.delete(SCHEMAS, "", "service-accounts")
    leftover: Obj = {"metadata": {"annotations": {AUTOUPDATE: "true"}}, "spec": {"type": "Exempt"}}
    objects.put("prioritylevelconfigurations", "of-old", group=GROUP, **leftover)
    upkeep = asyncio.ensure_future(keeper.resync_loop())
    for _ in range(3):
        await asyncio.sleep(0)
    clock.advance(RESYNC_SECONDS)
    for _ in range(100):
        await asyncio.sleep(0)
    assert objects.get(SCHEMAS, "", "service-accounts") is not None
    assert objects.get(LEVELS, "", "of-old") is None
    upkeep.cancel()


def test_retry_after_adapts_to_rejection_rate() -> None:
    drops = DroppedRequestsTracker()
    waits = []
    for second in range(1000, 1080):
        for _ in range(200):
            drops.add(float(second))
        waits.append(drops.retry_after)
    assert sorted(set(waits)) == [1, 2, 4, 8, 16, 32]
    assert waits == sorted(waits)
    for second in range(2000, 2100, 40):  # now there is one rejection in forty seconds
        drops.add(float(second))
    assert drops.retry_after < 32
    before = drops.retry_after
    drops.add(2200.5)
    assert drops.retry_after == before - 1


def test_few_rejections_keep_retry_after() -> None:
    drops = DroppedRequestsTracker()
    for second in range(50):
        drops.add(float(second))
    assert drops.retry_after == 1
