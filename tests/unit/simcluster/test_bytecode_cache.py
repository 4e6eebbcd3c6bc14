"""What a start has computed is used by the next one, unless the module has changed."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from simcluster import bytecode_cache

ROOT = Path(__file__).parents[3]
MODULE = """
def double(x: int) -> int:
    return 2 * x
"""
#: Prints how much was new, and what an earlier start has left.
START = """
import os
import sys
from pathlib import Path
from simcluster import bytecode_cache
bytecode_cache.MAX_MISSES = 0
cache = bytecode_cache.ImportCache(Path(sys.argv[1]))
cache.install()
import made
assert made.double(2) == 4 and made.__file__ == sys.argv[2], made.__file__
found = cache.load_value()
print(cache._misses, found)
if found is None and (Path(sys.argv[2]).parent / "once.py").exists():
    import once
cache.store_value(found or [sys.argv[3]])
cache.uninstall()
try:
    os.wait()  # until the file is written
except ChildProcessError:
    pass
"""


def start(directory: Path, result: str = "") -> tuple[int, str]:
    """How much was new, and what was recalled; returns when the file is written."""
    path = os.pathsep.join((str(directory), str(ROOT)))
    command = [sys.executable, "-c", START, str(directory / "cache/file"), str(directory / "made.py"), result]
    ended = subprocess.run(command, env={**os.environ, "PYTHONPATH": path}, capture_output=True, text=True, check=True)
    news, recalled = ended.stdout.strip().split(maxsplit=1)
    return int(news), recalled


def news(directory: Path) -> int:
    return start(directory)[0]


@pytest.mark.slow
def test_second_start_uses_cache(tmp_path: Path) -> None:
    module = tmp_path / "made.py"
    module.write_text(MODULE)
    assert news(tmp_path) > 0
    assert news(tmp_path) == 0
    module.write_text(MODULE.replace("2 * x", "x + x"))
    assert news(tmp_path) == 1, "the module alone is new"
    (tmp_path / "cache/file").write_bytes(b"\0\0\0\0\0\0\0\x09cut off")
    assert news(tmp_path) > 0


@pytest.mark.slow
def test_results_are_forgotten_when_a_module_changes(tmp_path: Path) -> None:
    (tmp_path / "made.py").write_text(MODULE)
    assert start(tmp_path, "one")[1] == "None"
    assert start(tmp_path, "two")[1] == "['one']"
    (tmp_path / "made.py").write_text(f"{MODULE}\n")
    assert start(tmp_path, "two")[1] == "None"
    assert start(tmp_path, "three")[1] == "['two']"


@pytest.mark.slow
def test_results_are_forgotten_when_a_module_changes_that_only_the_first_start_needs(tmp_path: Path) -> None:
    (tmp_path / "made.py").write_text(MODULE)
    (tmp_path / "once.py").write_text("")
    assert start(tmp_path, "one")[1] == "None"
    (tmp_path / "made.py").write_text(f"{MODULE}\n")  # the next start writes the file again
    assert [start(tmp_path, "two")[1] for _ in range(2)] == ["None", "['two']"]
    (tmp_path / "once.py").write_text("\n")
    assert start(tmp_path, "three")[1] == "None"
    (tmp_path / "once.py").unlink()  # the code of a module that is gone is not kept
    assert [start(tmp_path, "four")[1] for _ in range(3)][2] == "['four']"


def test_code_without_assertions_has_a_file_of_its_own() -> None:
    show = "from simcluster import bytecode_cache; print(bytecode_cache.cache_path())"
    places = {
        subprocess.run(
            [sys.executable, *flags, "-c", show], cwd=ROOT, capture_output=True, text=True, check=True
        ).stdout
        for flags in ((), ("-O",))
    }
    assert len(places) == 2


def test_cache_of_other_user_is_not_executed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "made.py").write_text(MODULE)
    news(tmp_path)
    for user, is_used in ((os.getuid(), True), (os.getuid() + 1, False)):
        monkeypatch.setattr(os, "geteuid", lambda user=user: user)
        cache = bytecode_cache.ImportCache(tmp_path / "cache/file")
        cache.install()
        known = bool(cache._modules)
        cache.uninstall()
        assert known == is_used
