"""Measures what replicas cost two whole nodes: bytes at their block devices, CPU, pause and memory. Needs root.

Each node has all its state on a loop device. With --baseline, the cluster begins at that version and is then upgraded,
so that both versions update the same replicas. Plain rsync and restic get the same changes, with the application idle.
"""

import argparse
import json
import os
import random
import re
import resource
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile
from typing import NamedTuple

from component_base.durability import sync_filesystem
from contracts.volume_records import REPLICATE, REPLICATION_INTERVAL
from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from kubelet.volumes.local_path_store import pod_mount_points
from skiff.node.config.settings import Layout
from skiff.operations.cluster import Volume
from tests.e2e.nodes import kubectl
from tests.support.hosts.host import SKIFF, Host
from tests.support.hosts.network import lan_hosts
from tests.support.waiting import eventually

MKFS = {
    "ext4": ["mkfs.ext4", "-q", "-Elazy_itable_init=0,lazy_journal_init=0"],
    "xfs": ["mkfs.xfs", "-q"],
}
#: Each second, writes a page of the large file or a row of a 5 MB database, unless the file /data/idle exists.
APPLICATION = """
import os, random, sqlite3, time
database = sqlite3.connect("/data/db", isolation_level=None)
database.execute("create table if not exists t as with recursive n(i) as "
                 "(select 1 union select i + 1 from n where i < 5000) select randomblob(1000) b from n")
while not time.sleep(1):
    if os.path.exists("/data/idle"):
        continue
    if os.path.exists("/data/large"):
        with open("/data/large", "r+b") as file:
            os.pwrite(file.fileno(), os.urandom(4096), 4096 * random.randrange(file.seek(0, 2) // 4096))
    else:
        database.execute("update t set b = randomblob(1000) where rowid = ?", [random.randint(1, 5000)])
"""
#: Test hosts share a kernel, so only the command and its agent see another boot ID.
AFTER_REBOOT = "unshare", "-m", "sh", "-c", 'cd /proc/sys/kernel/random; mount --bind "$0" boot_id; cd /; exec "$@"'


class Cost(NamedTuple):
    source_mb: float
    destination_mb: float
    both_mb: float
    #: The most that was used on the destination in addition.
    extra_space_mb: float
    cpu_seconds: float
    pause_seconds: float
    #: The largest resident set of an agent or restic.
    memory_mb: float


class ReplicatingPair:
    """The control-plane node a has the volumes, and the worker b their replicas."""

    def __init__(self, hosts: Sequence[Host], skiff: Path, storage_class: str) -> None:
        self.hosts, self.skiff, self._storage_class = hosts, skiff, storage_class
        self.a, self.b = hosts
        self.a.environment["RESTIC_PASSWORD"] = "benchmark"
        pool = ["--pool-size=6Gi"] if storage_class == "sized" else []
        self.a.run(skiff, "up", "--no-kubeconfig", self.a.cgroup_flag, *pool, timeout=600)
        token = self.a.run(skiff, "token", "create").stdout
        join = token[token.index("join --") :].splitlines()[0].split()
        self.b.run(skiff, *join, "--no-kubeconfig", self.b.cgroup_flag, *pool, timeout=600)

    def deploy(self, name: str) -> Path:
        """Starts the application on node a, and returns its volume."""
        paths = {"/host": "/usr"} | {path: path for path in ("/lib", "/lib64") if os.path.isdir(path)}
        mounts = [{"name": path[1:], "mountPath": path, "readOnly": path in paths} for path in (*paths, "/data")]
        command = ["/host/bin/python3", "-c", APPLICATION]
        pod = {
            "terminationGracePeriodSeconds": 1,
            "containers": [{"name": "app", "image": TOOLBOX_IMAGE, "command": command, "volumeMounts": mounts}],
            "volumes": [{"name": inside[1:], "hostPath": {"path": path}} for inside, path in paths.items()],
        }
        metadata = {"labels": {"app": name}, "annotations": {"backup.skiff.dev/max-pause": "1m"}}
        claim = {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "2Gi"}},
            "storageClassName": self._storage_class,
        }
        spec = {
            "selector": {"matchLabels": {"app": name}},
            "template": {"metadata": metadata, "spec": pod},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
        }
        manifest = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": spec}
        kubectl(self.a, "cordon", "b")
        kubectl(self.a, "create", "-f-", stdin=json.dumps(manifest))
        kubectl(self.a, "rollout", "status", f"statefulset/{name}")
        kubectl(self.a, "uncordon", "b")
        root = Path(pod_mount_points(self.volume(name).name, Layout.of(self.a.directory).kubelet_root)[0])
        eventually((root / "db").exists, "the database", seconds=120)
        kubectl(self.a, "annotate", f"pvc/data-{name}-0", f"{REPLICATE}=true", f"{REPLICATION_INTERVAL}=24h")
        eventually(
            lambda: (r := self.volume(name).record).replica and not r.transfer, "a replica", seconds=300, pause=5
        )
        return root

    def volume(self, name: str) -> Volume:
        volumes = map(Volume, json.loads(kubectl(self.a, "get", "pv", "-ojson"))["items"])
        return next(volume for volume in volumes if volume.claim.name == f"data-{name}-0")

    def replica(self, name: str) -> Path:
        [path] = Layout.of(self.b.directory).default_volumes.glob(f".skiff-copies/{self.volume(name).name}/replica.*")
        return path

    def replicate(self, title: str, name: str, *prefix: str | Path) -> Cost:
        return self.measure(title, *prefix, self.skiff, "volumes", "replicate", f"default/data-{name}-0")

    def measure(self, title: str, *command: str | Path) -> Cost:
        """Runs a command on node a, and prints its cost."""
        before, cpu, used = self._written_mb(), self._cpu_seconds(), shutil.disk_usage(self.b.directory).used
        extra, memory, started = 0, 0.0, time.monotonic()
        with TemporaryFile("w+") as log, self.a.popen(*command, stdout=log, stderr=log) as process:
            while process.poll() is None or any(self._workers_mb()):
                extra = max(extra, shutil.disk_usage(self.b.directory).used - used)
                memory = max([memory, *self._workers_mb()])
                time.sleep(1.5)  # each sample looks at all processes of the machine
            log.seek(0)
            output = log.read()
        if process.returncode:
            raise ChildProcessError(f"{title} has failed:\n{output}")
        source, destination = (after - start for after, start in zip(self._written_mb(), before, strict=True))
        pause = max(map(float, re.findall(r"(?:paused the pods.*|writes waited) for ([\d.]+)s", output)), default=0)
        cost = Cost(source, destination, source + destination, extra / 1e6, self._cpu_seconds() - cpu, pause, memory)
        print_row(title, cost, f"{time.monotonic() - started:.0f} s, load {os.getloadavg()[0]:.0f}")
        print(*re.findall(r".*(?:, since |warning|consistent).*\n", output), end="", flush=True)
        return cost

    def _written_mb(self) -> list[float]:
        written = []
        for host in self.hosts:
            sync_filesystem(host.directory)
            device = host.directory.stat().st_dev
            counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()
            written.append(int(counters[6]) * 512 / 1e6)
        return written

    def _processes(self) -> Iterator[Path]:
        networks = {f"net:[{os.stat(f'/run/netns/{host.namespace}').st_ino}]" for host in self.hosts}
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with suppress(OSError):
                if os.readlink(f"/proc/{pid}/ns/net") in networks:
                    yield Path("/proc", pid)

    def _cpu_seconds(self) -> float:
        """Returns the time of the commands and of the nodes' processes, with their finished children."""
        ticks = 0
        for process in self._processes():
            with suppress(OSError):
                ticks += sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:15]))
        return ticks / os.sysconf("SC_CLK_TCK") + sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])

    def _workers_mb(self) -> Iterator[float]:
        for process in self._processes():
            with suppress(OSError):
                if re.search(rb"-m\0skiff\.storage\.agent\0|^[^\0]*restic\0", (process / "cmdline").read_bytes()):
                    yield from (int(kb) / 1e3 for kb in re.findall(r"VmHWM:\s*(\d+)", (process / "status").read_text()))


def print_row(title: str, values: Sequence[float | str], remark: str = "") -> None:
    cells = (f"{value:>15}" if isinstance(value, str) else f"{value:15.3f}" for value in values)
    print(f"{title:44}", *cells, f" {remark}", flush=True)


def fill_large(root: Path, megabytes: int) -> None:
    with (root / "new").open("wb") as file:
        for _ in range(megabytes):
            file.write(os.urandom(1_000_000))
    (root / "new").rename(root / "large")
    sync_filesystem(root)


def change_large(root: Path, run_bytes: int) -> None:
    """Changes 1% of the file, in runs that begin at any page."""
    with (root / "large").open("r+b") as file:
        size = file.seek(0, os.SEEK_END)
        for _ in range(size // 100 // run_bytes):
            os.pwrite(file.fileno(), os.urandom(run_bytes), random.randrange(0, size - run_bytes, 4096))
        os.fsync(file.fileno())


def write_small(root: Path, numbers: Sequence[int]) -> None:
    for directory in {number // 200 for number in numbers}:
        os.makedirs(f"{root}/photos/{directory}", exist_ok=True)
    for number in numbers:
        with open(f"{root}/photos/{number // 200}/photo-{number}.jpg", "wb", 0) as file:
            file.write(os.urandom(400))
    sync_filesystem(root)


class Workload(NamedTuple):
    name: str
    root: Path
    changes: dict[str, Callable[[], None]]


def create_workload(site: ReplicatingPair, name: str, scale: float) -> Workload:
    root, count = site.deploy(name), int(200_000 * scale)
    (root / "idle").touch()
    changes: dict[str, Callable[[], None]]
    if name == "large":
        fill_large(root, int(1500 * scale))
        changes = {f"1% in runs of {size} KiB": partial(change_large, root, size << 10) for size in (64, 4)}
    else:
        write_small(root, range(count))
        changes = {"20 changed": lambda: write_small(root, random.sample(range(count), 20))}
    time.sleep(3)  # until no file counts as just written
    site.replicate(f"{name}: first copy", name)
    return Workload(name, root, changes)


def measure_cycles(site: ReplicatingPair, workload: Workload, version: str) -> dict[str, Cost]:
    """Begins with an idle application and a current replica."""
    name, costs, prefix = workload.name, {}, list[str | Path]()
    if name == "large":
        (boot_id := site.a.directory.with_name("boot_id")).write_text("another boot\n")
        prefix = [*AFTER_REBOOT, boot_id]
        costs["large: after a reboot"] = site.replicate(f"large: after a reboot, {version}", name, *prefix)
    (workload.root / "idle").unlink()
    for title, change in workload.changes.items():
        change()
        try:
            costs[f"{name}: {title}"] = site.replicate(f"{name}: {title}, {version}", name, *prefix)
        except ChildProcessError as error:
            if site.skiff == SKIFF:
                raise
            print(error, flush=True)  # on a slow host, the baseline's scans do not fit into the longest pause
    (workload.root / "idle").touch()
    return costs


def measure_plain_tools(site: ReplicatingPair, workload: Workload) -> None:
    """rsync updates the replica itself, which is of no use afterwards."""
    rsync = "rsync", "-aHAX", "--inplace", "--no-whole-file", f"{workload.root}/", site.replica(workload.name)
    restic = "restic", "--no-cache", f"--repo={site.b.directory / workload.name}"
    site.a.run(*restic, "init")
    site.a.run(*restic, "backup", workload.root, timeout=3600)
    for title, change in workload.changes.items():
        change()
        site.measure(f"{workload.name}: {title}, rsync", *rsync)
        site.measure(f"{workload.name}: {title}, restic", *restic, "backup", workload.root)


def measure_million(site: ReplicatingPair, count: int) -> None:
    root = site.deploy("million")
    write_small(root, range(count))
    site.replicate("million: first copy", "million")
    write_small(root, random.sample(range(count), 20))
    site.replicate("million: 20 changed", "million")
    # It exits with 3 unless the backup is consistent.
    site.measure(
        "million: first backup", SKIFF, "backup", "create", f"--repository={site.a.directory.with_name('backups')}"
    )
    site.measure("million: migration", SKIFF, "volumes", "migrate", "default/data-million-0", "--to=b")
    [moved] = pod_mount_points(site.volume("million").name, Layout.of(site.b.directory).kubelet_root)
    assert sum(len(os.listdir(directory)) for directory in Path(moved, "photos").iterdir()) == count


@contextmanager
def own_disk(host: Host, filesystem: str) -> Iterator[None]:
    disk = host.directory
    image = disk.with_suffix(".img")
    image.touch()
    os.truncate(image, 30 << 30)
    subprocess.run([*MKFS[filesystem], image], check=True)
    subprocess.run(["mount", "-o", "loop,X-mount.mkdir", image, disk], check=True)
    host.directory = disk / "skiff"
    try:
        yield
    finally:
        host.lose_power()
        host.delete_node()
        subprocess.run(["umount", "--lazy", disk], check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", type=Path, help="a checkout of an earlier version, with its .venv")
    parser.add_argument("--workloads", nargs="+", choices=["large", "many", "million"], default=["large", "many"])
    parser.add_argument("--filesystem", choices=list(MKFS), default="ext4")
    parser.add_argument("--storage-class", choices=["standard", "sized"], default="standard")
    parser.add_argument("--scale", type=float, default=1.0, help="of 1.5 GB, 200,000 files and a million files")
    parser.add_argument("--no-plain-tools", action="store_true")
    options = parser.parse_args()
    with lan_hosts("10.89.93", "a", "b") as hosts, ExitStack() as disks:
        for host in hosts:
            disks.enter_context(own_disk(host, options.filesystem))
        site = ReplicatingPair(
            hosts, options.baseline / ".venv/bin/skiff" if options.baseline else SKIFF, options.storage_class
        )
        print_row("", Cost._fields)
        workloads = [create_workload(site, name, options.scale) for name in options.workloads if name != "million"]
        baseline: dict[str, Cost] = {}
        if options.baseline:
            for workload in workloads:
                baseline |= measure_cycles(site, workload, "baseline")
            for host in hosts:
                host.skiff("upgrade")
            site.skiff = SKIFF
            for workload in workloads:
                site.replicate(f"{workload.name}: after the upgrade", workload.name)
        for workload in workloads:
            for title, cost in measure_cycles(site, workload, "skiff").items():
                if title in baseline:
                    pairs = zip(cost, baseline[title], strict=True)
                    print_row(f"{title}, ratio", [new / old if old else "-" for new, old in pairs])
        print(site.a.skiff("volumes", "status").stdout)
        print(kubectl(site.a, "get", "events", "--field-selector=type=Warning"), flush=True)
        for workload in () if options.no_plain_tools else workloads:
            measure_plain_tools(site, workload)
        if "million" in options.workloads:
            measure_million(site, int(1_000_000 * options.scale))


if __name__ == "__main__":
    main()
