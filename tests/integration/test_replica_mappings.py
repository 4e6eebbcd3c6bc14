"""Ways in which a file can change without a new ctime, although /proc/PID/maps shows no writable mapping."""

import ctypes
import mmap
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from component_base.linux import call_libc
from skiff.backup.capture import pause, scan
from tests.integration.test_replica_properties import site  # noqa: F401 - a fixture
from tests.support.local_transfers import LocalTransfers

# ruff: noqa: F811
pytestmark = pytest.mark.root
WITHOUT_MAIN_THREAD = """
import ctypes, mmap, sys, threading, time
mapped, opened = (open(path, "r+b") for path in sys.argv[1:])
mapping = mmap.mmap(mapped.fileno(), 0)
def work():
    while "zombie" not in open("/proc/self/status").read():
        time.sleep(0.01)
    print("ready", flush=True)
    sys.stdin.read()
threading.Thread(target=work).start()
ctypes.CDLL(None).pthread_exit(None)
"""


@pytest.mark.slow
async def test_a_mapping_that_is_writable_only_during_writes(site: LocalTransfers) -> None:
    path = site.live / "database"
    path.write_bytes(bytes(mmap.PAGESIZE))
    with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapping:
        pages = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(mapping))), ctypes.c_size_t(len(mapping))

        def write(value: int) -> None:
            call_libc("mprotect", *pages, mmap.PROT_READ | mmap.PROT_WRITE)
            mapping[0] = value
            call_libc("mprotect", *pages, mmap.PROT_READ)

        with pytest.MonkeyPatch.context() as patch:  # both nodes share a filesystem, and a sync would clean the page
            for module in ("skiff.volumes.agent.receiver", "skiff.volumes.agent.delta_receiver"):
                patch.setattr(f"{module}.sync_filesystem", lambda _: None)
            write(1)
            await site.replicate_idle()
            write(2)
        await site.replicate_idle()
        os.fsync(file.fileno())
        assert path.stat().st_ino not in site.pods.mapped_inodes(), "an idle database is not read in each pause"


def test_a_process_whose_main_thread_has_exited(tmp_path: Path) -> None:
    mapped, opened = tmp_path / "mapped", tmp_path / "opened"
    mapped.write_text("data")
    opened.touch()
    command = sys.executable, "-S", "-c", WITHOUT_MAIN_THREAD, mapped, opened
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"ready\n"
        assert mapped.stat().st_ino in pause._mapped_by([process.pid])
        assert opened.stat().st_ino in pause.opened_by([process.pid], lambda: None)


@pytest.mark.slow
def test_a_copy_waits_for_a_write_that_outlasts_its_timestamp(
    site: LocalTransfers, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(scan, "SETTLE_NS", -(10**9))  # as if the write had begun seconds ago
    size = 200 << 20
    with (site.live / "database").open("w+b") as file, ThreadPoolExecutor() as pool:
        file.truncate(size)
        writing = pool.submit(os.pwrite, file.fileno(), b"x" * size, 0)
        while not writing.done() and os.pread(file.fileno(), 1, 0) != b"x":
            pass
        scan.wait_for_writes(site.live, scan.scan(site.live, frozenset()))
        assert os.pread(file.fileno(), 1, size - 1) == b"x"
