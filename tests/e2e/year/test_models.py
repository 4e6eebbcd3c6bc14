"""The year's own checks can fail."""

from pathlib import Path

import pytest

from tests.e2e.year.ledger import Ledger, Write
from tests.e2e.year.retention_model import Backup, retained


def test_the_ledger_notices_lost_changed_later_and_revived_writes(tmp_path: Path) -> None:
    earlier = Ledger(tmp_path / "ledger")
    earlier.record(Write("app", "first", "1", sent=1, acknowledged=2))
    earlier.record(Write("app", "failed", "2", sent=3))
    earlier.record(Write("app", "last", "3", sent=10, acknowledged=11))
    first, both = {"first": "1"}, {"first": "1", "last": "3"}
    assert earlier.give_up("app", first, now=20) == 1
    ledger = Ledger(tmp_path / "ledger")
    for found, time in ((first, 5), (first | {"failed": "torn"}, 5), (both, 15), (first, 25)):
        ledger.check("app", found, time, time + 1)
    for found, time in ((dict[str, str](), 0), ({"first": "changed"}, 5), (both, 5), (first, 15), (both, 25)):
        with pytest.raises(AssertionError):
            ledger.check("app", found, time, time + 1)


def test_the_model_keeps_manual_monthly_and_recent_backups() -> None:
    cycles = {1: None, 2: 1, 40: 2, 41: 3, 70: 4, 71: 5, 72: 6, 73: 6}
    backups = [Backup(str(day), day * 86_400, day * 86_400, [], cycle) for day, cycle in cycles.items()]
    assert [backup.id for backup in retained(backups, keep=2, keep_monthly=2)] == ["1", "41", "71", "72", "73"]
