"""A measurement can be interrupted."""

import signal
import subprocess
import sys
import time
from pathlib import Path

from component_base.processes import children


def test_ctrl_c_ends_a_server_that_is_still_starting_and_says_one_line() -> None:
    command = ["env", "--default-signal=INT", sys.executable, "-m", "bench", "creates"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, cwd=Path(__file__).parents[2]) as bench:
        while len(started := children(bench.pid)) < 2 and bench.poll() is None:
            time.sleep(0.02)
        bench.send_signal(signal.SIGINT)
        assert bench.communicate()[1] == "bench: interrupted\n"
    assert bench.returncode == 130
    assert not [pid for pid in started if Path(f"/proc/{pid}").exists()]
