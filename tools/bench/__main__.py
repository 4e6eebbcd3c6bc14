"""Runs a benchmark: `python -m tools.bench NAME [--help]`. `make benchmarks` lists them."""

import importlib.util
import os
import signal
import sys
from contextlib import suppress

from component_base.processes import child_pids

MODULES = {"sched": "scheduling", "dns": "cluster_dns", "sized": "sized_volumes"}

if __name__ == "__main__":
    which = sys.argv.pop(1) if len(sys.argv) > 1 else "--help"
    if which in ("-h", "--help"):
        print(__doc__)
        sys.exit()
    module = "tools.bench." + MODULES.get(which, which.replace("-", "_"))
    if importlib.util.find_spec(module) is None:
        sys.exit(f"there is no benchmark {which!r}; `make benchmarks` lists them")
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # as under `skiff up`, components cache their bytecode
    for number in (signal.SIGTERM, signal.SIGHUP):  # components in their own sessions would not get these
        signal.signal(number, signal.default_int_handler)
    try:
        importlib.import_module(module).main()
    except KeyboardInterrupt:
        for child in child_pids(os.getpid()):  # nobody else stops one that was still starting
            with suppress(OSError, KeyboardInterrupt):
                os.kill(child, signal.SIGTERM)
                os.waitpid(child, 0)
        print("bench: interrupted", file=sys.stderr)
        sys.exit(130)
