"""System calls that some Pythons lack."""

import os
import select
import subprocess
from pathlib import Path

import pytest

from component_base.linux import create_memfd, open_pidfd


@pytest.fixture(params=["this Python", "without the calls"], autouse=True)
def python(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param != "this Python":
        for name in ("memfd_create", "pidfd_open"):
            monkeypatch.delattr(os, name, raising=False)


def test_a_file_in_memory_can_be_opened_once_more() -> None:
    descriptor = create_memfd(b"text")
    try:
        assert Path(f"/proc/self/fd/{descriptor}").read_bytes() == b"text"
        assert not os.get_inheritable(descriptor)
    finally:
        os.close(descriptor)


def test_pidfd_signals_process_exit() -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        descriptor = open_pidfd(process.pid)
        assert not select.select([descriptor], [], [], 0)[0]
        process.communicate()
        assert select.select([descriptor], [], [], 10)[0] == [descriptor]
        os.close(descriptor)
    with pytest.raises(ProcessLookupError):
        open_pidfd(process.pid)
