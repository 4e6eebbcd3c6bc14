"""Compares the extraction of one photo with the restore of its whole volume. Needs root and restic.

A pod writes to the volume during the backup, so the extraction also has to read the captured changes.
"""

import argparse
import os
import re
import statistics
import time

from skiff.node.config.settings import Layout
from tests.e2e.applications import deploy, shell
from tests.support.hosts.host import SKIFF, Host
from tests.support.hosts.network import lan_hosts


def measure(host: Host, *words: str) -> float:
    """Returns the seconds of a command, and prints what it and its children have written."""
    started = time.monotonic()
    output = host.run("sh", "-ec", '"$@"; cat /proc/$$/io', "sh", SKIFF, *words, timeout=3600).stdout
    seconds, written = time.monotonic() - started, int(re.findall(r"(?m)^write_bytes: (\d+)", output)[0])
    print(f"skiff {' '.join(words[:2])}: {seconds:.1f} s, {written / 1e6:.0f} MB written", flush=True)
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--files", type=int, default=1000, help="files of 2 MB")
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    one, whole = [], []
    with lan_hosts("10.89.72", "photos") as (host,):
        host.skiff("up", "--no-kubeconfig", host.cgroup_flag)
        deploy(host, host)
        [volume] = Layout.of(host.directory).default_volumes.glob("pvc-*")
        for number in range(arguments.files):
            (volume / f"photo-{number}").write_bytes(os.urandom(2 * 10**6))
        shell(host, "(while sleep 1; do date >> /data/log; done) >/dev/null 2>&1 & echo started", host.name)
        host.environment["RESTIC_PASSWORD"] = "bench"
        measure(host, "backup", "schedule", "set", f"--repository={host.directory.with_name('repository')}")
        for number in range(arguments.rounds):
            host.sh(f"sync -f {volume}")
            photo = host.directory.with_name(f"photo-{number}")
            one.append(measure(host, "backup", "extract", "photos/data-app-0", photo.name, str(photo)))
            assert photo.read_bytes() == (volume / photo.name).read_bytes()
            whole.append(measure(host, "restore", "pvc", "photos/data-app-0", f"--as=photos/copy-{number}"))
    ours, theirs = statistics.median(one), statistics.median(whole)
    print(f"one photo / its volume: {ours:.1f} s / {theirs:.1f} s = {ours / theirs:.2f}")
