"""Compares whole nodes of this checkout and of another one, which needs its own `.venv`. Needs root and restic.

Each node is a test host with a system disk and a data disk, both ext4, whose block devices count the bytes.

- idle: an empty node of each checkout, and a node of this one with idle pods and a CronJob, all at the same time.
  CPU time and memory include every process of a host. Its logs are not on the counted disks.
- uploads: the backup that follows one during which 1,000 files arrived, and the same for plain restic.
- unchanged: the CPU time of a backup of ten small PVCs that have not changed, with every process of the host.
  Both repositories have a key of the usual cost. The PVCs are then emptied, restored and compared.
"""

import argparse
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from component_base.processes import read_text_or_empty
from contracts.problems import INTERVAL_SECONDS
from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from skiff.backup.capture.scan import SETTLE_NS
from skiff.repository.worker_passwords import SCRYPT_N, SCRYPT_P, SCRYPT_R
from tests.e2e.cluster import eventually
from tests.e2e.volume_client import VolumeClient
from tests.support.backup_commands import subcommand
from tests.support.hosts.block_io import block_io, drop_cached_pages
from tests.support.hosts.host import Host
from tests.support.hosts.network import Lan, state_directories
from tests.support.hosts.system import System
from tests.support.restic_repository import create_repository
from tools.bench.comparison import children_cpu_seconds
from tools.bench.regression import compare, total_megabytes

SYSTEM_DISK, DATA_DISK = "/run/system", "/var/lib/data"
PODS, UPLOADS, STATIC_MEGABYTES = 10, 1000, 200
SMALL_VOLUME_BYTES = 100_000
PASSWORD, PASSWORD_FLAG = "only for this benchmark", "--password-file=/etc/password"
REPOSITORY = "/var/lib/repository"


@dataclass
class Node(VolumeClient):
    skiff: Path

    def process_files(self, name: str) -> list[str]:
        directories = self.host.path("/proc").glob("[0-9]*")
        return [read_text_or_empty(directory / name) for directory in directories]

    def totals(self) -> list[float]:
        """Returns CPU seconds, with those of exited processes, and the written MB and flushes of each disk."""
        ticks = sum(int(n) for line in self.process_files("stat") for n in line.rpartition(")")[2].split()[11:15])
        disks = [block_io(self.host.path(disk)) for disk in (SYSTEM_DISK, DATA_DISK)]
        return [ticks / os.sysconf("SC_CLK_TCK"), *(n for io in disks for n in (io.written_bytes / 1e6, io.flushes))]

    def anonymous_megabytes(self) -> float:
        return total_megabytes("".join(self.process_files("smaps_rollup")), "Pss_Anon")[0]


@contextmanager
def started(programs: Sequence[Path], volumes_dir: str = f"{DATA_DISK}/v") -> Iterator[list[Node]]:
    """Yields a single-node cluster for each `skiff` executable."""
    with state_directories() as directory:
        lan, nodes = Lan(directory.name, "10.89.68"), list[Node]()
        try:
            lan.create([])
            for number, program in enumerate(programs, 1):
                name, address = f"n{number}", f"{lan.net}.{number}"
                system = System(directory / name, disks={"data": DATA_DISK})
                host = Host(
                    Path("/var/lib/skiff"), name, namespace=f"{lan.name}-{name}", address=address, system=system
                )
                nodes.append(Node(host, program))
                lan.add(host)
                for disk in (SYSTEM_DISK, DATA_DISK):
                    host.run("mount", "-o", "remount,noinit_itable", disk)
                host.run(
                    program, "up", "--no-kubeconfig", host.cgroup_flag, f"--volumes-dir={volumes_dir}", timeout=400
                )
            yield nodes
        finally:
            lan.close([node.host for node in nodes])


def print_table(third_column: str, rows: Mapping[str, Sequence[float]]) -> None:
    print(f"{'':44}{'baseline':>10}{'this':>10}{'ratio':>8}{third_column:>14}")
    for title, (old, new, other) in rows.items():
        ratio = f"{new / old:.2f}" if old else ""
        print(f"{title:44}{old:10.1f}{new:10.1f}{ratio:>8}{other:14.1f}", flush=True)


def add_pods(node: Node) -> None:
    for number in range(PODS):
        node.claim(f"app-{number}", storage_class="standard")
        node.pod(f"app-{number}")
    node.kubectl("wait", "pods", "--all", "--for=condition=Ready", "--timeout=600s")


def add_applications(node: Node) -> None:
    add_pods(node)
    node.kubectl("create", "cronjob", "job", f"--image={TOOLBOX_IMAGE}", "--schedule=*/5 * * * *", "--", "true")


def compare_idle(nodes: Sequence[Node], seconds: float) -> None:
    time.sleep(INTERVAL_SECONDS)  # the first round of health checks does more
    before, deadline = [node.totals() for node in nodes], time.monotonic() + seconds
    memory = []
    while (remaining := deadline - time.monotonic()) > 0:
        memory.append([node.anonymous_megabytes() for node in nodes])
        time.sleep(min(remaining, 7.0))
    after = [node.totals() for node in nodes]
    factors = {"CPU seconds": 1.0}
    for disk in ("system", "data"):
        factors |= {f"{disk} disk: {unit} a day": 86_400 / seconds for unit in ("MB written", "flushes")}
    rows = {
        title: [factor * (end[index] - start[index]) for start, end in zip(before, after, strict=True)]
        for index, (title, factor) in enumerate(factors.items())
    }
    rows["anonymous memory, median MB"] = list(map(median, zip(*memory, strict=True)))
    print_table("with pods", rows)


def read_after_uploads(node: Node, name: str, backup: Sequence[str | Path]) -> float:
    """Returns the MB that a backup reads from the data disk, after one during which files arrived in the volume."""
    host = node.host
    (volume,) = host.path(f"{DATA_DISK}/v").glob("pvc-*")

    def is_reading() -> bool:
        return any(re.search(r"^restic\0(.*\0)?backup\0", line) for line in node.process_files("cmdline"))

    with host.popen(*backup, stdout=subprocess.DEVNULL) as first:
        eventually(is_reading, "restic starts", seconds=300, pause=0.1)
        for number in range(UPLOADS):
            (volume / f"{name}-{number}").write_bytes(os.urandom(4096))
        assert is_reading(), "the files have arrived too late"
    assert first.returncode == 0
    host.run("sync", "-f", DATA_DISK)
    for file in volume.iterdir():
        drop_cached_pages(file)
    before = block_io(host.path(DATA_DISK))
    host.run(*backup, timeout=900)
    return block_io(host.path(DATA_DISK)).since(before).read_bytes / 1e6


def compare_uploads(nodes: Sequence[Node]) -> None:
    results = []
    for node in nodes:
        node.claim("photos", storage_class="standard")
        node.pod("photos")
        node.kubectl("annotate", "pod/photos", "backup.skiff.dev/max-pause=1m")
        node.sh("photos", f"dd if=/dev/urandom of=/data/static bs=1000000 count={STATIC_MEGABYTES}; sleep 3")
        node.host.write("/etc/password", PASSWORD, "0600")
        create = subcommand(node.host.run(node.skiff, "backup", "--help").stdout, "create")
        command = str(node.skiff), "backup", *create, f"--repository={REPOSITORY}", PASSWORD_FLAG
        results.append(read_after_uploads(node, "upload", command))
    restic = "restic", "--repo=/var/lib/plain", PASSWORD_FLAG
    nodes[-1].host.run(*restic, "init")
    results.append(read_after_uploads(nodes[-1], "plain", [*restic, "backup", f"{DATA_DISK}/v"]))
    print_table(
        "plain restic", {f"MB read; {STATIC_MEGABYTES} unchanged, {UPLOADS * 4096 / 1e6:.1f} uploaded": results}
    )


def measure_backup(node: Node) -> tuple[float, float]:
    """Returns the CPU seconds of the command and of all other processes of the host, and the elapsed seconds."""
    cpu_before, start_time = children_cpu_seconds() + node.totals()[0], time.monotonic()
    node.host.run(node.skiff, "backup", "create", f"--repository={REPOSITORY}", PASSWORD_FLAG, timeout=600)
    seconds = time.monotonic() - start_time
    return children_cpu_seconds() + node.totals()[0] - cpu_before, seconds


def compare_unchanged(nodes: Sequence[Node], rounds: int) -> None:
    contents = {}
    for node in nodes:
        add_pods(node)
        for volume in node.host.path(f"{DATA_DISK}/v").glob("pvc-*"):
            contents[volume / "file"] = os.urandom(SMALL_VOLUME_BYTES)
        node.host.write("/etc/password", PASSWORD, "0600")
        create_repository(node.host.path(REPOSITORY), PASSWORD, SCRYPT_N, SCRYPT_R, SCRYPT_P)
    assert len(contents) == PODS * len(nodes)
    for file, content in contents.items():
        file.write_bytes(content)
    time.sleep(SETTLE_NS / 1e9 + 1)  # or the second backup would read the files again
    for node in nodes:
        measure_backup(node)
    print(f"{'':52}{'baseline':>10}{'this':>10}{'ratio':>8}", flush=True)
    compare(("unchanged backup of ten PVCs: CPU s", "  elapsed s"), nodes, measure_backup, rounds)
    for file in contents:
        file.unlink()
    for node in nodes:
        flags = f"--repository={REPOSITORY}", PASSWORD_FLAG, "--overwrite-volumes"
        node.host.run(node.skiff, "restore", "volumes", *flags, timeout=900)
    for file, content in contents.items():
        if file.read_bytes() != content:
            raise RuntimeError(f"{file} differs after the restore")
    print(f"restored and compared {len(contents)} volumes")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("baseline", type=Path, metavar="DIRECTORY", help="the other checkout")
    parser.add_argument("--only", choices=("idle", "uploads", "unchanged"))
    parser.add_argument("--rounds", type=int, default=5, help="of unchanged")
    parser.add_argument("--minutes", type=float, default=20, help="of idle")
    args = parser.parse_args()
    baseline, this = args.baseline.resolve() / ".venv/bin/skiff", Path(sys.executable).with_name("skiff")
    if not baseline.exists():
        parser.error(f"{baseline} does not exist; run `make setup` in that checkout")
    if os.geteuid() != 0:
        parser.error("whole nodes need root")
    if args.only != "unchanged":
        with started([baseline, this] if args.only == "uploads" else [baseline, this, this]) as nodes:
            if args.only != "uploads":
                add_applications(nodes[2])
                compare_idle(nodes, 60 * args.minutes)
            if args.only != "idle":
                compare_uploads(nodes[:2])
    if args.only in (None, "unchanged"):
        with started([baseline, this]) as nodes:
            compare_unchanged(nodes, args.rounds)
