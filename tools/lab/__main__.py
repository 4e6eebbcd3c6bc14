"""`python -m tools.lab up LAB`, `stop`, `down`, `shell HOST`: a lab whose hosts are network namespaces, without Docker.

`make lab-up` and the related targets call it.
"""

import argparse
import os
import shutil
import subprocess
import sys

from tools.lab import machine
from tools.lab.machine import LabError

REQUIRED_BINARIES = ("nft", "ip", "nsenter", "unshare", "haproxy", "containerd", "runc", "etcdctl")


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tools.lab", description=__doc__)
    parser.add_argument("action", choices=("up", "stop", "down", "shell"))
    parser.add_argument("name", nargs="?", default="", help="the installation for `up`, the host for `shell`")
    args = parser.parse_args()
    missing = [binary for binary in REQUIRED_BINARIES if shutil.which(binary) is None]
    try:
        if os.geteuid() != 0:
            raise LabError("must be run as root; use sudo")
        if missing:
            raise LabError(f"missing on this machine: {', '.join(missing)}; `make setup` installs them")
        if args.action == "shell":
            machine.shell(args.name)
        with machine.exclusive_lock():
            if args.action == "up":
                machine.up("workers" if args.name == "small" else args.name, os.environ.get("WORKERS", ""))
            else:
                {"stop": machine.stop, "down": machine.down}[args.action]()
    except subprocess.CalledProcessError as error:
        stderr = error.stderr if isinstance(error.stderr, str) else (error.stderr or b"").decode(errors="replace")
        print(f"lab: {error} {stderr.strip()}", file=sys.stderr)
    except (LabError, ValueError, RuntimeError, AssertionError, OSError, subprocess.SubprocessError) as error:
        print(f"lab: {error}", file=sys.stderr)
    else:
        return 0
    return 1


if __name__ == "__main__":
    sys.exit(main())
