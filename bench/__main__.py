"""`python -m bench WHAT` measures and prints a table.

WHAT is controllers, cores, creates, idle, large, pods, proxy, sched or store.
"""

import importlib
import sys

if __name__ == "__main__":
    which = sys.argv.pop(1) if len(sys.argv) > 1 else "--help"
    if which in ("-h", "--help"):
        print(__doc__)
    else:
        importlib.import_module("bench." + {"sched": "scheduling"}.get(which, which)).main()
