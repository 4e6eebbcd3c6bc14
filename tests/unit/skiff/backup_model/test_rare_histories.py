"""Histories that once disagreed with the model, and that a short random run is unlikely to repeat."""

import json
from collections.abc import Sequence
from operator import methodcaller

import pytest

from contracts.backup_manifests import Manifest
from contracts.rollbacks import PROGRESS, ROLLBACK_QUOTA
from skiff.repository import records, retention
from tests.unit.skiff.backup_model import commands
from tests.unit.skiff.backup_model.machine import CLAIMS, BackupMachine
from tests.unit.skiff.backup_model.model import DAY, Policy
from tests.unit.skiff.backup_model.test_backup_model import take_a_tree_for_a_line

CLAIM = CLAIMS[0]
BACK_UP = methodcaller("back_up", "nas", True, {})
REPLICATE = methodcaller("replicate")
RESTORE_DATASTORE = methodcaller("restore_datastore", pick=0)
SLOW_CLOCK, RIGHT_CLOCK, FAST_CLOCK = (methodcaller("set_clock", days * DAY) for days in (-400, 0, 400))
ROLL_BACK, UNDO = methodcaller("roll_back", pick=1), methodcaller("roll_back", pick=0)
LOSE_NODE = methodcaller("lose_or_replace_node", "w1")
FAIL_OVER = methodcaller("bring_back", CLAIM, is_failover=True, pick=None)
LEAVE_IDLE = methodcaller("leave_idle", "nas", CLAIMS)
HISTORIES = {
    "a node is lost after a rollback": [BACK_UP, ROLL_BACK, LOSE_NODE, FAIL_OVER],
    "a rollback is undone": [BACK_UP, ROLL_BACK, UNDO, LOSE_NODE, FAIL_OVER],
    "two rollbacks in a row": [BACK_UP, BACK_UP, methodcaller("roll_back", pick=2), methodcaller("roll_back", pick=2)],
    "a migration after a rollback": [BACK_UP, ROLL_BACK, methodcaller("move", CLAIM, 22)],
    "replicas before and after a rollback": [BACK_UP, REPLICATE, ROLL_BACK, REPLICATE, LOSE_NODE, FAIL_OVER],
    "the datastore is from before a rollback": [BACK_UP, ROLL_BACK, RESTORE_DATASTORE],
    "deleted after a rollback": [
        BACK_UP,
        ROLL_BACK,
        methodcaller("delete_or_recreate_claim", CLAIM, new_node=None),
        methodcaller("empty_trash"),
    ],
    "backups lack a volume after its rollback": [
        BACK_UP,
        ROLL_BACK,
        methodcaller("edit_schedule", "nas", Policy(1), is_confirmed=True),
        LOSE_NODE,
        BACK_UP,
        BACK_UP,
        FAIL_OVER,
    ],
    "the API lacks the restored backup": [REPLICATE, BACK_UP, RESTORE_DATASTORE],
    "the API lacks an interrupted backup": [REPLICATE, methodcaller("back_up", "nas", True, {}, "before the API")],
    "an unknown replica": [REPLICATE, BACK_UP, REPLICATE, RESTORE_DATASTORE],
    "an unknown replica seems old": [REPLICATE, BACK_UP, SLOW_CLOCK, REPLICATE, RESTORE_DATASTORE],
    "a replica is unknown only while a backup is made": [
        BACK_UP,
        REPLICATE,
        BACK_UP,
        methodcaller("restore_datastore", pick=1),
        LOSE_NODE,
        SLOW_CLOCK,
        BACK_UP,
        methodcaller("restore_datastore", pick=1),
    ],
    "an unknown replica seems new": [
        REPLICATE,
        BACK_UP,
        FAST_CLOCK,
        REPLICATE,
        RIGHT_CLOCK,
        RESTORE_DATASTORE,
        BACK_UP,
    ],
    "deleted after a failover": [
        methodcaller("lose_or_replace_node", "w1"),
        methodcaller("bring_back", CLAIM, is_failover=True, pick=None),
        methodcaller("delete_or_recreate_claim", CLAIM, new_node=None),
        methodcaller("bring_back", CLAIM, is_failover=False, pick=0),
    ],
    "idle volumes outlast the backups that stored them": [
        methodcaller("edit_schedule", "nas", Policy(2), is_confirmed=True),
        LEAVE_IDLE,
        BACK_UP,
        methodcaller("delete_backup", pick=1),
        methodcaller("roll_back", pick=0),
        BACK_UP,
        LOSE_NODE,
        FAIL_OVER,
        BACK_UP,
        BACK_UP,
    ],
    "a lost backup shares a snapshot with an expired one": [
        methodcaller("edit_schedule", "nas", Policy(2), is_confirmed=True),
        methodcaller("bring_back", CLAIM, is_failover=False, pick=None),
        methodcaller("leave_idle", "nas", {CLAIM}),
        methodcaller("move", CLAIM, 1),
        methodcaller("lose_backup", pick=0),
        methodcaller("leave_idle", "nas", set()),
        methodcaller("delete_backup", pick=0),  # acknowledges the loss
        BACK_UP,
    ],
    "a lost backup shares a snapshot with a deleted one": [
        LEAVE_IDLE,
        methodcaller("lose_backup", pick=0),
        methodcaller("delete_backup", pick=1),
        methodcaller("delete_backup", pick=1),
        methodcaller("leave_idle", "nas", set()),
    ],
    "the record of an expiry is lost after a restore": [
        methodcaller("back_up", "offsite", True, {}),
        methodcaller("edit_schedule", "nas", Policy(2), is_confirmed=True),
        methodcaller("delete_or_recreate_claim", CLAIM, new_node=None),
        methodcaller("empty_trash"),
        BACK_UP,
        BACK_UP,
        BACK_UP,
        RESTORE_DATASTORE,
        methodcaller("lose_backup", pick=0),
    ],
    "retention lowered while backups are torn": [
        methodcaller("edit_schedule", "nas", Policy(1), is_confirmed=False),
        methodcaller("back_up", "nas", True, {CLAIM: "inconsistent"}),
        BACK_UP,
    ],
}


@pytest.mark.parametrize("events", HISTORIES.values(), ids=list(HISTORIES))
def test_history_agrees_with_the_model(events: Sequence[methodcaller]) -> None:
    machine = BackupMachine()
    try:
        machine.install(Policy(5), "cp")
        for event in events:
            event(machine)
            machine.agrees_with_the_model()
    finally:
        machine.teardown()


def test_the_model_notices_a_failover_to_a_rejected_backup(monkeypatch: pytest.MonkeyPatch) -> None:
    take_a_tree_for_a_line(monkeypatch)
    with pytest.raises(AssertionError, match=r"^chose a rejected copy"):
        test_history_agrees_with_the_model(HISTORIES["a node is lost after a rollback"])


def test_the_model_notices_the_expiry_of_the_backup_of_a_rollback(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retention, "_best_on_branch", lambda *_: "")
    with pytest.raises(AssertionError, match=r"^removed what the last good copy since a restore keeps"):
        test_history_agrees_with_the_model(HISTORIES["backups lack a volume after its rollback"])


def test_the_model_notices_the_removal_of_a_shared_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    used = records.used_snapshots

    def only_first_owner(backups: Sequence[Manifest], worker: str) -> set[str]:
        seen.update({key: manifest.id for manifest in backups for key in used([manifest], worker) - seen.keys()})
        return {key for manifest in backups for key in used([manifest], worker) if seen[key] == manifest.id}

    seen: dict[str, str] = {}
    monkeypatch.setattr(records, "used_snapshots", only_first_owner)
    monkeypatch.setattr(records, "shared_snapshots", lambda *_: set())
    with pytest.raises(AssertionError):
        test_history_agrees_with_the_model(HISTORIES["idle volumes outlast the backups that stored them"])


def test_the_backup_of_an_unfinished_rollback_expires_only_afterwards() -> None:
    machine = BackupMachine()
    try:
        machine.install(Policy(1), "cp")
        BACK_UP(machine)
        target = machine.scheduled("nas")[-1].id
        for progress in (json.dumps({"node": "cp", "target": target}), "damaged"):
            metadata = {"name": ROLLBACK_QUOTA, "namespace": "shop", "annotations": {PROGRESS: progress}}
            machine.cluster.client.put("/api/v1/resourcequotas", {"metadata": metadata, "spec": {}})
            machine.run(commands.back_up(machine.cluster, "nas", True, {}))
            assert (target in machine.stored_manifests("nas")) == (target in progress)
    finally:
        machine.teardown()
