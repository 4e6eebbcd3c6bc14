"""Storage that cannot be opened, with a script that retries as restic 0.18 does."""

import os
import sys
from pathlib import Path

import pytest

from skiff.backup import restic
from skiff.backup.restic import RepositoryAccess, Restic, ResticError
from skiff.node.sandbox import volume_access

NO_BUCKET = "Stat: The specified bucket does not exist"
WRONG_KEY = "Stat: The request signature we calculated does not match the signature you provided."
#: Prints MESSAGES, and then lists nothing after SECONDS.
SCRIPT = f"""#!{sys.executable}
import os, sys, time
if "init" not in sys.argv:
    try:
        os.write(2, os.environ["MESSAGES"].encode())
        time.sleep(float(os.environ["SECONDS"]))
    except KeyboardInterrupt:
        sys.exit("signal interrupt received, cleaning up\\nFatal: unable to open config file: context canceled")
    print("[]")
"""


def retries(cause: str, count: int = 3) -> str:
    return f"Stat(<config/>) returned error, retrying after 1.5s: {cause}\n" * count


def client(messages: str, seconds: float = 3600) -> tuple[Restic, list[str]]:
    """Also returns the list that receives its reports."""
    access = RepositoryAccess("rest:http://user:secret@host/", "main", {"MESSAGES": messages, "SECONDS": str(seconds)})
    reports: list[str] = []
    return Restic(access, None, reports.append), reports


@pytest.fixture(autouse=True)
def script(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "restic").write_text(SCRIPT)
    (tmp_path / "restic").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(volume_access, "_cannot_have_tenants", lambda: True)
    monkeypatch.setattr(restic, "PROGRESS_SECONDS", 0.1)
    monkeypatch.setattr(restic, "CONNECT_SECONDS", 20.0)


@pytest.mark.parametrize("cause", [NO_BUCKET, WRONG_KEY])
def test_the_error_is_that_of_the_last_attempt(cause: str) -> None:
    with pytest.raises(ResticError, match=f"snapshots failed: unable to open config file: {cause}$") as raised:
        client(retries("connection reset", 2) + retries(cause, 1))[0].snapshots()
    assert raised.value.is_missing_repository == (cause == NO_BUCKET)


def test_a_repository_is_created_although_its_bucket_is_missing() -> None:
    storage, reports = client(retries(NO_BUCKET))
    assert storage.snapshots(create=True) == []
    assert reports[-1].startswith("created repository")


@pytest.mark.parametrize(
    "messages", [retries("timeout", 2), retries("timeout") + "Stat(<config/>) operation successful after 3 retries\n"]
)
def test_a_short_outage_does_not_end_the_listing(messages: str) -> None:
    assert client(messages, seconds=0.4)[0].snapshots() == []


def test_a_timeout_has_the_last_message_but_no_password() -> None:
    storage, _ = client("Load(<key/1>) returned error: rest:http://user:secret@host/ is overloaded\n")
    with pytest.raises(ResticError, match=r"timed out; Load.* rest:http://host/ is overloaded$"):
        storage._run("cat", timeout=2)
