"""On PYTHONPATH, this makes a node's agent request its reboot from the test; see ../reboots.py."""

import sys

if modules := [word for word in sys.orig_argv if word.startswith("skiff.storage.agent")]:
    from pathlib import Path
    from unittest.mock import patch

    from component_base.processes import read_text_or_empty

    state = Path(sys.orig_argv[sys.orig_argv.index(modules[0]) + 1])
    patch("component_base.processes.boot_id", lambda: read_text_or_empty(state.with_suffix(".boot-id"))).start()
    patch("skiff.node.host.reboot.check_starts_at_boot").start()
    patch("skiff.node.host.reboot.request", state.with_suffix(".reboot").touch).start()
