"""Compares the downtime that a migration adds to a plain restart with the time of a full transfer. Needs root.

PostgreSQL runs under pgbench on one of two workers, beside 2 GB of unchanged random files. Downtime is the longest gap
between two commits. SKIFF_TEST_TOOLS names a conda environment with PostgreSQL. SKIFF_TEST_CLASS=sized uses pools.
"""

import argparse
import os
import re
import statistics
from collections.abc import Callable
from functools import partial
from pathlib import Path

from kubelet.volumes.local_path_store import pod_mount_points
from skiff.node.config.settings import Layout
from tests.e2e.databases import TOOLS
from tests.e2e.nodes import kubectl, skiff
from tests.e2e.pgbench_cluster import CLAIM, PgbenchCluster
from tests.support.hosts.network import lan_hosts
from tests.support.waiting import eventually

GAPS = "select mtime - lag(mtime) over (order by mtime) as gap from pgbench_history where mtime > '{since}'"


def downtime(site: PgbenchCluster, disruption: Callable[[], object]) -> tuple[float, object]:
    """Returns the seconds without a commit, and the result of `disruption`."""

    def wait_for_commits(since: str) -> str:
        query = f"select count(*) > 100 from pgbench_history where mtime > '{since}'"
        eventually(lambda: site.query(query) == "t", "commits", seconds=300, pause=1)
        return since

    since = wait_for_commits(site.query("select localtimestamp"))
    result = disruption()
    wait_for_commits(site.query("select localtimestamp"))
    return float(site.query(f"select extract(epoch from max(gap)) from ({GAPS.format(since=since)}) gaps")), result


def measure(site: PgbenchCluster) -> tuple[float, float, float]:
    """Returns the downtime of a restart and of a migration, and the time of the latter's first full copy."""
    old = site.current_and_other()[0]
    restart, _ = downtime(site, partial(kubectl, site.a, "delete", "pod/app-0"))
    migration, output = downtime(site, partial(skiff, site.a, "volumes", "migrate", CLAIM))
    [(start, end), *_] = re.findall(
        rf"(?s)(\S+) s  copying \S+ MB of PVC {CLAIM}.*?(\S+) s  (?:copy|stop|writing)", str(output)
    )
    old.skiff("volumes", "purge", "--yes")
    return restart, migration, float(end) - float(start)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    rounds = parser.parse_args().rounds
    if not (TOOLS / "bin/postgres").exists():
        parser.error("set SKIFF_TEST_TOOLS to a conda environment that has the package postgresql")
    with lan_hosts("10.89.91", "a", "b", "c") as hosts:
        site = PgbenchCluster(hosts, size="3Gi", pool="7Gi")
        [volume] = pod_mount_points(site.volume().name, Layout.of(site.current_and_other()[0].directory).kubelet_root)
        for index in range(200):
            Path(volume, f"media-{index}").write_bytes(os.urandom(10_000_000))
        os.sync()
        pgbench = f"{TOOLS}/bin/pgbench -n -R 20 -T 60 'host={site.address} user=postgres connect_timeout=2'"
        site.a.start("pgbench", "sh", "-c", f"while sleep 0.1; do {pgbench}; done")
        results = [measure(site) for _ in range(rounds)]
    for restart, migration, full in results:
        print(f"downtime: restart {restart:.1f} s, migration {migration:.1f} s; full transfer {full:.1f} s")
    ratio = statistics.median((migration - restart) / full for restart, migration, full in results)
    print(f"added downtime / full transfer: {ratio:.2f}; load average {os.getloadavg()[1]:.1f}")


if __name__ == "__main__":
    main()
