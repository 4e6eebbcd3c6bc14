"""A measurement can be interrupted."""

import signal
import subprocess
import sys
from pathlib import Path

from component_base.processes import children
from tests.waiting import eventually


def test_ctrl_c_ends_a_server_that_is_still_starting_and_says_one_line() -> None:
    command = ["env", "--default-signal=INT", sys.executable, "-m", "bench", "creates"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, cwd=Path(__file__).parents[2]) as bench:
        try:
            eventually(lambda: len(children(bench.pid)) >= 2 or bench.poll() is not None)
            started = children(bench.pid)
        finally:
            bench.send_signal(signal.SIGINT)
        assert bench.communicate()[1] == "bench: interrupted\n"
    assert bench.returncode == 130
    assert not [pid for pid in started if Path(f"/proc/{pid}").exists()]
