"""Compares a worker's first backup with that of another checkout. Needs root and restic.

The volume has incompressible files, like a photo library. Each round schedules a new repository in a directory.
Both nodes share this machine's cores, so the relay's work competes with restic's.
"""

import argparse
import os
import re
import shutil
import statistics
import time
from pathlib import Path

from skiff.node.config.settings import Layout
from tests.e2e.applications import deploy
from tests.support.backup_commands import subcommand
from tests.support.hosts.host import SKIFF
from tests.support.hosts.network import lan_hosts


def measure(skiff: Path, files: int, rounds: int) -> list[float]:
    """Returns the seconds of each first backup."""
    with lan_hosts("10.89.63", "server", "worker") as (server, worker):
        server.run(skiff, "up", "--no-kubeconfig", server.cgroup_flag)
        join = re.findall(r"join --.*", server.run(skiff, "token", "create").stdout)[0].split()
        worker.run(skiff, *join, "--no-kubeconfig", worker.cgroup_flag)
        deploy(server, worker)
        [volume] = Layout.of(worker.directory).default_volumes.glob("pvc-*")
        for number in range(files):
            (volume / f"photo-{number}").write_bytes(os.urandom(2 * 10**6))
        server.environment["RESTIC_PASSWORD"] = "bench"
        words, seconds = subcommand(server.run(skiff, "backup", "--help").stdout, "schedule", "set"), []
        for number in range(rounds):
            repository = server.directory.with_name(f"repository-{number}")
            server.sh(f"sync -f {volume}")
            started = time.monotonic()
            server.run(skiff, "backup", *words, f"--repository={repository}", "--every=24h", timeout=3600)
            seconds.append(time.monotonic() - started)
            stored = sum(path.stat().st_size for path in repository.glob("worker-*/data/*/*"))
            print(f"{skiff}: {stored / 1e6:.0f} MB in {seconds[-1]:.1f} s", flush=True)
            shutil.rmtree(repository)
        return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("other", type=Path, help="a checkout in which `make setup` has run")
    parser.add_argument("--files", type=int, default=1000, help="files of 2 MB")
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    theirs, ours = (
        statistics.median(measure(skiff, arguments.files, arguments.rounds))
        for skiff in (arguments.other.resolve() / ".venv/bin/skiff", SKIFF)
    )
    print(f"this checkout / the other: {ours:.1f} s / {theirs:.1f} s = {ours / theirs:.2f}")
