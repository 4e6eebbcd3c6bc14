"""Measures the volumes that are too large for a round of health checks. Its argument is STATE_DIR."""

import os
import sys
from pathlib import Path

from component_base.clock import SystemClock
from component_base.file_locks import file_lock
from skiff.health.volume_usage import measure_requested
from skiff.node.config.settings import Layout


def main() -> None:
    layout = Layout.of(Path(sys.argv[1]))
    os.nice(19)
    with file_lock(layout.locks / "volume-usage.lock", wait=False) as is_alone:  # one may be blocked on its disk
        if is_alone:
            measure_requested(layout, SystemClock())


if __name__ == "__main__":
    main()
