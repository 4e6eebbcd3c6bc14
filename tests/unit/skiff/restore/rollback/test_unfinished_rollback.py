"""`skiff status` and `skiffctl why` name an unfinished rollback, and never advise removing its guard."""

from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from apimachinery import Obj
from contracts.rollbacks import PROGRESS, ROLLBACK_QUOTA, Progress
from diagnostics.why import cluster_policies, messages
from skiff.health import rollbacks
from skiff.repository.readers import Reader

DENIED = (
    f'FailedCreate: pods "web-1" is forbidden: exceeded quota: {ROLLBACK_QUOTA}, '
    "requested: pods=1, used: pods=0, limited: pods=0"
)
WORKLOAD = {"kind": "ReplicaSet", "metadata": {"name": "web", "namespace": "shop"}}


def quota(target: str = "aaaa", **fields: Any) -> Obj:
    annotations = {PROGRESS: msgspec.json.encode(Progress(node="a", target=target, **fields)).decode()}
    metadata = {"name": ROLLBACK_QUOTA, "namespace": "shop", "annotations": annotations}
    return {"kind": "ResourceQuota", "metadata": metadata, "status": {"hard": {"pods": "0"}}}


def why(found: Obj | None, is_missing: bool = False) -> str:
    finding = messages.explain(DENIED, WORKLOAD, Mock(get=lambda *_: found, is_missing=lambda *_: is_missing))
    return f"{finding.cause}; {finding.fix}"


def test_all_name_the_commands_that_continue_and_undo_it() -> None:
    body = quota(saved="bbbb")
    [status], [of_quota] = rollbacks.evaluate([body], []), cluster_policies.check_quota(body, Mock())
    assert why(body) == f"{status.detail}; {status.hint}" == f"{of_quota.cause}; {of_quota.fix}"
    assert "continue it with `skiff rollback -n shop --backup=aaaa`" in status.hint
    assert "undo it with `skiff rollback -n shop --backup=bbbb`" in status.hint
    assert "undo" not in why(quota(is_unsaved=True))


@pytest.mark.parametrize("found", [None, quota("--repository=evil"), quota(saved="\x1b[2J"), quota("")])
def test_an_unreadable_or_forged_record_is_not_quoted(found: Obj | None) -> None:
    assert "whose record cannot be read" in why(found)


def test_the_message_outlives_the_rollback() -> None:
    assert "has ended" in why(None, is_missing=True)


@pytest.mark.parametrize(
    ("backup", "is_active", "is_note"), [("aaaa", True, True), ("aaaa", False, False), ("cccc", True, False)]
)
def test_only_an_interrupted_one_causes_a_notification(backup: str, is_active: bool, is_note: bool) -> None:
    [finding] = rollbacks.evaluate([quota()], [Reader(backup=backup, title="", advice="", is_active=is_active)])
    assert (finding.ok, finding.is_note) == (False, is_note)
