"""Starts the process that creates clusters, once for each test run. It ends with the run, even if that is killed.

The workers of pytest-xdist share one such process: the first that needs a cluster starts it, and it ends when all of
them have ended.
"""

import fcntl
import os
import shutil
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import skiff
from skiff.testing.releases import resolve_version

#: The packages of the services: in a wheel they are in a folder of `skiff`, in a checkout beside it.
_HERE = Path(skiff.__file__).parent
PACKAGES = _HERE / "_packages" if (_HERE / "_packages").is_dir() else _HERE.parent
#: Enough for the first start on a very busy machine; on an idle one it takes about a second.
START_SECONDS = 180.0
STOP_SECONDS = 5.0


class ForkServer:
    """The background process that creates test clusters. The constructor returns at once; a connection waits until the
    first cluster is ready.
    """

    def __init__(self, run: str = "", kubernetes_version: str = "", feature_gates: str = "") -> None:
        """All instances with the same `run`, which others cannot guess, and the same version share one process.

        `feature_gates` has the syntax of --feature-gates. Raises ValueError for an unsupported version.
        """
        self.kubernetes_version = resolve_version(kubernetes_version)
        is_default = self.kubernetes_version == resolve_version("")
        self._emulation = {
            "SKIFF_KUBERNETES_VERSION": "" if is_default else self.kubernetes_version,
            "SKIFF_FEATURE_GATES": feature_gates,
        }
        if run:
            run += self._emulation["SKIFF_KUBERNETES_VERSION"]
            self._folder = Path(tempfile.gettempdir(), f"skiff-testing-{run}")
            self._folder.mkdir(mode=0o700, exist_ok=True)
        else:
            self._folder = Path(tempfile.mkdtemp(prefix="skiff-testing-"))
        self._is_shared = bool(run)
        self._address = self._folder / "clusters"
        self._log = self._folder / "log"
        self._process: subprocess.Popen[bytes] | None = None
        users = self._folder / "users"
        with (self._folder / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if self._address.exists():
                self._use = os.open(users, os.O_WRONLY | os.O_NONBLOCK)  # an error if the process has ended
                return
            os.mkfifo(users, 0o600)
            until = os.open(users, os.O_RDONLY | os.O_NONBLOCK)
            self._use = os.open(users, os.O_WRONLY)
            self._process = self._start(until)
            os.close(until)

    def _start(self, until: int) -> subprocess.Popen[bytes]:
        """The process ends when all hosts have closed the other end of `until`."""
        path = os.pathsep.join(filter(None, (str(PACKAGES), os.environ.get("PYTHONPATH"))))
        with socket.socket(socket.AF_UNIX) as listener, self._log.open("wb") as log:
            listener.bind(str(self._address))
            listener.listen(64)
            return subprocess.Popen(
                [
                    sys.executable,
                    "-P",
                    "-S",
                    "-m",
                    "simcluster",
                    str(listener.fileno()),
                    str(self._folder),
                    *installed(),
                ],
                stdin=until,
                stdout=log,
                stderr=log,
                pass_fds=[listener.fileno()],
                env={**os.environ, **self._emulation, "PYTHONPATH": path, "OPENBLAS_NUM_THREADS": "1"},
                cwd=self._folder,
                start_new_session=True,  # so that Ctrl-C reaches only the tests
            )

    def connect(self) -> socket.socket:
        """A connection to a new cluster. Its first line arrives when the cluster is ready."""
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(START_SECONDS)
        connection.connect(str(self._address))
        return connection

    def output(self) -> str:
        """What the process has printed, which is nothing unless it failed."""
        return self._log.read_text(errors="replace").strip()

    def close(self) -> None:
        """Ends the process, unless other hosts use it."""
        os.close(self._use)
        if self._is_shared or self._process is None:
            return
        try:
            self._process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        shutil.rmtree(self._folder, ignore_errors=True)  # it is there if the process has failed


def installed() -> list[str]:
    """Returns the entries of sys.path after the standard library, where installed packages are found."""
    return sys.path[sys.path.index(os.path.dirname(os.__file__)) + 1 :]
