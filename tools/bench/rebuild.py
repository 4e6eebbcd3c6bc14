"""Times `skiff image build` after one file has changed on a 258 MB base, as a user on a rootless node.

It alternates with buildah alone, which does not load the result, and with another checkout of skiff. Both peers are
told not to query a registry about the base. Needs root and cgroup v1.
"""

import argparse
import os
import statistics
import time
from collections import defaultdict
from pathlib import Path

from skiff.rootless.directory import NodeDirectory
from tests.support.hosts.rootless import rootless_host

#: About as many files as Debian with Python has.
BASE_BYTES, BASE_FILES = 258_000_000, 8000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--baseline", type=Path, help="another checkout, which all users can read")
    options = parser.parse_args()
    with rootless_host() as (_, user):
        _, user.kubeconfig = user.start_cluster()
        user.write("base/Dockerfile", "FROM skiff.local/toolbox\nCOPY files /files\n")
        user.write("app/Dockerfile", "FROM skiff.local/base\nCOPY version /\n")
        user.write("app/version", "")
        size = BASE_BYTES // BASE_FILES
        user.sh(f"mkdir base/files; head -c {BASE_BYTES} /dev/urandom | split -a 4 -b {size} - base/files/")
        user.sh("skiff image build --iidfile=base.id -t skiff.local/base base")
        pid = NodeDirectory(Path(user.kubeconfig).parent).read().init[0]
        enter = f"nsenter --target={pid} --preserve-credentials -U -m -n -p env"
        arguments = f"--pull=missing -t peer {user.home}/app"
        store = "--root=/var/lib/skiff/builds --runroot=/run/skiff/builds"
        user.sh(f"skiff image build -t app app; {enter} buildah {store} tag $(cat base.id) skiff.local/base")
        commands = {
            "skiff": "skiff image build -t app app",
            "buildah": f"{enter} buildah {store} build --layers --format=docker {arguments}",
        }
        if options.baseline:
            skiff = f"PYTHONPATH={options.baseline.resolve()} python -P -m skiff"
            commands["baseline"] = f"{skiff} image build {arguments}"
            # Both versions again, without the cost of entering the node's namespaces.
            commands["skiff, entered"] = f"{enter} python -P -m skiff image build {arguments}"
            commands["baseline, entered"] = f"{enter} {skiff} image build {arguments}"
        samples = defaultdict(list)
        for number in range(options.rounds + 1):
            for name, command in commands.items():
                user.write("app/version", f"{name} {number}")
                start, cpu = time.monotonic(), _cpu_of_children()
                user.sh(command)
                if number:  # the first round fills the caches
                    samples[name].append((time.monotonic() - start, _cpu_of_children() - cpu))
            print(f"round {number} of {options.rounds}", flush=True)
    medians = {name: list(map(statistics.median, zip(*pairs, strict=True))) for name, pairs in samples.items()}
    own_wall, own_cpu = medians["skiff"]
    for name, (wall, cpu) in medians.items():
        ratios = f"skiff takes {own_wall / wall:.2f} and {own_cpu / cpu:.2f} times that"
        print(f"{name:17} {wall:5.2f} s, {cpu:5.2f} CPU s without containerd; {ratios}")


def _cpu_of_children() -> float:
    times = os.times()
    return times.children_user + times.children_system
