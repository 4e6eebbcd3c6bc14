"""`python -m lab up LAB`, `stop`, `down`, `shell HOST`: a lab whose hosts are network namespaces, without Docker.

`make lab-up HOSTS=namespaces` and the related targets call it.
"""

import argparse
import os
import shutil
import subprocess
import sys

from lab import machine
from lab.machine import LabError

PROGRAMS = ("nft", "ip", "nsenter", "unshare", "haproxy", "containerd", "runc", "etcdctl")


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m lab", description=__doc__)
    parser.add_argument("action", choices=("up", "stop", "down", "shell"))
    parser.add_argument("name", nargs="?", default="", help="the installation for `up`, the host for `shell`")
    given = parser.parse_args()
    missing = [program for program in PROGRAMS if shutil.which(program) is None]
    try:
        if os.geteuid() != 0:
            raise LabError("must be run as root; use sudo")
        if missing:
            raise LabError(f"missing on this machine: {', '.join(missing)}; `make setup` installs them")
        if given.action == "shell":
            machine.shell(given.name)
        with machine.alone():
            if given.action == "up":
                machine.up("workers" if given.name == "small" else given.name, os.environ.get("WORKERS", ""))
            else:
                {"stop": machine.stop, "down": machine.down}[given.action]()
    except subprocess.CalledProcessError as error:
        said = error.stderr if isinstance(error.stderr, str) else (error.stderr or b"").decode(errors="replace")
        print(f"lab: {error} {said.strip()}", file=sys.stderr)
    except (LabError, ValueError, RuntimeError, AssertionError, OSError, subprocess.SubprocessError) as error:
        print(f"lab: {error}", file=sys.stderr)
    else:
        return 0
    return 1


if __name__ == "__main__":
    sys.exit(main())
