"""Measures what the history costs a node with 40 pods, compared with a node that records none. Needs root.

Both nodes run at the same time. The history already holds a week, and is alone on the second disk, whose block
device counts the bytes with those of the ext4 journal. Each pod is a workload of its own, which is the costliest case.
Two more Deployments crash all the time, with the longest log excerpts, and a third has a rollout every ten minutes.
"""

import argparse
import os
import shutil
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path
from statistics import median

import msgspec

from apiserver.history.batch import Batch, Diagnosis, Record, Round, State, Tier, series_id
from apiserver.history.database import FILE, MAX_PER_SOURCE, ROUNDS, Database
from contracts import history
from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tools.bench.regression import total_megabytes
from tools.bench.whole_node import DATA_DISK, SYSTEM_DISK, Node, started

PODS = 40
MAX_MEMORY_PERCENT, MAX_DAILY_MEGABYTES = 5, 50
CRASH_LOOPS = 2
ROLLOUT_SECONDS = 600
CRASH = 'for line in 1 2 3 4 5 6 7 8; do printf "error $line: %0500d\\n" 0; done; exit 1'
DIRECTORY = f"{DATA_DISK}/history"


def fill_week(node: Node) -> None:
    uid = node.get("namespace/default")["metadata"]["uid"]
    samples = {series_id(uid, f"Pod/app-{number}"): (250, 500_000, None, None, None) for number in range(PODS + 3)}
    now = time.time()
    rounds = [Round(round(now) - age * history.SAMPLE_SECONDS, dict(samples)) for age in range(ROUNDS, 0, -1)]
    # A week of crash loops fills the namespace's share of entries. Here, each of them has an excerpt.
    records = {}
    for number in range(MAX_PER_SOURCE):
        exited = now - 900 * (number + 1)
        entry = history.Entry(
            category="restart", reason="ContainerExited", message="", namespaceUID=uid, start=exited, end=exited
        )
        records[number] = Record(Tier.NEW_NAMESPACES, entry)
    diagnosis = Diagnosis(log=("x" * history.MAX_MESSAGE_BYTES,) * history.MAX_LOG_LINES)
    batch = Batch(records, rounds, dict.fromkeys(records, diagnosis))
    # SQLite resolves links, and /proc/PID/root is none that can be resolved.
    with tempfile.TemporaryDirectory() as directory:
        with closing(Database(Path(directory))) as database:
            database.write(batch, msgspec.json.encode(State()), now)
        shutil.copytree(directory, node.host.path(DIRECTORY))


def prepare(node: Node, directory: str) -> None:
    node.host.run(node.skiff, "up", "--no-kubeconfig", f"--extra-config=apiserver.history-dir={directory}", timeout=400)
    for number in range(PODS):
        node.kubectl("run", f"app-{number}", f"--image={TOOLBOX_IMAGE}", "--", "sleep", "86400")
    node.kubectl("wait", "pods", "--all", "--for=condition=Ready", "--timeout=600s")
    node.kubectl("create", "deploy", "rolling", f"--image={TOOLBOX_IMAGE}", "--", "sleep", "86400")
    for number in range(CRASH_LOOPS):
        node.kubectl("create", "deploy", f"crashing-{number}", f"--image={TOOLBOX_IMAGE}", "--", "sh", "-c", CRASH)


def check_entries(node: Node) -> None:
    path = f"{history.api_path(history.TIMELINE, 'default')}?since=-86400"
    entries = msgspec.json.decode(node.kubectl("get", "--raw", path), type=history.Timeline).entries
    assert sum(bool(entry.log) for entry in entries if "crashing" in entry.workload) >= CRASH_LOOPS, "no excerpts"
    assert any(entry.revision > 1 for entry in entries if entry.reason == "Rollout"), "the rollout is missing"


def read_usage(node: Node, seconds: float) -> history.Usage:
    path = f"{history.api_path(history.USAGE, 'default')}?object=Pod/app-0&since=-{seconds}"
    return msgspec.json.decode(node.kubectl("get", "--raw", path), type=history.Usage)


def synced_totals(node: Node) -> list[float]:
    """Without a sync, the delayed writes of the pods' start would count, and the last ones would not."""
    node.host.run("sync", "-f", SYSTEM_DISK, DATA_DISK)
    return node.totals()


def measure(nodes: list[Node], seconds: float) -> dict[str, list[float]]:
    before = [synced_totals(node) for node in nodes]
    deadline = time.monotonic() + seconds
    memory = []
    next_rollout = time.monotonic()
    while (remaining := deadline - time.monotonic()) > 0:
        if time.monotonic() >= next_rollout:
            next_rollout += ROLLOUT_SECONDS
            for node in nodes:
                node.kubectl("rollout", "restart", "deploy/rolling")
        memory.append([total_megabytes("".join(node.process_files("smaps_rollup")), "Pss")[0] for node in nodes])
        time.sleep(min(remaining, 17.0))
    after = [synced_totals(node) for node in nodes]
    daily = [f"{disk} disk: {unit} a day" for disk in ("system", "second") for unit in ("MB", "flushes")]
    factors = {"CPU, % of a core": 100 / seconds, **dict.fromkeys(daily, 86_400 / seconds)}
    rows = {
        title: [factor * (end[index] - start[index]) for start, end in zip(before, after, strict=True)]
        for index, (title, factor) in enumerate(factors.items())
    }
    return rows | {"memory (PSS), MB": list(map(median, zip(*memory, strict=True)))}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=18)
    seconds = 60 * parser.parse_args().minutes
    if os.geteuid() != 0:
        parser.error("whole nodes need root")
    # With the volumes, the second disk would also count the test writes of the health checks.
    with started([Path(sys.executable).with_name("skiff")] * 2, volumes_dir="/var/lib/volumes") as nodes:
        plain, recording = nodes
        fill_week(recording)
        prepare(plain, "")
        prepare(recording, DIRECTORY)
        assert len(read_usage(recording, history.RETENTION_SECONDS).points) > 300, "the week is missing"
        time.sleep(120)  # the first health checks write more
        rows = measure(nodes, seconds)
        usage = read_usage(recording, seconds)
        assert not usage.warnings, usage.warnings
        assert sum(bool(point.memory) for point in usage.points) >= seconds // 60 - 1, "samples are missing"
        check_entries(recording)
        size = recording.host.path(f"{DIRECTORY}/{FILE}").stat().st_size
    print(f"{'':30}{'without':>10}{'with':>10}{'added':>10}")
    for title, (old, new) in rows.items():
        print(f"{title:30}{old:10.1f}{new:10.1f}{new - old:10.1f}")
    old, new = rows["memory (PSS), MB"]
    percent = 100 * (new / old - 1)
    written = rows["second disk: MB a day"][1]
    print(f"The history adds {percent:.1f}% of memory and writes {written:.1f} MB a day.")
    print(f"A week takes {size / 1e6:.0f} MB.")
    if not written:
        sys.exit("the history was not written in that time: measure for a multiple of three minutes")
    if percent > MAX_MEMORY_PERCENT or written > MAX_DAILY_MEGABYTES:
        sys.exit(f"the limits are {MAX_MEMORY_PERCENT}% and {MAX_DAILY_MEGABYTES} MB")
