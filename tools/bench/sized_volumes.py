"""Compares pgbench in a `sized` volume with pgbench in a `standard` one, on the same disk. Needs root.

Both run in pods of one node, in alternating rounds. SKIFF_TEST_TOOLS names a conda environment with PostgreSQL.
"""

import argparse
import os
import re
import statistics

from tests.e2e.cluster import eventually
from tests.e2e.databases import ENVIRONMENT, TOOL_PATHS
from tests.e2e.nodes import up
from tests.e2e.volume_client import VolumeClient
from tests.support.hosts.network import lan_hosts

CLASSES = "standard", "sized"
DATABASE = "initdb -U postgres; pg_ctl -w start -o '-k /tmp'; pgbench -qi -s 20; touch /tmp/ready; sleep 86400"


def transactions_per_second(site: VolumeClient, pod: str, seconds: int) -> float:
    """The checkpoint afterwards keeps one round's writes out of the next."""
    output = site.sh(pod, f"pgbench -n -c 4 -T {seconds}; psql -qc checkpoint")
    return float(re.findall(r"tps = (\S+)", output)[0])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=int, default=15)
    options = parser.parse_args()
    ratios = []
    with lan_hosts("10.89.85", "a") as [host]:
        up(host, "--pool-size=4Gi")
        site = VolumeClient(host)
        eventually(lambda: site.get("storageclass/sized"), "the StorageClass")
        for name in CLASSES:
            site.claim(name, "3Gi", storage_class=name)
            site.pod(name, DATABASE, TOOL_PATHS, ENVIRONMENT)
            eventually(lambda pod=name: site.sh(pod, "ls /tmp/ready"), "the database", seconds=600, pause=2)
        for number in range(options.rounds):
            order = CLASSES if number % 2 else reversed(CLASSES)
            rates = {name: transactions_per_second(site, name, options.seconds) for name in order}
            ratios.append(rates["sized"] / rates["standard"])
            print(f"standard {rates['standard']:.0f}/s, sized {rates['sized']:.0f}/s: {ratios[-1]:.2f}", flush=True)
    print(f"sized / standard: median {statistics.median(ratios):.2f}; load average {os.getloadavg()[1]:.1f}")


if __name__ == "__main__":
    main()
