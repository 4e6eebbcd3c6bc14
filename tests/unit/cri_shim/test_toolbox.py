"""The toolbox image's wget hands a time limit to `timeout`, and everything else to BusyBox; shells use it, too."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from cri_shim.images.builtin_images import WGET, toolbox_entries


@pytest.mark.parametrize(
    ("given", "run"),
    [
        (("-qO-", "http://x"), ["wget", "-q", "-O-", "http://x"]),
        (("-qO-", "--timeout=2", "http://x"), ["timeout 2", "wget", "-q", "-O-", "http://x"]),
        (("-qScOT", "http://x"), ["wget", "-q", "-S", "-c", "-OT", "http://x"]),
        (("-T", "3", "--header", "X: a b", "http://x"), ["timeout 3", "wget", "--header", "X: a b", "http://x"]),
        (("-T3", "http://x"), ["timeout 3", "wget", "http://x"]),
        (("-qT", "3", "http://x"), ["timeout 3", "wget", "-q", "http://x"]),
    ],
)
def test_a_time_limit_is_taken_out(tmp_path: Path, given: tuple[str, ...], run: list[str]) -> None:
    programs = {
        "wget": WGET.replace("/bin/busybox", f"{tmp_path}/busybox"),
        "timeout": '#!/bin/sh\necho "timeout $1"; shift; exec "$@"\n',
        "busybox": '#!/bin/sh\nprintf "%s\\n" "$@"\n',
    }
    for name, text in programs.items():
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    environment = {"PATH": f"{tmp_path}:/bin:/usr/bin"}
    done = subprocess.run([tmp_path / "wget", *given], env=environment, capture_output=True, text=True, check=True)
    assert done.stdout.splitlines() == run


@pytest.mark.skipif(not shutil.which("busybox"), reason="needs busybox")
def test_the_shell_prefers_the_images_wget_to_its_own(tmp_path: Path) -> None:
    for entry in toolbox_entries():
        if entry.path in ("/bin/sh", "/bin/wget"):
            (tmp_path / entry.path[5:]).write_bytes(entry.content or b"")
            (tmp_path / entry.path[5:]).chmod(entry.mode)
    command = [str(tmp_path / "sh"), "-c", "command -v wget; command -v nslookup; wc -c </dev/null; xxd </dev/null"]
    done = subprocess.run(command, env={"PATH": str(tmp_path)}, capture_output=True, text=True, check=True)
    assert done.stdout.splitlines() == [f"{tmp_path}/wget", "nslookup", "0"]
