"""For all tests: in CI, no test is skipped because a tool is missing; `make setup` must have installed everything.

Generated examples (Hypothesis) are the same in every run, so that a failure always comes from the change, and they have
no time limit. RANDOM_EXAMPLES=1 generates new ones; add those that fail as tests of their own.
"""

from __future__ import annotations

import fcntl
import gc
import os
import socket
import sys
import tempfile
from collections.abc import Generator, Iterator

import pytest
from hypothesis import HealthCheck, settings

from component_base.error_isolation import UNEXPECTED_ERRORS
from skiff.testing.fork_server import ForkServer
from tests.promises import checked_cluster
from tests.support.waiting import TIMEOUT_FACTOR

pytest_plugins = ["tests.support.tiers"]

settings.register_profile(
    "skiff",
    deadline=None,  # On a busy machine, an example may take longer than the default limit of 0.2 s.
    derandomize=not os.environ.get("RANDOM_EXAMPLES"),
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("skiff")

# A command that names no directory must neither see nor change the cluster that a developer has on this host.
_HOST_RECORDS = tempfile.TemporaryDirectory(prefix="skiff-records-", ignore_cleanup_errors=True)
os.environ["SKIFF_HOST_RECORD_DIR"] = _HOST_RECORDS.name
# Not even root can create one in /proc. Other users need a writable parent, without which every command ends at once.
os.environ["SKIFF_STATE_DIR"] = f"{'/proc' if os.access('/proc', os.W_OK) else _HOST_RECORDS.name}/no-cluster"

# `make setup` installs a kubectl there if the host's is missing or outside the version skew.
os.environ["PATH"] = os.pathsep.join((f"{sys.prefix}/kubectl", os.environ["PATH"], os.path.dirname(sys.executable)))
os.environ["PATH"] += ":/usr/sbin:/sbin"  # on Debian, only root's has blkid

if hasattr(socket, "SO_PEERCRED"):  # with it, a cluster finds the process of its test
    ForkServer.module = checked_cluster.__name__

#: Skips that are allowed in CI: they depend on the host's kernel and runtime.
EXCUSED = ("this host has no", "this runc does not know")
#: As in the apiserver and the datastore. Python's default of 700 costs the most in tests that build large structures.
GC_THRESHOLD = 50_000


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Makes collection cheap, and keeps its millions of long-lived objects out of later garbage collections."""
    gc.disable()
    try:
        with open(__file__, "rb") as lock:
            if "PYTEST_XDIST_WORKER" in os.environ and not sys.dont_write_bytecode:
                # One worker rewrites the assertions, and the others load its bytecode.
                fcntl.flock(lock, fcntl.LOCK_EX)
            return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(GC_THRESHOLD)
        gc.enable()


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Multiplies each test's time limit like the timeouts of what it waits for."""
    option = config.getoption("timeout")
    default = float(config.getini("timeout")) if option is None else option
    for item in items:
        marker = item.get_closest_marker("timeout")
        seconds = marker.args[0] if marker else default
        item.add_marker(pytest.mark.timeout(seconds * TIMEOUT_FACTOR), append=False)


@pytest.fixture(autouse=True)
def no_hidden_errors(request: pytest.FixtureRequest) -> Iterator[None]:
    """Services go on after an unexpected error about one object, and so would tests that do not mean it."""
    before = dict(UNEXPECTED_ERRORS.counts)
    yield
    if "odd_objects" not in request.keywords:
        assert before == UNEXPECTED_ERRORS.counts, "the log says which object could not be worked on"


@pytest.fixture(scope="session")
def promise_violations():
    path = checked_cluster.violations_file(os.getpid())
    path.unlink(missing_ok=True)
    with path.open("x+") as file:
        yield file
    path.unlink()


@pytest.fixture(autouse=True)
def promises_hold(promise_violations):
    """Fails a test during which the controllers of a simulated cluster have broken a promise; see tests/promises."""
    yield
    if violations := promise_violations.read():
        pytest.fail(violations[:10_000], pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None, None, None]:
    """Fails a test that leaves another working directory, which would break whichever tests run after it."""
    try:
        yield
    finally:
        left_in = os.readlink("/proc/self/cwd") if sys.platform == "linux" else os.getcwd()
        os.chdir(item.config.invocation_params.dir)
    assert left_in == os.getcwd(), "use monkeypatch.chdir() in a test of code that changes the working directory"


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Iterator[None]:
    outcome = yield
    report = outcome.get_result()  # type: ignore[attr-defined]
    if not report.skipped or hasattr(report, "wasxfail") or not os.environ.get("CI"):
        return
    reason = str(report.longrepr[2]) if isinstance(report.longrepr, tuple) else str(report.longrepr)
    if not any(excuse in reason for excuse in EXCUSED):
        report.outcome = "failed"
        report.longrepr = f"{item.nodeid} was not run: {reason}"
