"""Running nodes start a program by this module name; see `skiff.daemons`."""

import runpy

if __name__ == "__main__":
    runpy.run_module("skiff.daemons.agent", run_name="__main__")
