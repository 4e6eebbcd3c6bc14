"""FIFOs between containerd's shim process and us: non-blocking ends that work with asyncio.

containerd's shim keeps both ends of every FIFO open itself, so a container survives when our process ends; it only
blocks when the pipe is full. We therefore make the pipe larger than the default.
"""

import asyncio
import contextlib
import fcntl
import os
import shutil
from collections.abc import Sequence
from dataclasses import dataclass

PIPE_SIZE = 256 << 10
READ_SIZE = 64 << 10


def make_fifo(*paths: str) -> None:
    for path in filter(None, paths):
        with contextlib.suppress(FileExistsError):
            os.mkfifo(path, 0o600)


def open_reader(path: str) -> int:
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    with contextlib.suppress(OSError):
        # Above the user's limit the kernel rejects, and the default size is used.
        fcntl.fcntl(descriptor, fcntl.F_SETPIPE_SZ, PIPE_SIZE)
    return descriptor


class _FifoEnd:
    """One end of a FIFO. Closing it wakes the task that waits for it."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._woken = asyncio.Event()

    async def _wait_ready(self, *, write: bool) -> None:
        loop = asyncio.get_running_loop()
        self._woken.clear()
        (loop.add_writer if write else loop.add_reader)(self._descriptor, self._woken.set)
        try:
            await self._woken.wait()
        finally:
            if self._descriptor >= 0:  # once it is closed, its number may be that of another file
                (loop.remove_writer if write else loop.remove_reader)(self._descriptor)

    def close(self) -> None:
        if self._descriptor >= 0:
            asyncio.get_running_loop().remove_reader(self._descriptor)
            asyncio.get_running_loop().remove_writer(self._descriptor)
            os.close(self._descriptor)
            self._descriptor = -1
            self._woken.set()


class FifoReader(_FifoEnd):
    """The asynchronous read end of a FIFO. Reading slowly applies backpressure to the writer."""

    def __init__(self, path: str) -> None:
        super().__init__(open_reader(path))

    async def read(self) -> bytes:
        """Returns the next chunk from the FIFO, or empty bytes at EOF.

        If no writer has opened the FIFO yet, waits for one.
        """
        while self._descriptor >= 0:
            await self._wait_ready(write=False)
            if self._descriptor >= 0:
                with contextlib.suppress(BlockingIOError):
                    return os.read(self._descriptor, READ_SIZE)
        return b""


class FifoWriter(_FifoEnd):
    """The write end of a FIFO. Opened read-write, so that opening neither blocks nor fails without a reader."""

    def __init__(self, path: str) -> None:
        super().__init__(os.open(path, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC))
        self._write_lock = (
            asyncio.Lock()
        )  # several clients may be attached, and the loop wakes only the last that waits

    async def write(self, data: bytes) -> None:
        view = memoryview(data)
        async with self._write_lock:
            while view:
                if self._descriptor < 0:
                    raise BrokenPipeError("the process's standard input is closed")
                try:
                    view = view[os.write(self._descriptor, view) :]
                except BlockingIOError:
                    await self._wait_ready(write=True)


@dataclass(frozen=True, slots=True)
class ExecStreams:
    """The FIFO paths of an exec process, in a directory named after its container. Absent streams are ""."""

    directory: str
    stdin: str = ""
    stdout: str = ""
    stderr: str = ""

    @classmethod
    def for_new_exec(cls, state: str, container_id: str, exec_id: str, *, stdin: bool, tty: bool) -> "ExecStreams":
        """Returns the FIFO paths for a new exec process, without creating them. `state` is the shim's
        state directory.
        """
        # containerd's shim starts the process and then fails if one of its outputs has no FIFO.
        names = {"stdin": stdin, "stdout": True, "stderr": not tty}
        directory = os.path.join(state, "exec", f"{container_id}.{exec_id}")
        return cls._from_names(directory, [name for name, is_needed in names.items() if is_needed])

    @classmethod
    def list_existing(cls, state: str) -> "list[ExecStreams]":
        """Returns the exec FIFOs that are left from before a shim restart."""
        exec_dir = os.path.join(state, "exec")
        directories = [os.path.join(exec_dir, name) for name in os.listdir(exec_dir)] if os.path.isdir(exec_dir) else []
        return [cls._from_names(directory, os.listdir(directory)) for directory in directories]

    @classmethod
    def _from_names(cls, directory: str, names: Sequence[str]) -> "ExecStreams":
        return cls(directory, **{name: os.path.join(directory, name) for name in names})

    @property
    def container_id(self) -> str:
        return os.path.basename(self.directory).partition(".")[0]

    @property
    def exec_id(self) -> str:
        return os.path.basename(self.directory).partition(".")[2]

    def create(self) -> None:
        os.makedirs(self.directory, mode=0o700)
        make_fifo(self.stdin, self.stdout, self.stderr)

    def remove(self) -> None:
        shutil.rmtree(self.directory, ignore_errors=True)
