"""Times the way from the command to a Ready pod: `skiff dev --containers` as a user, and `skiff up` as root.

Both create a new cluster without cached images, in alternating rounds on one test host. Needs root and cgroup v1.
"""

import argparse
import shlex
import statistics
import time

from tests.support.hosts.rootless import rootless_host

#: Prints the time at which a pod is Ready.
FIRST_POD = """
skiffctl create deployment first --image=skiff.local/toolbox -- sleep 1d >&2 &&
skiffctl wait deployment/first --for=condition=Available --timeout=120s >&2 && date +%s.%N
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    rounds = parser.parse_args().rounds
    ratios = []
    with rootless_host() as (host, user):
        for _ in range(rounds):
            start = time.time()
            root = float(host.sh(f"PATH={user.path}:$PATH; skiff up {host.cgroup_flag} >&2; {FIRST_POD}")) - start
            host.delete_node()
            start = time.time()
            rootless = float(user.sh(f"skiff dev --containers -- sh -c {shlex.quote(FIRST_POD)}")) - start
            user.sh("skiff dev --prune")
            ratios.append(rootless / root)
            print(f"root {root:.1f} s, rootless {rootless:.1f} s: {ratios[-1]:.2f}", flush=True)
    print(f"rootless / root, median: {statistics.median(ratios):.2f}")
