"""Standard streams on real FIFOs: the log, rotation, attached clients, and a writer that disconnects and returns."""

from __future__ import annotations

import asyncio
import errno
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from cri_shim.stdio.container_io import BACKLOG, MAX_REPLAY_CHUNKS, AttachedClientQueue, ContainerIO
from cri_shim.stdio.fifos import FifoReader, FifoWriter, make_fifo
from cri_shim.stdio.log_file import LogFile, log_line
from serving.session_budget import MemoryBudget
from tests.support.manual_clock import ManualClock
from tests.support.open_files import open_files
from tests.support.waiting import until


@pytest.fixture
async def io(tmp_path: Path) -> AsyncIterator[ContainerIO]:
    created = ContainerIO(
        str(tmp_path / "io"),
        ManualClock(1_767_323_045),
        stdin=True,
        tty=False,
        log_path=str(tmp_path / "logs" / "c.log"),
    )
    created.prepare()
    created.open()
    yield created
    created.close()


class Writers:
    """Holds both ends of each FIFO, as containerd's shim does."""

    def __init__(self, io: ContainerIO) -> None:
        self.stdout = os.open(io.stdout_path, os.O_RDWR)
        self.stderr = os.open(io.stderr_path, os.O_RDWR)

    def close(self) -> None:
        os.close(self.stdout)
        os.close(self.stderr)


def texts(path: Path) -> list[str]:
    return [line.split(" ", 1)[1] for line in path.read_text().splitlines()] if path.exists() else []


async def test_lines_of_both_streams_reach_the_log(io: ContainerIO, tmp_path: Path) -> None:
    writers = Writers(io)
    os.write(writers.stdout, b"one\ntwo")
    os.write(writers.stderr, b"bad\n")
    writers.close()
    await io.wait_drained(30)
    log_lines = texts(tmp_path / "logs" / "c.log")
    assert sorted(log_lines) == ["stderr F bad", "stdout F one", "stdout P two"]


async def test_after_reopening_the_old_file_is_left_alone(io: ContainerIO, tmp_path: Path) -> None:
    log, old = tmp_path / "logs" / "c.log", tmp_path / "logs" / "c.log.1"
    writers = Writers(io)
    os.write(writers.stdout, b"before\n")
    await until(lambda: bool(texts(log)))
    log.rename(old)
    io.reopen_log()
    os.write(writers.stdout, b"after\n")
    writers.close()
    await io.wait_drained(30)
    assert (texts(old), texts(log)) == (["stdout F before"], ["stdout F after"])


async def test_only_the_current_log_stays_open(io: ContainerIO, tmp_path: Path) -> None:
    """A rotated log keeps its disk space for as long as it is open, even if the kubelet has deleted it."""
    logs = tmp_path / "logs"
    for number in range(3):
        (logs / "c.log").rename(logs / f"c.log.{number}")
        io.reopen_log()
        assert open_files(logs) == ["c.log"]
    io.close()
    assert open_files(logs) == []


async def test_attached_clients_get_data_and_eof(io: ContainerIO) -> None:
    subscriber = io.subscribe()
    writers = Writers(io)
    os.write(writers.stdout, b"no newline")
    assert await subscriber.queue.get() == ("stdout", b"no newline")
    writers.close()
    assert await subscriber.queue.get() is None
    late = io.subscribe()
    assert await late.queue.get() is None


@pytest.fixture
def greeting(tmp_path: Path) -> Iterator[ContainerIO]:
    """Its log is `c.log`."""
    log = str(tmp_path / "c.log")
    created = ContainerIO(
        str(tmp_path / "io"), ManualClock(0), stdin=False, tty=False, log_path=log, log_path_depth=1, replay=True
    )
    created.prepare()
    yield created
    created.close(remove=True)


def heard(subscriber: AttachedClientQueue) -> list[tuple[str, bytes] | None]:
    return [subscriber.queue.get_nowait() for _ in range(subscriber.queue.qsize())]


async def test_first_client_receives_early_output(greeting: ContainerIO) -> None:
    greeting.open()
    writers = Writers(greeting)
    for number in range(20):
        os.write(writers.stdout if number % 2 else writers.stderr, b"%d\n" % number)
        await asyncio.sleep(0.001)
    writers.close()
    await greeting.wait_drained(30)
    *output, end = heard(greeting.subscribe())
    numbers = b"".join(item[1] for item in output if item is not None).split()
    assert (sorted(numbers, key=int), end) == ([b"%d" % number for number in range(20)], None)
    assert heard(greeting.subscribe()) == [None]


async def test_attach_skips_output_already_read_from_log(greeting: ContainerIO, tmp_path: Path) -> None:
    greeting.open()
    writers, log = Writers(greeting), tmp_path / "c.log"
    os.write(writers.stdout, b"one\ntw")
    await until(lambda: len(texts(log)) == 1)
    read = log.stat().st_size
    os.write(writers.stderr, b"oops\n")
    await until(lambda: len(texts(log)) == 2)
    os.write(writers.stdout, b"o\nthr")
    await until(lambda: len(texts(log)) == 3)
    assert heard(greeting.subscribe(read)) == [("stderr", b"oops\n"), ("stdout", b"two\nthr")]
    writers.close()


async def test_unterminated_last_line_is_sent_once(greeting: ContainerIO, tmp_path: Path) -> None:
    greeting.open()
    writers = Writers(greeting)
    os.write(writers.stdout, b"one\ntwo")
    writers.close()
    await greeting.wait_drained(30)
    assert heard(greeting.subscribe((tmp_path / "c.log").stat().st_size)) == [None]


async def test_early_output_is_bounded(greeting: ContainerIO, tmp_path: Path) -> None:
    lines = [
        log_line("stdout" if number % 2 else "stderr", 0, b"%d\n" % number) for number in range(3 * MAX_REPLAY_CHUNKS)
    ]
    (tmp_path / "c.log").write_bytes(log_line("stdout", 0, b"x" * 100_000) + b"".join(lines))
    output = heard(greeting.subscribe())
    assert output[-2:] == [("stdout", b"%d\n" % (3 * MAX_REPLAY_CHUNKS - 1)), None]
    assert len(output) == MAX_REPLAY_CHUNKS + 1


async def test_output_that_waits_for_a_client_is_charged_to_its_budget(io: ContainerIO) -> None:
    budget = MemoryBudget("this session", 500)
    subscriber, writers = io.subscribe(budget=budget), Writers(io)
    for count in range(1, 7):
        assert not subscriber.is_full(BACKLOG)
        os.write(writers.stdout, bytes(100))
        await until(lambda count=count: budget.used == 100 * count)
    assert io._stall_timer is not None, "the container waits"
    await subscriber.get()
    assert (budget.used, io._stall_timer) == (500, None)
    writers.close()


async def test_a_client_that_does_not_read_is_dropped(io: ContainerIO, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cri_shim.stdio.container_io.STALL_SECONDS", 0.0)
    subscriber = io.subscribe()
    writers = Writers(io)
    for _ in range(BACKLOG + 1):
        size = subscriber.queue.qsize()
        os.write(writers.stdout, b"x\n")
        await until(lambda size=size: subscriber.queue.qsize() > size or subscriber.failure)  # type: ignore[misc]
    assert subscriber.failure
    items = [subscriber.queue.get_nowait() for _ in range(subscriber.queue.qsize())]
    assert items[-1] is None
    writers.close()


async def test_input_is_written_and_can_be_closed(io: ContainerIO) -> None:
    reader = FifoReader(io.stdin_path)
    await io.write_stdin(b"typed")
    assert await reader.read() == b"typed"
    io.close_stdin()
    assert await reader.read() == b""
    reader.close()


async def test_restart_reuses_fifos(tmp_path: Path) -> None:
    log = tmp_path / "c.log"

    def life() -> ContainerIO:
        created = ContainerIO(str(tmp_path / "io"), ManualClock(0), stdin=False, tty=True, log_path=str(log))
        created.prepare()
        created.open()
        return created

    first = life()
    writer = os.open(first.stdout_path, os.O_RDWR)
    first.close()
    os.write(writer, b"while away\n")
    second = life()
    os.write(writer, b"and back\n")
    os.close(writer)
    await second.wait_drained(30)
    second.close(remove=True)
    assert texts(log) == ["stdout F while away", "stdout F and back"]
    assert not (tmp_path / "io").exists()


FOLLOWER = """
import asyncio, sys
from component_base.clock import SystemClock
from cri_shim.stdio.container_io import BACKLOG, MAX_REPLAY_CHUNKS, ContainerIO, AttachedClientQueue

async def main():
    io = ContainerIO(sys.argv[1], SystemClock(), stdin=False, tty=False, log_path=sys.argv[2])
    io.prepare()
    io.resume() if sys.argv[3] else io.open()
    print("reading", flush=True)
    await io.drained.wait()

asyncio.run(main())
"""


@pytest.mark.slow
def test_killing_the_reader_loses_and_doubles_nothing(tmp_path: Path) -> None:
    """The reader is killed in the middle of lines and writes; each new process continues where the last one stopped."""
    log = tmp_path / "c.log"
    writer = -1
    output = b"".join(b"%d %s\n" % (number, b"x" * (number % 97)) for number in range(30_000))
    lives, at = 6, 0
    for life in range(lives):
        follower = subprocess.Popen(
            [sys.executable, "-c", FOLLOWER, str(tmp_path / "io"), str(log), "again" if life else ""],
            stdout=subprocess.PIPE,
        )
        assert follower.stdout is not None
        assert follower.stdout.readline() == b"reading\n"
        if writer < 0:
            writer = os.open(tmp_path / "io" / "stdout", os.O_RDWR)
        end = len(output) * (life + 1) // lives
        while at < end:
            at += os.write(writer, output[at : min(end, at + 5000)])
        if life < lives - 1:
            follower.kill()
            follower.wait()
        follower.stdout.close()
    os.close(writer)
    assert follower.wait(60) == 0
    assert b"".join(line.split(b" ", 3)[3] + b"\n" for line in log.read_bytes().splitlines()) == output


async def test_output_survives_killed_reader(tmp_path: Path) -> None:
    """An unfinished line is kept. Except for a torn line, nothing is written twice."""
    log = tmp_path / "c.log"

    def life() -> ContainerIO:
        created = ContainerIO(str(tmp_path / "io"), ManualClock(0), stdin=False, tty=True, log_path=str(log))
        created.prepare()
        return created

    first = life()
    first.open()
    writer = os.open(first.stdout_path, os.O_RDWR)
    os.write(writer, b"tick\nti")
    await until(lambda: texts(log) == ["stdout F tick"])
    killed = (tmp_path / "io" / "stdout.spool").read_bytes()
    os.write(writer, b"ck\ntick\ntick\nto")
    await until(lambda: len(texts(log)) == 4)
    taken = killed + b"ck\ntick\ntick\nto"
    first.close()
    os.close(writer)
    # As if the process had been killed while it wrote the third line.
    (tmp_path / "io" / "stdout.spool").write_bytes(taken)
    lines = log.read_bytes().splitlines(keepends=True)
    log.write_bytes(b"".join(lines[:2]) + lines[2][:-3])
    second = life()
    second.resume()
    await second.wait_drained(30)
    second.close()
    assert texts(log) == ["stdout F tick"] * 4 + ["stdout P to"]


async def test_truncated_log_is_followed_again(io: ContainerIO, tmp_path: Path) -> None:
    """A silent stream remembers a length of the log, which is then in the middle of a line."""
    log, writers = tmp_path / "logs" / "c.log", Writers(io)
    os.write(writers.stderr, b"begun\n")
    await until(lambda: bool(texts(log)))
    os.truncate(log, 0)
    os.write(writers.stdout, b"something-longer\n")
    await until(lambda: bool(texts(log)))
    io.close()
    io.prepare()
    io.resume()
    os.write(writers.stderr, b"again\n")
    writers.close()
    await until(lambda: texts(log) == ["stdout F something-longer", "stderr F again"])


async def test_a_full_fifo_makes_the_writer_wait(tmp_path: Path) -> None:
    path = str(tmp_path / "fifo")
    make_fifo(path)
    make_fifo(path)
    reader, writer = FifoReader(path), FifoWriter(path)
    data = os.urandom(1 << 20)
    received = b""
    async with asyncio.TaskGroup() as group:
        writing = group.create_task(writer.write(data))
        while len(received) < len(data):
            received += await reader.read()
        await writing
    assert received == data
    writer.close()
    reader.close()
    with pytest.raises(BrokenPipeError):
        await writer.write(b"x")


async def test_two_clients_may_block_on_stdin(io: ContainerIO) -> None:
    reader, size, received = FifoReader(io.stdin_path), 1 << 20, b""
    async with asyncio.timeout(10), asyncio.TaskGroup() as group:
        for letter in (b"a", b"b"):
            group.create_task(io.write_stdin(letter * size))
        while len(received) < 2 * size:
            received += await reader.read()
    reader.close()
    assert (received.count(b"a"), received.count(b"b")) == (size, size)


def test_a_full_disk_leaves_whole_lines_and_one_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    path, write = tmp_path / "c.log", os.write
    log = LogFile(str(path), 1)
    log.open()
    one, lost, later = (log_line("stdout", 0, text) for text in (b"one\n", b"lost\n", b"later\n"))

    def limited(file: int, data: bytes) -> int:
        if room := len(one) + 10 - log.length:
            return write(file, data[:room])
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as full:
        full.setattr(os, "write", limited)
        for lines in (one + lost, lost, lost):
            log.append(lines)
    log.append(later)
    log.close()
    assert path.read_bytes() == one + later
    assert len(caplog.records) == 1


async def test_blocked_client_sees_stdin_closed(io: ContainerIO) -> None:
    writing = asyncio.create_task(io.write_stdin(b"a" * (1 << 20)))
    await asyncio.sleep(0)
    io.close_stdin()
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert isinstance(writing.exception(), BrokenPipeError)
