"""Storage that cannot be opened, with a script that retries as restic 0.18 does."""

import itertools
import os
import sys
from pathlib import Path
from unittest.mock import Mock, patch

import pytest

from skiff.node.sandbox import volume_access
from skiff.repository import restic
from skiff.repository.repository_keys import RepositoryKeys, read_or_create
from skiff.repository.restic import RepositoryAccess, Restic, ResticError
from tests.support.waiting import eventually

NO_BUCKET = "Stat: The specified bucket does not exist"
WRONG_KEY = "Stat: The request signature we calculated does not match the signature you provided."
UNKNOWN_KEY = "Stat: The AWS Access Key Id you provided does not exist in our records."
#: `init` creates the file `created`. Other commands print MESSAGES, and then list nothing after SECONDS.
SCRIPT = f"""#!{sys.executable}
import os, pathlib, signal, sys, time
signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's background jobs ignore it
if "init" in sys.argv:
    pathlib.Path(sys.argv[0]).with_name("created").touch()
else:
    try:
        os.write(2, os.environ["MESSAGES"].encode())
        time.sleep(float(os.environ["SECONDS"]))
    except KeyboardInterrupt:
        sys.exit("signal interrupt received, cleaning up\\nFatal: unable to open config file: context canceled")
    print("[]")
"""


def retries(cause: str, count: int = 5) -> str:
    return f"Stat(<config/>) returned error, retrying after 1.5s: {cause}\n" * count


def client(messages: str, seconds: float = 3600) -> Restic:
    access = RepositoryAccess("rest:http://user:secret@host/", "main", {"MESSAGES": messages, "SECONDS": str(seconds)})
    return Restic(access, None, print)


@pytest.fixture(autouse=True)
def script(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "restic").write_text(SCRIPT)
    (tmp_path / "restic").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(volume_access, "_cannot_have_tenants", lambda: True)
    monkeypatch.setattr(restic, "PROGRESS_SECONDS", 0.1)
    monkeypatch.setattr(restic, "CONNECT_SECONDS", 60.0)


@pytest.mark.parametrize("cause", [NO_BUCKET, WRONG_KEY])
def test_the_error_is_that_of_the_last_attempt(cause: str) -> None:
    with pytest.raises(ResticError, match=f"snapshots failed: unable to open config file: {cause}$") as raised:
        client(retries("connection reset", 4) + retries(cause, 1)).snapshots()
    assert raised.value.is_missing_repository == (cause == NO_BUCKET)


@pytest.mark.slow
def test_a_repository_is_created_although_its_bucket_is_missing(tmp_path: Path) -> None:
    storage = client(retries(NO_BUCKET))
    with pytest.raises(ResticError) as missing:
        storage.snapshots()
    read = Mock(side_effect=[missing.value, []])
    with patch.object(RepositoryKeys, "_complete_creation"):  # the script has no keys
        assert read_or_create(storage, read, print) == []
    assert (tmp_path / "created").exists()


@pytest.mark.parametrize("cause", [UNKNOWN_KEY, "Stat: Access Denied.", "Stat: 503 Service Unavailable"])
def test_no_repository_is_created_where_one_may_exist(tmp_path: Path, cause: str) -> None:
    storage = client(retries(cause))
    with pytest.raises(ResticError, match=cause):
        read_or_create(storage, storage.snapshots, print)
    assert not (tmp_path / "created").exists()


@pytest.mark.parametrize(
    "messages", [retries("timeout", 4), retries("timeout") + "Stat(<config/>) operation successful after 5 retries\n"]
)
def test_a_short_outage_does_not_end_the_listing(messages: str) -> None:
    assert client(messages, seconds=0.4).snapshots() == []


def test_a_timeout_has_the_last_message_but_no_password() -> None:
    storage = client("Load(<key/1>) returned error: rest:http://user:secret@host/ is overloaded\n")

    def time_out_after_a_message() -> str:
        with pytest.raises(ResticError, match="timed out") as raised:
            storage._run("cat", timeout=next(timeouts))
        return "" if "check the URL" in str(raised.value) else str(raised.value)

    timeouts = (0.5 * 2**attempt for attempt in itertools.count())  # the script may be slow to start
    assert eventually(time_out_after_a_message, "a message").endswith(": rest:http://host/ is overloaded")
